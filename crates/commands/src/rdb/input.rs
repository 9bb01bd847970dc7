//! The parts that all types are made of: lengths, and strings that may be integers or compressed.

use super::PayloadError::{self, Malformed, StringTooLong, TooLarge};
use alloc::{borrow::Cow, vec::Vec};
use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::decimal;

/// Begins a name and a value that are not part of the data.
const AUXILIARY_FIELD: u8 = 0xfa;

/// A string as it is encoded.
pub(super) enum Element<'a> {
    Text(Cow<'a, [u8]>),
    Integer(i64),
}

impl<'a> Element<'a> {
    pub(super) fn into_bytes(self) -> Cow<'a, [u8]> {
        match self {
            Element::Text(text) => text,
            Element::Integer(number) => {
                let mut text = Vec::new();
                decimal::push_i64(&mut text, number);
                text.into()
            }
        }
    }
}

/// Bytes that are read from the front.
pub(super) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Input<'a> {
        Input(bytes)
    }

    /// How many bytes are unread.
    pub(super) fn left(&self) -> usize {
        self.0.len()
    }

    /// Fails if any byte is unread.
    pub(super) fn end(self) -> Result<(), PayloadError> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed) }
    }

    /// Fails if more than auxiliary fields are unread. KeyDB appends one to each value.
    pub(super) fn end_of_value(mut self) -> Result<(), PayloadError> {
        while self.0.first() == Some(&AUXILIARY_FIELD) {
            self.byte()?;
            self.skip_string()?;
            self.skip_string()?;
        }
        self.end()
    }

    /// Passes a string without decompressing it.
    pub(super) fn skip_string(&mut self) -> Result<(), PayloadError> {
        let length = match self.byte()? {
            integer @ 0xc0..=0xc2 => 1 << (integer - 0xc0),
            // The lengths of the compressed and of the plain string.
            0xc3 => (self.length()?, self.length()?).0,
            first => self.length_after(first)?,
        };
        self.take(length).map(drop)
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], PayloadError> {
        self.0.split_off(..count).ok_or(Malformed)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        self.take(N)?.try_into().map_err(|_| Malformed)
    }

    pub(super) fn byte(&mut self) -> Result<u8, PayloadError> {
        self.0.split_off_first().copied().ok_or(Malformed)
    }

    /// A string of this length, without a header.
    pub(super) fn text(&mut self, length: usize) -> Result<Element<'a>, PayloadError> {
        self.take(length).map(|text| Element::Text(text.into()))
    }

    /// A signed, little-endian integer of 1 to 8 bytes.
    pub(super) fn integer(&mut self, width: usize) -> Result<Element<'a>, PayloadError> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(self.take(width)?);
        Ok(Element::Integer(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }

    /// A length or a count.
    pub(super) fn length(&mut self) -> Result<usize, PayloadError> {
        let first = self.byte()?;
        self.length_after(first)
    }

    /// The length whose first byte has been read.
    pub(super) fn length_after(&mut self, first: u8) -> Result<usize, PayloadError> {
        match first {
            0..0x40 => Ok(usize::from(first)),
            0x40..0x80 => Ok(usize::from(first & 0x3f) << 8 | usize::from(self.byte()?)),
            0x80 => Ok(u32::from_be_bytes(self.array()?) as usize),
            0x81 => usize::try_from(u64::from_be_bytes(self.array()?)).map_err(|_| Malformed),
            _ => Err(Malformed),
        }
    }

    /// A value, or a string of a collection, with its header.
    pub(super) fn string(&mut self) -> Result<Element<'a>, PayloadError> {
        self.limited(VALUE_BYTES, StringTooLong)
    }

    /// A string that holds many elements.
    pub(super) fn packed(&mut self, most_bytes: usize) -> Result<Cow<'a, [u8]>, PayloadError> {
        self.limited(most_bytes, TooLarge).map(Element::into_bytes)
    }

    /// A string with its header. One that announces more than `most_bytes` is not read.
    pub(super) fn limited(
        &mut self,
        most_bytes: usize,
        error: PayloadError,
    ) -> Result<Element<'a>, PayloadError> {
        let limited = |length| if length > most_bytes { Err(error) } else { Ok(length) };
        match self.byte()? {
            0xc0 => self.integer(1),
            0xc1 => self.integer(2),
            0xc2 => self.integer(4),
            0xc3 => {
                let (compressed, full) = (self.length()?, limited(self.length()?)?);
                Ok(Element::Text(decompress(Input(self.take(compressed)?), full)?.into()))
            }
            first => {
                let length = limited(self.length_after(first)?)?;
                self.text(length)
            }
        }
    }
}

/// Decompresses LZF. The output grows with what the input really holds, not with the announced length `full`.
fn decompress(mut input: Input<'_>, full: usize) -> Result<Vec<u8>, PayloadError> {
    let mut out = Vec::with_capacity(input.left());
    while input.left() > 0 && out.len() <= full {
        let control = usize::from(input.byte()?);
        if control < 32 {
            out.extend_from_slice(input.take(control + 1)?);
            continue;
        }
        let more = if control >> 5 == 7 { usize::from(input.byte()?) } else { 0 };
        let end = out.len() + (control >> 5) + more + 2;
        let back = ((control & 31) << 8 | usize::from(input.byte()?)) + 1;
        let from = out.len().checked_sub(back).ok_or(Malformed)?;
        // The copy may overlap itself, and then repeats its start.
        while out.len() < end {
            out.extend_from_within(from..out.len().min(from + end - out.len()));
        }
    }
    if out.len() == full { Ok(out) } else { Err(Malformed) }
}
