//! The certificates of `dev --tls`: one of a CA, and one that all servers share.
//!
//! The CA's key is not stored, so trusting this CA lets nobody issue further certificates.

use super::place::DevFolder;
use clockwise::system::stderr;
use clockwise_tls::{Authority, CertificateRequest, CertifiedPair, now_s};
use std::{fs, io, path::PathBuf};

/// How long the servers' certificate is valid, in seconds. macOS accepts at most 825 days.
const LIFETIME_S: i64 = 800 * 86_400;
/// A certificate that expires sooner is replaced at the start, in seconds.
const RENEW_WITHIN_S: i64 = 30 * 86_400;

/// Where the files are.
#[derive(Debug)]
pub(super) struct Certificates {
    pub(super) ca: PathBuf,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
}

impl Certificates {
    pub(super) fn of(place: &DevFolder) -> Certificates {
        let [ca, certificate, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| place.path.join(name));
        Certificates { ca, certificate, key }
    }

    /// Makes the files, unless all are there and stay valid for a while.
    pub(super) fn keep(&self, place: &DevFolder) -> io::Result<()> {
        let pair = CertifiedPair::read(&self.certificate, &self.key);
        if self.ca.exists() && pair.is_ok_and(|pair| pair.facts().not_after_s > now_s() + RENEW_WITHIN_S) {
            return Ok(());
        }
        if self.ca.exists() {
            stderr::write_line(&format!(
                "the certificate is damaged or expires: {} gets a new CA, which clients must load",
                self.ca.display()
            ));
            // The CA is written last, so its file marks a complete set.
            fs::remove_file(&self.ca)?;
        }
        let authority = Authority::new("Clockwise dev CA").map_err(io::Error::other)?;
        let mut request = CertificateRequest::new("localhost", &["localhost", "127.0.0.1", "::1"]);
        request.not_after_s = now_s() + LIFETIME_S;
        let issued = authority.issue(&request).map_err(io::Error::other)?;
        place.replace(&self.key, issued.key_pem.trim_end())?;
        place.replace(&self.certificate, issued.certificate_pem.trim_end())?;
        place.replace(&self.ca, authority.certificate_pem().trim_end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_stay_until_a_file_is_lost_or_expires() {
        let dir = tempfile::tempdir().unwrap();
        let place = DevFolder::open(dir.path()).unwrap();
        let files = Certificates::of(&place);
        let kept_ca = || files.keep(&place).and_then(|()| fs::read(&files.ca)).unwrap();
        let first = kept_ca();
        assert_eq!(kept_ca(), first);
        fs::remove_file(&files.key).unwrap();
        let second = kept_ca();
        assert_ne!(second, first);
        let mut request = CertificateRequest::new("localhost", &["localhost"]);
        request.not_after_s = now_s() + 3_600;
        let short = Authority::new("other").unwrap().issue(&request).unwrap();
        fs::write(&files.key, short.key_pem)
            .and(fs::write(&files.certificate, short.certificate_pem))
            .unwrap();
        assert_ne!(kept_ca(), second);
    }
}
