//! Passwords are kept as their SHA-256, as in Redis.

use sha2::{Digest, Sha256};
use std::{
    fmt,
    hash::{Hash, Hasher},
};
use subtle::ConstantTimeEq;

/// The SHA-256 of a password. Comparisons take constant time, and `Debug` does not show the hash.
#[derive(Clone, Copy, Eq)]
pub struct PasswordHash([u8; 32]);

impl PasswordHash {
    /// The hash of this password.
    pub fn of(password: &[u8]) -> PasswordHash {
        PasswordHash(Sha256::digest(password).into())
    }

    /// Reads 64 hex digits in lower case.
    pub(super) fn from_hex(text: &[u8]) -> Option<PasswordHash> {
        if text.iter().any(u8::is_ascii_uppercase) {
            return None;
        }
        hex::decode(text).ok()?.try_into().ok().map(PasswordHash)
    }

    /// 64 hex digits, as in the rule `#hash`.
    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }
}

impl PartialEq for PasswordHash {
    fn eq(&self, other: &PasswordHash) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Hash for PasswordHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(redacted)")
    }
}
