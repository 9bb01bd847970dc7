//! The size limits that depend on the protocol level. Release 0.3 takes anything larger than its own limits for damage.
//!
//! Code that creates a value, a change or a batch checks these limits. Code that decodes one accepts the largest.

use crate::{
    limits::{BATCH_BYTES, BATCH_KEYS, CHANGE_BYTES, RECORD_BYTES, STRING_BYTES, VALUE_BYTES},
    protocol::message::ProtocolLevel,
};

/// The limits of one protocol level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// See [`STRING_BYTES`].
    pub string_bytes: usize,
    /// See [`VALUE_BYTES`].
    pub value_bytes: usize,
    /// See [`RECORD_BYTES`].
    pub record_bytes: usize,
    /// See [`CHANGE_BYTES`].
    pub change_bytes: usize,
    /// See [`BATCH_KEYS`].
    pub batch_keys: usize,
    /// See [`BATCH_BYTES`].
    pub batch_bytes: usize,
}

impl Sizes {
    /// The limits below [`ProtocolLevel::V10`].
    pub const SMALL: Sizes = Sizes {
        string_bytes: 1 << 20,
        value_bytes: 1 << 20,
        record_bytes: 8 << 20,
        change_bytes: 4 << 20,
        batch_keys: 1_024,
        batch_bytes: 4 << 20,
    };

    /// The limits at [`ProtocolLevel::V10`].
    pub const OF_V10: Sizes = Sizes { batch_keys: 131_072, ..Sizes::LARGE };

    /// The limits from [`ProtocolLevel::V11`] on.
    pub const LARGE: Sizes = Sizes {
        string_bytes: STRING_BYTES,
        value_bytes: VALUE_BYTES,
        record_bytes: RECORD_BYTES,
        change_bytes: CHANGE_BYTES,
        batch_keys: BATCH_KEYS,
        batch_bytes: BATCH_BYTES,
    };

    /// The limits of a cluster. Pass its level `at_most`, so that a member that is down does not lower them.
    pub const fn at(level: ProtocolLevel) -> Sizes {
        if level as u8 >= ProtocolLevel::V11 as u8 {
            Sizes::LARGE
        } else if level as u8 >= ProtocolLevel::V10 as u8 {
            Sizes::OF_V10
        } else {
            Sizes::SMALL
        }
    }
}
