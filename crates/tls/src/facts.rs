//! What a certificate says: its serial number, when it is valid, and whom it names.
//!
//! Nothing here decides whether a certificate is trusted. That is the job of rustls.

use rustls::pki_types::{CertificateDer, ServerName};
use std::time::SystemTime;
use time::UtcDateTime;
use webpki::EndEntityCert;
use yasna::{
    ASN1Result, BERReader, Tag,
    tags::{TAG_BMPSTRING, TAG_UTCTIME},
};

const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// The facts of one certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFacts {
    /// In capital hexadecimal digits, as `openssl x509 -serial` prints it.
    pub serial: String,
    /// When the certificate becomes valid, in seconds since 1970.
    pub not_before_s: i64,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_s: i64,
    /// The subject's common name. `None` also if the subject has several.
    pub common_name: Option<String>,
    /// The URIs among the alternative names.
    pub uris: Vec<String>,
    /// The host names among the alternative names.
    pub dns_names: Vec<String>,
    /// The `SubjectPublicKeyInfo`, as DER.
    pub(crate) public_key: Vec<u8>,
    certificate: CertificateDer<'static>,
}

impl CertificateFacts {
    /// `None` if the bytes are no X.509 certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<CertificateFacts> {
        let mut facts = yasna::parse_der(certificate, |reader| {
            reader.read_sequence(|parts| {
                let facts = read_signed_part(parts.next(), certificate)?;
                let (_algorithm, _signature) = (parts.next().read_der()?, parts.next().read_der()?);
                Ok(facts)
            })
        })
        .ok()?;
        // This fails for certificates of version 1, which have no alternative names.
        if let Ok(parsed) = EndEntityCert::try_from(certificate) {
            facts.uris = parsed.valid_uri_names().map(str::to_owned).collect();
            facts.dns_names = parsed.valid_dns_names().map(str::to_owned).collect();
        }
        Some(facts)
    }

    /// Whether a client that dials this host name or IP address accepts the certificate's names.
    pub fn covers(&self, host: &str) -> bool {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        match (EndEntityCert::try_from(&self.certificate), ServerName::try_from(host)) {
            (Ok(certificate), Ok(name)) => certificate.verify_is_valid_for_subject_name(&name).is_ok(),
            _ => false,
        }
    }

    /// The error says why the certificate is not valid at this time.
    pub fn check_validity(&self, now_s: i64) -> Result<(), String> {
        if now_s > self.not_after_s {
            return Err(format!("expired at {}", format_time(self.not_after_s)));
        }
        if now_s < self.not_before_s {
            return Err(format!("is not valid before {}", format_time(self.not_before_s)));
        }
        Ok(())
    }
}

/// Reads a `TBSCertificate` of RFC 5280, without its extensions.
fn read_signed_part(reader: BERReader<'_, '_>, whole: &CertificateDer<'_>) -> ASN1Result<CertificateFacts> {
    reader.read_sequence(|fields| {
        fields.read_optional(|version| version.read_tagged(Tag::context(0), |number| number.read_u8()))?;
        let serial = fields.next().read_tagged_der()?;
        let (_algorithm, _issuer) = (fields.next().read_der()?, fields.next().read_der()?);
        let (not_before_s, not_after_s) =
            fields.next().read_sequence(|times| Ok((read_time(times.next())?, read_time(times.next())?)))?;
        let common_name = read_common_name(fields.next())?;
        let public_key = fields.next().read_der()?;
        while fields.read_optional(|rest| rest.read_der())?.is_some() {}
        // A leading zero only keeps the number positive.
        let serial = match serial.value() {
            [0, rest @ ..] if !rest.is_empty() => rest,
            all => all,
        };
        Ok(CertificateFacts {
            serial: hex::encode_upper(serial),
            not_before_s,
            not_after_s,
            common_name,
            uris: Vec::new(),
            dns_names: Vec::new(),
            public_key,
            certificate: whole.clone().into_owned(),
        })
    })
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<i64> {
    Ok(match reader.lookahead_tag()? {
        TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    })
}

fn read_common_name(subject: BERReader<'_, '_>) -> ASN1Result<Option<String>> {
    let mut names = Vec::new();
    subject.read_sequence_of(|set| {
        set.read_set_of(|attribute| {
            attribute.read_sequence(|pair| {
                let is_common_name = pair.next().read_oid()?.components()[..] == COMMON_NAME;
                let value = pair.next();
                let text = match value.lookahead_tag()? {
                    TAG_BMPSTRING => Some(value.read_bmp_string()?),
                    _ => String::from_utf8(value.read_tagged_der()?.value().to_vec()).ok(),
                };
                if is_common_name {
                    names.push(text);
                }
                Ok(())
            })
        })
    })?;
    // Programs disagree on which of several names counts, so none does.
    Ok(names.pop().flatten().filter(|_| names.is_empty()))
}

/// The time of this machine, in seconds since 1970.
pub fn now_s() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs().cast_signed())
}

/// Seconds since 1970 as `2031-05-17T08:00:00Z`.
pub fn format_time(time_s: i64) -> String {
    let time = UtcDateTime::from_unix_timestamp(time_s.max(0)).unwrap_or(UtcDateTime::MAX);
    let (hour, minute, second) = time.as_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
}
