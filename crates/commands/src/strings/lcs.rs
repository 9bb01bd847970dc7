//! `LCS key1 key2 [LEN] [IDX] [MINMATCHLEN len] [WITHMATCHLEN]`: the longest common subsequence of two values.
//!
//! If there are several of the same length, the answer is the one that Redis gives.

use crate::{
    ChangeResult, Command, Lcs,
    args::{LimitedArgs, Params, is, syntax},
    command::row::*,
    limits::LCS_CELLS,
    string_value::StringReader,
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Protocol, ReplyWriter},
};
use core::ops::RangeInclusive;

pub(crate) const NO_STRINGS: &str = "ERR The specified keys must contain string values";

pub(crate) static LCS: CommandSpec = readonly("lcs", Group::String, &[], Metric::Lcs)
    .args(-3, "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]")
    .docs("7.0.0", "Answers the longest text that two values contain, with gaps")
    .complexity("O(N*M) for values of N and M bytes")
    .key_range(1, 2, 1)
    .parse(parse_lcs);

fn parse_lcs(args: &Args) -> Result<Command, WireError> {
    let mut options = Lcs::default();
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "len") => options.length = true,
            word if is(word, "idx") => options.places = true,
            word if is(word, "withmatchlen") => options.lengths = true,
            word if is(word, "minmatchlen") => options.least = u64::try_from(params.integer()?).unwrap_or(0),
            _ => return Err(syntax()),
        }
    }
    if options.length && options.places {
        let text = "ERR If you want both the length and indexes, please just use IDX.";
        return Err(WireError::answer(text));
    }
    Ok(Command::Lcs { keys: [args.key(1)?, args.key(2)?].into_iter().collect(), options })
}

/// For each pair of prefixes of two values, the length of their longest common subsequence.
struct Lengths {
    lengths: Vec<u32>,
    width: usize,
}

impl Lengths {
    fn new(a: &[u8], b: &[u8]) -> Lengths {
        let width = b.len() + 1;
        let mut all = Lengths { lengths: vec![0; (a.len() + 1) * width], width };
        for (i, byte) in a.iter().enumerate() {
            for (j, other) in b.iter().enumerate() {
                let length = match byte == other {
                    true => all.at(i, j) + 1,
                    false => all.at(i, j + 1).max(all.at(i + 1, j)),
                };
                all.lengths[(i + 1) * width + j + 1] = length;
            }
        }
        all
    }

    /// The length for the first `i` bytes of one value and the first `j` of the other.
    fn at(&self, i: usize, j: usize) -> u32 {
        self.lengths[i * self.width + j]
    }
}

/// A contiguous part of the subsequence: its byte range in each of the two values.
type Match = (RangeInclusive<usize>, RangeInclusive<usize>);

/// The parts of the subsequence, the last one first.
fn parts(a: &[u8], b: &[u8], lengths: &Lengths) -> Vec<Match> {
    let (mut parts, mut open) = (Vec::new(), None);
    let (mut i, mut j) = (a.len(), b.len());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            let (end_a, end_b) = *open.get_or_insert((i - 1, j - 1));
            (i, j) = (i - 1, j - 1);
            if i == 0 || j == 0 {
                parts.push((i..=end_a, j..=end_b));
                open = None;
            }
            continue;
        }
        if let Some((end_a, end_b)) = open.take() {
            parts.push((i..=end_a, j..=end_b));
        }
        if lengths.at(i - 1, j) > lengths.at(i, j - 1) { i -= 1 } else { j -= 1 }
    }
    parts
}

/// The string, cut at a length that is refused unless the other string is empty.
pub(crate) fn operand(string: StringReader<'_, '_>) -> Result<Bytes, WireError> {
    string.bytes(0..string.length().min(LCS_CELLS + 1))
}

impl Lcs {
    /// Writes the answer for two values.
    pub(crate) fn result(self, a: &Bytes, b: &Bytes) -> ChangeResult {
        let mut bytes = Vec::new();
        self.answer(a, b, &mut ReplyWriter::new(&mut bytes, Protocol::Resp3));
        ChangeResult::Resp3(bytes.into())
    }

    pub(crate) fn answer(self, a: &Bytes, b: &Bytes, writer: &mut ReplyWriter<'_>) {
        if a.len().saturating_mul(b.len()) > LCS_CELLS {
            return writer.error(
                "ERR the values are too long for LCS: their lengths multiplied may be 4194304 at most",
            );
        }
        let lengths = Lengths::new(a, b);
        let length = i64::from(lengths.at(a.len(), b.len()));
        if self.length {
            return writer.integer(length);
        }
        let mut parts = parts(a, b, &lengths);
        if !self.places {
            let text: Vec<u8> =
                parts.iter().rev().flat_map(|(bytes, _)| &a[bytes.clone()]).copied().collect();
            return writer.bulk(&text);
        }
        parts.retain(|(bytes, _)| bytes.clone().count() as u64 >= self.least);
        writer.map(2);
        writer.bulk(b"matches");
        writer.array(parts.len());
        for (in_a, in_b) in parts {
            writer.array(2 + usize::from(self.lengths));
            for range in [&in_a, &in_b] {
                writer.array(2);
                writer.integer(*range.start() as i64);
                writer.integer(*range.end() as i64);
            }
            if self.lengths {
                writer.integer(in_a.count() as i64);
            }
        }
        writer.bulk(b"len");
        writer.integer(length);
    }
}

// The error text above contains this number.
const _: () = assert!(LCS_CELLS == 4_194_304);
