//! The stored form of a record: `format · hi · seen · mark · number of versions · version … · [dot · retries]`; see
//! `docs/internals/formats/record.md`.
//!
//! If a record has only one version, its context is usually everything in `seen` except its own dot. Then a flag
//! replaces the context. With siblings that cannot happen, because each sibling's dot would be in the context of the
//! other. So the flag makes a decoder build at most one set from `seen`.

use super::{
    get_bytes, get_dot, get_mark, get_time, get_time_below, minimal_u64, put_dot, put_mark, put_time,
    put_time_below,
};
use crate::{
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    records::version::{DotSet, Kind, Payload, Record, Retries, Value, Version, Write},
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// The first byte of a record without retry tokens.
pub(super) const FORMAT: u8 = 1;
/// The first byte of a record with retry tokens.
const WITH_RETRIES: u8 = 2;

pub(super) const REGISTER: u8 = 1;
pub(super) const EXPIRES: u8 = 1 << 1;
pub(super) const FREED: u8 = 1 << 2;
/// The context is `seen` without the version's own dot.
pub(super) const REST_OF_SEEN: u8 = 1 << 3;
/// The version includes the mark that its writer knew. Set for causal and decided versions, except for causal versions that an older
/// release of Clockwise has stored.
pub(super) const MARKED: u8 = 1 << 4;
/// The first byte of the value names its type.
pub(super) const TYPED: u8 = 1 << 5;
const FLAGS: u8 = REGISTER | EXPIRES | FREED | REST_OF_SEEN | MARKED | TYPED;

/// Usually enough for everything in a version except its value.
const VERSION_BYTES: usize = 48;
/// More than a range in a set of dots takes: two numbers of up to five bytes and two of up to ten.
const RANGE_BYTES: usize = 32;
/// Memory is reserved for at most this many versions, whatever number the record claims to have.
const EXPECTED_VERSIONS: u64 = 4;

impl Record {
    /// Whether the stored form would exceed `most_bytes`.
    pub fn is_too_large(&self, most_bytes: usize) -> bool {
        // An upper bound is enough for most records, without encoding them.
        let ranges =
            self.seen.ranges().len() + self.versions.iter().map(|it| it.ctx.ranges().len()).sum::<usize>();
        let values: usize = self.versions.iter().map(|it| value_bytes(it) + VERSION_BYTES).sum();
        let values = values + self.retries.as_ref().map_or(0, |(_, retries)| retries.encoded_bytes());
        if values + ranges * RANGE_BYTES + VERSION_BYTES <= most_bytes {
            return false;
        }
        let mut encoded = Vec::new();
        self.encode(&mut encoded);
        encoded.len() > most_bytes
    }

    /// The latest time (`hi`) in a stored record, without decoding the rest; `None` if it is not a record.
    pub fn time_of(stored: &[u8]) -> Option<Hlc> {
        let [FORMAT | WITH_RETRIES, rest @ ..] = stored else { return None };
        let time = rest.first_chunk()?;
        Some(Hlc(u64::from_le_bytes(*time)))
    }

    /// Appends the stored form. The empty record takes no bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if self.is_empty() {
            return;
        }
        out.reserve(
            VERSION_BYTES + self.versions.iter().map(|it| VERSION_BYTES + value_bytes(it)).sum::<usize>(),
        );
        out.push(if self.retries.is_some() { WITH_RETRIES } else { FORMAT });
        put_time(out, self.hi);
        self.seen.encode(out);
        put_mark(out, self.mark, self.hi);
        put_u64(out, self.versions.len() as u64);
        for version in &self.versions {
            put_version(out, version, self);
        }
        if let Some((by, retries)) = &self.retries {
            put_dot(out, *by);
            retries.encode(out);
        }
    }

    /// Reads the stored form; values share the buffer. Empty bytes are the empty record.
    pub fn decode(bytes: Bytes) -> Result<Record, Malformed> {
        if bytes.is_empty() {
            return Ok(Record::default());
        }
        let mut reader = Reader::new(bytes);
        let format = reader.u8()?;
        if !matches!(format, FORMAT | WITH_RETRIES) {
            return Err(Malformed);
        }
        let hi = get_time(&mut reader)?;
        let seen = DotSet::decode(&mut reader)?;
        if seen.is_empty() {
            return Err(Malformed);
        }
        let mark = get_mark(&mut reader, hi)?;
        let count = minimal_u64(&mut reader)?;
        let only = count == 1;
        let mut versions: Vec<Version> = Vec::with_capacity(count.min(EXPECTED_VERSIONS) as usize);
        for _ in 0..count {
            let version = get_version(&mut reader, &seen, hi, only)?;
            if versions.last().is_some_and(|last| last.dot >= version.dot) {
                return Err(Malformed);
            }
            versions.push(version);
        }
        let retries = match format {
            WITH_RETRIES => Some((get_dot(&mut reader)?, Arc::new(Retries::decode(&mut reader)?))),
            _ => None,
        };
        reader.end()?;
        Ok(Record { seen, mark, hi, versions, retries })
    }
}

