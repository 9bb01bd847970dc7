//! Certificates and private keys in PEM files, as people save them.
//!
//! Only the sections count. Text around them, byte-order marks, indentation and the kind of line end do not matter, and one file may hold
//! both certificates and a key. An error names the file and the remedy, and never quotes the contents.

use rustls::{
    RootCertStore,
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{Error, PemObject},
    },
};
use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// The largest file. All public authorities together take a quarter of a megabyte.
const FILE_BYTES: u64 = 4 * 1024 * 1024;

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
        let text = self.text("openssl x509 -inform DER")?;
        match self.sections(&text, "certificate")? {
            certificates if !certificates.is_empty() => Ok(certificates),
            _ if text.contains("PRIVATE KEY-----") => {
                Err(self.error("holds a private key and no certificate: are the two files swapped?"))
            }
            _ if text.contains("CERTIFICATE REQUEST-----") => {
                Err(self.error("holds a request for a certificate, which an authority has yet to sign"))
            }
            _ => Err(self.error("holds no certificate: no line says -----BEGIN CERTIFICATE-----")),
        }
    }

    /// The only private key: PKCS#8, PKCS#1 (RSA) or SEC1 (elliptic curves).
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let text = self.text("openssl pkey -inform DER")?;
        if text.contains("ENCRYPTED PRIVATE KEY-----") || text.contains("Proc-Type:") {
            return Err(self.error(
                "holds a key that is encrypted with a passphrase: decrypt it with `openssl pkey -in FILE -out NEW`",
            ));
        }
        let mut keys = self.sections(&text, "key")?;
        match keys.pop() {
            Some(key) if keys.is_empty() => Ok(key),
            Some(_) => Err(self.error("holds several private keys: keep only the key of the certificate")),
            None if text.contains("PRIVATE KEY-----") => {
                Err(self.error("has a key in another format than PKCS#8, PKCS#1 and SEC1"))
            }
            None if text.contains("CERTIFICATE-----") => {
                Err(self.error("holds a certificate and no private key: are the two files swapped?"))
            }
            None => Err(self.error("holds no private key: no line says -----BEGIN PRIVATE KEY-----")),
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
    fn text(&self, convert: &str) -> Result<String, String> {
        // A broken character does no harm outside the sections, and within one it is no base64.
        let (text, ..) = encoding_rs::UTF_8.decode(&self.bytes);
        if text.trim().is_empty() {
            return Err(self.error("is empty"));
        }
        if text.contains('\0') && !text.contains("-----BEGIN ") {
            return Err(self.error(format_args!(
                "is binary (DER, PKCS#12, or UTF-16 without a byte-order mark), not PEM: convert it with \
                 `{convert} -in FILE -out NEW`, `openssl pkcs12` or an editor"
            )));
        }
        // The parser silently skips a section that does not begin a line, as in files that were indented or joined.
        Ok(text.replace("-----BEGIN ", "\n-----BEGIN ").replace("-----END ", "\n-----END "))
    }

    fn sections<T: PemObject>(&self, text: &str, what: &str) -> Result<Vec<T>, String> {
        let sections = T::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>();
        sections.map_err(|error| match error {
            Error::MissingSectionEnd { .. } => self.error("is cut off: a BEGIN line has no END line"),
            Error::IllegalSectionStart { .. } => self.error("has no line break after a BEGIN line"),
            _ => self.error(format_args!("has a damaged {what}: it is not base64")),
        })
    }
}
