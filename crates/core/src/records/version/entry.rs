//! A value as commands see it.

use bytes::Bytes;
use core::hash::Hasher;
use siphasher::sip128::{Hasher128, SipHasher24};

/// The first byte of a typed value that is a [lock](crate::changes::transaction::Lock).
pub const LOCK_TYPE: u8 = 0x7f;

/// A value with its expiry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The bytes.
    pub bytes: Bytes,
    /// When the value expires, in wall-clock milliseconds; `None`: never.
    pub expires_ms: Option<u64>,
    /// The value is no string: its first byte names its type. This crate only carries the bit.
    pub typed: bool,
    /// This is only the newest of its key's values, and `expires_ms` is when the last of them expires. A change that keeps the bit
    /// may change only the expiry, which then holds for all the values (rule R120).
    pub has_siblings: bool,
}

impl Entry {
    /// The only value of a key.
    #[inline]
    pub fn new(bytes: Bytes, expires_ms: Option<u64>, typed: bool) -> Entry {
        Entry { bytes, expires_ms, typed, has_siblings: false }
    }

    /// A string.
    #[inline]
    pub fn string(bytes: Bytes, expires_ms: Option<u64>) -> Entry {
        Entry::new(bytes, expires_ms, false)
    }

    /// Whether this is the lock of a transaction, which no client may see.
    #[inline]
    pub fn is_lock(&self) -> bool {
        self.typed && self.bytes.first() == Some(&LOCK_TYPE)
    }

    /// A 128-bit hash of the value, its expiry, and whether it has siblings.
    pub fn digest(&self) -> u128 {
        let mut hasher = SipHasher24::new();
        if self.has_siblings {
            hasher.write_u64(u64::MAX);
        }
        // No expiry reaches the highest bit. Servers compare the digests of strings.
        hasher.write_u64(self.expires_ms.unwrap_or(0) ^ u64::from(self.typed) << 63);
        hasher.write(&self.bytes);
        hasher.finish128().as_u128()
    }
}
