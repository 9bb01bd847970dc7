//! The changes with which a client's server reads and writes a collection in pages, and their encoding.

use crate::{
    Expiry, SetReply,
    collection::{SearchCursor, WhichTree},
    limits::{MATCHED_PAGES, UNSEARCHED_RANGES},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Reader, put_bytes, put_u64},
    knob,
    limits::{BATCH_KEYS, STORED_KEY_BYTES, VALUE_BYTES},
};
use clockwise_wire::{limits::ARGUMENTS, resp::Args};

/// The most pages that one [`PagedChange::Fetch`] asks for.
pub(crate) const WANTED_PAGES: Knob = knob!(WANTED_PAGES, 512, 1..=4);
/// The most pages in a [`SearchCursor`]: leaves, and the pages above them.
const CURSOR_PAGES: usize = 4 * MATCHED_PAGES.real;
const REPLIES: [SetReply; 4] = [SetReply::Status, SetReply::Old, SetReply::Number, SetReply::Busy];
const CONDITIONS: [Option<bool>; 3] = [None, Some(false), Some(true)];

/// One request of a command on a large collection.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum PagedChange {
    /// A command that only reads. `seed` makes its random picks differ from those of other reads. A large `MGET` answers only its size.
    Read { seed: u64, args: Args },
    /// Answers the root if it has this generation, the pages of `tree` that were written after `known_changes` changes, and the
    /// `wanted` pages, each named by number and version.
    Fetch { generation: u64, known_changes: u64, wanted: Vec<(u64, u64)>, tree: WhichTree },
    /// Stores pages by their numbers, and keeps their root for a while under the temporary key of the request. The first
    /// one also stores the header.
    Load { root: Bytes, is_first: bool, pages: Vec<(u64, Bytes)> },
    /// Like [`Change::Put`](crate::Change::Put), for the root under a temporary key.
    Adopt { temporary: Bytes, expiry: Option<Expiry>, only_if: Option<bool>, reply: SetReply },
    /// `LTRIM` or `ZREMRANGEBY…` [with a limit](crate::Draft::with_removal_limit) on the items that it removes, or a piece of
    /// another write, which ignores the limit.
    Remove { limit: u32, args: Args },
    /// `LPOS`, `LREM` or `LINSERT`, which searches about `budget_bytes` beyond what `cursor` knows. If that is not enough, nothing is
    /// applied, and the result is [`TooLarge`](crate::ChangeResult::TooLarge) with this change and a later cursor.
    Search { budget_bytes: u32, args: Args, cursor: SearchCursor },
    /// Like `Fetch`, for a root that a newer sibling hides. Any key of the slot may be that of the request.
    FetchHidden { root: Bytes, wanted: Vec<(u64, u64)> },
    /// Answers what a command such as `GEOSEARCHSTORE` would store, in the inline form, or null. It writes nothing.
    Select { args: Args },
}

