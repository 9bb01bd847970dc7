//! Has each transaction finished whose record this shard stores: at once if it has ended, and else when its coordinator is down or overdue.
//!
//! The replica notes the records as it stores them. So slots are scanned only after a start, and after that table was full.

use crate::{
    changes::transaction::{AttemptId, AttemptState, Duty, TransactionRecord},
    limits::{FINISH_TURN_MS, LOCK_INQUIRY_MS, SCRUB_BYTES},
    local::replica::proposals::loaded::{NotLoaded, load},
    local::replica::{Context, NotedRecord, NotedTransactions, has_lasting_internal_keys, summed_slots},
    operations::roles::{candidates, duty_holder},
    records::key::TransactionKey,
    records::slot::Slot,
    records::storage::{JobId, LoadError, Page, PageEnd, PageLimit},
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

fn page_limit() -> PageLimit {
    PageLimit { records: 128, bytes: SCRUB_BYTES.get() }
}

/// A shard's search for unfinished transactions.
#[derive(Debug, Default)]
pub(crate) struct TransactionFinder {
    has_started: bool,
    job: Option<JobId>,
    /// Slots whose scan has failed. They are scanned again from `retry_ms` on, in monotonic milliseconds.
    failed: BTreeSet<Slot>,
    retry_ms: u64,
}

impl TransactionFinder {
    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        if !core::mem::replace(&mut self.has_started, true) {
            let slots = summed_slots(0, cx).map(|(_, slot)| slot);
            self.failed = slots.filter(|slot| has_lasting_internal_keys(*slot, cx)).collect();
        }
        if self.job.is_none() {
            if cx.now.mono_ms >= self.retry_ms {
                NotedTransactions::of(cx).unscanned.append(&mut self.failed);
            }
            self.scan_next_slot(cx);
        }
        for key in Vec::from_iter(NotedTransactions::of(cx).records.keys().cloned()) {
            TransactionFinder::finish_if_due(key, cx);
        }
    }

    fn scan_next_slot(&mut self, cx: &mut Context<'_>) {
        let noted = NotedTransactions::of(cx);
        if noted.has_room_to_scan()
            && let Some(slot) = noted.unscanned.pop_first()
        {
            let before_records = TransactionKey::RenameValue.key(slot.number(), u128::MAX);
            self.job = Some(cx.page(slot, Some(before_records), page_limit()));
        }
    }

    /// Takes the result of a scan. Returns false if it was read for something else.
    pub(crate) fn paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        if self.job.take_if(|job| *job == page.job).is_none() {
            return false;
        }
        NotedTransactions::note_page(page, cx);
        match (page.result, page.records.last().filter(|(key, _)| TransactionKey::needs_finishing(key))) {
            (Err(LoadError::Io), _) => {
                self.failed.insert(page.slot);
                self.retry_ms = cx.now.mono_ms + FINISH_TURN_MS;
                self.scan_next_slot(cx);
            }
            // The rebuild brings the records that damage hides.
            (Ok(PageEnd::More) | Err(LoadError::Damaged), Some((key, _))) => {
                self.job = Some(cx.page(page.slot, Some(Bytes::copy_from_slice(key)), page_limit()));
            }
            _ => self.scan_next_slot(cx),
        }
        true
    }

    /// Begins the duty for a noted record if it is this server's turn, and the record still exists.
    pub(crate) fn finish_if_due(key: Bytes, cx: &mut Context<'_>) {
        let (slot, noted) = (Slot::of(&key), &cx.replica.transactions);
        let is_due = |record: &NotedRecord| record.since_ms + wait_ms(&key, record, cx) <= cx.now.mono_ms;
        if !noted.records.get(&key).is_some_and(is_due) || !noted.may_finish(&key) || cx.withholds(slot) {
            return;
        }
        let value = match load(slot, &key, cx) {
            Ok(current) => current.record.value(0).filter(|_| cx.holds(slot)),
            Err(NotLoaded::Pending) => return,
            // Other owners can read the record, and a rebuild notes it again.
            Err(NotLoaded::Failed(_)) => None,
        };
        let duty = value.and_then(|value| match AttemptId::of_record_key(&key) {
            Some(attempt) => Some(Duty::Finish(attempt, TransactionRecord::of(&value)?)),
            None => Some(Duty::Rename(key.clone())),
        });
        match duty {
            Some(duty) => NotedTransactions::finish(key, duty, cx),
            None => _ = NotedTransactions::of(cx).records.remove(&key),
        }
    }
}

/// How long this server leaves a record alone. All owners take turns, because the proposer may lack the record.
fn wait_ms(key: &[u8], record: &NotedRecord, cx: &Context<'_>) -> u64 {
    let (slot, me) = (Slot::of(key), cx.config.me);
    let turn = match duty_holder(slot, cx) {
        Some(holder) if holder == me => 0,
        _ => 1 + candidates(slot, cx).take_while(|it| *it != me).count() as u64,
    };
    let (Some(head), Some(attempt)) = (&record.head, AttemptId::of_record_key(key)) else {
        return (turn + u64::from(record.was_tried)) * FINISH_TURN_MS;
    };
    // The records in a full table keep others from being found.
    let noted = &cx.replica.transactions;
    let turn = if noted.has_room_to_scan() || noted.unscanned.is_empty() { turn } else { 0 };
    let patience_ms = u64::from(head.patience_ms);
    let is_same_process =
        head.coordinator == me || cx.liveness.is_live_since(head.coordinator, record.since_ms);
    match head.state {
        // Only this server may have lost its link to the coordinator, so each retry gets longer.
        AttemptState::Pending if record.is_found || !is_same_process || !cx.is_live(head.coordinator) => {
            patience_ms.min(LOCK_INQUIRY_MS << attempt.retries().min(8)) + turn * FINISH_TURN_MS
        }
        AttemptState::Pending => patience_ms + turn * FINISH_TURN_MS,
        _ => turn * patience_ms + u64::from(record.was_tried) * LOCK_INQUIRY_MS,
    }
}
