//! The encodings that hold many elements in one string: listpack (from Redis 7), ziplist (before), zipmap (before 2.6) and intset.

use super::{
    PayloadError::{self, Malformed},
    input::{Element, Input},
};

/// The last byte of a listpack or a ziplist.
const END: u8 = 0xff;
/// The count in the header of a listpack or a ziplist that has too many elements for it.
const UNCOUNTED: u16 = u16::MAX;

/// An encoding of many elements in one string.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Packing {
    Listpack,
    Ziplist,
    Zipmap,
    Intset,
}

impl Packing {
    /// Visits the elements in order.
    pub(super) fn each<'a>(
        self,
        bytes: &'a [u8],
        mut visit: impl FnMut(Element<'a>) -> Result<(), PayloadError>,
    ) -> Result<(), PayloadError> {
        let mut input = Input::new(bytes);
        if self == Packing::Zipmap {
            return each_of_zipmap(input, visit);
        }
        // The width of the integers, or the size of the whole string.
        let size = u32::from_le_bytes(input.array()?) as usize;
        if self == Packing::Intset {
            let count = u32::from_le_bytes(input.array()?);
            let width = Some(size).filter(|width| [2, 4, 8].contains(width)).ok_or(Malformed)?;
            (0..count).try_for_each(|_| visit(input.integer(width)?))?;
            return input.end();
        }
        if self == Packing::Ziplist {
            // Where the last element begins.
            input.take(4)?;
        }
        let (count, mut found) = (u16::from_le_bytes(input.array()?), 0);
        loop {
            visit(match (input.byte()?, self) {
                (END, _) => break,
                (first, Packing::Ziplist) => ziplist_element(first, &mut input)?,
                (first, _) => listpack_element(first, &mut input)?,
            })?;
            found += 1;
        }
        let fits_header = size == bytes.len() && (count == UNCOUNTED || usize::from(count) == found);
        if fits_header { input.end() } else { Err(Malformed) }
    }
}

fn each_of_zipmap<'a>(
    mut input: Input<'a>,
    mut visit: impl FnMut(Element<'a>) -> Result<(), PayloadError>,
) -> Result<(), PayloadError> {
    /// Stands for a count or a length that one byte cannot hold.
    const LARGE: u8 = 254;
    let (pairs, mut found) = (input.byte()?, 0_usize);
    loop {
        let length = match input.byte()? {
            END => break,
            LARGE => u32::from_le_bytes(input.array()?) as usize,
            short => short.into(),
        };
        // A value may have unused bytes behind it.
        let unused = if found % 2 == 1 { input.byte()? } else { 0 };
        visit(input.text(length)?)?;
        input.take(unused.into())?;
        found += 1;
    }
    if pairs >= LARGE || 2 * usize::from(pairs) == found { input.end() } else { Err(Malformed) }
}

fn listpack_element<'a>(first: u8, input: &mut Input<'a>) -> Result<Element<'a>, PayloadError> {
    let before = input.left() + 1;
    let element = match first {
        0..0x80 => Element::Integer(first.into()),
        0x80..0xc0 => input.text(usize::from(first & 0x3f))?,
        // 13 bits with a sign.
        0xc0..0xe0 => Element::Integer((i16::from_be_bytes([first, input.byte()?]) << 3 >> 3).into()),
        0xe0..0xf0 => {
            let length = u16::from_be_bytes([first & 0x0f, input.byte()?]);
            input.text(length.into())?
        }
        0xf0 => {
            let length = u32::from_le_bytes(input.array()?);
            input.text(length as usize)?
        }
        0xf1 => input.integer(2)?,
        0xf2 => input.integer(3)?,
        0xf3 => input.integer(4)?,
        0xf4 => input.integer(8)?,
        _ => return Err(Malformed),
    };
    // The size of the element follows in groups of 7 bits. Their number cannot be computed: for 16,383 bytes Redis 7 writes
    // three groups, and Redis 8 two.
    let (size, mut stated) = (before - input.left(), 0);
    for _ in 0..4 {
        stated = stated << 7 | usize::from(input.byte()? & 0x7f);
        if stated == size {
            return Ok(element);
        }
    }
    Err(Malformed)
}

fn ziplist_element<'a>(first: u8, input: &mut Input<'a>) -> Result<Element<'a>, PayloadError> {
    // An element begins with the size of the one before it, in one byte or five.
    if first == 0xfe {
        input.take(4)?;
    }
    match input.byte()? {
        header @ 0..=0x80 => {
            let length = input.length_after(header)?;
            input.text(length)
        }
        0xfe => input.integer(1),
        0xc0 => input.integer(2),
        0xf0 => input.integer(3),
        0xd0 => input.integer(4),
        0xe0 => input.integer(8),
        header @ 0xf1..=0xfd => Ok(Element::Integer((header - 0xf1).into())),
        _ => Err(Malformed),
    }
}
