//! Estimates how many bytes the incomplete slots still need. Their sources say how many keys each slot has, and the records that
//! arrive show how large a key is.

use super::phase::IncompleteSlots;
use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, Questions},
    protocol::message::{Answer, Asker, Declined, Question, SlotSize},
    protocol::task::FetchId,
    records::slot::Slot,
};
use alloc::collections::BTreeMap;

/// How often the estimate is made.
const PERIOD_MS: u64 = 1_000;
/// A source is asked again for the sizes in a cell after this long, if some are still missing.
const AGAIN_MS: u64 = 10_000;

/// The answer to [`Question::Sizes`].
pub(crate) fn sizes_in(cell: u16, cx: &Context<'_>) -> Answer {
    let size = |slot| {
        let (keys, bytes) = (cx.storage().live(slot), cx.storage().hidden(slot).namespace_bytes());
        cx.is_complete(slot).then(|| SlotSize { keys, key_bytes: bytes / keys.max(1) })
    };
    Answer::Sizes(Slot::of_cell(cell).map(|slot| size(slot).filter(|_| cx.owns(slot))).collect())
}

/// What is known since there have been incomplete slots.
#[derive(Debug, Default)]
pub(super) struct Remaining {
    sizes: BTreeMap<Slot, SlotSize>,
    /// When a source was last asked about a cell, in monotonic milliseconds.
    asked_ms: BTreeMap<(MemberNumber, u16), u64>,
    next_ms: u64,
    /// What has arrived for slots without a namespace.
    records: u64,
    bytes: u64,
    /// The size of a record that is about to arrive.
    announced_bytes: Option<u64>,
    /// `None`: it is not known yet.
    pub(super) bytes_left: Option<u64>,
}

impl Remaining {
    pub(super) fn note_answer(&mut self, slot: Slot, answer: &Answer) {
        if let Answer::Page(page) = answer
            && !page.records.is_empty()
        {
            self.bytes_left = self.bytes_left.map(|bytes| bytes.saturating_sub(answer.bytes() as u64));
        }
        match answer {
            Answer::Sizes(sizes) => {
                let known =
                    Slot::of_cell(slot.cell()).zip(sizes).filter_map(|(slot, size)| Some((slot, (*size)?)));
                self.sizes.extend(known);
                self.next_ms = 0;
            }
            _ if self.sizes.get(&slot).is_some_and(|size| size.key_bytes > 0) => {}
            Answer::Declined(Declined::TooLong(bytes)) => self.announced_bytes = Some(u64::from(*bytes)),
            Answer::Page(page) if !page.records.is_empty() => {
                self.records += page.records.len() as u64;
                self.bytes += answer.bytes() as u64;
            }
            _ => {}
        }
    }

    /// Time passed: asks for missing sizes, and renews the estimate.
    pub(super) fn tick(&mut self, slots: &IncompleteSlots, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + PERIOD_MS;
        let mean_bytes = self.bytes.checked_div(self.records).or(self.announced_bytes);
        self.bytes_left = Some(0);
        for (&slot, rebuild) in slots {
            let stored = if rebuild.phase.has_new_copy() { cx.storage().live(slot) } else { 0 };
            let bytes = self.sizes.get(&slot).and_then(|size| match size.keys.saturating_sub(stored) {
                0 => Some(0),
                keys => Some(keys.saturating_mul(Some(size.key_bytes).filter(|it| *it > 0).or(mean_bytes)?)),
            });
            self.bytes_left = self.bytes_left.zip(bytes).map(|(sum, bytes)| sum.saturating_add(bytes));
            if !self.sizes.contains_key(&slot) {
                self.ask(slot, cx);
            }
        }
    }

    fn ask(&mut self, slot: Slot, cx: &mut Context<'_>) {
        for peer in cx.other_owners(slot) {
            let asked_ms = self.asked_ms.get(&(peer, slot.cell()));
            if cx.liveness.is_live(peer) && asked_ms.is_none_or(|ms| cx.now.mono_ms >= ms + AGAIN_MS) {
                self.asked_ms.insert((peer, slot.cell()), cx.now.mono_ms);
                Questions::ask(
                    FetchId { asker: Asker::Rebuild, slot, peer, number: 0 },
                    Question::Sizes,
                    0,
                    cx,
                );
            }
        }
    }
}
