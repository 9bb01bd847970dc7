//! Hashes, sets, sorted sets, lists and streams as stored values. The commands on them are in the modules of their families.

mod bulk_load;
mod edit;
mod entries;
mod free_list;
mod node;
mod order;
mod packed;
mod pager;
mod reclaim;
mod root;
mod search;
pub mod segments;
mod snapshot;
mod streaming;
mod tree;

pub(crate) use bulk_load::BulkLoad;
pub(crate) use entries::{Entries, Slice};
pub(crate) use node::Probe;
pub use node::{page_entry, page_version};
pub(crate) use order::member_sort_key;
pub use order::{Score, member_order};
pub use packed::{Collection, Item, Items, score_order};
pub(crate) use reclaim::reclaim;
pub(crate) use root::is_costly_to_rewrite;
pub use root::{Root, build, needs_pages};
pub use search::SearchCursor;
pub(crate) use search::{SearchStep, Sought};
pub use snapshot::{Snapshot, WhichTree, changed_pages, read_page};
pub use streaming::{ItemOrder, LeafWalk, PageContent};
pub(crate) use tree::Tree;

use clockwise_core::changes::{change::Entry, pages::ROOT_BIT};
use clockwise_wire::error::WireError;

/// The error of a command on a key of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The key of the item that every stream has. The items before it are the entries.
pub(crate) const STREAM_HEAD_KEY: &[u8] = &[1];

#[cold]
pub(crate) fn wrong_type() -> WireError {
    WireError::answer(WRONG_TYPE)
}

/// The type of a value. The number of a collection type is the first byte of the stored value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    /// Any bytes. Only a string in [`segments`] has a type byte.
    String = 0,
    /// Fields with values.
    Hash = 1,
    /// Distinct members.
    Set = 2,
    /// Distinct members with scores.
    SortedSet = 3,
    /// A sequence of elements.
    List = 4,
    /// Entries with rising ids, and consumer groups. [`stream_form`](crate::stream_form) explains the items.
    Stream = 5,
}

impl ValueType {
    /// All types, by their numbers.
    pub const ALL: [ValueType; 6] = [
        ValueType::String,
        ValueType::Hash,
        ValueType::Set,
        ValueType::SortedSet,
        ValueType::List,
        ValueType::Stream,
    ];

    /// The type of a value.
    #[inline]
    pub fn of(entry: &Entry) -> ValueType {
        match entry.bytes.first() {
            Some(number) if entry.typed => {
                ValueType::ALL.get(usize::from(number & !ROOT_BIT)).copied().unwrap_or(ValueType::String)
            }
            _ => ValueType::String,
        }
    }

    /// The name that `TYPE` answers.
    pub fn name(self) -> &'static str {
        ["string", "hash", "set", "zset", "list", "stream"][self as usize]
    }

    /// The type with this name, in any case.
    pub fn from_name(name: &[u8]) -> Option<ValueType> {
        ValueType::ALL.into_iter().find(|kind| name.eq_ignore_ascii_case(kind.name().as_bytes()))
    }
}
