//! Payloads of `DUMP` and `RESTORE`: one value in the format of a Redis snapshot (RDB). See `docs/internals/formats/dump.md`.
//!
//! Values are written in the plain encodings, which every Redis and Valkey reads. All encodings of the six types are read.
//! The version of a payload is ignored: a type byte has never changed its meaning.

mod bare;
mod crc64;
mod input;
mod items;
mod packed;
mod parts;
mod read;
mod stream_read;
mod stream_write;

#[cfg(test)]
mod stream_tests;
#[cfg(test)]
mod tests;

pub use bare::{BareDecoder, template_number};
pub use crc64::extend as extend_checksum;
pub use items::{ItemBuffer, ItemsError};
pub use parts::PayloadCutter;
pub(crate) use stream_write::encode_stream;

use crate::{
    collection::{Collection, ValueType, segments},
    limits::WHOLE_BYTES,
    stream_form::StreamError,
};
use alloc::{borrow::Cow, vec::Vec};
use clockwise_core::{changes::change::Entry, limits::STRING_BYTES};
use clockwise_wire::{decimal, limits::PAYLOAD_BYTES};
use core::fmt;

/// The version of the format in Redis 7.0.
const VERSION: u16 = 10;
/// The type bytes of the plain encodings.
const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
/// The type bytes of a stream from Redis 5, 7.0, 7.2, 8.6 and 8.8 on.
const STREAM: u8 = 15;
const STREAM_2: u8 = 19;
const STREAM_3: u8 = 21;
const STREAM_4: u8 = 26;
const STREAM_5: u8 = 27;
/// The length of the longest text that is dumped as an integer.
const INTEGER_BYTES: usize = 11;
/// Bytes of the version and the checksum after the value.
const FOOTER_BYTES: usize = 10;

const _: () = assert!(WHOLE_BYTES + WHOLE_BYTES / 64 + 2 * FOOTER_BYTES <= PAYLOAD_BYTES);

/// Why a payload cannot be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PayloadError {
    /// The payload does not match its checksum.
    Checksum,
    /// The value breaks the rules of its encoding, is empty, or has a field or member twice.
    Malformed,
    /// The collection would have more than [`WHOLE_BYTES`].
    TooLarge,
    /// The value, or a string of the collection, has more than [`STRING_BYTES`].
    StringTooLong,
    /// The value is a stream with idempotent producers or released entries of Redis 8.
    Stream,
    /// The value has the type of a module.
    Module,
    /// The value is a hash, and at least one of its fields expires.
    FieldExpiry,
    /// The type byte is unknown.
    UnknownType(u8),
}

impl From<ItemsError> for PayloadError {
    fn from(error: ItemsError) -> PayloadError {
        match error {
            ItemsError::TooLarge => PayloadError::TooLarge,
            ItemsError::StringTooLong => PayloadError::StringTooLong,
            _ => PayloadError::Malformed,
        }
    }
}

impl From<StreamError> for PayloadError {
    fn from(error: StreamError) -> PayloadError {
        match error {
            StreamError::TooLarge => PayloadError::TooLarge,
            StreamError::ItemTooLong => PayloadError::StringTooLong,
            StreamError::Invalid(_) => PayloadError::Malformed,
        }
    }
}

/// The first two texts are those of Redis.
impl fmt::Display for PayloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PayloadError::Checksum => f.write_str("DUMP payload version or checksum are wrong"),
            PayloadError::Malformed => f.write_str("Bad data format"),
            PayloadError::TooLarge => write!(f, "the collection is too large (at most {WHOLE_BYTES} bytes)"),
            PayloadError::StringTooLong => write!(f, "value is too long (at most {STRING_BYTES} bytes)"),
            PayloadError::Stream => {
                f.write_str("the value is a stream that uses IDMP or XNACK of Redis 8, which Clockwise lacks")
            }
            PayloadError::Module => {
                f.write_str("the value has the type of a module, and Clockwise has no modules")
            }
            PayloadError::FieldExpiry => {
                f.write_str("the hash has fields that expire, and in Clockwise only whole keys expire")
            }
            PayloadError::UnknownType(number) => {
                write!(f, "the value has the type or encoding {number}, which Clockwise does not know")
            }
        }
    }
}

/// The value in a payload, without an expiry. A collection is in one piece, and may be too large to be stored so.
pub fn decode(payload: &[u8]) -> Result<Entry, PayloadError> {
    decode_up_to(payload, WHOLE_BYTES)
}

/// Whether a payload says that it holds a string.
pub(crate) fn is_string(payload: &[u8]) -> bool {
    payload.first() == Some(&STRING)
}

