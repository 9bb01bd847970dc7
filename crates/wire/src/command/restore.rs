//! `RESTORE key ttl payload`: takes a value in the form that `DUMP` answers, also from Redis and Valkey.
//!
//! Strings have had the same form in every version of the format, so the version is not looked at. Bytes that are no string in
//! that form are refused.

use super::{
    Command, Expiry, Question, Row,
    dump::crc64,
    params::{Params, is, syntax},
};
use crate::{
    change::{BUSY, Change, Tells},
    decimal,
    error::{Text, WireError},
    limits::BULK_BYTES,
    resp::Args,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::limits::VALUE_BYTES;

/// Bytes of the version and the checksum after the value.
const FOOTER_BYTES: usize = 10;

const BASE: Row = Row {
    name: "restore",
    arity: -4,
    flags: &["write", "denyoom"],
    categories: &["@keyspace", "@write", "@slow", "@dangerous"],
    key_flags: &["OW", "update"],
    summary: "Creates a key from a value that DUMP has answered",
    syntax: "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
    group: "generic",
    since: "2.6.0",
    complexity: "O(N) for N bytes",
    parse,
    ..Row::ONE_KEY
};

pub(super) static ROW: Row = BASE;

pub(super) static ASKING: Row = Row {
    name: "restore-asking",
    flags: &["write", "denyoom", "asking"],
    summary: "The same as RESTORE; MIGRATE of a Redis cluster sends it",
    group: "server",
    since: "3.0.0",
    ..BASE
};

fn parse(args: &Args) -> Result<Command, WireError> {
    let key = args.key(1)?;
    let mut params = Params::from(args, 4);
    let (mut replaces, mut absolute) = (false, false);
    let (mut idle, mut frequency) = (false, false);
    while let Some(word) = params.next() {
        if is(word, "replace") {
            replaces = true;
        } else if is(word, "absttl") {
            absolute = true;
        // The next two are only for servers that evict keys.
        } else if is(word, "idletime") && !frequency {
            idle = true;
            if params.integer()? < 0 {
                return Err(WireError::answer("ERR Invalid IDLETIME value, must be >= 0"));
            }
        } else if is(word, "freq") && !idle {
            frequency = true;
            if !(0..=255).contains(&params.integer()?) {
                return Err(WireError::answer("ERR Invalid FREQ value, must be >= 0 and <= 255"));
            }
        } else {
            return Err(syntax());
        }
    }
    match content(args, absolute) {
        Ok((value, expiry)) => {
            let only_if = (!replaces).then_some(false);
            let change = Change::Set { value, expiry, keeps_expiry: false, only_if, tells: Tells::Busy };
            Ok(Command::Modify { key, change })
        }
        // That the key exists is the more important error.
        Err(WireError::Answer(Text::Borrowed(missing))) if !replaces => {
            let question = Question::Refused { name: "restore", found: BUSY, missing: Some(missing) };
            Ok(Command::Ask { key, question })
        }
        Err(error) => Err(error),
    }
}

/// The value, and when it expires.
fn content(args: &Args, absolute: bool) -> Result<(Bytes, Option<Expiry>), WireError> {
    let expiry = match Params::from(args, 2).integer()? {
        0 => None,
        ms => {
            let ms =
                u64::try_from(ms).map_err(|_| WireError::answer("ERR Invalid TTL value, must be >= 0"))?;
            Some(if absolute { Expiry::AtMs(ms) } else { Expiry::InMs(ms) })
        }
    };
    Ok((restored(args.get(3).unwrap_or_default())?, expiry))
}

fn restored(payload: &[u8]) -> Result<Bytes, WireError> {
    let wrong = WireError::answer("ERR DUMP payload version or checksum are wrong");
    let Some(end) = payload.len().checked_sub(FOOTER_BYTES) else { return Err(wrong) };
    // Only a script can pass so much. The checksum alone would take long.
    if payload.len() > BULK_BYTES {
        return Err(super::too_long("value", VALUE_BYTES));
    }
    let (signed, sum) = payload.split_at(end + 2);
    if sum != crc64(signed).to_le_bytes() {
        return Err(wrong);
    }
    match payload[..end].split_first() {
        Some((0, value)) if announced(value).is_some_and(|length| length > VALUE_BYTES) => {
            Err(super::too_long("value", VALUE_BYTES))
        }
        Some((0, value)) => string(value).ok_or(WireError::answer("ERR Bad data format")),
        Some(_) => Err(WireError::answer("ERR only strings can be restored: Clockwise has no other types")),
        None => Err(WireError::answer("ERR Bad data format")),
    }
}

/// The length that a string says it has, compressed or not.
fn announced(bytes: &[u8]) -> Option<usize> {
    let at_length = match bytes {
        [0xc3, rest @ ..] => length(rest)?.1,
        _ => bytes,
    };
    length(at_length).map(|(length, _)| length)
}

/// Reads a string with its length, an integer, or a compressed string.
fn string(bytes: &[u8]) -> Option<Bytes> {
    let (&first, rest) = bytes.split_first()?;
    let integer = |number: i64| {
        let mut text = Vec::new();
        decimal::push_i64(&mut text, number);
        Some(text.into())
    };
    match (first, rest) {
        (0xc0, &[a]) => integer(i64::from(a as i8)),
        (0xc1, &[a, b]) => integer(i64::from(i16::from_le_bytes([a, b]))),
        (0xc2, &[a, b, c, d]) => integer(i64::from(i32::from_le_bytes([a, b, c, d]))),
        (0xc3, rest) => {
            let (compressed, rest) = length(rest)?;
            let (full, rest) = length(rest)?;
            (rest.len() == compressed).then(|| unpack(rest, full)).flatten()
        }
        _ => {
            let (length, rest) = length(bytes)?;
            (rest.len() == length).then(|| Bytes::copy_from_slice(rest))
        }
    }
}

fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    match bytes {
        [first @ 0..64, rest @ ..] => Some((usize::from(*first), rest)),
        [first @ 64..128, second, rest @ ..] => {
            Some((usize::from(first & 63) << 8 | usize::from(*second), rest))
        }
        [0x80, a, b, c, d, rest @ ..] => Some((u32::from_be_bytes([*a, *b, *c, *d]) as usize, rest)),
        _ => None,
    }
}

