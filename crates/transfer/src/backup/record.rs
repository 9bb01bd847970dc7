//! The records of the data and of the index, and their bytes.

use crate::{
    Digest, Key, Kind, Sibling, Value,
    entry::{Database, Namespace},
};
use bytes::{Buf, BufMut, Bytes};
use clockwise_commands::{
    collection::{Collection, ValueType, page_entry},
    rdb::{self, PayloadError},
};

/// In the number of a database: the id and the slot of its namespace follow.
const NAMESPACED: u8 = 0x80;
const DELETED: u8 = 0;
const DIGEST: u8 = 1;
const SIBLINGS: u8 = 2;
const LEADING_ITEMS: u8 = 3;
const LEADING_STREAM_ITEMS: u8 = 4;
const VERSION: u8 = 5;
const VERSION_OF_PAGES: u8 = 6;
/// The types of a value. A collection is kept as a payload of `DUMP`, which says what type it has.
const STRING: u8 = 0;
const COLLECTION: u8 = 1;
/// A stream is kept as it is stored, because a part of it is no payload.
const STREAM: u8 = 2;
/// The flags of a sibling.
const CAUSAL: u8 = 1;
const EXPIRES: u8 = 2;

/// What a record says about its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// An earlier backup of the chain has the key, and the cluster does not.
    Deleted,
    Digest(Digest),
    Siblings(Vec<Sibling>),
    /// A part of a large collection. Further parts follow, and then the siblings of the key with the last part.
    LeadingItems(Collection),
    /// In a run of points: the key's records for the point of this time follow. With `is_pages`, its value is a list of pages.
    Version {
        time_ms: u64,
        is_pages: bool,
    },
}

/// Why bytes are no record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BadRecord {
    Malformed,
    /// A kind, a type or a flag that this release does not have.
    Unknown,
}

impl From<bytes::TryGetError> for BadRecord {
    fn from(_: bytes::TryGetError) -> BadRecord {
        BadRecord::Malformed
    }
}

pub(super) fn encode(out: &mut Vec<u8>, key: &Key, content: &Content) {
    out.put_u8(key.database().number() | key.namespace().map_or(0, |_| NAMESPACED));
    if let Some(namespace) = key.namespace() {
        out.put_u32_le(namespace.id());
        out.put_u16_le(namespace.slot_number());
    }
    put_bytes(out, key.name());
    match content {
        Content::Deleted => out.put_u8(DELETED),
        Content::Version { time_ms, is_pages } => {
            out.put_u8(if *is_pages { VERSION_OF_PAGES } else { VERSION });
            out.put_u64_le(*time_ms);
        }
        Content::Digest(digest) => {
            out.put_u8(DIGEST);
            out.put_slice(&digest.0);
        }
        Content::LeadingItems(items) => put_items(out, items, LEADING_ITEMS, LEADING_STREAM_ITEMS),
        Content::Siblings(siblings) => {
            out.put_u8(SIBLINGS);
            out.put_u32_le(siblings.len() as u32);
            siblings.iter().for_each(|sibling| put_sibling(out, sibling));
        }
    }
}

fn put_sibling(out: &mut Vec<u8>, Sibling { value, kind, expires_ms }: &Sibling) {
    out.put_u8(if *kind == Kind::Causal { CAUSAL } else { 0 } | expires_ms.map_or(0, |_| EXPIRES));
    expires_ms.iter().for_each(|time_ms| out.put_u64_le(*time_ms));
    match value {
        Value::Spooled(_) => unreachable!("a collection of this size is divided"),
        Value::String(bytes) => {
            out.put_u8(STRING);
            put_bytes(out, bytes);
        }
        Value::Collection(collection) => put_items(out, collection, COLLECTION, STREAM),
    }
}

fn put_items(out: &mut Vec<u8>, items: &Collection, tag: u8, stream_tag: u8) {
    if items.kind() == ValueType::Stream {
        out.put_u8(stream_tag);
        put_bytes(out, &items.clone().into_entry(None).bytes);
    } else {
        out.put_u8(tag);
        put_bytes(out, &rdb::encode_collection(items));
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32_le(bytes.len() as u32);
    out.put_slice(bytes);
}

pub(super) fn decode(input: &mut Bytes) -> Result<(Key, Content), BadRecord> {
    let number = input.try_get_u8()?;
    let mut database = Database::new(number & !NAMESPACED).ok_or(BadRecord::Unknown)?;
    if number & NAMESPACED != 0 {
        let namespace = Namespace::new(input.try_get_u32_le()?, input.try_get_u16_le()?);
        database = database.within(Some(namespace.ok_or(BadRecord::Malformed)?));
    }
    let key = Key::new(database, get_bytes(input)?);
    let content = match input.try_get_u8()? {
        DELETED => Content::Deleted,
        kind @ (VERSION | VERSION_OF_PAGES) => {
            Content::Version { time_ms: input.try_get_u64_le()?, is_pages: kind != VERSION }
        }
        DIGEST => Content::Digest(Digest(input.try_get_u128()?.to_be_bytes())),
        LEADING_ITEMS => Content::LeadingItems(get_collection(input)?),
        LEADING_STREAM_ITEMS => Content::LeadingItems(get_stream(input)?),
        SIBLINGS => match input.try_get_u32_le()? {
            0 => return Err(BadRecord::Malformed),
            count => Content::Siblings((0..count).map(|_| get_sibling(input)).collect::<Result<_, _>>()?),
        },
        _ => return Err(BadRecord::Unknown),
    };
    Ok((key, content))
}

fn get_sibling(input: &mut Bytes) -> Result<Sibling, BadRecord> {
    let flags = input.try_get_u8()?;
    if flags & !(CAUSAL | EXPIRES) != 0 {
        return Err(BadRecord::Unknown);
    }
    let expires_ms = (flags & EXPIRES != 0).then(|| input.try_get_u64_le()).transpose()?;
    let value = match input.try_get_u8()? {
        STRING => Value::String(get_bytes(input)?),
        COLLECTION | STREAM if flags & CAUSAL != 0 => return Err(BadRecord::Malformed),
        STREAM => Value::Collection(get_stream(input)?),
        COLLECTION => Value::Collection(get_collection(input)?),
        _ => return Err(BadRecord::Unknown),
    };
    Ok(Sibling { value, kind: if flags & CAUSAL != 0 { Kind::Causal } else { Kind::Register }, expires_ms })
}

fn get_collection(input: &mut Bytes) -> Result<Collection, BadRecord> {
    match Value::from_payload(&get_slice(input)?) {
        Ok(Value::Collection(collection)) => Ok(collection),
        Ok(_) | Err(PayloadError::Checksum | PayloadError::Malformed) => Err(BadRecord::Malformed),
        Err(_) => Err(BadRecord::Unknown),
    }
}

fn get_stream(input: &mut Bytes) -> Result<Collection, BadRecord> {
    let is_packed =
        |items: &Collection| Collection::pack(ValueType::Stream, items).is_ok_and(|it| it == *items);
    Collection::of(&page_entry(get_bytes(input)?))
        .filter(|items| !items.is_empty() && is_packed(items))
        .ok_or(BadRecord::Malformed)
}

/// Copies, because a slice would keep the whole object in memory while a write waits.
fn get_bytes(input: &mut Bytes) -> Result<Bytes, BadRecord> {
    get_slice(input).map(|slice| Bytes::copy_from_slice(&slice))
}

fn get_slice(input: &mut Bytes) -> Result<Bytes, BadRecord> {
    let length = input.try_get_u32_le()? as usize;
    if length <= input.len() { Ok(input.split_to(length)) } else { Err(BadRecord::Malformed) }
}
