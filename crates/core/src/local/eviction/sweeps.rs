//! The requests that delete the pages of evicted collections. The periodic sweep would find them too late for the merge of the same turn.

use super::Rank;
use crate::{
    Knob,
    base::varint::put_u64,
    changes::pages::PageId,
    knob,
    limits::{DEFAULT_TIMEOUT_MS, PAGE_SWEEP_PAGES},
    protocol::request::{Level, Op, Request},
    records::slot::Slot,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// A request takes no further page once it has this many bytes, because its batch reads them.
const REQUEST_BYTES: Knob<u64> = knob!(REQUEST_BYTES, 1 << 20, 1..=512);
/// A turn remembers at least this many requests, and at most twice as many. The next turn or the periodic sweep finds the other pages.
const REQUESTS: Knob = knob!(REQUESTS, 65_536, 1..=4);

/// Pages of one generation that one request deletes.
#[derive(Debug)]
pub struct PageGroup {
    slot: Slot,
    last: PageId,
    numbers: Vec<u8>,
    count: usize,
    /// What the pages take in tables.
    pub bytes: u64,
}

impl PageGroup {
    /// Adds a page to the groups of its generation.
    pub(super) fn add(groups: &mut Vec<PageGroup>, slot: Slot, page: PageId, bytes: u64) {
        if groups
            .last()
            .is_none_or(|group| group.count == PAGE_SWEEP_PAGES.get() || group.bytes >= REQUEST_BYTES.get())
        {
            groups.reserve_exact(usize::from(groups.is_empty()));
            groups.push(PageGroup { slot, last: page, numbers: Vec::new(), count: 0, bytes: 0 });
        }
        let group = groups.last_mut().expect("a group was just added");
        put_u64(&mut group.numbers, page.number);
        (group.last, group.count, group.bytes) = (page, group.count + 1, group.bytes + bytes);
    }

    /// The key of one of the pages.
    pub fn last_key(&self) -> Bytes {
        self.last.key(self.slot)
    }

    /// The request. It has no effect while the generation has a root.
    pub fn into_request(self) -> Request {
        let (key, op) =
            (PageId::header(self.last.generation).key(self.slot), Op::Sweep { pages: self.numbers.into() });
        Request { key, op, level: Level::MAJORITY, timeout_ms: 2 * DEFAULT_TIMEOUT_MS }
    }
}

/// The pages of the collections with the lowest ranks. Pages without a root have no rank.
#[derive(Debug, Default)]
pub struct Sweeps(Vec<(Option<Rank>, PageGroup)>);

impl Sweeps {
    pub(super) fn add(&mut self, rank: Option<Rank>, groups: Vec<PageGroup>) {
        self.0.extend(groups.into_iter().map(|group| (rank, group)));
        if self.0.len() > 2 * REQUESTS.get() {
            self.0.select_nth_unstable_by_key(REQUESTS.get(), |(rank, _)| *rank);
            self.0.truncate(REQUESTS.get());
        }
    }

    /// The pages that have no root once the keys up to a cutoff are deleted.
    pub fn up_to(self, cutoff: Option<Rank>) -> impl Iterator<Item = PageGroup> {
        self.0.into_iter().filter(move |(rank, _)| *rank <= cutoff).map(|(_, group)| group)
    }
}