/// Unpacks LZF, with which Redis compresses long strings.
fn unpack(mut bytes: &[u8], full: usize) -> Option<Bytes> {
    let mut out = Vec::with_capacity(full);
    while let Some((&control, rest)) = bytes.split_first() {
        if control < 32 {
            let (literal, rest) = rest.split_at_checked(usize::from(control) + 1)?;
            out.extend_from_slice(literal);
            bytes = rest;
            continue;
        }
        let (mut length, mut rest) = (usize::from(control >> 5) + 2, rest);
        if length == 9 {
            let (&more, after) = rest.split_first()?;
            (length, rest) = (length + usize::from(more), after);
        }
        let (&low, after) = rest.split_first()?;
        let back = (usize::from(control & 31) << 8 | usize::from(low)) + 1;
        let from = out.len().checked_sub(back)?;
        if out.len() + length > full {
            return None;
        }
        // The copy may overlap itself.
        (from..from + length).for_each(|at| out.push(out[at]));
        bytes = after;
    }
    (out.len() == full).then(|| out.into())
}

#[cfg(test)]
mod tests {
    use super::{super::dump::dumped, crc64, restored, unpack};

    #[test]
    fn strings_of_every_version_are_restored() {
        let of_redis_8 = b"\x00\x05hello\x0e\x00\x11\x29\x07\x09\x36\x07\x34\x7b";
        let of_valkey_9 = b"\x00\x05hello\x50\x00\xac\x58\x16\xe7\xfb\x66\x47\xfe";
        for payload in [of_redis_8, of_valkey_9] {
            assert_eq!(restored(payload).expect("it is whole"), "hello");
        }
    }

    #[test]
    fn what_cannot_be_restored_says_why() {
        for (content, why) in [
            (&b"\x00\xc3\x03\x80\x00\x10\x00\x01\x01aa"[..], "value is too long"),
            (b"\x00\xc4\x01a", "Bad data format"),
            (b"\x12\x01a", "only strings"),
        ] {
            let signed = [content, b"\x50\x00"].concat();
            let error = restored(&[&signed[..], &crc64(&signed).to_le_bytes()].concat()).expect_err(why);
            assert!(error.text().contains(why), "{error:?}");
        }
    }

    #[test]
    fn what_was_dumped_is_restored() {
        let long = [b'a'; 70_000];
        for value in [&b"hello"[..], b"", b"12", b"-300", b"70000", b"007", &long[..300], &long] {
            assert_eq!(restored(&dumped(value)).expect("it is whole"), value);
        }
        let mut damaged = dumped(b"hello");
        damaged[3] ^= 1;
        assert!(restored(&damaged).is_err() && restored(b"short").is_err());
    }

    #[test]
    fn compressed_strings_of_redis_are_read() {
        // `DUMP` of 100 times `a` in Redis 7.0.
        assert_eq!(unpack(b"\x01aa\xe0\x57\x00\x01aa", 100).expect("it is whole"), [b'a'; 100][..]);
        assert_eq!(unpack(b"\x01aa\xe0\x57\x09\x01aa", 100), None);
    }
}
