//! Reads the value of a payload, by its type byte.

use super::{
    ItemBuffer,
    PayloadError::{self, FieldExpiry, Malformed, Module, TooLarge, UnknownType},
    input::{Element, Input},
    packed::Packing::{self, Intset, Listpack, Ziplist, Zipmap},
    put_string,
    stream_read::StreamDecoder,
};
use crate::collection::ValueType::{self, Hash, List, Set, SortedSet};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::limits::PAYLOAD_BYTES;

/// The kinds of nodes of a quicklist 2: one large element, or a listpack.
const PLAIN_NODE: usize = 1;
const PACKED_NODE: usize = 2;

/// How the elements of a collection follow its type byte.
#[derive(Clone, Copy)]
enum Encoding {
    /// A count, then each string. Scores have 8 bytes.
    Plain,
    /// The same with scores as text.
    TextScores,
    /// One string.
    Packed(Packing),
    /// A count, then each ziplist.
    Quicklist,
    /// A count, then each node with its kind.
    Quicklist2,
    /// A time, then a listpack with an expiry after each value. Redis keeps this encoding when the last expiry is removed.
    ListpackWithExpiries,
    /// All fields, then all values: in a listpack behind the number of the template, or each as a string.
    Template { is_packed: bool },
}

/// Reads the type byte and the value, which must be all of `bytes`. A collection may have `most_bytes`.
pub(super) fn value(bytes: &[u8], most_bytes: usize) -> Result<Entry, PayloadError> {
    let mut input = Input::new(bytes);
    value_of_type(input.byte()?, input, most_bytes)?.ok_or(Malformed)
}

/// Reads what follows a type byte. `None`: a collection without items.
pub(super) fn value_of_type(
    type_byte: u8,
    mut input: Input<'_>,
    most_bytes: usize,
) -> Result<Option<Entry>, PayloadError> {
    if type_byte == super::STRING {
        let bytes = Bytes::copy_from_slice(&input.string()?.into_bytes());
        return input.end_of_value().map(|()| Some(Entry::string(bytes, None)));
    }
    if super::is_stream(type_byte) {
        let stream = StreamDecoder::new(type_byte, most_bytes).finish(input.length()?, input)?;
        return Ok(Some(stream.into_entry(None)));
    }
    let (kind, encoding) = meaning(type_byte)?;
    let mut items = ItemBuffer::up_to(kind, most_bytes);
    match encoding {
        Encoding::Plain | Encoding::TextScores => plain(&mut input, encoding, &mut items)?,
        Encoding::Packed(packing) => packed(&mut input, packing, &mut items)?,
        Encoding::Quicklist => {
            (0..input.length()?).try_for_each(|_| packed(&mut input, Ziplist, &mut items))?
        }
        Encoding::Quicklist2 => (0..input.length()?).try_for_each(|_| match input.length()? {
            PLAIN_NODE => push(input.string()?, &mut items),
            PACKED_NODE => packed(&mut input, Listpack, &mut items),
            _ => Err(Malformed),
        })?,
        Encoding::ListpackWithExpiries => without_expiries(&mut input, &mut items)?,
        Encoding::Template { is_packed } => with_template(&mut input, is_packed, &mut items)?,
    }
    input.end_of_value()?;
    Ok(if items.is_empty() { None } else { Some(items.finish()?.into_entry(None)) })
}

/// Fails unless the type byte is that of a collection that can be read.
pub(super) fn check_type(type_byte: u8) -> Result<(), PayloadError> {
    meaning(type_byte).map(drop)
}

