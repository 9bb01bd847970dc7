//! Read-modify-writes: requests that compute the new value of a key from the old one.
//!
//! This crate does not know what the encoded operation, the *change*, means. The program that runs the shards passes in a function that
//! applies a change. That function must give the same result on every server.

use bytes::Bytes;
use core::hash::Hasher;
use siphasher::sip128::{Hasher128, SipHasher24};

/// A value with its expiry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The bytes.
    pub bytes: Bytes,
    /// When the value expires, in wall-clock milliseconds; `None`: never.
    pub expires_ms: Option<u64>,
}

impl Entry {
    /// A 128-bit hash of the value and its expiry.
    pub fn digest(&self) -> u128 {
        let mut hasher = SipHasher24::new();
        hasher.write_u64(self.expires_ms.unwrap_or(0));
        hasher.write(&self.bytes);
        hasher.finish128().as_u128()
    }
}

/// What a change does to the value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The value is unchanged.
    None,
    /// This is the new value.
    Set(Entry),
    /// The key is deleted.
    Delete,
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changed {
    /// What the change does to the value.
    pub effect: Effect,
    /// The answer for the client, in a form that only the program knows.
    pub reply: Bytes,
}

/// Applies a change to a value; `None` if the key does not exist. The last argument is the wall clock in milliseconds.
pub type Apply = fn(&Bytes, Option<&Entry>, u64) -> Changed;

/// An `Apply` that changes nothing, for programs without read-modify-writes.
pub fn nothing(_: &Bytes, _: Option<&Entry>, _: u64) -> Changed {
    Changed { effect: Effect::None, reply: Bytes::new() }
}
