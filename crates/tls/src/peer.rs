//! TLS between servers: version 1.3 with a raw public key (RFC 7250) that exists only in the memory of one process.
//!
//! The key says nothing about who the server is, so the dialer takes any key. **A connection is not authenticated until both
//! sides have proven the cluster secret over the exported keying material.** Sessions are never resumed.

use ring::{rand::SystemRandom, signature::Ed25519KeyPair};
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage},
    sign::CertifiedKey,
    version::TLS13,
};
use std::{net::Ipv4Addr, sync::Arc};

/// The size of a record on a link, with its header and without its tag. With the tag it is 4 KiB, the size of the input buffer
/// of rustls, which grows and shrinks again for each larger record.
pub const FRAGMENT_BYTES: usize = 4096 - 17;

/// Both ends of TLS for the links of one process.
#[derive(Clone, Debug)]
pub struct PeerTls {
    /// For connections that this server accepts.
    pub acceptor: Arc<ServerConfig>,
    /// For connections that this server dials.
    pub dialer: Arc<ClientConfig>,
}

impl PeerTls {
    /// Makes a new Ed25519 key. Fails only if the machine has no randomness.
    pub fn new() -> Result<PeerTls, Error> {
        let provider = crate::provider();
        let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new())
            .map_err(|_| Error::FailedToGetRandomBytes)?;
        let key = provider
            .key_provider
            .load_private_key(PrivatePkcs8KeyDer::from(pkcs8.as_ref().to_vec()).into())?;
        let public = key.public_key().expect("an Ed25519 key has a public key").to_vec();
        let key = Arc::new(CertifiedKey::new(vec![public.into()], key));
        let mut acceptor = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
        acceptor.session_storage = Arc::new(NoServerSessionStorage {});
        acceptor.send_tls13_tickets = 0;
        let any_key = Arc::new(AnyKey(provider.signature_verification_algorithms));
        let mut dialer = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(any_key)
            .with_no_client_auth();
        dialer.resumption = Resumption::disabled();
        (acceptor.max_fragment_size, dialer.max_fragment_size) = (Some(FRAGMENT_BYTES), Some(FRAGMENT_BYTES));
        Ok(PeerTls { acceptor: Arc::new(acceptor), dialer: Arc::new(dialer) })
    }

    /// The name that a dialer must give to rustls. It is neither sent nor checked.
    pub fn name() -> ServerName<'static> {
        ServerName::from(Ipv4Addr::UNSPECIFIED)
    }
}

/// Takes any Ed25519 key with which the other side has signed the TLS handshake.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("links between servers use TLS 1.3 only".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &SubjectPublicKeyInfoDer::from(&key[..]),
            signature,
            &self.0,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::{ClientConnection, Connection, HandshakeKind, ProtocolVersion, ServerConnection};

    fn pass(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets().unwrap();
        }
    }

    #[test]
    fn each_connection_has_a_full_handshake_and_keying_material_of_its_own() {
        let (ours, theirs) = (PeerTls::new().unwrap(), PeerTls::new().unwrap());
        let connect = || {
            let mut dialer = ClientConnection::new(Arc::clone(&ours.dialer), PeerTls::name()).unwrap().into();
            let mut acceptor = ServerConnection::new(Arc::clone(&theirs.acceptor)).unwrap().into();
            for _ in 0..3 {
                pass(&mut dialer, &mut acceptor);
                pass(&mut acceptor, &mut dialer);
            }
            assert_eq!(dialer.handshake_kind(), Some(HandshakeKind::Full));
            assert_eq!(dialer.protocol_version(), Some(ProtocolVersion::TLSv1_3));
            let [here, there] =
                [dialer, acceptor].map(|end| end.export_keying_material([0; 32], b"test", None).unwrap());
            assert_eq!(here, there);
            here
        };
        assert_ne!(connect(), connect());
    }
}
