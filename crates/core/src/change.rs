//! Read-modify-writes: requests that compute the new value of a key from the old one.
//!
//! This crate does not know what the encoded operation, the *change*, means. The program that runs the shards passes in a function that
//! applies a change. That function must give the same result on every server.

pub use crate::version::Entry;

use crate::gossip::ProtocolLevel;
use bytes::Bytes;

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
    /// How many bytes at the start of `reply` belong to this answer alone. A retry token keeps only the rest.
    pub unstored_bytes: usize,
}

/// What a change may depend on besides the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conditions {
    /// The wall clock in milliseconds.
    pub wall_ms: u64,
    /// No member is known to be below this level.
    pub level: ProtocolLevel,
}

impl Conditions {
    /// This time, in a cluster in which all members run this build.
    pub fn at(wall_ms: u64) -> Conditions {
        Conditions { wall_ms, level: ProtocolLevel::CURRENT }
    }
}

impl Changed {
    /// A result whose whole answer is repeated for a retry token.
    #[inline]
    pub fn new(effect: Effect, reply: Bytes) -> Changed {
        Changed { effect, reply, unstored_bytes: 0 }
    }
}

/// Applies a change to a value; `None` if the key does not exist.
pub type Apply = fn(&Bytes, Option<&Entry>, Conditions) -> Changed;

/// An `Apply` that changes nothing, for programs without read-modify-writes.
pub fn nothing(_: &Bytes, _: Option<&Entry>, _: Conditions) -> Changed {
    Changed::new(Effect::None, Bytes::new())
}
