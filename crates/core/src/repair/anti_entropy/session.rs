//! The initiator's side of one exchange with one peer: from the groups of a cell down to the records.
//!
//! With an owner in another data centre, round trips take most of the time, so a session compares many groups and slots
//! concurrently (`window`). The limit on received bytes is the same as with near owners.

use super::{
    GROUPS,
    findings::SessionFindings,
    shared_slots::{SlotSet, group},
    slot::{SlotComparison, SumsVerdict},
    window::Window,
};
use crate::{
    base::ids::MemberNumber,
    limits::EXCHANGE_KEYS,
    local::replica::Context,
    local::replica::Trees,
    local::replica::places,
    protocol::message::{Body, Exchange},
    records::slot::Slot,
    repair::fetch::FetchResult,
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

/// What a session compares.
#[derive(Clone, Copy, Debug)]
pub(super) enum SessionScope {
    /// All shared slots of this cell.
    Cell(u16),
    /// Slots of any cell that are known to be behind.
    Urgent,
}

/// An exchange with one peer that is under way.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: u64,
    pub(super) peer: MemberNumber,
    pub(super) scope: SessionScope,
    /// When the session began. It finds all differences that existed then.
    pub(super) began_ms: u64,
    /// When the session last made progress.
    pub(super) progress_ms: u64,
    pub(super) window: Window,
    /// Set in a resync: writes with a later time may be missing.
    pub(super) since: Option<Hlc>,
    /// When that resync began.
    pub(super) returned: Hlc,
    /// The reply to [`Exchange::Roots`] is outstanding.
    awaits_groups: bool,
    /// Groups that differ and whose roots are not requested yet.
    queued_groups: Vec<u8>,
    requested_groups: Vec<u8>,
    queued_slots: VecDeque<Slot>,
    active: BTreeMap<Slot, SlotComparison>,
}

impl Session {
    pub(super) fn new(
        peer: MemberNumber,
        scope: SessionScope,
        queued_slots: VecDeque<Slot>,
        cx: &mut Context<'_>,
    ) -> Session {
        Session {
            id: cx.next_request_id(),
            peer,
            scope,
            began_ms: cx.now.mono_ms,
            progress_ms: cx.now.mono_ms,
            window: Window::new(cx.is_near(peer)),
            since: None,
            returned: Hlc::ZERO,
            awaits_groups: matches!(scope, SessionScope::Cell(_)),
            queued_groups: Vec::new(),
            requested_groups: Vec::new(),
            queued_slots,
            active: BTreeMap::new(),
        }
    }

    fn awaits_roots(&self) -> bool {
        self.awaits_groups || !self.requested_groups.is_empty()
    }

    /// A session that only awaits roots needs no ticks.
    pub(super) fn needs_ticks(&self) -> bool {
        !self.awaits_roots() || !self.queued_slots.is_empty() || !self.active.is_empty()
    }

    pub(super) fn send(
        &self,
        slot: Option<Slot>,
        request: Exchange,
        findings: &mut SessionFindings,
        cx: &mut Context<'_>,
    ) {
        findings.counts.sent_bytes += request.bytes() as u64;
        cx.send(self.peer, slot, 0, Body::Exchange(request));
    }

    /// Queues the groups that differ or have unknown sums, and returns them. The peer sends no sums if their total is equal.
    pub(super) fn compare_groups(
        &mut self,
        cell: u16,
        shared: SlotSet,
        theirs: &[u128],
        cx: &Context<'_>,
    ) -> &[u8] {
        let mut differs = [false; GROUPS];
        if !theirs.is_empty() {
            let own = shared.group_sums(cell, cx);
            differs = core::array::from_fn(|at| theirs.get(at) != Some(&own[at]));
        }
        for slot in
            places::special_slots_of(cell, cx).filter(|&slot| shared.contains(slot) && !cx.has_sums(slot))
        {
            differs[usize::from(group(slot))] = true;
        }
        self.awaits_groups = false;
        self.queued_groups = (0..GROUPS as u8).filter(|at| differs[usize::from(*at)]).collect();
        &self.queued_groups
    }

    /// Queues the slots of a group whose roots differ.
    pub(super) fn compare_roots(
        &mut self,
        group: u8,
        slots: impl Iterator<Item = Slot>,
        theirs: &[u128],
        findings: &mut SessionFindings,
        cx: &Context<'_>,
    ) {
        self.requested_groups.retain(|other| *other != group);
        for (at, slot) in slots.enumerate() {
            if cx.withholds(slot) {
                findings.note_lacking(self.peer, slot);
            } else if theirs.get(at) == Some(&cx.root(slot)) && cx.storage().sums(slot).is_some() {
                findings.note_equal(self.peer, slot);
            } else {
                findings.note_lacking(self.peer, slot);
                findings.differing.entry((self.peer, slot)).or_insert(cx.now.mono_ms);
                findings.counts.slots_differed += 1;
                self.queued_slots.push_back(slot);
            }
        }
    }