/// Up to 21, Redis and Valkey give each number the same meaning.
fn meaning(type_byte: u8) -> Result<(ValueType, Encoding), PayloadError> {
    Ok(match type_byte {
        super::LIST => (List, Encoding::Plain),
        super::SET => (Set, Encoding::Plain),
        3 => (SortedSet, Encoding::TextScores),
        super::HASH => (Hash, Encoding::Plain),
        super::SORTED_SET => (SortedSet, Encoding::Plain),
        9 => (Hash, Encoding::Packed(Zipmap)),
        10 => (List, Encoding::Packed(Ziplist)),
        11 => (Set, Encoding::Packed(Intset)),
        12 => (SortedSet, Encoding::Packed(Ziplist)),
        13 => (Hash, Encoding::Packed(Ziplist)),
        14 => (List, Encoding::Quicklist),
        16 => (Hash, Encoding::Packed(Listpack)),
        17 => (SortedSet, Encoding::Packed(Listpack)),
        18 => (List, Encoding::Quicklist2),
        20 => (Set, Encoding::Packed(Listpack)),
        25 => (Hash, Encoding::ListpackWithExpiries),
        29 | 31 => (Hash, Encoding::Template { is_packed: type_byte == 29 }),
        6 | 7 => return Err(Module),
        22..=24 => return Err(FieldExpiry),
        other => return Err(UnknownType(other)),
    })
}

fn plain(input: &mut Input<'_>, encoding: Encoding, items: &mut ItemBuffer) -> Result<(), PayloadError> {
    for _ in 0..input.length()? {
        push(input.string()?, items)?;
        match (items.kind(), encoding) {
            (Hash, _) => push(input.string()?, items)?,
            (SortedSet, Encoding::Plain) => items.push_score(f64::from_le_bytes(input.array()?))?,
            (SortedSet, _) => match input.byte()? {
                253 => return Err(Malformed),
                254 => items.push_score(f64::INFINITY)?,
                255 => items.push_score(f64::NEG_INFINITY)?,
                length => push(input.text(length.into())?, items)?,
            },
            _ => {}
        }
    }
    Ok(())
}

/// The longest listpack, ziplist or intset whose elements may fit. A score takes up to 26 bytes there, and 8 here.
fn packed_bytes(items: &ItemBuffer) -> usize {
    (4 * items.most_bytes()).min(PAYLOAD_BYTES)
}

fn packed(input: &mut Input<'_>, packing: Packing, items: &mut ItemBuffer) -> Result<(), PayloadError> {
    packing.each(&input.packed(packed_bytes(items))?, |element| push(element, items))
}

fn without_expiries(input: &mut Input<'_>, items: &mut ItemBuffer) -> Result<(), PayloadError> {
    input.take(8)?;
    let mut count = 0_usize;
    Listpack.each(&input.packed(packed_bytes(items))?, |element| {
        count += 1;
        match (count % 3, element) {
            (0, Element::Integer(0)) => Ok(()),
            (0, _) => Err(FieldExpiry),
            (_, element) => push(element, items),
        }
    })?;
    if count.is_multiple_of(3) { Ok(()) } else { Err(Malformed) }
}

fn with_template(input: &mut Input<'_>, is_packed: bool, items: &mut ItemBuffer) -> Result<(), PayloadError> {
    let mut names = Vec::new();
    let mut add_name = |name: Element<'_>| {
        put_string(&mut names, &name.into_bytes());
        if names.len() > items.most_bytes() { Err(TooLarge) } else { Ok(()) }
    };
    match input.length()? {
        0 => Listpack.each(&input.packed(packed_bytes(items))?, add_name)?,
        1 => (0..input.length()?).try_for_each(|_| add_name(input.string()?))?,
        _ => return Err(Malformed),
    }
    let mut names = Input::new(&names);
    if is_packed {
        let mut is_first = true;
        Listpack.each(&input.packed(packed_bytes(items))?, |value| {
            match (core::mem::take(&mut is_first), value) {
                (true, Element::Integer(_)) => Ok(()),
                (true, Element::Text(_)) => Err(Malformed),
                (false, value) => push(names.string()?, items).and_then(|()| push(value, items)),
            }
        })?;
    } else {
        while names.left() > 0 {
            push(names.string()?, items)?;
            push(input.string()?, items)?;
        }
    }
    names.end()
}

/// Adds a string, or a score where one is due.
fn push(element: Element<'_>, items: &mut ItemBuffer) -> Result<(), PayloadError> {
    Ok(match (element, items.awaits_score()) {
        (Element::Text(text), false) => items.push(&text),
        (Element::Integer(number), false) => items.push_integer(number),
        (Element::Text(text), true) => {
            items.push_score(str::from_utf8(&text).ok().and_then(|text| text.parse().ok()).ok_or(Malformed)?)
        }
        (Element::Integer(number), true) => items.push_score(number as f64),
    }?)
}
