//! A shard's part in reports about keys: it samples requests, and passes pages of its slots to the thread of a report.
//!
//! The shard does not look into a page. Records are decoded and names are matched on the report's thread.

use super::Driver;
use crate::threads::copy_reads::{CopyRead, CopyState};
use clockwise_core::{
    key::StoredKey,
    limits::{SCRUB_BYTES, SCRUB_RECORDS},
    request::Op,
    slot::Slot,
    storage::{JobId, Loaded, Page, PageLimit, Storage},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::mpsc::Sender,
};

const PAGE: PageLimit = PageLimit { records: SCRUB_RECORDS, bytes: SCRUB_BYTES };

/// The pages that are being read for reports. Each report has only a few.
#[derive(Default)]
pub(super) struct ReportPages(BTreeMap<JobId, Sender<Page>>);

impl ReportPages {
    /// Passes a page to its report. Returns the result of a job that was for something else.
    #[inline]
    pub(super) fn deliver(&mut self, loaded: Loaded) -> Option<Loaded> {
        let Loaded::Page(page) = loaded else { return Some(loaded) };
        let Some(reply) = self.0.remove(&page.job) else { return Some(Loaded::Page(page)) };
        // The report may have given up.
        let _ = reply.send(page);
        None
    }
}

impl Driver {
    /// Counts a request for the hot keys. Only the shard that owns the key does so, and only on the server that the client has
    /// asked. So each request is counted once.
    #[inline(always)]
    pub(super) fn count_for_hot_keys(&mut self, key: &[u8], op: &Op) {
        if self.sampler.is_due() {
            self.sample(key, op);
        }
    }

    #[cold]
    fn sample(&mut self, key: &[u8], op: &Op) {
        match (StoredKey::parse(key), op) {
            (StoredKey::Internal, _) | (_, Op::Explain) => self.sampler.skip(),
            _ => self.sampler.sample(key, op.is_write(), self.reading.now.mono_ms),
        }
    }

    /// Answers the thread of a report, or begins to read a page for that thread.
    pub(crate) fn on_copy_read(&mut self, read: CopyRead) {
        let (Some(core), Some(me)) = (self.core.as_ref().filter(|_| !self.stopping), self.me()) else {
            return;
        };
        let Some(mut incomplete) = core.incomplete_slots() else { return };
        let owns = |slot: Slot| core.layout().owners(slot).contains(&me);
        match read {
            CopyRead::States { slots, database, reply } => {
                let (incomplete, store): (BTreeSet<Slot>, _) = (incomplete.collect(), &self.store);
                let state = |slot| match () {
                    () if !owns(slot) || incomplete.contains(&slot) => CopyState::Lacking,
                    // Without sums, the number of live keys may be wrong too.
                    () if store.tree_depth(slot).is_none() => CopyState::MayHaveKeys,
                    () if store.hidden(slot).has_keys(store.live(slot), database) => CopyState::MayHaveKeys,
                    () => CopyState::Empty,
                };
                // The report may have given up.
                let _ = reply.send(slots.into_iter().map(|slot| (slot, state(slot))).collect());
            }
            CopyRead::Page { slot, after, reply } => {
                // A page shows the slot as it is now, so a later change of the layout does no harm.
                let is_readable = owns(slot) && !incomplete.any(|other| other == slot);
                drop(incomplete);
                if is_readable {
                    self.report_pages.0.insert(self.store.page(slot, after, PAGE), reply);
                    self.flush_later();
                }
            }
        }
    }
}
