//! TLS for the blocking client of the command line and of automatic scaling.

use crate::{
    CertifiedPair, PemFile,
    foreign::{CertificateCheck, ForeignTrust, ForeignVerifier, TlsAdvice, server_name},
    provider, secret_key,
};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error,
    RootCertStore, SignatureScheme, StreamOwned,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
    sign::SingleCertAndKey,
};
use std::{fmt, io, net::TcpStream, path::Path, sync::Arc};

const NO_ROOTS: &str = "this system has no root certificates: name the server's CA with --cacert FILE";

/// An encrypted connection whose handshake is done.
pub type Stream = StreamOwned<ClientConnection, TcpStream>;

/// Opens TLS connections: which servers to trust, and which certificate to show.
#[derive(Clone)]
pub struct Connector {
    verifier: Arc<Verifier>,
    identity: Option<Arc<SingleCertAndKey>>,
    only_tls13: bool,
    foreign: Option<Arc<ForeignTrust>>,
}

// The key stays out of messages.
impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

impl Connector {
    /// Trusts the certificates in the file `ca`, or else those of the system. `identity`: the files with the client's
    /// certificate and key.
    pub fn new(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Connector, String> {
        let (trusted, mut roots) = (trusted_certificates(ca)?, RootCertStore::empty());
        roots.add_parsable_certificates(trusted.iter().cloned());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        let chains = chains.map_err(|_| NO_ROOTS)?;
        Connector::with(Verifier::Trusting { chains, trusted }, identity)
    }

    /// Like [`new`](Connector::new), for a Redis.
    pub fn foreign(
        ca: Option<&Path>,
        identity: Option<(&Path, &Path)>,
        trust: ForeignTrust,
    ) -> Result<Connector, String> {
        if trust.sni.as_deref().is_some_and(|name| server_name(name).is_err()) {
            return Err(format!("{}-sni takes a host name, without a port or a wildcard", trust.flag));
        }
        let connector = match trust.check {
            CertificateCheck::Full | CertificateCheck::Authority => Connector::new(ca, identity)?,
            CertificateCheck::Pinned(_) | CertificateCheck::Skipped => {
                Connector::with(Verifier::Any, identity)?
            }
        };
        Ok(Connector { foreign: Some(Arc::new(trust)), ..connector })
    }

    fn with(verifier: Verifier, identity: Option<(&Path, &Path)>) -> Result<Connector, String> {
        let pair = identity.map(|(certificate, key)| CertifiedPair::read(certificate, key)).transpose();
        let identity = pair.map_err(|why| format!("--cert and --key: {why}"))?.map(|pair| pair.resolver());
        Ok(Connector { verifier: Arc::new(verifier), identity, only_tls13: false, foreign: None })
    }

    /// Accepts any certificate. Only for a caller that checks the server in another way: by a proof of the cluster secret
    /// that covers the [`channel_binding`].
    pub fn unverified() -> Connector {
        Connector { verifier: Arc::new(Verifier::Any), identity: None, only_tls13: true, foreign: None }
    }

    /// The connector for a login by this cluster secret. Without a certificate of its own it shows the one that follows from
    /// the secret. It uses only TLS 1.3: in TLS 1.2, someone in the middle can give two connections the same exporter.
    pub fn for_secret(&self, secret: &[u8]) -> Connector {
        let identity =
            self.identity.clone().unwrap_or_else(|| Arc::new(secret_key::certified(secret).into()));
        Connector { identity: Some(identity), only_tls13: true, ..self.clone() }
    }

    /// The name to ask `host` for, and the check of its certificate.
    fn verifier_for(&self, host: &str) -> io::Result<(ServerName<'static>, Arc<dyn ServerCertVerifier>)> {
        let standard = self.verifier.clone();
        let Some(trust) = self.foreign.clone() else { return Ok((server_name(host)?, standard)) };
        let authorities = match &*standard {
            Verifier::Trusting { trusted, .. } => trusted.clone(),
            Verifier::Any => Vec::new(),
        };
        Ok((
            trust.name_for(host)?,
            Arc::new(ForeignVerifier { trust, dialed: host.to_owned(), standard, authorities }),
        ))
    }

    /// Does the handshake with `host`, a name or an IP address. Each read takes up to the timeout of the socket.
    pub fn connect(&self, host: &str, mut socket: TcpStream) -> io::Result<Stream> {
        let (name, verifier) = self.verifier_for(host)?;
        let versions = if self.only_tls13 { &[&rustls::version::TLS13] } else { rustls::DEFAULT_VERSIONS };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .expect("ring supports TLS 1.2 and 1.3")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match self.identity.clone() {
            Some(identity) => builder.with_client_cert_resolver(identity),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        let mut connection = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(|error| match &self.foreign {
                Some(trust) => trust.reword(error),
                None => error,
            })?;
        }
        Ok(StreamOwned::new(connection, socket))
    }
}

/// The certificates in the file `ca`, or else those of the system. There is at least one.
pub fn trusted_certificates(ca: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(path) = ca else {
        let trusted = rustls_native_certs::load_native_certs().certs;
        return if trusted.is_empty() { Err(NO_ROOTS.to_owned()) } else { Ok(trusted) };
    };
    // `authorities` refuses a file with a certificate that cannot be a root.
    let read = PemFile::read(path).and_then(|file| file.authorities().and_then(|_| file.certificates()));
    read.map_err(|why| format!("--cacert {why}"))
}

/// The value that only the two ends of this connection know (RFC 9266).
pub fn channel_binding(stream: &Stream) -> [u8; 32] {
    let exported = stream.conn.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None);
    exported.expect("the handshake is done")
}

