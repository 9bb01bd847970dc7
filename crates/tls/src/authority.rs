//! A small certificate authority, for development and tests. Its key exists only in memory.

use crate::now_s;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, KeyPair, KeyUsagePurpose, SanType,
};
use std::time::Duration;
use time::OffsetDateTime;

const DAY_S: i64 = 24 * 60 * 60;

/// Issues certificates with P-256 keys.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// What a new certificate says. It is good for servers and for clients.
#[derive(Clone, Debug)]
pub struct CertificateRequest {
    /// The subject's common name.
    pub common_name: String,
    /// Host names and IP addresses.
    pub hosts: Vec<String>,
    /// URIs, such as those of SPIFFE.
    pub uris: Vec<String>,
    /// When the certificate becomes valid, in seconds since 1970.
    pub not_before_s: i64,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_s: i64,
}

/// A certificate and its key, as the contents of two files.
#[derive(Clone)]
pub struct IssuedCertificate {
    /// The certificate alone, without that of the authority.
    pub certificate_pem: String,
    /// The private key, as PKCS#8.
    pub key_pem: String,
}

impl CertificateRequest {
    /// Valid from yesterday, for a year.
    pub fn new(common_name: &str, hosts: &[&str]) -> CertificateRequest {
        CertificateRequest {
            common_name: common_name.to_owned(),
            hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
            uris: Vec::new(),
            not_before_s: now_s() - DAY_S,
            not_after_s: now_s() + 365 * DAY_S,
        }
    }

    fn parameters(&self) -> Result<CertificateParams, rcgen::Error> {
        let time =
            |time_s: i64| OffsetDateTime::UNIX_EPOCH + Duration::from_secs(time_s.max(0).cast_unsigned());
        let mut parameters = CertificateParams::new(self.hosts.clone())?;
        for uri in &self.uris {
            parameters.subject_alt_names.push(SanType::URI(uri.as_str().try_into()?));
        }
        parameters.distinguished_name = DistinguishedName::new();
        parameters.distinguished_name.push(DnType::CommonName, self.common_name.as_str());
        (parameters.not_before, parameters.not_after) = (time(self.not_before_s), time(self.not_after_s));
        Ok(parameters)
    }
}

impl Authority {
    /// A new authority with a new key, valid for ten years.
    pub fn new(name: &str) -> Result<Authority, String> {
        let create = || {
            let mut request = CertificateRequest::new(name, &[]);
            request.not_after_s = now_s() + 3_650 * DAY_S;
            let mut parameters = request.parameters()?;
            parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            CertifiedIssuer::self_signed(parameters, KeyPair::generate()?)
        };
        let issuer = create().map_err(|error| format!("no certificate authority can be made: {error}"))?;
        Ok(Authority { issuer })
    }

    /// The certificate that others must trust.
    pub fn certificate_pem(&self) -> String {
        self.issuer.pem()
    }

    /// A new key and a certificate for it. Every certificate has another serial number.
    pub fn issue(&self, request: &CertificateRequest) -> Result<IssuedCertificate, String> {
        let issue = || {
            let (mut parameters, key) = (request.parameters()?, KeyPair::generate()?);
            parameters.is_ca = IsCa::ExplicitNoCa;
            // Python refuses a certificate without this extension.
            parameters.use_authority_key_identifier_extension = true;
            parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            parameters.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let certificate_pem = parameters.signed_by(&key, &self.issuer)?.pem();
            Ok(IssuedCertificate { certificate_pem, key_pem: key.serialize_pem() })
        };
        issue().map_err(|error: rcgen::Error| format!("no certificate can be made: {error}"))
    }
}