    /// Handles the peer's sums, keys or records of a slot.
    pub(super) fn slot_answered(
        &mut self,
        slot: Slot,
        answer: Exchange,
        findings: &mut SessionFindings,
        cx: &mut Context<'_>,
    ) {
        if cx.withholds(slot) {
            // The local copy was damaged after the request was sent.
            return self.end_slot(slot);
        }
        let Some(comparison) = self.active.get_mut(&slot) else { return };
        match answer {
            Exchange::SlotSums { .. } if !comparison.awaits_sums => {}
            Exchange::SlotSums { watermarks, sums, .. } => {
                let verdict = comparison.compare_sums(slot, watermarks, sums.as_deref(), cx);
                if let (SumsVerdict::Different | SumsVerdict::Unknown, Some(since)) = (&verdict, self.since)
                    && let Some(request) = comparison.ask_newer(slot, since..self.returned, cx)
                {
                    return self.send(Some(slot), request, findings, cx);
                }
                let request = match verdict {
                    SumsVerdict::Equal => {
                        findings.note_equal(self.peer, slot);
                        return self.end_slot(slot);
                    }
                    SumsVerdict::CompareAgain => comparison.ask_sums(cx),
                    SumsVerdict::Different => comparison.fetch.ask_keys(cx),
                    SumsVerdict::Unknown => {
                        if !findings.begin_full_scan(self.peer, slot, cx.now.mono_ms) {
                            return self.end_slot(slot);
                        }
                        comparison.fetch.ask_keys(cx)
                    }
                };
                self.send(Some(slot), request, findings, cx);
            }
            _ if !comparison.fetch.awaits_answer => {}
            Exchange::Records { stamp, records, .. } => {
                findings.counts.record_bytes += comparison.fetch.join(stamp, records, cx) as u64;
            }
            Exchange::NewerRecords { .. } => {
                findings.counts.record_bytes += comparison.fetch.join_newer(answer, cx) as u64;
            }
            listing => findings.counts.keys_listed += comparison.fetch.compare(listing, cx) as u64,
        }
    }

    pub(super) fn fetches_absence(&self, slot: Slot) -> bool {
        self.active.get(&slot).is_some_and(SlotComparison::fetches_absence)
    }

    /// More than a page of new records returns a slot to the backlog: it was compared with an owner that was away too.
    pub(super) fn note_new_record(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let Some(comparison) = self.active.get_mut(&slot) else { return };
        comparison.new_records += 1;
        if comparison.new_records > EXCHANGE_KEYS.get().div_ceil(4) {
            cx.replica.backlog.insert(slot);
        }
    }

    /// Passes the result of a task to the fetch of a slot. Returns whether the fetch can go on.
    pub(super) fn task_ended(&mut self, slot: Slot, result: FetchResult) -> bool {
        let Some(comparison) = self.active.get_mut(&slot) else { return false };
        comparison.fetch.task_ended(result);
        comparison.fetch.is_idle()
    }

    /// Sends the next requests. Returns whether the session has finished.
    pub(super) fn advance(&mut self, findings: &mut SessionFindings, cx: &mut Context<'_>) -> bool {
        while cx.may_fetch_from(self.peer) {
            let active_slots = self.active.len();
            let is_idle = active_slots == 0 && !self.awaits_roots();
            if active_slots < self.window.slots
                && let Some(slot) = self.queued_slots.pop_front()
            {
                self.begin_slot(slot, findings, cx);
            } else if (is_idle || !cx.is_near(self.peer))
                && let SessionScope::Cell(cell) = self.scope
                && let Some(group) = self.queued_groups.pop()
            {
                self.requested_groups.push(group);
                self.send(Slot::new(cell), Exchange::Slots { session: self.id, group }, findings, cx);
            } else if is_idle {
                return true;
            } else {
                self.advance_fetches(findings, cx);
                // Only a slot that has ended makes room for more requests.
                if self.active.len() == active_slots {
                    break;
                }
            }
        }
        false
    }

    fn begin_slot(&mut self, slot: Slot, findings: &mut SessionFindings, cx: &mut Context<'_>) {
        let waits = || Trees::awaits_ranges(slot, cx) || cx.is_being_copied(slot) && !cx.owns(slot);
        if cx.withholds(slot) || self.since.is_none() && waits() {
            return;
        }
        let mut comparison = SlotComparison::new(self.id, slot);
        let request = comparison.ask_sums(cx);
        self.active.insert(slot, comparison);
        self.send(Some(slot), request, findings, cx);
    }

    /// Sends the next request of each idle fetch, and ends the fetches that have none.
    fn advance_fetches(&mut self, findings: &mut SessionFindings, cx: &mut Context<'_>) {
        let idle = self.active.iter().filter(|(_, comparison)| comparison.fetch.is_idle());
        for slot in idle.map(|(&slot, _)| slot).collect::<Vec<_>>() {
            let comparison = self.active.get_mut(&slot).expect("each slot ends only itself");
            if let Some(request) = comparison.ask_next(cx) {
                self.send(Some(slot), request, findings, cx);
                continue;
            }
            if !comparison.fetch.has_missed_records {
                findings.lacking.remove(&(self.peer, slot));
            }
            self.end_slot(slot);
        }
    }

    pub(super) fn end_slot(&mut self, slot: Slot) {
        self.active.remove(&slot);
        self.window.widen();
    }

    /// The peer is busy: requeues the slot and narrows the window. Returns false if a near peer serves none of the session's slots.
    pub(super) fn requeue_slot(&mut self, slot: Slot, is_near: bool) -> bool {
        if self.active.remove(&slot).is_none() {
            return true;
        }
        self.queued_slots.push_back(slot);
        match is_near {
            true => self.window.narrow_to(self.active.len()),
            false => self.window.narrow(),
        }
        // Without a round trip or another slot to wait for, the request would be repeated without a pause.
        !is_near || !self.active.is_empty()
    }
}
