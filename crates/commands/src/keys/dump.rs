//! `DUMP` and `RESTORE`: values in the serialisation format of Redis, so that Clockwise can exchange values with Valkey and
//! with Redis 7.0 or later.
//!
//! The format is that of a Redis snapshot: type, length, bytes, then the format version and a CRC-64. Short values are
//! dumped byte for byte as by Redis. Long values are not compressed. Strings are the same in every version of the format,
//! so `RESTORE` ignores the version. It refuses other types.

use crate::{
    Change, Command, Expiry, SetReply,
    args::{LimitedArgs, Params, is, syntax, too_long},
    command::row::*,
    reply::error,
    strings::BUSY,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::{
    decimal,
    error::WireError,
    limits::BULK_BYTES,
    resp::{Args, Reply},
};

/// The version of the format in Redis 7.0.
const VERSION: u16 = 10;
/// The type byte of a string.
const STRING: u8 = 0;
/// The length of the longest text that is dumped as an integer.
const INTEGER_BYTES: usize = 11;

pub(crate) static DUMP: CommandSpec = readonly("dump", Group::Generic, &[], Metric::Dump)
    .args(2, "key")
    .docs("2.6.0", "Answers a value in the form that RESTORE of Redis takes")
    .complexity("O(N) for N bytes")
    .tips(&[Nondeterministic])
    .read(|_, draft| Ok(draft.value().map_or(Reply::Null, |value| Reply::Bulk(dumped(value).into()))));

fn dumped(value: &[u8]) -> Vec<u8> {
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
        _ => {
            match value.len() {
                length @ 0..64 => out.push(length as u8),
                length @ 64..16_384 => out.extend_from_slice(&(0x4000 | length as u16).to_be_bytes()),
                length => {
                    out.push(0x80);
                    out.extend_from_slice(&(length as u32).to_be_bytes());
                }
            }
            out.extend_from_slice(value);
        }
    }
    out.extend_from_slice(&VERSION.to_le_bytes());
    let sum = crc64(&out);
    out.extend_from_slice(&sum.to_le_bytes());
    out
}

/// CRC-64 with the polynomial 0xad93d23594c935a9, reflected, start 0.
fn crc64(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |crc, byte| (crc >> 8) ^ TABLE[usize::from(crc as u8 ^ byte)])
}

static TABLE: [u64; 256] = {
    let polynomial = 0xad93_d235_94c9_35a9_u64.reverse_bits();
    let mut table = [0; 256];
    let mut index = 0;
    while index < 256 {
        let mut crc = index as u64;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 != 0 { (crc >> 1) ^ polynomial } else { crc >> 1 };
            bit += 1;
        }
        table[index] = crc;
        index += 1;
    }
    table
};

/// Bytes of the version and the checksum after the value.
const FOOTER_BYTES: usize = 10;

pub(crate) static RESTORE: CommandSpec = write("restore", Group::Generic, &[DenyOom], Metric::Set)
    .args(-4, "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]")
    .docs("2.6.0", "Creates a key from a value that DUMP has answered")
    .complexity("O(N) for N bytes")
    .key_flags(&[Ow, Update])
    .categories(&[Category::Keyspace, Category::Dangerous])
    .parse(parse_restore);

pub(crate) static RESTORE_ASKING: CommandSpec =
    write("restore-asking", Group::Server, &[DenyOom, Asking], Metric::Set)
        .args(-4, "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]")
        .docs("3.0.0", "The same as RESTORE; MIGRATE of a Redis cluster sends it")
        .complexity("O(N) for N bytes")
        .key_flags(&[Ow, Update])
        .categories(&[Category::Keyspace, Category::Dangerous])
        .parse(parse_restore);

/// Whether `REPLACE` and `ABSTTL` are given.
fn restore_options(args: &Args) -> Result<(bool, bool), WireError> {
    let mut params = Params::from(args, 4);
    let (mut replaces, mut absolute) = (false, false);
    let (mut idle, mut frequency) = (false, false);
    while let Some(word) = params.next() {
        if is(word, "replace") {
            replaces = true;
        } else if is(word, "absttl") {
            absolute = true;
        // `IDLETIME` and `FREQ` matter only to servers that evict keys, so they are only validated.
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
    Ok((replaces, absolute))
}

fn parse_restore(args: &Args) -> Result<Command, WireError> {
    let (key, (replaces, absolute)) = (args.key(1)?, restore_options(args)?);
    match content(args, absolute) {
        Ok((value, expiry)) => {
            let only_if = (!replaces).then_some(false);
            let change = Change::Set { value, expiry, keeps_expiry: false, only_if, reply: SetReply::Busy };
            Ok(Command::Modify { key, change })
        }
        // If the key exists, `BUSYKEY` takes precedence over this error.
        Err(WireError::Answer(_)) if !replaces => Command::read(args, 1, |args, draft| match draft.value() {
            Some(_) => Ok(error(BUSY)),
            None => Err(content(args, false).expect_err("the same arguments were refused above")),
        }),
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
    // Only a script can pass such a long payload. Refuse it before the checksum, which would take long.
    if payload.len() > BULK_BYTES {
        return Err(too_long("value", VALUE_BYTES));
    }
    let (signed, sum) = payload.split_at(end + 2);
    if sum != crc64(signed).to_le_bytes() {
        return Err(wrong);
    }
    match payload[..end].split_first() {
        Some((0, value)) if declared_length(value).is_some_and(|length| length > VALUE_BYTES) => {
            Err(too_long("value", VALUE_BYTES))
        }
        Some((0, value)) => string(value).ok_or(WireError::answer("ERR Bad data format")),
        Some(_) => Err(WireError::answer("ERR only strings can be restored: Clockwise has no other types")),
        None => Err(WireError::answer("ERR Bad data format")),
    }
}

/// The uncompressed length that a string's header declares.
fn declared_length(bytes: &[u8]) -> Option<usize> {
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
    use super::*;

    #[test]
    fn short_values_are_dumped_as_by_redis() {
        assert_eq!(crc64(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        let cases: [(&[u8], &[u8]); 4] = [
            (b"hello world", b"\x00\x0bhello world\n\x00\x0b\xfcI\xb9\xa6\xc7\xa04"),
            (b"12345", b"\x00\xc190\n\x00\x9d\x94\xea'\x93\xfc\x08\xb9"),
            (b"", b"\x00\x00\n\x00]\x9b\\@\x0f\x7f\xa2\xda"),
            (b"3.0", b"\x00\x033.0\n\x00\xda a\x97\xb7\xef?>"),
        ];
        for (value, expected) in cases {
            assert_eq!(dumped(value), expected, "{value:?}");
        }
    }

    #[test]
    fn lengths_and_integers_have_their_forms() {
        let head = |value: &[u8]| dumped(value)[1..4].to_vec();
        assert_eq!(head(b"-1"), [0xc0, 0xff, 10]);
        assert_eq!(head(b"-32768"), [0xc1, 0, 0x80]);
        assert_eq!(head(b"-2147483648"), [0xc2, 0, 0]);
        assert_eq!(head(b"2147483648"), [10, b'2', b'1']);
        assert_eq!(head(b"007"), [3, b'0', b'0']);
        assert_eq!(head(&[b'a'; 300]), [0x41, 0x2c, b'a']);
        assert_eq!(head(&[b'a'; 70_000]), [0x80, 0, 1]);
    }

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
