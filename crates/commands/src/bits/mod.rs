//! Commands on the bits of a value: `GETBIT`, `SETBIT`, `BITCOUNT`, `BITPOS`, `BITOP`. Bit 0 is the highest bit of the
//! first byte.

pub(crate) mod fields;

use crate::{
    BitOperation, Change, Command, Draft, Keys, Steps,
    args::{LimitedArgs, Params, is, syntax},
    command::row::*,
    limits::SCANNED_BITS_PER_WORK,
    reply::integer,
    string_value::{StringEdit, StringReader},
};
use clockwise_core::{Knob, knob};
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};
use core::{iter::once, ops::Range};

/// `BITPOS` first searches this many bytes, and then as many as it has searched so far.
const FIRST_SEARCHED_BYTES: Knob = knob!(FIRST_SEARCHED_BYTES, 4096, 1..=8);

pub(crate) static GETBIT: CommandSpec = readonly("getbit", Group::Bitmap, &[Fast], Metric::Getbit)
    .args(3, "key offset")
    .docs("2.2.0", "Answers a bit of a value; 0 behind its end")
    .read(get_bit);

fn get_bit(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let offset = bit_offset(args)?;
    let (at, mut byte) = (offset as usize / 8, 0);
    StringReader::of(draft)?.visit(at..at + 1, |_, part| byte = part[0])?;
    Ok(integer(byte >> (7 - offset % 8) & 1))
}

/// Allows offsets below 2^32, the number of bits in the longest value of Redis.
fn bit_offset(args: &Args) -> Result<u32, WireError> {
    let offset = args.get(2).and_then(decimal::parse_u64).and_then(|offset| u32::try_from(offset).ok());
    offset.ok_or(WireError::answer("ERR bit offset is not an integer or out of range"))
}

pub(crate) static SETBIT: CommandSpec = write("setbit", Group::Bitmap, &[DenyOom], Metric::Setbit)
    .args(4, "key offset value")
    .docs("2.2.0", "Sets a bit of a value, and answers the old one")
    .parse(parse_setbit)
    .event(KeyEvent::OnChange("setbit"));

fn parse_setbit(args: &Args) -> Result<Command, WireError> {
    let offset = bit_offset(args)?;
    let bit = match args.get(3) {
        Some(b"0") => false,
        Some(b"1") => true,
        _ => return Err(WireError::answer("ERR bit is not an integer or out of range")),
    };
    Ok(Command::Modify { key: args.key(1)?, change: Change::SetBit { offset, bit } })
}

pub(crate) fn set_bit(offset: usize, bit: bool, draft: &mut Draft) -> Reply {
    let at = offset / 8;
    StringEdit { ranges: once(at..at + 1), least_bytes: at + 1, written_bytes: 0 }.apply(
        draft,
        |mut value| {
            let (byte, mask) = (&mut value.at(at)[0], 0x80_u8 >> (offset % 8));
            let old = *byte & mask != 0;
            *byte = if bit { *byte | mask } else { *byte & !mask };
            (integer(old), old != bit)
        },
    )
}

pub(crate) static BITCOUNT: CommandSpec = readonly("bitcount", Group::Bitmap, &[], Metric::Bitcount)
    .args(-2, "key [start end [BYTE|BIT]]")
    .docs("2.6.0", "Counts the bits of a value that are set")
    .complexity("O(N) for N bytes")
    .read(bit_count);

fn bit_count(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let span = match args.len() {
        2 => BitSpan::ALL,
        3 => return Err(syntax()),
        _ => BitSpan::parse(args, 2)?,
    };
    let (string, mut count) = (StringReader::of(draft)?, 0);
    // A reversed span selects nothing, even if both ends would be clamped to the first byte.
    let part = if span.is_reversed() { 0..0 } else { span.within(string.length()) };
    string.visit(part.start / 8..part.end.div_ceil(8), |offset, bytes| {
        draft.count_scanned(bytes.len() * 8 / SCANNED_BITS_PER_WORK);
        count += count_ones(offset, bytes, &part);
    })?;
    Ok(integer(count))
}

/// How many bits of `part` are set in the bytes at this offset.
fn count_ones(offset: usize, bytes: &[u8], part: &Range<usize>) -> u64 {
    // Only the first and the last byte need a mask.
    let (words, _) = bytes.get(1..bytes.len() - 1).unwrap_or_default().as_chunks();
    let behind = 1 + size_of_val(words);
    let ends =
        masked_bytes(offset, &bytes[..1], part).chain(masked_bytes(offset + behind, &bytes[behind..], part));
    let counts = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones());
    counts.chain(ends.map(|(_, byte, mask)| (byte & mask).count_ones())).map(u64::from).sum()
}

pub(crate) static BITPOS: CommandSpec = readonly("bitpos", Group::Bitmap, &[], Metric::Bitpos)
    .args(-3, "key bit [start [end [BYTE|BIT]]]")
    .docs("2.8.7", "Finds the first bit of a value that is set, or not set")
    .complexity("O(N) for N bytes")
    .read(bit_pos);

