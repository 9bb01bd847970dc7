//! Certificates and private keys in PEM files, as people save them.
//!
//! Only the sections count. Text around them, byte-order marks, indentation and line ends do not matter, and one file may hold
//! both certificates and a key. An error names the file and the remedy, and never quotes the contents.

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// The largest file. All public authorities together take a quarter of a megabyte.
const FILE_BYTES: u64 = 4 * 1024 * 1024;
/// The first byte of every DER file: the tag of a sequence.
const DER_SEQUENCE: u8 = 0x30;
const CERTIFICATE: &str = "CERTIFICATE";

/// The contents of a file, read once.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

/// What stands between `-----BEGIN label-----` and `-----END label-----`.
struct Section {
    label: String,
    body: String,
}

impl Section {
    fn is_key(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }

    fn decode<T: PemObject>(&self) -> Option<T> {
        let (label, body) = (&self.label, self.body.split_whitespace().collect::<String>());
        T::from_pem_slice(format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n").as_bytes()).ok()
    }
}

impl PemFile {
    /// Reads a file, through symbolic links.
    pub fn read(path: &Path) -> Result<PemFile, String> {
        let mut file = PemFile::new(path, Vec::new());
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|opened| opened.take(FILE_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| file.error(format_args!("cannot be read: {error}")))?;
        if bytes.len() as u64 > FILE_BYTES {
            return Err(file.error("is larger than 4 MiB, so it is no certificate or key"));
        }
        file.bytes = bytes;
        Ok(file)
    }

    /// Contents that are in memory already. `path` names them in errors.
    pub fn new(path: impl Into<PathBuf>, bytes: impl Into<Vec<u8>>) -> PemFile {
        PemFile { path: path.into(), bytes: bytes.into() }
    }

    /// Where the contents come from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// All certificates, in the order of the file; at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let sections = self.sections("openssl x509 -inform DER")?;
        let certificates = sections.iter().filter(|section| section.label == CERTIFICATE);
        let certificates: Option<Vec<_>> = certificates.map(Section::decode).collect();
        match certificates {
            None => Err(self.error("has a damaged certificate: it is not base64")),
            Some(certificates) if !certificates.is_empty() => Ok(certificates),
            Some(_) if sections.iter().any(Section::is_key) => {
                Err(self.error("holds a private key and no certificate: are the two files swapped?"))
            }
            Some(_) if sections.iter().any(|section| section.label.ends_with("CERTIFICATE REQUEST")) => {
                Err(self.error("holds a request for a certificate, which an authority has yet to sign"))
            }
            Some(_) => Err(self.error("holds no certificate: no line says -----BEGIN CERTIFICATE-----")),
        }
    }

    /// The only private key: PKCS#8, PKCS#1 (RSA) or SEC1 (elliptic curves).
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let sections = self.sections("openssl pkey -inform DER")?;
        let keys: Vec<_> = sections.iter().filter(|section| section.is_key()).collect();
        match keys[..] {
            [key] if key.label.starts_with("ENCRYPTED") || key.body.contains("Proc-Type:") => Err(self.error(
                "holds a key that is encrypted with a passphrase: decrypt it with `openssl pkey -in FILE -out NEW`",
            )),
            [key] => key.decode().ok_or_else(|| {
                self.error("has a damaged key, or one in another format than PKCS#8, PKCS#1 and SEC1")
            }),
            [] if sections.iter().any(|section| section.label == CERTIFICATE) => {
                Err(self.error("holds a certificate and no private key: are the two files swapped?"))
            }
            [] => Err(self.error("holds no private key: no line says -----BEGIN PRIVATE KEY-----")),
            _ => Err(self.error("holds several private keys: keep only the key of the certificate")),
        }
    }

    /// All certificates, as authorities to trust.
    pub fn authorities(&self) -> Result<RootCertStore, String> {
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(self.certificates()?) {
            roots.add(certificate).map_err(|error| {
                self.error(format_args!("has a certificate (number {number}) that cannot be used: {error}"))
            })?;
        }
        Ok(roots)
    }

    pub(crate) fn error(&self, what: impl fmt::Display) -> String {
        format!("{} {what}", self.path.display())
    }

    /// `convert` is the command that reads the same contents as DER.
    fn sections(&self, convert: &str) -> Result<Vec<Section>, String> {
        // Without its zeros and its byte-order mark, UTF-16 is ASCII.
        let ascii = self.bytes.iter().filter(|byte| byte.is_ascii() && **byte != 0);
        let text: String = ascii.map(|byte| char::from(*byte)).collect();
        let mut sections = Vec::new();
        for part in text.split("-----BEGIN ").skip(1) {
            let section = part.split_once("-----").and_then(|(label, rest)| {
                let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
                Some(Section { label: label.to_owned(), body: body.to_owned() })
            });
            sections.push(section.ok_or_else(|| self.error("is cut off: a BEGIN line has no END line"))?);
        }
        if text.trim().is_empty() {
            return Err(self.error("is empty"));
        }
        if sections.is_empty() && self.bytes.starts_with(&[DER_SEQUENCE]) && !self.bytes.is_ascii() {
            return Err(self.error(format_args!(
                "is binary (DER or PKCS#12), not PEM: convert it with `{convert} -in FILE -out NEW` or `openssl pkcs12`"
            )));
        }
        Ok(sections)
    }
}