impl PagedChange {
    /// At least the length of the encoding.
    pub(super) fn encoded_bytes(&self) -> usize {
        32 + match self {
            PagedChange::Read { args, .. }
            | PagedChange::Remove { args, .. }
            | PagedChange::Select { args } => args.iter().map(|arg| arg.len() + 4).sum(),
            PagedChange::Search { args, cursor, .. } => {
                let pairs = 2 + cursor.unsearched.len() + cursor.matches.len();
                args.iter().map(|arg| arg.len() + 4).sum::<usize>() + 20 * pairs
            }
            PagedChange::Fetch { wanted, .. } => 20 * wanted.len(),
            PagedChange::FetchHidden { root, wanted } => root.len() + 20 * wanted.len(),
            PagedChange::Load { root, pages, .. } => {
                root.len() + pages.iter().map(|(_, page)| page.len() + 14).sum::<usize>()
            }
            PagedChange::Adopt { temporary, .. } => temporary.len(),
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let numbers = |out: &mut Vec<u8>, all: &[u64]| all.iter().for_each(|number| put_u64(out, *number));
        let command = |out: &mut Vec<u8>, kind, number, args: &Args| {
            numbers(out, &[kind, number, args.len() as u64]);
            args.iter().for_each(|arg| put_bytes(out, arg));
        };
        match self {
            PagedChange::Read { seed, args } => command(out, 0, *seed, args),
            PagedChange::Fetch { generation, known_changes, wanted, tree } => {
                let kind = if *tree == WhichTree::First { 1 } else { 7 };
                numbers(out, &[kind, *generation, *known_changes, wanted.len() as u64]);
                wanted.iter().for_each(|(number, version)| numbers(out, &[*number, *version]));
            }
            PagedChange::Load { root, is_first, pages } => {
                numbers(out, &[2, u64::from(*is_first)]);
                put_bytes(out, root);
                put_u64(out, pages.len() as u64);
                for (number, page) in pages {
                    put_u64(out, *number);
                    put_bytes(out, page);
                }
            }
            PagedChange::Adopt { temporary, expiry, only_if, reply } => {
                let (kind, ms) = match *expiry {
                    None => (0, 0),
                    Some(Expiry::InMs(ms)) => (1, ms),
                    Some(Expiry::AtMs(ms)) => (2, ms),
                };
                numbers(out, &[3, kind, ms, index(&CONDITIONS, only_if), index(&REPLIES, reply)]);
                put_bytes(out, temporary);
            }
            PagedChange::Select { args } => command(out, 8, 0, args),
            PagedChange::Remove { limit, args } => command(out, 4, u64::from(*limit), args),
            PagedChange::Search { budget_bytes, args, cursor } => {
                command(out, 5, u64::from(*budget_bytes), args);
                let SearchCursor { generation, changes, len, unsearched, matches } = cursor;
                numbers(out, &[*generation, *changes, *len as u64, unsearched.len() as u64]);
                unsearched.iter().for_each(|range| numbers(out, &[range.start as u64, range.end as u64]));
                put_u64(out, matches.len() as u64);
                matches.iter().for_each(|(number, count)| numbers(out, &[*number, *count as u64]));
            }
            PagedChange::FetchHidden { root, wanted } => {
                numbers(out, &[6, wanted.len() as u64]);
                wanted.iter().for_each(|(number, version)| numbers(out, &[*number, *version]));
                put_bytes(out, root);
            }
        }
    }

    /// `None`: the input is malformed, or over a limit.
    pub(super) fn decode(input: &mut Reader) -> Option<PagedChange> {
        let number = |input: &mut Reader| input.u64().ok();
        let bytes = |input: &mut Reader, most| input.bytes().ok().filter(|bytes| bytes.len() <= most);
        Some(match number(input)? {
            0 => PagedChange::Read { seed: number(input)?, args: command(input)? },
            kind @ (1 | 7) => PagedChange::Fetch {
                tree: if kind == 1 { WhichTree::First } else { WhichTree::Second },
                generation: number(input)?,
                known_changes: number(input)?,
                wanted: list(input, WANTED_PAGES.real, |input| Some((number(input)?, number(input)?)))?,
            },
            2 => PagedChange::Load {
                is_first: variant(input, &[false, true])?,
                root: bytes(input, VALUE_BYTES)?,
                pages: list(input, BATCH_KEYS, |input| {
                    Some((number(input).filter(|number| *number > 0)?, bytes(input, VALUE_BYTES)?))
                })?,
            },
            3 => PagedChange::Adopt {
                expiry: match (number(input)?, number(input)?) {
                    (0, 0) => None,
                    (1, ms) => Some(Expiry::InMs(ms)),
                    (2, ms) => Some(Expiry::AtMs(ms)),
                    _ => return None,
                },
                only_if: variant(input, &CONDITIONS)?,
                reply: variant(input, &REPLIES)?,
                temporary: bytes(input, STORED_KEY_BYTES)?,
            },
            8 if number(input)? == 0 => PagedChange::Select { args: command(input)? },
            4 => PagedChange::Remove { limit: input.u32().ok()?, args: command(input)? },
            5 => PagedChange::Search {
                budget_bytes: input.u32().ok()?,
                args: command(input)?,
                cursor: cursor(input)?,
            },
            6 => PagedChange::FetchHidden {
                wanted: list(input, WANTED_PAGES.real, |input| Some((number(input)?, number(input)?)))?,
                root: bytes(input, VALUE_BYTES)?,
            },
            _ => return None,
        })
    }
}

fn cursor(input: &mut Reader) -> Option<SearchCursor> {
    let size = |input: &mut Reader| usize::try_from(input.u64().ok().filter(|size| size >> 52 == 0)?).ok();
    Some(SearchCursor {
        generation: input.u64().ok()?,
        changes: input.u64().ok()?,
        len: size(input)?,
        unsearched: list(input, UNSEARCHED_RANGES.real, |input| Some(size(input)?..size(input)?))?,
        matches: list(input, CURSOR_PAGES, |input| Some((input.u64().ok()?, size(input)?)))?
            .into_iter()
            .collect(),
    })
}

fn index<T: PartialEq>(all: &[T], variant: &T) -> u64 {
    all.iter().position(|other| other == variant).expect("every variant has a number") as u64
}

fn variant<T: Copy>(input: &mut Reader, all: &[T]) -> Option<T> {
    all.get(usize::from(input.u8().ok()?)).copied()
}

fn list<T>(input: &mut Reader, most: usize, get: impl Fn(&mut Reader) -> Option<T>) -> Option<Vec<T>> {
    let count = input.u64().ok().filter(|count| *count <= most as u64)?;
    (0..count).map(|_| get(input)).collect()
}

fn command(input: &mut Reader) -> Option<Args> {
    let args = list(input, ARGUMENTS, |input| input.bytes().ok())?;
    Some(Args::from_slices(&args.iter().map(|arg| &arg[..]).collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use alloc::vec;

    #[test]
    fn paged_changes_keep_their_bytes() {
        let args = Args::from_slices(&[b"a", b"bc"]);
        let (temporary, expiry) = ("t".into(), Some(Expiry::AtMs(9)));
        let (unsearched, matches) = (vec![0..1, 5..9], [(6, 2)].into());
        let cursor = SearchCursor { generation: 3, changes: 4, len: 9, unsearched, matches };
        let all: [(PagedChange, &[u8]); 9] = [
            (PagedChange::Select { args: args.clone() }, b"\x08\0\x02\x01a\x02bc"),
            (
                PagedChange::Fetch {
                    generation: 3,
                    known_changes: 4,
                    wanted: vec![],
                    tree: WhichTree::Second,
                },
                b"\x07\x03\x04\0",
            ),
            (PagedChange::FetchHidden { root: "r".into(), wanted: vec![(5, 6)] }, b"\x06\x01\x05\x06\x01r"),
            (
                PagedChange::Search { budget_bytes: 7, args: args.clone(), cursor },
                b"\x05\x07\x02\x01a\x02bc\x03\x04\x09\x02\0\x01\x05\x09\x01\x06\x02",
            ),
            (PagedChange::Read { seed: 7, args: args.clone() }, b"\0\x07\x02\x01a\x02bc"),
            (
                PagedChange::Fetch {
                    generation: 3,
                    known_changes: 4,
                    wanted: vec![(5, 6)],
                    tree: WhichTree::First,
                },
                b"\x01\x03\x04\x01\x05\x06",
            ),
            (
                PagedChange::Load { root: "r".into(), is_first: true, pages: vec![(2, "p".into())] },
                b"\x02\x01\x01r\x01\x02\x01p",
            ),
            (
                PagedChange::Adopt { temporary, expiry, only_if: Some(false), reply: SetReply::Busy },
                b"\x03\x02\x09\x01\x03\x01t",
            ),
            (PagedChange::Remove { limit: 8, args }, b"\x04\x08\x02\x01a\x02bc"),
        ];
        for (paged, bytes) in all {
            assert!(paged.encoded_bytes() >= bytes.len());
            let change = Change::from(paged);
            let encoded = change.encode();
            assert_eq!((encoded[0], &encoded[1..]), (30, bytes));
            assert_eq!(Change::decode(&encoded), Some(change));
            assert!((0..encoded.len()).all(|length| Change::decode(&encoded.slice(..length)).is_none()));
        }
    }
}
