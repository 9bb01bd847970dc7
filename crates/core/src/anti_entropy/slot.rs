//! The asker, for one slot: compares the sums, and fetches what differs for long enough.

use super::{AntiEntropy, ask::Asking};
use crate::{
    fetch::{Fetch, FetchResult},
    ids::MemberNumber,
    limits::{EXCHANGE_LOOKS, EXCHANGE_SUMS, EXCHANGE_WHOLE_MS, SCRUB_RECORDS},
    message::{Exchange, Lines},
    replica::Context,
    slot::Slot,
    tree::Sum,
};
use alloc::vec::Vec;

/// A slot that is being compared.
#[derive(Debug)]
pub(super) struct SlotWork {
    fetch: Fetch,
    /// How often the sums were compared.
    looks: u8,
}

impl AntiEntropy {
    pub(super) fn begin_slot(&mut self, slot: Slot, cx: &mut Context<'_>) {
        if cx.withholds(slot) {
            return;
        }
        if let Some(session) = &mut self.asking.session {
            let mut fetch = Fetch::new(session.id, slot, None);
            let (peer, ask) = (session.peer, fetch.ask_sums(cx));
            session.active.insert(slot, SlotWork { fetch, looks: 0 });
            self.say(peer, Some(slot), ask, cx);
        }
    }

    fn work(&mut self, slot: Slot) -> Option<&mut SlotWork> {
        self.asking.session.as_mut()?.active.get_mut(&slot)
    }

    /// Ends the comparison of a slot in this session.
    pub(super) fn slot_ended(&mut self, slot: Slot) {
        if let Some(session) = &mut self.asking.session {
            session.active.remove(&slot);
            session.window.widen();
        }
    }

    /// The other owner answers too many questions at present: the slot is compared once more after the others, and fewer
    /// at a time.
    pub(super) fn slot_put_off(&mut self, slot: Slot) {
        if let Some(session) = &mut self.asking.session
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
        lines: Lines,
        theirs: Option<Vec<Sum>>,
        cx: &mut Context<'_>,
    ) {
        let Some(work) = self.work(slot) else { return };
        match work.fetch.differing(lines, theirs, cx) {
            Some(names) if names.len() <= EXCHANGE_SUMS => {
                work.looks += 1;
                match work.looks {
                    1 => work.fetch.names = names,
                    _ => work.fetch.names.retain(|name| names.binary_search(name).is_ok()),
                }
                if work.fetch.names.is_empty() {
                    self.asking.doubts.remove(&(peer, slot));
                    self.asking.lacking.remove(&(peer, slot));
                    return self.slot_ended(slot);
                }
                if cx.live(slot) > SCRUB_RECORDS as u64 && work.looks < EXCHANGE_LOOKS {
                    // Listing the keys means reading the whole slot. That is not worth it for writes that are under
                    // way.
                    let ask = work.fetch.ask_sums(cx);
                    return self.say(peer, Some(slot), ask, cx);
                }
            }
            Some(_) => {}
            None => {
                let last = self.asking.whole.get(&(peer, slot)).copied();
                // The last comparison key by key has fetched what there was. The sums show the rest once they are
                // known.
                self.asking.doubts.remove(&(peer, slot));
                if last.is_some_and(|last| cx.now.mono_ms < last + EXCHANGE_WHOLE_MS) {
                    return self.slot_ended(slot);
                }
                self.asking.whole.insert((peer, slot), cx.now.mono_ms);
            }
        }
        let Some(work) = self.work(slot) else { return };
        let ask = work.fetch.ask_keys(None);
        self.say(peer, Some(slot), ask, cx);
    }

    /// The other owner has sent a list of keys, or records.
    pub(super) fn fetch_answered(&mut self, slot: Slot, answer: Exchange, cx: &mut Context<'_>) {
        let Asking { session: Some(session), stats, .. } = &mut self.asking else { return };
        let Some(SlotWork { fetch, .. }) = session.active.get_mut(&slot) else { return };
        match answer {
            Exchange::KeyList { keys, upto, .. } if fetch.asked => {
                stats.keys_listed += keys.len() as u64;
                fetch.compare(keys, upto, cx);
            }
            Exchange::Records { stamp, records, .. } if fetch.asked => {
                stats.record_bytes += fetch.join(stamp, records, cx) as u64;
            }
            _ => {}
        }
    }

    /// A task of a fetch has ended. Records that rule R5 refuses are fetched by a later exchange.
    pub(super) fn task_ended(&mut self, session: u64, slot: Slot, result: FetchResult, cx: &mut Context<'_>) {
        self.asking.stats.records_fetched += u64::from(result == FetchResult::Joined);
        if self.asking.session(session).is_none() {
            return;
        }
        let Some(work) = self.work(slot) else { return };
        work.fetch.task_ended(result);
        self.exchange_on(cx);
    }

    /// Asks the next question about each slot that waits for nothing, and ends the comparison of slots that need
    /// nothing more.
    pub(super) fn slots_go_on(&mut self, cx: &mut Context<'_>) {
        let Some(session) = &self.asking.session else { return };
        let (peer, active) = (session.peer, session.active.iter());
        let ready: Vec<Slot> =
            active.filter(|(_, work)| work.fetch.is_idle()).map(|(&slot, _)| slot).collect();
        let mut ended = false;
        for slot in ready {
            let Some(work) = self.work(slot) else { continue };
            if let Some(ask) = work.fetch.ask_next(cx) {
                self.say(peer, Some(slot), ask, cx);
                continue;
            }
            if !work.fetch.incomplete {
                self.asking.lacking.remove(&(peer, slot));
            }
            self.slot_ended(slot);
            ended = true;
        }
        if ended {
            self.exchange_on(cx);
        }
    }
}
