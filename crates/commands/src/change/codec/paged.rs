//! The encoding of the changes of a collection in pages.

use super::{Decoder, Encoder, SET_REPLIES};
use crate::{
    Expiry, PagedChange,
    change::WANTED_PAGES,
    collection::{SearchCursor, WhichTree},
    limits::{MATCHED_PAGES, UNSEARCHED_RANGES},
};
use clockwise_core::limits::{BATCH_KEYS, STORED_KEY_BYTES};
use clockwise_wire::resp::Args;

/// The most pages in a [`SearchCursor`]: leaves, and the pages above them.
const CURSOR_PAGES: usize = 4 * MATCHED_PAGES.real;
const CONDITIONS: [Option<bool>; 3] = [None, Some(false), Some(true)];

impl PagedChange {
    pub(super) fn encode<'a>(&self, out: &'a mut Encoder) -> &'a mut Encoder {
        let command = |out: &'a mut Encoder, kind: u8, number: u64, args: &Args| {
            out.byte(kind).varint(number).list(args.iter(), Encoder::bytes)
        };
        match self {
            PagedChange::Read { seed, args } => command(out, 0, *seed, args),
            PagedChange::Fetch { generation, known_changes, wanted, tree } => {
                let kind = if *tree == WhichTree::First { 1 } else { 7 };
                out.byte(kind)
                    .varint(*generation)
                    .varint(*known_changes)
                    .list(wanted.iter().copied(), put_pair)
            }
            PagedChange::Load { root, is_first, pages } => {
                out.byte(2).byte(*is_first).bytes(root);
                out.list(pages.iter(), |out, (number, page)| out.varint(*number).bytes(page))
            }
            PagedChange::Adopt { temporary, expiry, only_if, reply } => {
                let expiry = match *expiry {
                    None => (0, 0),
                    Some(Expiry::InMs(ms)) => (1, ms),
                    Some(Expiry::AtMs(ms)) => (2, ms),
                };
                put_pair(out.byte(3), expiry).variant(&CONDITIONS, *only_if);
                out.variant(&SET_REPLIES, *reply).bytes(temporary)
            }
            PagedChange::Select { args } => command(out, 8, 0, args),
            PagedChange::Search { budget_bytes, args, cursor } => {
                let SearchCursor { generation, changes, len, unsearched, matches } = cursor;
                let out = command(out, 5, u64::from(*budget_bytes), args);
                out.varint(*generation).varint(*changes).varint(*len as u64);
                out.list(unsearched.iter().map(|range| (range.start as u64, range.end as u64)), put_pair);
                out.list(matches.iter().map(|(number, count)| (*number, *count as u64)), put_pair)
            }
            PagedChange::FetchHidden { root, wanted } => {
                out.byte(6).list(wanted.iter().copied(), put_pair).bytes(root)
            }
        }
    }

    /// `None`: the input is malformed, or over a limit.
    pub(super) fn decode(input: &mut Decoder) -> Option<PagedChange> {
        let number = |input: &mut Decoder| input.0.u64().ok();
        let pair = |input: &mut Decoder| Some((number(input)?, number(input)?));
        Some(match number(input)? {
            0 => PagedChange::Read { seed: number(input)?, args: input.args()? },
            kind @ (1 | 7) => PagedChange::Fetch {
                tree: if kind == 1 { WhichTree::First } else { WhichTree::Second },
                generation: number(input)?,
                known_changes: number(input)?,
                wanted: input.list(WANTED_PAGES.real, pair)?,
            },
            2 => PagedChange::Load {
                is_first: input.bool()?,
                root: input.value()?,
                pages: input.list(BATCH_KEYS, |input| {
                    Some((number(input).filter(|number| *number > 0)?, input.value()?))
                })?,
            },
            3 => PagedChange::Adopt {
                expiry: match pair(input)? {
                    (0, 0) => None,
                    (1, ms) => Some(Expiry::InMs(ms)),
                    (2, ms) => Some(Expiry::AtMs(ms)),
                    _ => return None,
                },
                only_if: input.variant(&CONDITIONS)?,
                reply: input.variant(&SET_REPLIES)?,
                temporary: input.value().filter(|key| key.len() <= STORED_KEY_BYTES)?,
            },
            8 if number(input)? == 0 => PagedChange::Select { args: input.args()? },
            5 => PagedChange::Search {
                budget_bytes: input.0.u32().ok()?,
                args: input.args()?,
                cursor: cursor(input)?,
            },
            6 => PagedChange::FetchHidden {
                wanted: input.list(WANTED_PAGES.real, pair)?,
                root: input.value()?,
            },
            _ => return None,
        })
    }
}

fn put_pair(out: &mut Encoder, (first, second): (u64, u64)) -> &mut Encoder {
    out.varint(first).varint(second)
}

fn cursor(input: &mut Decoder) -> Option<SearchCursor> {
    let size = |input: &mut Decoder| usize::try_from(input.0.u64().ok().filter(|size| size >> 52 == 0)?).ok();
    let matched = |input: &mut Decoder| Some((input.0.u64().ok()?, size(input)?));
    Some(SearchCursor {
        generation: input.0.u64().ok()?,
        changes: input.0.u64().ok()?,
        len: size(input)?,
        unsearched: input.list(UNSEARCHED_RANGES.real, |input| Some(size(input)?..size(input)?))?,
        matches: input.list(CURSOR_PAGES, matched)?.into_iter().collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, SetReply};
    use alloc::vec;

    #[test]
    fn paged_changes_keep_their_bytes() {
        let args = Args::from_slices(&[b"a", b"bc"]);
        let (temporary, expiry) = ("t".into(), Some(Expiry::AtMs(9)));
        let (unsearched, matches) = (vec![0..1, 5..9], [(6, 2)].into());
        let cursor = SearchCursor { generation: 3, changes: 4, len: 9, unsearched, matches };
        let all: [(PagedChange, &[u8]); 8] = [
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
