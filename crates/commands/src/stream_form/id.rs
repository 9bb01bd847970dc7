//! The ids of entries.

use core::fmt;

/// The id of an entry. The default is `0-0`, which no entry has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct StreamId {
    /// Usually the wall clock in milliseconds.
    pub ms: u64,
    /// Orders the entries of one millisecond.
    pub sequence: u64,
}

impl StreamId {
    pub(crate) const ZERO: StreamId = StreamId::from_bits(0);
    /// The highest id.
    pub const MAX: StreamId = StreamId::from_bits(u128::MAX);

    /// Reads `ms-sequence`, or `ms` alone with the sequence 0.
    pub fn parse(text: &[u8]) -> Option<StreamId> {
        StreamId::parse_or(text, 0)
    }

    /// The same with another sequence for `ms` alone.
    pub(crate) fn parse_or(text: &[u8], sequence: u64) -> Option<StreamId> {
        let (text, number) =
            (str::from_utf8(text).ok()?, |digits: &str| digits.trim_ascii_start().parse().ok());
        Some(match text.split_once('-') {
            Some((ms, sequence)) => StreamId { ms: number(ms)?, sequence: number(sequence)? },
            None => StreamId { ms: number(text)?, sequence },
        })
    }

    pub(crate) const fn from_bits(bits: u128) -> StreamId {
        StreamId { ms: (bits >> 64) as u64, sequence: bits as u64 }
    }

    pub(crate) fn bits(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.sequence)
    }

    /// The lowest id above this one.
    pub fn successor(self) -> Option<StreamId> {
        self.bits().checked_add(1).map(StreamId::from_bits)
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}
