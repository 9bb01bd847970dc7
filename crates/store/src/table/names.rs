//! Some entries of a table without their values, in memory and in the order of their hashes.

use super::{Entries, KeyRef, KeyStream, Table};
use clockwise_core::records::{
    slot::Slot,
    storage::{HashSelection, LoadError, without_values},
    tree::HashSpan,
};
use std::sync::Arc;

/// The selected entries of one slot. They are read in steps.
#[derive(Default)]
pub(crate) struct TableNames {
    progress: NamesProgress,
    items: Vec<NameItem>,
    /// Each key, followed by its record.
    arena: Vec<u8>,
}

enum NamesProgress {
    /// With the first key that is not read yet.
    Reading(Vec<u8>),
    Complete,
    /// The hash index is used instead, so only a page that needs a damaged block fails.
    Failed,
}

impl Default for NamesProgress {
    fn default() -> NamesProgress {
        NamesProgress::Reading(Vec::new())
    }
}

struct NameItem {
    hash: u32,
    start: u32,
    key_bytes: u32,
    /// Plus 1. 0: the key is forgotten.
    record_bytes: u32,
}

impl NameItem {
    fn bytes<'a>(&self, arena: &'a [u8]) -> &'a [u8] {
        &arena[self.start as usize..][..(self.key_bytes + self.record_bytes.saturating_sub(1)) as usize]
    }
}

impl TableNames {
    pub(crate) fn is_reading(&self) -> bool {
        matches!(self.progress, NamesProgress::Reading(_))
    }

    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.progress, NamesProgress::Complete)
    }

    pub(crate) fn count(&self) -> usize {
        self.items.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.arena.len() + size_of_val(&self.items[..])
    }

    /// Reads about `most_bytes` of further entries, and returns how many it has read. No selection may be wider than the one before.
    pub(crate) fn read_on(
        &mut self,
        table: &Arc<Table>,
        slot: Slot,
        selection: &HashSelection,
        most_bytes: usize,
    ) -> usize {
        self.try_read_on(table, slot, selection, most_bytes).unwrap_or_else(|_| {
            *self = TableNames { progress: NamesProgress::Failed, ..TableNames::default() };
            most_bytes
        })
    }

    fn try_read_on(
        &mut self,
        table: &Arc<Table>,
        slot: Slot,
        selection: &HashSelection,
        most_bytes: usize,
    ) -> Result<usize, LoadError> {
        let NamesProgress::Reading(next) = &self.progress else { return Ok(0) };
        let mut stream = KeyStream::new(table, KeyRef { slot, key: next });
        let (mut stored, mut bytes) = (Vec::new(), 0);
        while stream.advance(&mut stored)?
            && let Some(KeyRef { key, .. }) = KeyRef::parse(&stored).filter(|key| key.slot == slot)
        {
            if bytes >= most_bytes {
                self.progress = NamesProgress::Reading(key.to_vec());
                return Ok(bytes);
            }
            bytes += stored.len() + stream.record().map_or(0, <[u8]>::len);
            if let Some(hash) = selection.hash_of(key) {
                self.push(hash, key, stream.record());
            }
        }
        self.items.sort_unstable_by_key(|item| item.hash);
        self.progress = NamesProgress::Complete;
        Ok(bytes)
    }

    fn push(&mut self, hash: u32, key: &[u8], record: Option<&[u8]>) {
        let (start, key_bytes) = (self.arena.len() as u32, key.len() as u32);
        self.arena.extend_from_slice(key);
        let record_bytes = record.map_or(0, |record| {
            without_values(record, &mut self.arena);
            self.arena.len() as u32 - start - key_bytes + 1
        });
        self.items.push(NameItem { hash, start, key_bytes, record_bytes });
    }

    pub(crate) fn keep_only(&mut self, span: HashSpan) {
        self.items.retain(|item| (span.from..span.to).contains(&item.hash));
        let old = std::mem::take(&mut self.arena);
        for item in &mut self.items {
            let bytes = item.bytes(&old);
            item.start = self.arena.len() as u32;
            self.arena.extend_from_slice(bytes);
        }
    }

    /// The hash, the key and the record of each entry in a span. The names must be complete.
    pub(crate) fn within(&self, span: HashSpan) -> impl Iterator<Item = (u32, &[u8], Option<&[u8]>)> {
        let before = |hash| self.items.partition_point(|item| item.hash < hash);
        self.items[before(span.from)..before(span.to)].iter().map(|item| {
            let (key, record) = item.bytes(&self.arena).split_at(item.key_bytes as usize);
            (item.hash, key, (item.record_bytes > 0).then_some(record))
        })
    }
}
