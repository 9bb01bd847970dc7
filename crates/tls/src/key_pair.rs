//! A chain of certificates with the private key that belongs to it: what a server or a client shows.

use crate::{CertificateFacts, PemFile, provider};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::{path::Path, sync::Arc};

/// A certificate, its chain, and its key.
#[derive(Clone, Debug)]
pub struct CertifiedPair {
    key: Arc<CertifiedKey>,
    facts: CertificateFacts,
}

impl CertifiedPair {
    /// Reads both files, and checks them against this machine's clock.
    pub fn read(certificate: &Path, key: &Path) -> Result<CertifiedPair, String> {
        CertifiedPair::new(&PemFile::read(certificate)?, &PemFile::read(key)?, crate::now_s())
    }

    /// Checks that the key belongs to a certificate of the chain, and that this certificate is valid at `now_s`.
    pub fn new(certificates: &PemFile, key: &PemFile, now_s: i64) -> Result<CertifiedPair, String> {
        let pair = CertifiedPair::with_any_dates(certificates, key)?;
        pair.facts
            .check_validity(now_s)
            .map_err(|why| certificates.error(format_args!("holds a certificate that {why}")))?;
        Ok(pair)
    }

    /// Like [`CertifiedPair::new`], but the certificate may have expired or not be valid yet.
    pub fn with_any_dates(certificates: &PemFile, key: &PemFile) -> Result<CertifiedPair, String> {
        let mut chain = certificates.certificates()?;
        let signer = provider().key_provider.load_private_key(key.private_key()?).map_err(|_| {
            key.error("holds a key that cannot be used: it must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519")
        })?;
        let all: Option<Vec<_>> = chain.iter().map(CertificateFacts::of).collect();
        let mut all = all.ok_or_else(|| certificates.error("has a damaged certificate: it is not X.509"))?;
        let public_key = signer.public_key();
        let own = all.iter().position(|facts| public_key.as_deref() == Some(&facts.public_key[..]));
        let own = own.ok_or_else(|| {
            key.error(format_args!("is not the key of the certificate in {}", certificates.path().display()))
        })?;
        let facts = all.swap_remove(own);
        // TLS wants the own certificate first, and some tools write the authority first.
        chain[..=own].rotate_right(1);
        Ok(CertifiedPair { key: Arc::new(CertifiedKey::new(chain, signer)), facts })
    }

    /// The facts of the own certificate.
    pub fn facts(&self) -> &CertificateFacts {
        &self.facts
    }

    /// For `with_cert_resolver` of a server's configuration, or `with_client_cert_resolver` of a client's.
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(SingleCertAndKey::from(Arc::clone(&self.key)))
    }
}
