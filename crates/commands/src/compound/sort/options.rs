//! The options of `SORT`. The parser, the list of keys and the check of rights all read them through [`options`].

use crate::args::{LimitedArgs, integer_at, is, syntax};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::{error::WireError, resp::Args};
use core::ops::Range;

/// The word of each option with its index, for the command that begins with argument `at`.
fn options(args: &Args, at: usize) -> impl Iterator<Item = (&[u8], usize)> {
    let mut next = at + 2;
    core::iter::from_fn(move || {
        let (word, index) = (args.get(next)?, next);
        let has_argument = ["by", "get", "store"].iter().any(|name| is(word, name));
        next += 1 + if is(word, "limit") { 2 } else { usize::from(has_argument) };
        Some((word, index))
    })
}

/// The index of the key of the last `STORE`, for the command that begins with argument `at`.
pub(crate) fn destination_index(args: &Args, at: usize) -> Option<usize> {
    let stores = options(args, at).filter(|(word, index)| is(word, "store") && index + 1 < args.len());
    stores.last().map(|(_, index)| index + 1)
}

/// Whether a `BY` or `GET` of this `SORT` makes names of keys from the elements, and so may read any key.
pub fn sort_has_key_patterns(args: &Args) -> bool {
    let patterns = options(args, 0).filter(|(word, _)| is(word, "by") || is(word, "get"));
    patterns.filter_map(|(_, index)| args.get(index + 1)).any(|pattern| pattern.contains(&b'*'))
}

/// Where `BY` or `GET` finds the value for an element.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Pattern {
    /// `#`.
    Element,
    /// A pattern without `*`, which names nothing.
    Nothing,
    /// `prefix*suffix` names a string, and `prefix*suffix->field` a field of a hash.
    Key { prefix: Bytes, suffix: Bytes, field: Option<Bytes> },
}

impl Pattern {
    fn parse(text: Bytes) -> Pattern {
        let Some(star) = text.iter().position(|byte| *byte == b'*') else {
            return if text == "#" { Pattern::Element } else { Pattern::Nothing };
        };
        let (prefix, rest) = (text.slice(..star), text.slice(star + 1..));
        match rest.windows(2).position(|pair| pair == b"->").filter(|arrow| arrow + 2 < rest.len()) {
            Some(arrow) => {
                Pattern::Key { prefix, suffix: rest.slice(..arrow), field: Some(rest.slice(arrow + 2..)) }
            }
            None => Pattern::Key { prefix, suffix: rest, field: None },
        }
    }

    pub(super) fn names_keys(&self) -> bool {
        matches!(self, Pattern::Key { .. })
    }
}

/// The parsed options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SortOptions {
    /// The weights. [`Pattern::Nothing`]: the elements keep their order.
    pub(super) by: Pattern,
    /// What is answered for each element. Never empty.
    pub(super) gets: Vec<Pattern>,
    pub(super) descending: bool,
    /// Compare bytes instead of numbers.
    pub(super) alpha: bool,
    pub(super) destination: Option<Bytes>,
    offset: i64,
    count: i64,
}

impl SortOptions {
    pub(super) fn parse(args: &Args, may_store: bool) -> Result<SortOptions, WireError> {
        let (mut by, mut gets, mut destination) = (Pattern::Element, Vec::new(), None);
        let (mut descending, mut alpha, mut offset, mut count) = (false, false, 0, -1);
        for (word, index) in options(args, 0) {
            match word {
                _ if is(word, "asc") || is(word, "desc") => descending = is(word, "desc"),
                _ if is(word, "alpha") => alpha = true,
                _ if is(word, "limit") && index + 2 < args.len() => {
                    (offset, count) = (integer_at(args, index + 1)?, integer_at(args, index + 2)?);
                }
                _ if is(word, "store") && may_store => destination = Some(args.key(index + 1)?),
                _ if is(word, "get") => gets.push(Pattern::parse(args.pattern(index + 1)?)),
                _ if is(word, "by") => {
                    let pattern = Pattern::parse(args.pattern(index + 1)?);
                    // As in Redis, one `BY` without `*` turns sorting off, whatever follows.
                    by = if pattern.names_keys() && by != Pattern::Nothing {
                        pattern
                    } else {
                        Pattern::Nothing
                    };
                }
                _ => return Err(syntax()),
            }
        }
        if gets.is_empty() {
            gets.push(Pattern::Element);
        }
        Ok(SortOptions { by, gets, descending, alpha, destination, offset, count })
    }

    /// The ranks that `LIMIT` selects among `length` elements.
    pub(super) fn window(&self, length: usize) -> Range<usize> {
        let start = self.offset.clamp(0, length as i64) as usize;
        start..usize::try_from(self.count).map_or(length, |count| start.saturating_add(count).min(length))
    }

    pub(super) fn names_keys(&self) -> bool {
        self.by.names_keys() || self.gets.iter().any(Pattern::names_keys)
    }
}
