//! Trust in a Redis. Its certificate often names only the first server of a cluster, has no names, or is of version 1.

use crate::{CertificateFacts, provider};
use ring::digest::{SHA256, digest};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::verify_tls13_signature_with_raw_key,
    pki_types::{
        CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
    },
};
use std::{io, str::FromStr, sync::Arc};

/// The SHA-256 of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fingerprint(String);

impl Fingerprint {
    fn of(certificate: &[u8]) -> Fingerprint {
        Fingerprint(hex::encode_upper(digest(&SHA256, certificate)))
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    /// Also takes the whole line that OpenSSL prints.
    fn from_str(text: &str) -> Result<Fingerprint, Self::Err> {
        let digits = text.rsplit('=').next().unwrap_or_default().trim().replace(':', "").to_uppercase();
        match digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => Ok(Fingerprint(digits)),
            false => {
                Err("write the 64 hex digits that `openssl x509 -noout -fingerprint -sha256 -in FILE` prints")
            }
        }
    }
}

/// What a certificate must satisfy. The server must always prove that it has the certificate's key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateCheck {
    /// A trusted CA has issued it for the server's name.
    Full,
    /// A trusted CA has issued it, for any name.
    Authority,
    /// It is one of these.
    Pinned(Vec<Fingerprint>),
    /// Nothing.
    Skipped,
}

/// How a Redis and the other masters of its cluster are recognised.
#[derive(Clone, Debug)]
pub struct ForeignTrust {
    /// The flag with the URL, such as `--from`. The other flags in messages begin with it.
    pub flag: &'static str,
    /// The host in the URL.
    pub host: String,
    /// The name to ask for and to expect instead of `host`.
    pub sni: Option<String>,
    /// What is checked.
    pub check: CertificateCheck,
}

/// A failure of TLS in words, with its remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct TlsAdvice(String);

fn advice(text: String) -> Error {
    Error::Other(OtherError(Arc::new(TlsAdvice(text))))
}

pub(crate) fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        io::Error::new(io::ErrorKind::InvalidInput, "no certificate can be valid for this host name")
    })
}

impl ForeignTrust {
    /// The name to ask `host` for. A master that its cluster lists by address goes by the name that the user gave.
    pub(crate) fn name_for(&self, host: &str) -> io::Result<ServerName<'static>> {
        match server_name(host) {
            Ok(name @ ServerName::DnsName(_)) if host != self.host => Ok(name),
            _ => server_name(self.sni.as_ref().unwrap_or(&self.host)),
        }
    }

    /// Replaces an error of the handshake whose usual advice is about Clockwise.
    pub(crate) fn reword(&self, error: io::Error) -> io::Error {
        if !matches!(error.get_ref().and_then(|inner| inner.downcast_ref()), Some(Error::InvalidMessage(_))) {
            return error;
        }
        let flag = self.flag;
        io::Error::other(advice(format!(
            "this port does not speak TLS: name the server's tls-port, or write {flag} redis:// without flags for TLS"
        )))
    }
}

/// Checks the certificate of one connection.
#[derive(Debug)]
pub(crate) struct ForeignVerifier {
    pub(crate) trust: Arc<ForeignTrust>,
    /// The host of the connection.
    pub(crate) dialed: String,
    /// Checks chains and names.
    pub(crate) standard: Arc<dyn ServerCertVerifier>,
    pub(crate) authorities: Vec<CertificateDer<'static>>,
}

impl ForeignVerifier {
    /// webpki reads no certificate of version 1. Such a one has no extensions, so only its signature and dates count.
    fn check_version_1(&self, leaf: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
        let parts = yasna::parse_der(leaf, |reader| {
            reader.read_sequence(|parts| {
                Ok((
                    parts.next().read_der()?,
                    parts.next().read_tagged_der()?,
                    parts.next().read_bitvec_bytes()?.0,
                ))
            })
        });
        let (signed, algorithm, signature) = parts.map_err(|_| CertificateError::BadEncoding)?;
        let all = provider().signature_verification_algorithms.all.iter();
        let is_issued =
            all.filter(|it| it.signature_alg_id().as_ref() == algorithm.value()).any(|algorithm| {
                self.authorities
                    .iter()
                    .any(|authority| has_signed(authority, *algorithm, &signed, &signature))
            });
        let facts = CertificateFacts::of(leaf).ok_or(CertificateError::BadEncoding)?;
        Err(Error::from(match facts.check_validity(now.as_secs().cast_signed()) {
            _ if !is_issued => CertificateError::UnknownIssuer,
            Err(_) => CertificateError::Expired,
            // It cannot have alternative names.
            Ok(()) => CertificateError::NotValidForName,
        }))
    }

