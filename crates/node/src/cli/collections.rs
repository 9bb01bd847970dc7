//! The collections in a reply of `CW.READ`, for `get`: as JSON, and as rows for people.

use crate::out;
use clockwise_admin::view::{CollectionView, Element};
use clockwise_wire::resp::Reply;
use serde_json::Value;

/// Each type, with the noun for its elements.
const TYPES: [(&str, &str); 6] = [
    ("hash", "field"),
    ("set", "member"),
    ("zset", "member"),
    ("list", "element"),
    ("stream", "entry"),
    ("string", "byte"),
];
/// A longer first column is not aligned, so that one long field does not pad all other rows.
const COLUMN_CHARS: usize = 40;

/// A value of a key that is a collection, or a string that is too long to be shown.
pub(super) struct ReadCollection<'a> {
    pub(super) type_name: &'static str,
    noun: &'static str,
    elements: Vec<Element<'a>>,
    length: u64,
    /// Why the server has not sent the elements.
    pub(super) note: Option<&'a str>,
}

impl<'a> ReadCollection<'a> {
    /// The collection in one of the `values` of a reply in RESP3. `None`: the value is a string that is shown.
    pub(super) fn of(version: &'a Reply) -> Option<ReadCollection<'a>> {
        let name = version.field(b"type")?.as_bytes()?;
        let (type_name, noun) = TYPES.into_iter().find(|(known, _)| known.as_bytes() == name)?;
        if let (Some(&Reply::Integer(length)), Some(note)) =
            (version.field(b"length"), version.field(b"note"))
        {
            let (length, note) = (u64::try_from(length).ok()?, std::str::from_utf8(note.as_bytes()?).ok());
            return Some(ReadCollection { type_name, noun, elements: Vec::new(), length, note });
        }
        let element = |item: &'a Reply| match item.as_elements() {
            Some([member, Reply::Double(score)]) => {
                Some(Element::Scored(member.as_bytes()?, std::str::from_utf8(score).ok()?.parse().ok()?))
            }
            _ => Some(Element::Member(item.as_bytes()?)),
        };
        let field =
            |(name, value): &'a (Reply, Reply)| Some(Element::Field(name.as_bytes()?, value.as_bytes()?));
        let value = version.field(b"value")?;
        let elements: Option<Vec<_>> = match value {
            Reply::Array(entries) if type_name == "stream" => {
                entries.iter().map(entry_fields).collect::<Option<Vec<_>>>().map(|all| all.concat())
            }
            Reply::Map(fields) => fields.iter().map(field).collect(),
            items => items.as_elements()?.iter().map(element).collect(),
        };
        let elements = elements?;
        let length = value.as_elements().map_or(elements.len(), <[_]>::len) as u64;
        Some(ReadCollection { type_name, noun, length, elements, note: None })
    }

    /// An object with `type`, and `value` or `value_base64`.
    pub(super) fn json(&self) -> Value {
        if self.note.is_some() {
            return serde_json::json!({ "type": self.type_name, "value": null });
        }
        let view = CollectionView { type_name: self.type_name, elements: self.elements.iter().copied() };
        serde_json::to_value(view).expect("strings and numbers are JSON")
    }

    /// Such as `hash, 2 fields`.
    pub(super) fn summary(&self) -> String {
        match self.length {
            length @ (0 | 2..) if self.type_name == "stream" => format!("stream, {length} entries"),
            length => format!("{}, {}", self.type_name, out::counted(length, self.noun)),
        }
    }

    /// One indented line for each element: field and value, score and member, index and element, or the member.
    pub(super) fn lines(&self) -> String {
        let row = |(index, element): (usize, &Element<'_>)| match *element {
            Element::Field(name, value) => (out::quoted(name), out::quoted(value)),
            Element::EntryField((ms, sequence), name, value) => {
                (format!("{ms}-{sequence}"), format!("{}  {}", out::quoted(name), out::quoted(value)))
            }
            Element::Scored(member, score) => (score_text(score), out::quoted(member)),
            Element::Member(element) if self.type_name == "list" => (index.to_string(), out::quoted(element)),
            Element::Member(member) => (out::quoted(member), String::new()),
        };
        let rows: Vec<(String, String)> = self.elements.iter().enumerate().map(row).collect();
        let widths = rows.iter().map(|(first, _)| first.chars().count());
        let width = widths.filter(|width| *width <= COLUMN_CHARS).max().unwrap_or(0);
        let line = |(first, second): &(String, String)| match second.is_empty() {
            true => format!("  {first}\n"),
            false => format!("  {first:width$}  {second}\n"),
        };
        rows.iter().map(line).collect()
    }
}

/// The fields of an entry as `XRANGE` answers it.
fn entry_fields(entry: &Reply) -> Option<Vec<Element<'_>>> {
    let [id, strings] = entry.as_elements()? else { return None };
    let (ms, sequence) = str::from_utf8(id.as_bytes()?).ok()?.split_once('-')?;
    let (id, (pairs, _)) = ((ms.parse().ok()?, sequence.parse().ok()?), strings.as_elements()?.as_chunks());
    pairs
        .iter()
        .map(|[name, value]| Some(Element::EntryField(id, name.as_bytes()?, value.as_bytes()?)))
        .collect()
}

/// With an exponent only where the digits would be too many.
fn score_text(score: f64) -> String {
    let is_plain = score == 0.0 || (1e-6..1e19).contains(&score.abs());
    if is_plain { score.to_string() } else { format!("{score:e}") }
}
