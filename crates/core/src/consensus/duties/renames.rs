//! Reports each `RENAME` across slots whose [intent](RenameKey::Intent) stays, so that this server finishes the command.
//!
//! The replica notes intents as it stores them. So slots are scanned only after a start, and after the table of intents was full. Rare
//! ticks are enough: each page of a scan asks for the next one.

use crate::{
    limits::{INTENT_WAIT_MS, INTENTS_PER_TICK, SCRUB_BYTES},
    local::replica::proposals::loaded::{NotLoaded, load},
    local::replica::{Context, NotedIntents},
    operations::roles::candidates,
    protocol::outbox::Action,
    records::key::RenameKey,
    records::slot::Slot,
    records::storage::{JobId, LoadError, Page, PageEnd, PageLimit},
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

fn page_limit() -> PageLimit {
    PageLimit { records: 128, bytes: SCRUB_BYTES.get() }
}

/// A shard's search for unfinished renames.
#[derive(Debug, Default)]
pub(crate) struct IntentFinder {
    job: Option<JobId>,
    /// Slots whose scan has failed. They are scanned again from `retry_ms` on, in monotonic milliseconds.
    failed: BTreeSet<Slot>,
    retry_ms: u64,
}

impl IntentFinder {
    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        NotedIntents::begin_start_scan(cx);
        if self.job.is_none() {
            if cx.now.mono_ms >= self.retry_ms {
                NotedIntents::of(cx).unscanned.extend(core::mem::take(&mut self.failed));
            }
            self.scan_next_slot(cx);
        }
        report_overdue(cx);
    }

    fn scan_next_slot(&mut self, cx: &mut Context<'_>) {
        if let Some(slot) = NotedIntents::begin_scan(cx) {
            let before_intents = RenameKey::Value.key(slot.number(), u128::MAX);
            self.job = Some(cx.page(slot, Some(before_intents), page_limit()));
        }
    }

    /// Takes the result of a scan. Returns false if it was read for something else.
    pub(crate) fn paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        if self.job.take_if(|job| *job == page.job).is_none() {
            return false;
        }
        let now_ms = cx.now.mono_ms;
        NotedIntents::of(cx).note_page(page, now_ms);
        let last = page.records.last().filter(|(key, _)| RenameKey::Intent.id(key).is_some());
        match (page.result, last) {
            (Err(LoadError::Io), _) => {
                self.failed.insert(page.slot);
                self.retry_ms = now_ms + INTENT_WAIT_MS;
                self.scan_next_slot(cx);
            }
            // The rebuild brings the intents that damage hides.
            (Ok(PageEnd::More) | Err(LoadError::Damaged), Some((key, _))) => {
                self.job = Some(cx.page(page.slot, Some(Bytes::copy_from_slice(key)), page_limit()));
            }
            _ => self.scan_next_slot(cx),
        }
        true
    }
}

/// Reports the intents that have waited longest, as far as they still exist.
fn report_overdue(cx: &mut Context<'_>) {
    let now_ms = cx.now.mono_ms;
    let noted = NotedIntents::of(cx).since_ms.iter().map(|(name, since_ms)| (*since_ms, *name));
    let mut due: Vec<_> = noted.filter(|(since_ms, _)| since_ms + INTENT_WAIT_MS <= now_ms).collect();
    due.retain(|&(since_ms, (slot, _))| since_ms + wait_ms(slot, cx) <= now_ms && !cx.withholds(slot));
    due.sort_unstable();
    for (_, (slot, id)) in due.into_iter().take(INTENTS_PER_TICK.get()) {
        let key = RenameKey::Intent.key(slot.number(), id);
        match load(slot, &key, cx) {
            Err(NotLoaded::Pending) => {}
            Ok(current) if current.record.versions.is_empty() => {
                NotedIntents::of(cx).forget(slot, id);
            }
            // Other owners may be able to read the intent.
            Ok(_) | Err(NotLoaded::Failed(_)) => {
                NotedIntents::of(cx).since_ms.insert((slot, id), now_ms);
                if cx.holds(slot) {
                    cx.out.actions.push(Action::FinishRename(key));
                }
            }
        }
    }
}

/// How long this server waits before each report. All owners report, because the proposer may lack the intent.
/// Later candidates wait longer, so that they rarely compete.
fn wait_ms(slot: Slot, cx: &Context<'_>) -> u64 {
    let ahead = candidates(slot, cx).take_while(|it| *it != cx.config.me).filter(|it| cx.is_live(*it));
    INTENT_WAIT_MS * (1 + 2 * ahead.count() as u64)
}