fn is_stream(type_byte: u8) -> bool {
    matches!(type_byte, STREAM | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5)
}

/// Like [`decode`], but stops with [`PayloadError::TooLarge`] when a collection exceeds `most_bytes`.
pub(crate) fn decode_up_to(payload: &[u8], most_bytes: usize) -> Result<Entry, PayloadError> {
    let entry = read::value(checked(payload)?, most_bytes)?;
    // The strings of a collection may be a little longer.
    if entry.typed || entry.bytes.len() <= STRING_BYTES {
        Ok(entry)
    } else {
        Err(PayloadError::StringTooLong)
    }
}

/// The string in a payload that [has one](is_string).
pub(crate) fn decode_string(payload: &[u8], most_bytes: usize) -> Result<Cow<'_, [u8]>, PayloadError> {
    // The length is judged first, because the checksum would take long.
    if payload.len() > most_bytes + most_bytes / 8 {
        return Err(PayloadError::StringTooLong);
    }
    bare_string(checked(payload)?.get(1..).unwrap_or_default(), most_bytes)
}

/// Decodes a string as an RDB file has it.
pub fn bare_string(bytes: &[u8], most_bytes: usize) -> Result<Cow<'_, [u8]>, PayloadError> {
    let mut input = input::Input::new(bytes);
    let string = input.limited(most_bytes, PayloadError::StringTooLong)?;
    input.end_of_value().map(|()| string.into_bytes())
}

/// A payload without its footer, if the checksum is right.
fn checked(payload: &[u8]) -> Result<&[u8], PayloadError> {
    let end = payload.len().checked_sub(FOOTER_BYTES).ok_or(PayloadError::Checksum)?;
    let (signed, sum) = payload.split_at(end + size_of_val(&VERSION));
    if sum == extend_checksum(0, signed).to_le_bytes() {
        Ok(&payload[..end])
    } else {
        Err(PayloadError::Checksum)
    }
}

/// The payload of a string. A short one has the same bytes as in Redis; a long one is not compressed.
pub(crate) fn encode_string(value: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(value.len() + 16);
    out.push(STRING);
    let integer = if value.len() <= INTEGER_BYTES { decimal::parse_i64(value) } else { None };
    match integer {
        Some(it) if i8::try_from(it).is_ok() => out.extend_from_slice(&[0xc0, it as u8]),
        Some(it) if i16::try_from(it).is_ok() => {
            out.push(0xc1);
            out.extend_from_slice(&(it as i16).to_le_bytes());
        }
        Some(it) if i32::try_from(it).is_ok() => {
            out.push(0xc2);
            out.extend_from_slice(&(it as i32).to_le_bytes());
        }
        _ => put_string(&mut out, value),
    }
    signed(out)
}

/// The payload of a collection, with the items in its order. A damaged stream gives no bytes, which no server restores.
pub fn encode_collection(collection: &Collection) -> Vec<u8> {
    let kind = collection.kind();
    // A length of 64 or more may take one byte more than in the stored value.
    let mut out = Vec::with_capacity(collection.stored_bytes() * 65 / 64 + 16);
    out.push(match kind {
        ValueType::Stream => return encode_stream(collection).unwrap_or_default(),
        ValueType::Hash => HASH,
        ValueType::Set => SET,
        ValueType::SortedSet => SORTED_SET,
        ValueType::List => LIST,
        ValueType::String => return encode_string(&segments::join(collection)),
    });
    put_length(&mut out, collection.len());
    for item in collection {
        put_string(&mut out, item.key);
        match kind {
            ValueType::Hash => put_string(&mut out, item.value),
            ValueType::SortedSet => out.extend_from_slice(&item.score().to_le_bytes()),
            ValueType::Set | ValueType::List | ValueType::Stream | ValueType::String => {}
        }
    }
    signed(out)
}

fn put_length(out: &mut Vec<u8>, length: usize) {
    match length {
        0..64 => out.push(length as u8),
        64..16_384 => out.extend_from_slice(&(0x4000 | length as u16).to_be_bytes()),
        _ if u32::try_from(length).is_err() => {
            out.push(0x81);
            out.extend_from_slice(&(length as u64).to_be_bytes());
        }
        _ => {
            out.push(0x80);
            out.extend_from_slice(&(length as u32).to_be_bytes());
        }
    }
}

fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    put_length(out, string.len());
    out.extend_from_slice(string);
}

/// Appends the version and the checksum to a value.
fn signed(out: Vec<u8>) -> Vec<u8> {
    signed_as(out, VERSION)
}

fn signed_as(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    out.extend_from_slice(&version.to_le_bytes());
    let sum = extend_checksum(0, &out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}
