//! The content of a hash, set, sorted set, list or stream as JSON, in the shape of an export line.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Serialize, Serializer, ser::SerializeMap};
use std::borrow::Cow;

/// One part of a collection.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Element<'a> {
    /// A field of a hash, and its value.
    Field(&'a [u8], &'a [u8]),
    /// A member of a set, or an element of a list.
    Member(&'a [u8]),
    /// A member of a sorted set, and its score.
    Scored(&'a [u8], f64),
    /// The two numbers of the id of a stream's entry, one of its fields, and the value.
    EntryField((u64, u64), &'a [u8], &'a [u8]),
}

impl<'a> Element<'a> {
    /// The id, for a field of a stream's entry.
    pub fn entry_id(self) -> Option<(u64, u64)> {
        if let Element::EntryField(id, ..) = self { Some(id) } else { None }
    }

    /// The field or member, and the value of a field.
    pub fn strings(self) -> (&'a [u8], &'a [u8]) {
        match self {
            Element::Field(name, value) | Element::EntryField(_, name, value) => (name, value),
            Element::Member(member) | Element::Scored(member, _) => (member, &[]),
        }
    }
}

/// A collection as two fields of a JSON object: `type`, and `value` or `value_base64`.
#[derive(Clone, Debug)]
pub struct CollectionView<I> {
    /// The name that `TYPE` answers.
    pub type_name: &'static str,
    /// The elements in their order. They are read twice, so that no copy of a large collection is needed.
    pub elements: I,
}

impl<'a, I: Iterator<Item = Element<'a>> + Clone> Serialize for CollectionView<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut strings = self.elements.clone().map(Element::strings);
        let is_text = strings.all(|(name, value)| is_text(name) && is_text(value));
        let mut fields = serializer.serialize_map(Some(2))?;
        fields.serialize_entry("type", self.type_name)?;
        fields.serialize_entry(
            if is_text { "value" } else { "value_base64" },
            &Content { view: self, is_text },
        )?;
        fields.end()
    }
}

/// Whether bytes need no base64: they are UTF-8 without control characters other than tab, CR and LF. Escapes of the others would
/// take six bytes each, and some would reach a terminal unescaped.
#[inline]
pub fn is_text(bytes: &[u8]) -> bool {
    // Without an early end, the compiler tests many bytes at a time.
    let is_printable_ascii = bytes.iter().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    let is_plain = |c: char| !c.is_control() || matches!(c, '\t' | '\r' | '\n');
    is_printable_ascii || std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_plain))
}

struct Content<'v, I> {
    view: &'v CollectionView<I>,
    is_text: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum ArrayItem<'a> {
    Member(Cow<'a, str>),
    Scored { member: Cow<'a, str>, score: Score },
    Entry { id: String, fields: Vec<Cow<'a, str>> },
}

struct Score(f64);

impl<'a, I: Iterator<Item = Element<'a>> + Clone> Serialize for Content<'_, I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let string = |bytes: &'a [u8]| match self.is_text {
            true => String::from_utf8_lossy(bytes),
            false => Cow::Owned(STANDARD.encode(bytes)),
        };
        let mut elements = self.view.elements.clone().peekable();
        if self.view.type_name == "hash" {
            let fields = elements.map(Element::strings);
            return serializer.collect_map(fields.map(|(name, value)| (string(name), string(value))));
        }
        serializer.collect_seq(std::iter::from_fn(|| {
            Some(match elements.next()? {
                Element::EntryField(id, name, value) => {
                    let mut fields = vec![string(name), string(value)];
                    while let Some((name, value)) =
                        elements.next_if(|it| it.entry_id() == Some(id)).map(Element::strings)
                    {
                        fields.extend([string(name), string(value)]);
                    }
                    ArrayItem::Entry { id: format!("{}-{}", id.0, id.1), fields }
                }
                Element::Scored(member, score) => {
                    ArrayItem::Scored { member: string(member), score: Score(score) }
                }
                other => ArrayItem::Member(string(other.strings().0)),
            })
        }))
    }
}

impl Serialize for Score {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        /// Up to here a double holds every integer.
        const EXACT: f64 = (1u64 << 53) as f64;
        match self.0 {
            f64::INFINITY => serializer.serialize_str("inf"),
            f64::NEG_INFINITY => serializer.serialize_str("-inf"),
            // The comparison of the bits keeps the sign of −0.
            score if score.abs() <= EXACT && (score as i64 as f64).to_bits() == score.to_bits() => {
                serializer.serialize_i64(score as i64)
            }
            score => serializer.serialize_f64(score),
        }
    }
}
