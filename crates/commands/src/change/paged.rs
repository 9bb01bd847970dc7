//! The changes with which a client's server reads and writes a collection in pages.

use crate::{
    Expiry, SetReply,
    collection::{SearchCursor, WhichTree},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use clockwise_wire::resp::Args;

/// The most pages that one [`PagedChange::Fetch`] asks for.
pub(crate) const WANTED_PAGES: Knob = knob!(WANTED_PAGES, 512, 1..=4);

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
            PagedChange::Read { args, .. } | PagedChange::Select { args } => {
                args.iter().map(|arg| arg.len() + 4).sum()
            }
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
}
