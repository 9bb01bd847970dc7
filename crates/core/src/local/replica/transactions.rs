//! The unfinished transactions that have a record in this shard, and the [duties](Duty) that the program works on.
//!
//! A record is noted when it is stored, whether a batch, a repair or a rebuild brings it. The fast paths need not look: they store none.
//! If the table is full, only the slot is noted, to be scanned later.

use super::Context;
use crate::{
    changes::transaction::{AttemptId, AttemptState, Duty, TransactionRecord},
    limits::{DUTIES, LOCK_WAIT_MS, NOTED_TRANSACTIONS},
    protocol::{outbox::Action, task::Step},
    records::key::{self, TransactionKey},
    records::version::Record,
    records::{slot::Slot, storage::Page},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};
use bytes::Bytes;

/// The record of a transaction, or the intent of a `RENAME` of an older release.
#[derive(Debug)]
pub(crate) struct NotedRecord {
    /// When it was stored or last worked on, in monotonic milliseconds.
    pub(crate) since_ms: u64,
    pub(crate) was_tried: bool,
    /// A scan has found it, so it may be older than this process.
    pub(crate) is_found: bool,
    /// Without its keys. `None` for an intent.
    pub(crate) head: Option<TransactionRecord>,
}

/// The known records of a shard. An entry may outlive its record, for example if the slot is dropped.
#[derive(Debug, Default)]
pub(crate) struct NotedTransactions {
    pub(crate) records: BTreeMap<Bytes, NotedRecord>,
    /// Slots that may have other records.
    pub(crate) unscanned: BTreeSet<Slot>,
    /// The keys of the records that are being finished.
    finishing: BTreeSet<Bytes>,
    inquiring: BTreeSet<AttemptId>,
}

impl NotedTransactions {
    pub(crate) fn of<'a>(cx: &'a mut Context<'_>) -> &'a mut NotedTransactions {
        &mut cx.replica.transactions
    }

    /// A record was stored.
    #[inline]
    pub(super) fn record_changed(slot: Slot, key: &[u8], record: &Record, cx: &mut Context<'_>) {
        if TransactionKey::needs_finishing(key) {
            cx.replica.transactions.records.remove(key);
            NotedTransactions::note(slot, key, record, false, cx);
        }
    }

    /// Notes the records that a scan has found, and asks about the locks that a late prepare or a crash may have left.
    pub(crate) fn note_page(page: &Page, cx: &mut Context<'_>) {
        for (key, stored) in &page.records {
            let is_wanted = TransactionKey::needs_finishing(key);
            if !is_wanted && !Record::may_have_lock(stored) {
                continue;
            }
            let Ok(record) = Record::decode(stored.clone()) else { continue };
            if is_wanted {
                NotedTransactions::note(page.slot, key, &record, true, cx);
            } else if let Some(holder) = AttemptId::holding(&record)
                && holder.began_ms().abs_diff(cx.now.wall_ms) > LOCK_WAIT_MS
            {
                NotedTransactions::inquire(holder, vec![Bytes::copy_from_slice(key)], cx);
            }
        }
    }

    #[cold]
    fn note(slot: Slot, key: &[u8], record: &Record, is_found: bool, cx: &mut Context<'_>) {
        let (noted, key) = (&mut cx.replica.transactions, Bytes::copy_from_slice(key));
        let Some(value) = record.value(0).filter(|_| !noted.records.contains_key(&key)) else { return };
        if noted.records.len() >= NOTED_TRANSACTIONS.get() {
            noted.unscanned.insert(slot);
            return;
        }
        let head = TransactionKey::Record.id(&key).and_then(|_| TransactionRecord::of(&value));
        let has_ended = head.as_ref().is_some_and(|it| it.state != AttemptState::Pending);
        let head = head.map(|it| TransactionRecord { keys: Vec::new(), ..it });
        noted
            .records
            .insert(key.clone(), NotedRecord { since_ms: cx.now.mono_ms, was_tried: false, is_found, head });
        if has_ended {
            cx.queue_step(Step::AttemptEnded(key));
        }
    }

    pub(crate) fn has_room_to_scan(&self) -> bool {
        self.records.len() <= NOTED_TRANSACTIONS.get() / 2
    }

    /// Whether the program has room to finish this record, and is not doing so.
    pub(crate) fn may_finish(&self, key: &Bytes) -> bool {
        self.finishing.len() < DUTIES.get() && !self.finishing.contains(key)
    }

    /// Lets the program finish the record with this key.
    pub(crate) fn finish(key: Bytes, duty: Duty, cx: &mut Context<'_>) {
        let noted = &mut cx.replica.transactions;
        noted.records.entry(key.clone()).and_modify(|it| it.was_tried = true);
        noted.finishing.insert(key);
        cx.out.actions.push(Action::Run(duty));
    }

    /// Lets the program find out whether the locks of these keys are still needed.
    pub(crate) fn inquire(holder: AttemptId, keys: Vec<Bytes>, cx: &mut Context<'_>) {
        let inquiring = &mut cx.replica.transactions.inquiring;
        if inquiring.len() < DUTIES.get() && inquiring.insert(holder) {
            cx.out.actions.push(Action::Run(Duty::Inquire(holder, keys)));
        }
    }

    /// The program has ended a duty, perhaps without success.
    pub(crate) fn duty_done(&mut self, duty: &Duty, now_ms: u64) {
        let key = match duty {
            Duty::Finish(attempt, _) => attempt.record_key(),
            Duty::Rename(intent) => intent.clone(),
            Duty::Inquire(holder, _) => {
                self.inquiring.remove(holder);
                return;
            }
            Duty::Group(..) => return,
        };
        self.finishing.remove(&key);
        self.records.entry(key).and_modify(|it| it.since_ms = now_ms);
    }
}

/// Whether a slot may have pages or the records of transactions, which never expire.
pub(crate) fn has_lasting_internal_keys(slot: Slot, cx: &Context<'_>) -> bool {
    let hidden = cx.storage().hidden(slot);
    // Expiries are counted only while the sums are known. The policy is an internal key too.
    hidden.internal() > 0
        && (hidden.has_lasting_internal() || !cx.has_sums(slot))
        && hidden.internal() > u64::from(slot == Slot::of(key::POLICY))
}
