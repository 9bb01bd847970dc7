//! The keys that an import leaves out, and why.

use crate::{entry::Quoted, lines::write_key};
use bytes::Bytes;
use clockwise_commands::{
    limits::{ITEM_BYTES, LONG_STRING_BYTES, WHOLE_BYTES},
    rdb::PayloadError,
};
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};
use std::{fmt, io};

/// Why a key of the source cannot be copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SkipReason {
    /// The value has this type, which Clockwise lacks.
    Type(String),
    /// The key has this many siblings, and a Redis takes one value.
    Siblings(usize),
    /// The Redis that is written gave this error.
    Refused(String),
    /// The name has too many bytes.
    KeyTooLong,
    /// The value has this many bytes.
    ValueTooLong(u64),
    /// The collection has too many bytes for an encoding that is read in one piece.
    CollectionTooLarge {
        /// Its type.
        type_name: &'static str,
        /// The number of its fields, members or elements.
        items: u64,
    },
    /// A listpack in a file, or the groups of a stream there, have more than this many bytes.
    PieceTooLarge(usize),
    /// A field, value, member or element of the collection has too many bytes.
    ItemTooLong,
    /// The value needs `DUMP`, and the source gives none that can be read.
    NoDump,
    /// The source has no room for the value in one reply, and pages do not help.
    NoHeadroom,
    /// The hash has fields that expire.
    FieldExpiry,
    /// The value in a file, or the answer to `DUMP`, cannot be read.
    Encoding(PayloadError),
    /// Clockwise has no database with this number.
    Database,
    /// The user of the source may not read the key.
    NoPermission,
}

impl SkipReason {
    /// A word for programs.
    pub fn code(&self) -> &'static str {
        match self {
            SkipReason::Type(_) => "type",
            SkipReason::Siblings(_) => "siblings",
            SkipReason::Refused(_) => "refused",
            SkipReason::KeyTooLong => "key_too_long",
            SkipReason::ValueTooLong(_)
            | SkipReason::PieceTooLarge(_)
            | SkipReason::ItemTooLong
            | SkipReason::CollectionTooLarge { .. } => "value_too_long",
            SkipReason::FieldExpiry => "field_expiry",
            SkipReason::Encoding(_) | SkipReason::NoDump => "encoding",
            SkipReason::NoHeadroom => "source_memory",
            SkipReason::Database => "database",
            SkipReason::NoPermission => "no_permission",
        }
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SkipReason::Type(name) => {
                write!(f, "its type is {}, which Clockwise does not have", name.escape_debug())
            }
            SkipReason::Siblings(count) => write!(f, "only the newest of its {count} siblings is written"),
            SkipReason::Refused(reply) => write!(f, "the target refuses it: {reply}"),
            SkipReason::KeyTooLong => write!(f, "its name has more than {KEY_BYTES} bytes"),
            SkipReason::ValueTooLong(bytes) => {
                write!(f, "its value has {bytes} bytes, and the limit is {STRING_BYTES}, or {LONG_STRING_BYTES} in a namespace")
            }
            SkipReason::CollectionTooLarge { type_name, items } => {
                write!(f, "its {type_name} of length {items} exceeds the limit of {WHOLE_BYTES} bytes")
            }
            SkipReason::PieceTooLarge(bytes) => {
                write!(f, "one of its items or listpacks, or its consumer groups, exceed {bytes} bytes")
            }
            SkipReason::ItemTooLong => write!(f, "one of its items has more than {ITEM_BYTES} bytes"),
            SkipReason::FieldExpiry => {
                f.write_str("it has fields that expire, and in Clockwise only whole keys do")
            }
            SkipReason::Encoding(error @ PayloadError::Stream) => write!(f, "{error}"),
            SkipReason::Encoding(error) => write!(f, "its DUMP cannot be read: {error}"),
            SkipReason::NoDump => f.write_str("it needs DUMP, and the source gives none that can be read"),
            SkipReason::NoHeadroom => f.write_str(
                "the source has too little free memory to send it whole, and it keeps changing or cannot be read in pages: raise maxmemory, or give --allow-eviction"),
            SkipReason::Database => f.write_str("databases are numbered from 0 to 15"),
            SkipReason::NoPermission => f.write_str("the user of the source may not read it"),
        }
    }
}

/// A key that is not copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SkippedKey {
    /// Its database in the source.
    pub database: u32,
    /// Its name.
    pub name: Bytes,
    /// Why.
    pub reason: SkipReason,
}

impl SkippedKey {
    /// Writes a JSON object, with the name as in an export.
    pub fn write_json(&self, out: &mut impl io::Write) -> io::Result<()> {
        write_key(out, self.database, &self.name)?;
        let message = serde_json::Value::from(self.reason.to_string());
        write!(out, ",\"reason\":\"{}\",\"message\":{message}}}", self.reason.code())
    }
}

impl fmt::Display for SkippedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {} of database {}: {}", Quoted(&self.name), self.database, self.reason)
    }
}