    fn refusal(&self, error: &Error, leaf: &CertificateDer<'_>, now: UnixTime) -> Error {
        let (flag, facts) = (self.trust.flag, CertificateFacts::of(leaf));
        let dates = facts.as_ref().and_then(|it| it.check_validity(now.as_secs().cast_signed()).err());
        let any_name = format!("{flag}-tls-verify ca accepts any name from the CA of {flag}-cacert");
        let why = match (dates, facts.as_ref().and_then(|it| it.dns_names.first())) {
            (Some(dates), _) => format!("{dates}: renew it, or correct the clock of this machine"),
            (_, Some(name)) if is_wrong_name(error) => {
                format!(
                    "is for {name}, not for {}: {flag}-sni NAME expects another name, and {any_name}",
                    self.dialed
                )
            }
            _ if is_wrong_name(error) => format!("has no alternative name for {}: {any_name}", self.dialed),
            _ if is_untrusted(error) => {
                format!(
                    "is self-signed or from an unknown CA: name that CA's certificate with {flag}-cacert FILE"
                )
            }
            _ => format!("is refused: {error}"),
        };
        advice(format!(
            "the server's certificate {why}. To trust this one certificate, compare its SHA-256 and give {flag}-fingerprint {}",
            Fingerprint::of(leaf).0
        ))
    }
}

fn is_wrong_name(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(error, Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
}

fn is_untrusted(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
    ) || matches!(cause(error), Some(webpki::Error::CaUsedAsEndEntity))
}

fn cause(error: &Error) -> Option<&webpki::Error> {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
    other.0.downcast_ref()
}

fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(CertificateFacts::of(certificate).ok_or(CertificateError::BadEncoding)?.public_key.into())
}

fn has_signed(
    signer: &CertificateDer<'_>,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Ok(key) = public_key(signer) else { return false };
    webpki::RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| key.verify_signature(algorithm, message, signature).is_ok())
}

impl ServerCertVerifier for ForeignVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let ForeignTrust { flag, check, .. } = &*self.trust;
        match check {
            CertificateCheck::Pinned(pins) if !pins.contains(&Fingerprint::of(leaf)) => {
                return Err(advice(format!(
                    "the server's certificate has the SHA-256 {}, which no {flag}-fingerprint names",
                    Fingerprint::of(leaf).0
                )));
            }
            CertificateCheck::Pinned(_) | CertificateCheck::Skipped => {
                return Ok(ServerCertVerified::assertion());
            }
            CertificateCheck::Full | CertificateCheck::Authority => {}
        }
        let verdict = match self.standard.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            Err(error) if matches!(cause(&error), Some(webpki::Error::UnsupportedCertVersion)) => {
                self.check_version_1(leaf, now)
            }
            verdict => verdict.map(drop),
        };
        let has_good_name = || {
            *check == CertificateCheck::Authority
                || CertificateFacts::of(leaf).is_some_and(|it| it.covers(&self.dialed))
        };
        match verdict {
            // The name is checked last, so the chain and the dates are good.
            Err(error) if is_wrong_name(&error) && has_good_name() => Ok(ServerCertVerified::assertion()),
            Err(error) => Err(self.refusal(&error, leaf, now)),
            Ok(()) => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let schemes = provider().signature_verification_algorithms.mapping.iter();
        let mut algorithms =
            schemes.filter(|(scheme, _)| *scheme == signature.scheme).flat_map(|(_, all)| *all);
        match algorithms.any(|algorithm| has_signed(certificate, *algorithm, message, signature.signature()))
        {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
