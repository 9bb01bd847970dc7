//! `DUMP key`: a value in the form in which Redis stores it, so that `RESTORE` of any Redis from 7.0 on takes it.
//!
//! The form is that of a Redis snapshot: type, length, bytes, then the version of the format and a CRC-64. Short values
//! are the same bytes as from Redis. Long ones are not compressed.

use super::{Command, Question, Row};
use crate::{
    decimal,
    error::WireError,
    resp::{Args, ReplyWriter},
};
use alloc::vec::Vec;

/// The version of the format in Redis 7.0.
const VERSION: u16 = 10;
/// A string.
const STRING: u8 = 0;
/// The longest text of an integer that is stored as one.
const INTEGER_BYTES: usize = 11;

pub(super) static ROW: Row = Row {
    name: "dump",
    arity: 2,
    flags: &["readonly"],
    categories: &["@keyspace", "@read", "@slow"],
    tips: &["nondeterministic_output"],
    key_flags: &["RO", "access"],
    summary: "Answers a value in the form that RESTORE of Redis takes",
    syntax: "key",
    group: "generic",
    since: "2.6.0",
    complexity: "O(N) for N bytes",
    parse,
    ..Row::ONE_KEY
};

fn parse(args: &Args) -> Result<Command, WireError> {
    Ok(Command::Ask { key: args.key(1)?, question: Question::Dump })
}

pub(super) fn answer(value: &[u8], writer: &mut ReplyWriter<'_>) {
    writer.bulk(&dumped(value));
}

pub(super) fn dumped(value: &[u8]) -> Vec<u8> {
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
pub(super) fn crc64(bytes: &[u8]) -> u64 {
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

#[cfg(test)]
mod tests {
    use super::{crc64, dumped};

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
}