fn bit_pos(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let bit = match Params::from(args, 2).integer()? {
        0 => false,
        1 => true,
        _ => return Err(WireError::answer("ERR The bit argument must be 1 or 0.")),
    };
    if let (Some(unit), 6) = (args.get(5), args.len()) {
        // Redis validates the unit argument before the end argument.
        Params::from(args, 3).integer()?;
        BitSpan::is_in_bits(unit)?;
    }
    let span = if args.len() > 3 { BitSpan::parse(args, 3)? } else { BitSpan::ALL };
    // A key that does not exist is an endless row of zeros.
    if !draft.exists() {
        return Ok(Reply::Integer(if bit { -1 } else { 0 }));
    }
    let string = StringReader::of(draft)?;
    let part = span.within(string.length());
    let matching = |byte: u8, mask: u8| (if bit { byte } else { !byte }) & mask;
    let (mut rest, mut at) = (part.start / 8..part.end.div_ceil(8), None);
    while at.is_none() && !rest.is_empty() {
        let end = rest.end.min(rest.start + FIRST_SEARCHED_BYTES.get().max(rest.start - part.start / 8));
        string.visit(rest.start..end, |offset, bytes| {
            if at.is_none() {
                let found =
                    masked_bytes(offset, bytes, &part).find(|(_, byte, mask)| matching(*byte, *mask) != 0);
                at = found.map(|(first, byte, mask)| first + matching(byte, mask).leading_zeros() as usize);
                draft.count_scanned(at.map_or(bytes.len() * 8, |at| at - offset * 8) / SCANNED_BITS_PER_WORK);
            }
        })?;
        rest.start = end;
    }
    // Without an end argument, the value counts as padded with zeros.
    let is_padded = !bit && span.end.is_none() && !part.is_empty();
    Ok(match at {
        Some(at) => integer(at),
        None if is_padded => integer(part.end),
        None => Reply::Integer(-1),
    })
}

/// A part of a value, as given by the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BitSpan {
    /// The first byte or bit; a negative number counts from the end.
    start: i64,
    /// The last byte or bit, inclusive. `None`: up to the end of the value, and the bits after it count as 0.
    end: Option<i64>,
    /// `start` and `end` count bits, not bytes.
    in_bits: bool,
}

impl BitSpan {
    /// The whole value.
    const ALL: BitSpan = BitSpan { start: 0, end: None, in_bits: false };

    /// Parses `start [end [BYTE|BIT]]` from this argument on.
    fn parse(args: &Args, at: usize) -> Result<BitSpan, WireError> {
        if args.len() > at + 3 {
            return Err(syntax());
        }
        let mut params = Params::from(args, at);
        let start = params.integer()?;
        let end = if args.len() > at + 1 { Some(params.integer()?) } else { None };
        let in_bits = params.next().map_or(Ok(false), BitSpan::is_in_bits)?;
        Ok(BitSpan { start, end, in_bits })
    }

    /// Whether a word names bits and not bytes.
    fn is_in_bits(word: &[u8]) -> Result<bool, WireError> {
        match word {
            word if is(word, "bit") => Ok(true),
            word if is(word, "byte") => Ok(false),
            _ => Err(syntax()),
        }
    }

    /// Whether both numbers count from the end and are in the wrong order.
    fn is_reversed(self) -> bool {
        self.start < 0 && self.end.is_some_and(|end| end < 0 && self.start > end)
    }

    /// The bits in a value of this many bytes; empty if the part lies outside.
    fn within(self, bytes: usize) -> Range<usize> {
        let unit = if self.in_bits { 1 } else { 8 };
        let length = (bytes * 8 / unit) as i64;
        let from_front = |at: i64| if at < 0 { at.saturating_add(length).max(0) } else { at };
        let (start, end) = (from_front(self.start), from_front(self.end.unwrap_or(-1)).min(length - 1));
        match length == 0 || start > end {
            true => 0..0,
            false => start as usize * unit..(end as usize + 1) * unit,
        }
    }
}

/// The bytes at this offset, each with the number of its first bit and a mask of its bits in `part`. Each must have such a bit.
fn masked_bytes(offset: usize, bytes: &[u8], part: &Range<usize>) -> impl Iterator<Item = (usize, u8, u8)> {
    bytes.iter().enumerate().map(move |(at, &byte)| {
        let bit = (offset + at) * 8;
        let before = part.start.saturating_sub(bit) as u32;
        let behind = (bit + 8).saturating_sub(part.end) as u32;
        (bit, byte, (0xff >> before) & (0xff << behind))
    })
}

pub(crate) static BITOP: CommandSpec = write("bitop", Group::Bitmap, &[DenyOom], Metric::Bitop)
    .args(-4, "AND|OR|XOR|NOT destkey key [key ...]")
    .docs("2.6.0", "Combines the bits of values and keeps the result under another key")
    .complexity("O(N) for N bytes")
    .key_range(2, -1, 1)
    .key_flags(&[Ow, Update])
    .flags_by_key(|_, index| if index == 2 { &[Ow, Update] } else { &[Ro, Access] })
    .parse(parse_bitop)
    .event(KeyEvent::Store("set"));

fn parse_bitop(args: &Args) -> Result<Command, WireError> {
    let word = args.get(1).unwrap_or_default();
    let operation = match word {
        word if is(word, "and") => BitOperation::And,
        word if is(word, "or") => BitOperation::Or,
        word if is(word, "xor") => BitOperation::Xor,
        word if is(word, "not") => BitOperation::Not,
        _ => return Err(syntax()),
    };
    if operation == BitOperation::Not && args.len() != 4 {
        return Err(WireError::answer("ERR BITOP NOT must be called with a single source key."));
    }
    let from = (3..args.len()).map(|index| args.key(index)).collect::<Result<Keys, _>>()?;
    Ok(Command::Steps(Steps::Combine { operation, to: args.key(2)?, from, read: 0, result: None }))
}
