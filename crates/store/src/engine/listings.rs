//! Read-ahead for listings of large slots.
//!
//! A listing goes by hash, so each key would cost a block. When a cursor returns, its pages also read the slot's tables in key order, and
//! keep the names in a *window* of the next hashes. Tables never change, so nothing has to be invalidated.

use crate::table::{ChunkCache, Table, TableNames};
use clockwise_core::{
    Knob, knob,
    records::tree::{HashSpan, POINT_HASH_BITS},
    records::{
        slot::Slot,
        storage::{HashSelection, Page, PageEnd},
    },
};
use std::{collections::BTreeMap, sync::Arc};

/// Most listings of a shard that read ahead. Further ones read a block for each key.
const LISTINGS: Knob = knob!(LISTINGS, 2, 1..=2);
/// Most memory for the names of one listing.
const WINDOW_BYTES: Knob = knob!(WINDOW_BYTES, 8 * 1024 * 1024, 256..=4_096);
/// A page reads ahead so many bytes for each of its records, ...
const AHEAD_BYTES: Knob = knob!(AHEAD_BYTES, 8 * 1024, 16..=512);
/// ... unless a window would cost more than this for each of its names. A block for each is hardly dearer then.
const NAME_COST_BYTES: Knob<u64> = knob!(NAME_COST_BYTES, 2 * 1024, 256..=2_048);
/// What a name takes in a window, until names have been read.
const GUESSED_NAME_BYTES: Knob = knob!(GUESSED_NAME_BYTES, 64, 8..=64);
/// A listing is forgotten after so many ticks without a page.
const IDLE_TICKS: u8 = 10;

/// The listings of a shard. The job of a page borrows its listing.
#[derive(Default)]
pub(super) struct Listings {
    waiting: Vec<OpenListing>,
    lent: usize,
}

/// What one cursor keeps between its pages.
pub(crate) struct OpenListing {
    slot: Slot,
    /// Of the last page, whose span is cut to what the page has covered.
    selection: HashSelection,
    has_returned: bool,
    idle_ticks: u8,
    window: HashSpan,
    name_bytes: usize,
    /// By [`Table::owner`].
    names: BTreeMap<u64, TableNames>,
    pub(super) chunks: ChunkCache,
}

impl Listings {
    /// The listing that a page continues, or a new one if there is room.
    pub(super) fn take(&mut self, slot: Slot, selection: &HashSelection) -> Option<OpenListing> {
        let [HashSpan { from, .. }] = selection.spans[..] else { return None };
        let continues = |OpenListing { slot: of, selection: last, .. }: &OpenListing| {
            (*of, last.scope, last.digest_key) == (slot, selection.scope, selection.digest_key)
                // A coordinator may use only a part of a page.
                && (last.spans[0].from + 1..=last.spans[0].to).contains(&from)
        };
        let selection = selection.clone();
        if let Some(at) = self.waiting.iter().position(continues) {
            self.lent += 1;
            return Some(OpenListing {
                selection,
                has_returned: true,
                idle_ticks: 0,
                ..self.waiting.remove(at)
            });
        }
        if self.waiting.len() + self.lent >= LISTINGS.get() {
            self.waiting.remove(self.waiting.iter().position(|it| !it.has_returned || it.idle_ticks > 1)?);
        }
        self.lent += 1;
        let (window, name_bytes) = (HashSpan { from, to: from }, GUESSED_NAME_BYTES.get());
        let (names, chunks) = Default::default();
        Some(OpenListing {
            slot,
            selection,
            has_returned: false,
            idle_ticks: 0,
            window,
            name_bytes,
            names,
            chunks,
        })
    }

    /// A page has ended.
    pub(super) fn give_back(&mut self, mut listing: OpenListing, page: &Page) {
        self.lent -= 1;
        if let Ok(PageEnd::Before(next)) = page.result {
            listing.selection.spans[0].to = next;
            listing.chunks.end_page();
            self.waiting.push(listing);
        }
    }

    pub(super) fn tick(&mut self) {
        self.waiting.iter_mut().for_each(|listing| listing.idle_ticks += 1);
        self.waiting.retain(|listing| listing.idle_ticks < IDLE_TICKS);
    }
}

impl OpenListing {
    /// Reads ahead for a page of so many records.
    pub(super) fn read_ahead(&mut self, tables: &[Arc<Table>], records: usize) {
        if !self.has_returned {
            return;
        }
        let from = self.selection.spans[0].from;
        self.names.retain(|owner, _| from < self.window.to && tables.iter().any(|it| it.owner() == *owner));
        let counts = tables.iter().filter_map(|table| {
            let count = table.properties()?.slots().find(|it| it.slot == self.slot)?;
            let bytes =
                if table.has_key_blocks() { count.entries * self.name_bytes as u64 } else { count.raw_bytes };
            Some((count.entries, bytes))
        });
        let (entries, bytes) = counts.fold((1, 0), |all, it| (all.0 + it.0, all.1 + it.1));
        if self.names.is_empty() {
            self.window.to = 1 << POINT_HASH_BITS;
        }
        self.window.from = from;
        let mut budget = records.saturating_mul(AHEAD_BYTES.get());
        for table in tables {
            loop {
                self.fit(entries);
                let expected = (entries * u64::from(self.window.to - from)) >> POINT_HASH_BITS;
                if budget == 0 || bytes > expected * NAME_COST_BYTES.get() {
                    return;
                }
                let names = self.names.entry(table.owner()).or_default();
                if !names.is_reading() {
                    break;
                }
                let step = budget.min(WINDOW_BYTES.get() / 8);
                let selection = HashSelection { spans: vec![self.window], ..self.selection };
                budget = budget.saturating_sub(names.read_on(table, self.slot, &selection, step));
            }
        }
    }

    /// Narrows the window until its names will fit into their memory.
    fn fit(&mut self, entries: u64) {
        let (count, bytes) =
            self.names.values().fold((0, 0), |all, it| (all.0 + it.count(), all.1 + it.bytes()));
        self.name_bytes = self.name_bytes.max(bytes.checked_div(count).unwrap_or(0));
        let width = u64::from(self.window.to - self.window.from);
        let fitting = (((WINDOW_BYTES.get() / self.name_bytes) as u64) << POINT_HASH_BITS) / entries;
        if width > fitting || bytes > WINDOW_BYTES.get() {
            // With a margin, because each step copies the names.
            self.window.to = self.window.from + (width.min(fitting) * 7 / 8) as u32;
            self.names.values_mut().for_each(|names| names.keep_only(self.window));
        }
    }

    /// The names of a table, and the hash up to which they are complete.
    pub(super) fn names_of(&self, table: &Table) -> Option<(&TableNames, u32)> {
        let names = self.names.get(&table.owner()).filter(|names| names.is_complete())?;
        (self.window.from < self.window.to).then_some((names, self.window.to))
    }
}
