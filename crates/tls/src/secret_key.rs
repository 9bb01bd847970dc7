//! The client certificate that follows from the cluster secret.
//!
//! A server that requires client certificates must also let in the other servers, for automatic scaling. Their own certificates
//! may be from another CA, or not meant for clients. So whoever has the secret derives an Ed25519 key from it, and servers accept
//! a certificate with that key. It must have no name, so it logs in nobody.

use crate::CertificateFacts;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519, PublicKeyData};
use ring::hmac;
use rustls::{
    DigitallySignedStruct, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, PrivatePkcs8KeyDer, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::CertifiedKey,
};
use std::{fmt, sync::Arc};

/// Separates this use of the secret from all others.
const LABEL: &[u8] = b"clockwise client key 1";
/// What precedes the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

fn derive(secret: &[u8]) -> KeyPair {
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), LABEL);
    let der = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, seed.as_ref()].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519).expect("any 32 bytes are an Ed25519 key")
}

/// The key of a secret, with a self-signed certificate.
pub(crate) fn certified(secret: &[u8]) -> CertifiedKey {
    let (key, mut params) = (derive(secret), CertificateParams::default());
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Clockwise cluster secret");
    let certificate = params.self_signed(&key).expect("the parameters are valid");
    let der = PrivatePkcs8KeyDer::from(key.serialize_der());
    CertifiedKey::from_der(vec![certificate.der().clone()], der.into(), &crate::provider())
        .expect("the key is the certificate's")
}

/// Returns the current cluster secrets.
pub type Secrets = Arc<dyn Fn() -> Vec<Vec<u8>> + Send + Sync>;

/// Accepts what `verifier` accepts, and the key of each cluster secret that is not empty.
pub fn also_accepted(verifier: Arc<dyn ClientCertVerifier>, secrets: Secrets) -> Arc<dyn ClientCertVerifier> {
    Arc::new(WithSecrets { verifier, secrets })
}

struct WithSecrets {
    verifier: Arc<dyn ClientCertVerifier>,
    secrets: Secrets,
}

impl fmt::Debug for WithSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.verifier.fmt(f)
    }
}

impl ClientCertVerifier for WithSecrets {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verifier.verify_client_cert(leaf, intermediates, now).or_else(|refusal| {
            let Ok(parsed) = ParsedCertificate::try_from(leaf) else { return Err(refusal) };
            // Public keys are compared. The client's signature, which is checked next, proves that it has the secret.
            let shown = parsed.subject_public_key_info();
            let fits =
                |secret: &Vec<u8>| !secret.is_empty() && derive(secret).subject_public_key_info() == *shown;
            // A name would log in a user, and the audit log would blame that user.
            let is_nameless = |facts: CertificateFacts| facts.common_name.is_none() && facts.uris.is_empty();
            match (self.secrets)().iter().any(fits) && CertificateFacts::of(leaf).is_some_and(is_nameless) {
                true => Ok(ClientCertVerified::assertion()),
                false => Err(refusal),
            }
        })
    }

    fn offer_client_auth(&self) -> bool {
        self.verifier.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::SanType;
    use rustls::server::WebPkiClientVerifier;

    #[test]
    fn the_key_of_a_secret_counts_only_in_a_certificate_that_names_no_user() {
        let ca = crate::PemFile::new("", crate::Authority::new("test").unwrap().certificate_pem());
        let chains =
            WebPkiClientVerifier::builder_with_provider(ca.authorities().unwrap().into(), crate::provider());
        let verifier =
            also_accepted(chains.build().unwrap(), Arc::new(|| vec![b"secret".into(), Vec::new()]));
        let accepts =
            |leaf: &CertificateDer<'_>| verifier.verify_client_cert(leaf, &[], UnixTime::now()).is_ok();
        let secrets: [&[u8]; 3] = [b"secret", b"another", b""];
        assert_eq!(secrets.map(|secret| accepts(&certified(secret).cert[0])), [true, false, false]);
        let (mut by_name, mut by_uri) = (CertificateParams::default(), CertificateParams::default());
        by_name.distinguished_name.push(DnType::CommonName, "admin");
        by_uri.distinguished_name.remove(DnType::CommonName);
        by_uri.subject_alt_names.push(SanType::URI("spiffe://example.org/admin".try_into().unwrap()));
        for named in [by_name, by_uri] {
            assert!(!accepts(named.self_signed(&derive(b"secret")).unwrap().der()));
        }
    }
}
