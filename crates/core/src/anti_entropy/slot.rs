//! The initiator's steps for one slot: compares the sums, and fetches records whose difference persists.

use super::{AntiEntropy, initiator::Initiator};
use crate::{
    fetch::{Fetch, FetchResult},
    ids::MemberNumber,
    limits::{EXCHANGE_COMPARISONS, EXCHANGE_FULL_SCAN_MS, EXCHANGE_SUMS, SCRUB_RECORDS},
    message::{Exchange, Watermarks},
    replica::Context,
    slot::Slot,
    tree::Sum,
};
use alloc::vec::Vec;

/// A slot that is being compared.
#[derive(Debug)]
pub(super) struct SlotComparison {
    fetch: Fetch,
    /// How often the sums were compared.
    comparisons: u8,
}

impl AntiEntropy {
    pub(super) fn begin_slot(&mut self, slot: Slot, cx: &mut Context<'_>) {
        if cx.withholds(slot) || cx.awaits_ranges(slot) {
            return;
        }
        if let Some(session) = &mut self.initiator.session {
            let mut fetch = Fetch::new(session.id, slot, None);
            let (peer, ask) = (session.peer, fetch.ask_sums(cx));
            session.active.insert(slot, SlotComparison { fetch, comparisons: 0 });
            self.send_request(peer, Some(slot), ask, cx);
        }
    }

    fn work(&mut self, slot: Slot) -> Option<&mut SlotComparison> {
        self.initiator.session.as_mut()?.active.get_mut(&slot)
    }

    /// Ends the comparison of a slot in this session.
    pub(super) fn end_slot(&mut self, slot: Slot) {
        if let Some(session) = &mut self.initiator.session {
            session.active.remove(&slot);
            session.window.widen();
        }
    }

    /// The peer is busy: requeues the slot and narrows the window.
    pub(super) fn requeue_slot(&mut self, slot: Slot) {
        if let Some(session) = &mut self.initiator.session
            && session.active.remove(&slot).is_some()
        {
            session.window.narrow();
            session.slots.push_back(slot);
        }
    }

    pub(super) fn sums_answered(
        &mut self,
        peer: MemberNumber,
        slot: Slot,
        watermarks: Watermarks,
        theirs: Option<Vec<Sum>>,
        cx: &mut Context<'_>,
    ) {
        let Some(work) = self.work(slot) else { return };
        match work.fetch.differing(watermarks, theirs.as_deref(), cx) {
            Some(names) if names.len() <= EXCHANGE_SUMS.get() => {
                work.comparisons += 1;
                match work.comparisons {
                    1 => work.fetch.names = names,
                    _ => work.fetch.names.retain(|name| names.binary_search(name).is_ok()),
                }
                if work.fetch.names.is_empty() {
                    self.initiator.known_diffs.remove(&(peer, slot));
                    self.initiator.lacking.remove(&(peer, slot));
                    return self.end_slot(slot);
                }
                if cx.live(slot) > SCRUB_RECORDS.get() as u64 && work.comparisons < EXCHANGE_COMPARISONS.get()
                {
                    // Listing the keys may read the whole slot. Compare the sums again first: the difference may only be
                    // writes in flight.
                    let ask = work.fetch.ask_sums(cx);
                    return self.send_request(peer, Some(slot), ask, cx);
                }
            }
            Some(_) => {}
            None => {
                let last = self.initiator.full_scans.get(&(peer, slot)).copied();
                // The sums are unknown or too many, so the slot is compared key by key, but only rarely. It stays in doubt until then.
                if last.is_some_and(|last| cx.now.mono_ms < last + EXCHANGE_FULL_SCAN_MS) {
                    return self.end_slot(slot);
                }
                self.initiator.known_diffs.remove(&(peer, slot));
                self.initiator.full_scans.insert((peer, slot), cx.now.mono_ms);
            }
        }
        let work = self.work(slot).expect("the slot is still compared");
        let ask = work.fetch.ask_keys(cx);
        self.send_request(peer, Some(slot), ask, cx);
    }

    /// Handles the peer's list of keys, or its records.
    pub(super) fn fetch_answered(&mut self, slot: Slot, answer: Exchange, cx: &mut Context<'_>) {
        let Initiator { session: Some(session), stats, .. } = &mut self.initiator else { return };
        let Some(SlotComparison { fetch, .. }) = session.active.get_mut(&slot) else { return };
        match answer {
            Exchange::Records { stamp, records, .. } if fetch.asked => {
                stats.record_bytes += fetch.join(stamp, records, cx) as u64;
            }
            answer if fetch.asked => stats.keys_listed += fetch.compare(answer, cx) as u64,
            _ => {}
        }
    }

    /// A task of a fetch has ended. Records that rule R5 refuses are fetched by a later exchange.
    pub(super) fn task_ended(&mut self, session: u64, slot: Slot, result: FetchResult, cx: &mut Context<'_>) {
        self.initiator.stats.records_fetched += u64::from(result == FetchResult::Joined);
        if self.initiator.session(session).is_none() {
            return;
        }
        let Some(work) = self.work(slot) else { return };
        work.fetch.task_ended(result);
        self.advance_session(cx);
    }

    /// Sends the next request of each idle fetch, and ends the fetches that are complete.
    pub(super) fn advance_slots(&mut self, cx: &mut Context<'_>) {
        let session = self.initiator.session.as_ref().expect("only a running session advances");
        let (peer, active) = (session.peer, session.active.iter());
        let ready: Vec<Slot> =
            active.filter(|(_, work)| work.fetch.is_idle()).map(|(&slot, _)| slot).collect();
        let mut ended = false;
        for slot in ready {
            let work = self.work(slot).expect("each slot ends only itself");
            if let Some(ask) = work.fetch.ask_next(cx) {
                self.send_request(peer, Some(slot), ask, cx);
                continue;
            }
            if !work.fetch.incomplete {
                self.initiator.lacking.remove(&(peer, slot));
            }
            self.end_slot(slot);
            ended = true;
        }
        if ended {
            self.advance_session(cx);
        }
    }
}
