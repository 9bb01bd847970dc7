//! The secret of `--key-file`, and the keys that HKDF-SHA-256 derives from it.

use clockwise_admin::hex::hex;
use ring::{aead, hkdf, hmac};
use std::{fs::File, io::Read, ops::RangeInclusive, path::Path};

/// The length of a secret. It is not stretched, so a short password must not pass.
const SECRET_BYTES: RangeInclusive<usize> = 32..=4_096;

/// Encrypts objects and authenticates manifests.
pub struct BackupKey {
    secret: hkdf::Prk,
    /// For a file in UTF-16: the key of its text. It only reads, because release 0.3 encrypts with the bytes.
    decoded: Option<Box<BackupKey>>,
}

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
        let decoded = ascii_of_utf16(file).and_then(|text| BackupKey::of_bytes(&text).ok()).map(Box::new);
        Ok(BackupKey { decoded, ..BackupKey::of_bytes(file)? })
    }

    /// The reading of the key file that has this [id](Self::id).
    pub(super) fn with_id(&self, id: &str) -> Option<&BackupKey> {
        [self].into_iter().chain(self.decoded.as_deref()).find(|key| key.id() == id)
    }

    pub(super) fn of_bytes(file: &[u8]) -> Result<BackupKey, String> {
        let secret = str::from_utf8(file)
            .map_or(file, |text| text.trim_start_matches('\u{feff}').trim_ascii().as_bytes());
        if !SECRET_BYTES.contains(&secret.len()) {
            let (least, most) = SECRET_BYTES.into_inner();
            return Err(format!(
                "a key has {least} to {most} random characters: make one with `clockwise secret new FILE`"
            ));
        }
        Ok(BackupKey {
            secret: hkdf::Salt::new(hkdf::HKDF_SHA256, b"clockwise backup 1").extract(secret),
            decoded: None,
        })
    }

    fn derive<'a, L: hkdf::KeyType>(&'a self, info: &'a [&'a [u8]], length: L) -> hkdf::Okm<'a, L> {
        self.secret.expand(info, length).expect("HKDF can derive 32 bytes")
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

/// Only ASCII counts, because random bytes may begin like a byte-order mark, and are mostly valid UTF-16.
fn ascii_of_utf16(file: &[u8]) -> Option<Vec<u8>> {
    let (mark, text) = file.split_first_chunk::<2>()?;
    let character = |unit: &[u8]| match (mark, unit) {
        ([0xff, 0xfe], &[byte @ ..0x80, 0]) | ([0xfe, 0xff], &[0, byte @ ..0x80]) => Some(byte),
        _ => None,
    };
    text.chunks(2).map(character).collect()
}