/// The cause of an error of TLS, with the remedy. `None` for other errors, such as those of the network.
pub fn explain(error: &io::Error) -> Option<String> {
    use AlertDescription as Alert;
    Some(match error.get_ref()?.downcast_ref::<Error>()? {
        Error::InvalidCertificate(why) => explain_certificate(why),
        Error::Other(other) if other.0.is::<TlsAdvice>() => other.0.to_string(),
        Error::InvalidMessage(_) => {
            "this port does not speak TLS: connect without rediss://, --tls, --cacert and --cert, or start the server with \
             --tls-cert-file"
                .to_owned()
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate: give it with --cert FILE --key FILE".to_owned()
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the server refuses the client certificate, which has expired or is not valid yet: renew the one of --cert"
                .to_owned()
        }
        Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateUnknown
            | Alert::DecryptError),
        ) => format!(
            "the server refuses the client certificate ({alert:?}): --cert needs one for client authentication, from a CA in \
             the server's --tls-ca-cert-file"
        ),
        other => format!("TLS failed: {other}"),
    })
}

fn explain_certificate(error: &CertificateError) -> String {
    use CertificateError as Why;
    let remedy = match error {
        Why::UnknownIssuer | Why::BadSignature => {
            return "the server's certificate is from an unknown CA: name that CA's certificate with --cacert FILE".to_owned();
        }
        _ if is_ca_as_leaf(error) => {
            return "the server shows the certificate of a CA as its own: to trust it, name it with --cacert FILE".to_owned();
        }
        Why::NotValidForName | Why::NotValidForNameContext { .. } => {
            "Use a name in its subjectAltName, or issue a certificate that also covers this name. Other members are contacted at \
             their --advertise-host"
        }
        Why::Expired | Why::ExpiredContext { .. } | Why::NotValidYet | Why::NotValidYetContext { .. } => {
            "Renew the server's --tls-cert-file, or correct the clock of this machine"
        }
        _ => "See the server's --tls-cert-file",
    };
    format!("the server's certificate is refused: {error}. {remedy}")
}

fn is_ca_as_leaf(error: &CertificateError) -> bool {
    let CertificateError::Other(other) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
}

/// Which certificates of servers are accepted. The server must always prove that it has the certificate's key.
#[derive(Debug)]
enum Verifier {
    Any,
    Trusting { chains: Arc<WebPkiServerVerifier>, trusted: Vec<CertificateDer<'static>> },
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Verifier::Trusting { chains, trusted } = self else { return Ok(ServerCertVerified::assertion()) };
        match chains.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            // `openssl req -x509` marks a self-signed certificate as a CA, and OpenSSL's clients accept it if it is trusted itself.
            // webpki reports this error only for a certificate whose dates are valid.
            Err(Error::InvalidCertificate(why)) if is_ca_as_leaf(&why) && trusted.contains(leaf) => {
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
