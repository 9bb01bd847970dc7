//! Moves the leading items of large collections out of a line while the line is being read. What stays is a short line of the same form.

use super::{collection::parse_collection, stream::StreamParser};
use crate::{
    Sibling,
    parts::{PartJoiner, distinct},
    spooled::Spool,
};
use clockwise_commands::collection::ValueType;
use clockwise_core::limits::VALUE_BYTES;

/// A line stays whole up to this length, ...
const WHOLE_LINE_BYTES: usize = 4 * 1024 * 1024;
/// ... and items leave a longer one in pieces of this length.
const PIECE_BYTES: usize = 512 * 1024;

/// The array or object of a collection in a line.
#[derive(Clone, Copy)]
struct ItemList {
    /// Which of the line's collections it is, from 0.
    number: usize,
    is_base64: bool,
    /// The position and the depth behind its bracket.
    start: usize,
    depth: usize,
}

/// The items that have left one line. They stay text, because their type may come later in the line.
#[derive(Default)]
pub(super) struct MovedItems {
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    /// The length of the present string so far. An escape counts as one.
    characters: isize,
    collections: usize,
    open: Option<ItemList>,
    /// The collection of each block in `spool`.
    pieces: Vec<ItemList>,
    spool: Spool,
}

impl MovedItems {
    /// To be called when the line has grown. Fails as soon as a string is too long for any value.
    pub(super) fn shorten(&mut self, line: &mut Vec<u8>, string_bytes: usize) -> Result<(), String> {
        if self.scanned == 0 && line.len() <= WHOLE_LINE_BYTES {
            return Ok(());
        }
        // The longest string or item as base64.
        let most_characters = string_bytes.max(VALUE_BYTES).div_ceil(3) as isize * 4;
        while let Some(&byte) = line.get(self.scanned) {
            self.scanned += 1;
            match byte {
                b'"' => (self.is_in_string, self.characters) = (!self.is_in_string, 0),
                b'\\' => {
                    // The four digits behind a `u` are counted next.
                    self.characters +=
                        if line.get(self.scanned).is_none_or(|next| *next == b'u') { -3 } else { 1 };
                    self.scanned += 1;
                }
                _ if self.is_in_string => {
                    let rest = &line[self.scanned..];
                    let plain = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
                    self.scanned += plain;
                    self.characters += 1 + plain as isize;
                }
                b'[' | b'{' => self.enter(&line[..self.scanned - 1]),
                b']' | b'}' => {
                    self.open.take_if(|list| list.depth == self.depth);
                    self.depth = self.depth.saturating_sub(1);
                }
                b',' => self.cut(line),
                _ => {}
            }
            if self.characters > most_characters {
                return Err(format!("a string is too long: the limit is {string_bytes} bytes"));
            }
        }
        Ok(())
    }

    fn enter(&mut self, before: &[u8]) {
        self.depth += 1;
        if self.open.is_some() {
            return;
        }
        let Some(before) = before.trim_ascii_end().strip_suffix(b":") else { return };
        let quote = memchr::memrchr_iter(b'"', before).nth(1).unwrap_or(before.len());
        let name: String = serde_json::from_slice(&before[quote..]).unwrap_or_default();
        if let "value" | "value_base64" = &name[..] {
            let (number, start, depth) = (self.collections, self.scanned, self.depth);
            self.open = Some(ItemList { number, is_base64: name != "value", start, depth });
            self.collections += 1;
        }
    }

    /// Moves the items before a comma, if they are enough.
    fn cut(&mut self, line: &mut Vec<u8>) {
        if let Some(list) =
            self.open.filter(|it| it.depth == self.depth && self.scanned - it.start > PIECE_BYTES)
        {
            line[self.scanned - 1] = if line[list.start - 1] == b'[' { b']' } else { b'}' };
            self.spool.push(&line[list.start - 1..self.scanned]);
            self.pieces.push(list);
            line.drain(list.start..self.scanned);
            self.scanned = list.start;
        }
    }

    /// Returns the items to the siblings that were parsed from the rest of the line.
    pub(super) fn restore(self, siblings: &mut [Sibling]) -> Result<(), String> {
        let values =
            siblings.iter_mut().map(|sibling| &mut sibling.value).filter(|value| value.is_collection());
        for (number, value) in values.enumerate() {
            let (kind, mut parts, mut stream) = (value.kind(), PartJoiner::default(), None);
            let named = |error: crate::Error| format!("in the {}: {error}", kind.name());
            for (block, list) in self.pieces.iter().enumerate().filter(|(_, list)| list.number == number) {
                let json = self.spool.get(block).map_err(named)?;
                let json =
                    str::from_utf8(&json).map_err(|_| "an item is not UTF-8: save the file as UTF-8")?;
                match kind {
                    ValueType::Stream => {
                        stream.get_or_insert_with(StreamParser::new).push_json(json, list.is_base64)?
                    }
                    _ => parts.push(parse_collection(kind, json, list.is_base64)?),
                }
            }
            if let Some(stream) = stream {
                *value = stream.prepend_to(value)?;
            } else if !parts.is_empty() {
                parts.push_all(value).map_err(named)?;
                *value = distinct(parts.finish().expect("the parts have one type")).map_err(named)?;
            }
        }
        Ok(())
    }
}
