//! The configuration of the ports for clients: TLS 1.2 and 1.3, with or without client certificates.

use crate::{
    CertifiedPair, PemFile, provider,
    secret_key::{Secrets, also_accepted},
};
use rustls::{
    ServerConfig, SupportedCipherSuite,
    crypto::CryptoProvider,
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    version::{TLS12, TLS13},
};
use std::sync::Arc;

/// Whether clients show certificates, and the authorities that must have issued them.
#[derive(Clone, Copy, Debug)]
pub enum ClientCertificates<'a> {
    /// The server asks for none.
    Ignored,
    /// A client may show none, but not a bad one.
    Optional(&'a PemFile),
    /// Every client must show one.
    Required(&'a PemFile),
}

/// The configuration of a server that shows `pair`.
pub fn config(pair: &CertifiedPair, clients: ClientCertificates<'_>) -> Result<Arc<ServerConfig>, String> {
    config_with_secrets(pair, clients, Arc::new(Vec::new))
}

/// Like [`config`], and also accepts the [client certificates of cluster secrets](crate::secret_key).
pub fn config_with_secrets(
    pair: &CertifiedPair,
    clients: ClientCertificates<'_>,
    secrets: Secrets,
) -> Result<Arc<ServerConfig>, String> {
    let verifier = match clients {
        ClientCertificates::Ignored => WebPkiClientVerifier::no_client_auth(),
        ClientCertificates::Optional(file) | ClientCertificates::Required(file) => {
            let mut builder =
                WebPkiClientVerifier::builder_with_provider(file.authorities()?.into(), provider());
            if matches!(clients, ClientCertificates::Optional(_)) {
                builder = builder.allow_unauthenticated();
            }
            builder.build().map_err(|error| file.error(format_args!("cannot be used: {error}")))?
        }
    };
    let mut config = ServerConfig::builder_with_provider(lasting_suites_first().into())
        .with_protocol_versions(&[&TLS13, &TLS12])
        .expect("ring has cipher suites for both versions")
        .with_client_cert_verifier(also_accepted(verifier, secrets))
        .with_cert_resolver(pair.resolver());
    config.ignore_client_order = true;
    // A resumed session would not check that the client's certificate is still valid.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// TLS 1.2 cannot change its keys, so rustls closes a connection with AES-GCM after 2^24 records: within an hour, for a busy
/// client. ChaCha20 has no such limit.
fn lasting_suites_first() -> CryptoProvider {
    let mut provider = CryptoProvider::clone(&provider());
    provider.cipher_suites.sort_by_key(
        |suite| matches!(suite, SupportedCipherSuite::Tls12(it) if it.common.confidentiality_limit < u64::MAX),
    );
    provider
}