impl Write {
    /// Appends the stored form of a record that holds only this plain or decided write without retry tokens, and has seen `seen`: the context of the
    /// write, and the counters from `lo` on, which the context lacks.
    pub(crate) fn encode_alone(&self, seen: &DotSet, out: &mut Vec<u8>) {
        out.reserve(3 * VERSION_BYTES + self.value_bytes());
        out.push(FORMAT);
        put_time(out, self.time);
        seen.encode(out);
        put_mark(out, Some(self.rank()), self.time);
        let Payload::Value { bytes, expires_ms, typed } = &self.payload else { return out.push(0) };
        let is_rest_of_seen = self.lo == self.dot.counter;
        let marked = if self.dot.actor.decides() { MARKED } else { 0 };
        let flags = REGISTER | marked | if is_rest_of_seen { REST_OF_SEEN } else { 0 };
        out.extend_from_slice(&[1, flags | value_flags(*expires_ms, *typed)]);
        put_dot(out, self.dot);
        put_time_below(out, self.time, self.time);
        if let Some(expires_ms) = expires_ms {
            put_u64(out, *expires_ms);
        }
        if !is_rest_of_seen {
            self.ctx.encode(out);
        }
        if marked != 0 {
            put_mark(out, self.cmark, self.time);
        }
        put_bytes(out, bytes);
    }
}

#[inline]
fn value_flags(expires_ms: Option<u64>, typed: bool) -> u8 {
    u8::from(expires_ms.is_some()) * EXPIRES + u8::from(typed) * TYPED
}

fn value_bytes(version: &Version) -> usize {
    match &version.value {
        Value::Bytes(bytes) => bytes.len(),
        Value::Freed => 0,
    }
}

/// Whether the context is `seen` without the version's own dot.
fn is_rest_of_seen(version: &Version, seen: &DotSet) -> bool {
    // The lengths decide most cases without building the set.
    let may_be = version.ctx.ranges().len().abs_diff(seen.ranges().len()) <= 1;
    may_be && version.ctx == seen.without(version.dot)
}

fn put_version(out: &mut Vec<u8>, version: &Version, record: &Record) {
    let rest_of_seen = record.versions.len() == 1 && is_rest_of_seen(version, &record.seen);
    let mut flags = value_flags(version.expires_ms, version.typed);
    for (flag, is_set) in [
        (REGISTER, version.kind == Kind::Register),
        (FREED, matches!(version.value, Value::Freed)),
        (REST_OF_SEEN, rest_of_seen),
        (MARKED, version.cmark.is_some()),
    ] {
        flags |= if is_set { flag } else { 0 };
    }
    out.push(flags);
    put_dot(out, version.dot);
    put_time_below(out, record.hi, version.time);
    if let Some(expires_ms) = version.expires_ms {
        put_u64(out, expires_ms);
    }
    if !rest_of_seen {
        version.ctx.encode(out);
    }
    if let Some(cmark) = version.cmark {
        put_mark(out, cmark, record.hi);
    }
    if let Value::Bytes(bytes) = &version.value {
        put_bytes(out, bytes);
    }
}

fn get_version(reader: &mut Reader, seen: &DotSet, hi: Hlc, only: bool) -> Result<Version, Malformed> {
    let flags = reader.u8()?;
    let rest_of_seen = flags & REST_OF_SEEN != 0;
    if flags & !FLAGS != 0 || rest_of_seen && !only {
        return Err(Malformed);
    }
    let kind = if flags & REGISTER != 0 { Kind::Register } else { Kind::Causal };
    let dot = get_dot(reader)?;
    if kind == Kind::Register && (flags & MARKED != 0) != dot.actor.decides() {
        return Err(Malformed);
    }
    let time = get_time_below(reader, hi)?;
    let expires_ms = if flags & EXPIRES != 0 { Some(minimal_u64(reader)?) } else { None };
    let ctx = if rest_of_seen { seen.without(dot) } else { DotSet::decode(reader)? };
    let cmark = if flags & MARKED != 0 { Some(get_mark(reader, hi)?) } else { None };
    let value = if flags & FREED != 0 { Value::Freed } else { Value::Bytes(get_bytes(reader, usize::MAX)?) };
    let version = Version {
        dot,
        ctx,
        time,
        expires_ms,
        kind,
        cmark,
        value,
        typed: flags & TYPED != 0,
        is_found_alive: false,
    };
    if !rest_of_seen && only && is_rest_of_seen(&version, seen) {
        return Err(Malformed);
    }
    Ok(version)
}
