//! Frees the values of hints that have expired (rule R140). The write stays, because its owner may have an older value.
//!
//! Hints have no expiry index. So a slot is read whole when its first value has expired, and less often the more hints it has.

use super::{Hints, StoredHints, key_hints::KeyHints, replay::PagePurpose};
use crate::{
    Knob, knob,
    limits::{GC_TICK_SLOTS, ROUND_MARGIN_MS, SWEEP_RECORDS_PER_PAUSE_MS},
    local::replica::{Context, Cursor, Progress, freed},
    protocol::task::HintTask,
    records::{
        slot::Slot,
        storage::Page,
        version::{Kind, Payload, Write},
    },
};
use alloc::collections::BTreeMap;

/// The least pause between two passes over a slot, in milliseconds.
const PAUSE_MS: u64 = 10_000;
/// Pages that are read between two ticks.
const TICK_PAGES: Knob = knob!(TICK_PAGES, 8, 1..=2);

/// The slots whose hints have values that expire.
#[derive(Debug, Default)]
pub(super) struct ExpiringHints {
    /// When the first value expires, in wall-clock milliseconds.
    first_ms: BTreeMap<Slot, u64>,
    /// Until when a slot is not read again, in monotonic milliseconds.
    pauses: BTreeMap<Slot, u64>,
    /// Where the search for a slot goes on.
    next: Option<Slot>,
    pass: Option<Pass>,
    pages_left: usize,
}

/// The reading of one slot.
#[derive(Debug)]
struct Pass {
    slot: Slot,
    cursor: Cursor,
    records: u64,
    is_reading: bool,
}

impl ExpiringHints {
    /// Notes the hints of a key, as they are stored.
    pub(super) fn note(&mut self, slot: Slot, held: &KeyHints) {
        if let Some(at_ms) = first_expiry_ms(held) {
            let first_ms = self.first_ms.entry(slot).or_insert(at_ms);
            *first_ms = at_ms.min(*first_ms);
        }
    }

    /// Begins a pass over one of the next slots, if a value in it has expired by `passed_ms`.
    fn begin_pass(&mut self, passed_ms: u64, now_ms: u64) {
        let slots = self.first_ms.range(self.next.take().unwrap_or(Slot::FIRST)..);
        for (seen, (&slot, &first_ms)) in slots.enumerate() {
            if seen == GC_TICK_SLOTS {
                self.next = Some(slot);
                return;
            }
            if first_ms <= passed_ms && self.pauses.get(&slot).is_none_or(|until_ms| *until_ms <= now_ms) {
                self.first_ms.remove(&slot);
                self.pass = Some(Pass { slot, cursor: Cursor::default(), records: 0, is_reading: false });
                self.next = Some(slot);
                return;
            }
        }
        while self.pauses.first_key_value().is_some_and(|(_, until_ms)| *until_ms <= now_ms) {
            self.pauses.pop_first();
        }
    }
}

impl Hints {
    /// Time passed.
    pub(super) fn check_expiries(&mut self, cx: &mut Context<'_>) {
        self.expiring.pages_left = TICK_PAGES.get();
        self.read_expiring(cx);
    }

    fn read_expiring(&mut self, cx: &mut Context<'_>) {
        let expiring = &mut self.expiring;
        // Hints that change while they are counted would be counted twice.
        let may_read = expiring.pages_left > 0 && self.ledger.has_counted_all() && cx.admits_cleanup();
        let Some(passed_ms) = passed_ms(cx).filter(|_| may_read) else { return };
        if expiring.pass.is_none() {
            expiring.begin_pass(passed_ms, cx.now.mono_ms);
        }
        let Some(pass) = expiring.pass.as_mut().filter(|pass| !pass.is_reading) else { return };
        (pass.is_reading, expiring.pages_left) = (true, expiring.pages_left - 1);
        let (after, limit) = pass.cursor.next();
        self.pages.insert(cx.page(pass.slot.hints(), after, limit), PagePurpose::Free);
    }

    /// A page of the pass was read.
    pub(super) fn take_expiring_page(&mut self, page: &Page, cx: &mut Context<'_>) {
        let mut pass = self.expiring.pass.take().expect("a pass stays while it reads");
        let (slot, (records, progress)) = (pass.slot, pass.cursor.read(page));
        for (key, record) in records {
            let held = KeyHints::decode(record.clone()).unwrap_or_default();
            match first_expiry_ms(&held).zip(passed_ms(cx)) {
                Some((first_ms, passed_ms)) if first_ms <= passed_ms => {
                    cx.look_up_hints(slot, key.clone(), HintTask::Free);
                }
                _ => self.expiring.note(slot, &held),
            }
        }
        (pass.records, pass.is_reading) = (pass.records + records.len() as u64, false);
        if progress == Progress::Done {
            let pause_ms = PAUSE_MS + pass.records / SWEEP_RECORDS_PER_PAUSE_MS;
            self.expiring.pauses.insert(slot, cx.now.mono_ms + pause_ms);
        } else {
            self.expiring.pass = Some(pass);
        }
        self.read_expiring(cx);
    }

    /// Frees the expired values in the hints of a key.
    pub(crate) fn free(&mut self, stored: &StoredHints, cx: &mut Context<'_>) {
        let mut after = stored.held.clone();
        for write in after.hints.iter_mut().map(|hint| &mut hint.write) {
            let certain_ms = cx.clocks.certain_ms(write.time, cx.now).filter(|_| cx.admits_cleanup());
            if let Some(expires_ms) =
                expiry_ms(write).filter(|at_ms| Some(at_ms + ROUND_MARGIN_MS) <= certain_ms)
                && let Payload::Value { typed, .. } = write.payload
            {
                write.payload = Payload::Freed { expires_ms, typed };
            }
        }
        if after == stored.held {
            return self.expiring.note(stored.slot, &after);
        }
        freed::erase_replaced(stored.slot.hints(), cx);
        self.store(stored, &mut after, cx);
    }
}

/// Values that expire up to this time are worth a look.
fn passed_ms(cx: &Context<'_>) -> Option<u64> {
    Some(cx.clocks.vouched_ms(cx.now)?.saturating_sub(ROUND_MARGIN_MS))
}

fn first_expiry_ms(held: &KeyHints) -> Option<u64> {
    held.hints.iter().filter_map(|hint| expiry_ms(&hint.write)).min()
}

/// When a value that may be freed expires. A renewal may have extended a causal value (rule R120).
fn expiry_ms(write: &Write) -> Option<u64> {
    match write.payload {
        Payload::Value { expires_ms, .. } if write.kind == Kind::Register => expires_ms,
        _ => None,
    }
}
