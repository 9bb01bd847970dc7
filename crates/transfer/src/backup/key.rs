//! The secret of `--key-file`, and the keys that HKDF-SHA-256 derives from it.

use clockwise_admin::hex::hex;
use ring::{aead, hkdf, hmac};
use std::{fs::File, io::Read, ops::RangeInclusive, path::Path};

/// The length of a secret. It is not stretched, so a short password must not pass.
const SECRET_BYTES: RangeInclusive<usize> = 32..=4_096;

/// Encrypts objects and authenticates manifests.
pub struct BackupKey(hkdf::Prk);

impl BackupKey {
    /// Reads a key file.
    pub fn read(path: &Path) -> Result<BackupKey, String> {
        let mut bytes = Vec::new();
        let read = File::open(path)
            .and_then(|file| file.take(2 * *SECRET_BYTES.end() as u64).read_to_end(&mut bytes));
        let key = read.map_err(|error| error.to_string()).and_then(|_| BackupKey::new(&bytes));
        key.map_err(|why| format!("--key-file {}: {why}", path.display()))
    }

    /// In a text, a byte-order mark and white space at the ends do not count.
    pub(super) fn new(file: &[u8]) -> Result<BackupKey, String> {
        let secret = str::from_utf8(file)
            .map_or(file, |text| text.trim_start_matches('\u{feff}').trim_ascii().as_bytes());
        if !SECRET_BYTES.contains(&secret.len()) {
            let (least, most) = SECRET_BYTES.into_inner();
            return Err(format!(
                "a key has {least} to {most} random characters: make one with `clockwise secret new FILE`"
            ));
        }
        Ok(BackupKey(hkdf::Salt::new(hkdf::HKDF_SHA256, b"clockwise backup 1").extract(secret)))
    }

    fn derive<'a, L: hkdf::KeyType>(&'a self, info: &'a [&'a [u8]], length: L) -> hkdf::Okm<'a, L> {
        self.0.expand(info, length).expect("HKDF can derive 32 bytes")
    }

    /// The key of one object. `salt` is random, so the key encrypts only one message.
    pub(super) fn for_object(&self, salt: &[u8], place: &str) -> aead::LessSafeKey {
        aead::LessSafeKey::new(self.derive(&[b"object", salt, place.as_bytes()], &aead::AES_256_GCM).into())
    }

    /// The key that authenticates manifests.
    pub(super) fn for_manifests(&self) -> hmac::Key {
        self.derive(&[b"manifest"], hmac::HMAC_SHA256).into()
    }

    /// A public name of the key, which tells a wrong key from a changed object.
    pub(super) fn id(&self) -> String {
        let mut id = [0; 32];
        self.derive(&[b"id"], hkdf::HKDF_SHA256).fill(&mut id).expect("the length is that of SHA-256");
        hex(&id[..8])
    }
}
