//! Certificates and TLS configurations, for servers and for the command line.
//!
//! | module | owns |
//! |---|---|
//! | `pem` | certificates and keys in files, as people save them |
//! | `facts` | what a certificate says: serial number, validity and names |
//! | `key_pair` | a chain of certificates with the private key that belongs to it |
//! | `authority` | a small certificate authority, for development and tests |
//! | [`peer`] | the configuration of links between servers |
//! | [`server`] | the configuration of the ports for clients |
//! | [`client`] | TLS for the command line, and its errors in words |
//! | [`foreign`] | trust in the certificate of a Redis |
//! | [`secret_key`] | the client certificate that follows from the cluster secret |
#![forbid(unsafe_code)]

mod authority;
pub mod client;
mod facts;
pub mod foreign;
mod key_pair;
pub mod peer;
mod pem;
pub mod secret_key;
pub mod server;

pub use authority::{Authority, CertificateRequest, IssuedCertificate};
pub use facts::{CertificateFacts, format_time, now_s};
pub use key_pair::CertifiedPair;
pub use pem::PemFile;
pub use rustls;

use rustls::crypto::CryptoProvider;
use std::sync::{Arc, LazyLock};

/// The cryptography of all connections: that of ring.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; aws-lc-rs, which has one, doubles the first build"
)]
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));
    Arc::clone(&PROVIDER)
}

#[cfg(test)]
mod tests;
