//! The secret of `--key-file`, and the keys that HKDF-SHA-256 derives from it.

use clockwise_admin::hex::hex;
use ring::{aead, hkdf, hmac};
use std::{fs::File, io::Read, ops::RangeInclusive, path::Path};

/// The length of a secret. It is not stretched, so a short password must not pass.
const SECRET_BYTES: RangeInclusive<usize> = 32..=4_096;

/// Encrypts objects and authenticates manifests.
#[derive(Clone)]
pub struct BackupKey {
    secret: hkdf::Prk,
    /// The key of the file's text, which differs if the file was saved again as UTF-16. It only reads.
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

    pub(super) fn new(file: &[u8]) -> Result<BackupKey, String> {
        let (text, _, is_binary) = encoding_rs::UTF_8.decode(file);
        let decoded = BackupKey::of_bytes(text.as_bytes()).ok().filter(|_| !is_binary).map(Box::new);
        Ok(BackupKey { decoded, ..BackupKey::of_bytes(file)? })
    }

    /// The reading of the key file that has this [id](Self::id).
    pub(super) fn with_id(&self, id: &str) -> Option<&BackupKey> {
        [self].into_iter().chain(self.decoded.as_deref()).find(|key| key.id() == id)
    }

    /// Stored backups depend on these bytes: UTF-8 without byte-order marks and white space at its ends, any other file whole.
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

#[cfg(test)]
mod tests {
    use super::BackupKey;

    /// Manifests hold these ids. They were computed with Python's `hmac`.
    #[test]
    fn key_files_give_the_keys_of_stored_backups() {
        let (secret, id) = ("0123456789abcdef0123456789abcdef", "51f950233daf416c");
        let windows = format!("\u{feff}{secret}\r\n");
        let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(windows.encode_utf16().flat_map(unit));
        for (file, writes_with, reads_as_text) in [
            (secret.into(), id, true),
            (windows.clone().into_bytes(), id, true),
            (utf16(u16::to_le_bytes), "f45fc3ed2df1a047", true),
            (utf16(u16::to_be_bytes), "79bf48802ab5dd5d", true),
            (secret.encode_utf16().flat_map(u16::to_le_bytes).collect(), "b7c16373ef964825", false),
            ([b"\xff\xfe", secret.as_bytes(), b" \n"].concat(), "90d6a233c8a65c04", false),
        ] {
            let key = BackupKey::new(&file).unwrap();
            assert_eq!((&key.id()[..], key.with_id(id).is_some()), (writes_with, reads_as_text));
        }
    }
}
