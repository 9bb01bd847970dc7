//! The initiator's side of one exchange with one peer: from the groups of a cell down to its slots.
//!
//! With an owner in another data centre, round trips take most of the time, so a session compares many groups and slots
//! concurrently. The window of the link limits the bytes.

use super::{
    GROUPS,
    findings::SessionFindings,
    shared_slots::{SlotSet, group},
    slot::SlotComparison,
};
use crate::{
    base::ids::MemberNumber,
    limits::{EXCHANGE_FAR_WINDOW, EXCHANGE_WINDOW},
    local::replica::{Context, Questions, Trees, places},
    protocol::message::{Asker, Declined, Question},
    protocol::task::FetchId,
    records::slot::Slot,
    repair::pull::Progress,
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::ops::Range;

/// An exchange with one peer that is under way.
#[derive(Debug)]
pub(super) struct Session {
    /// For the questions about the cell, which its slot identifies.
    pub(super) id: FetchId,
    /// `None`: it compares slots of any cell that are known to be behind.
    pub(super) cell: Option<u16>,
    /// When the session began. It finds all differences that existed then.
    pub(super) began_ms: u64,
    /// In a resync: from the time after which writes may be missing, to when the resync began.
    pub(super) absence: Option<Range<Hlc>>,
    /// How many questions about the cell are open.
    awaited: usize,
    /// Groups that differ and whose roots are not requested yet.
    queued_groups: Vec<u8>,
    pub(super) queued_slots: VecDeque<Slot>,
    pub(super) active: BTreeMap<Slot, SlotComparison>,
}

impl Session {
    pub(super) fn new(peer: MemberNumber, cell: Option<u16>, cx: &mut Context<'_>) -> Session {
        let slot = cell.and_then(Slot::new).unwrap_or(Slot::FIRST);
        Session {
            id: FetchId { asker: Asker::AntiEntropy, slot, peer, number: cx.next_request_id() },
            cell,
            began_ms: cx.now.mono_ms,
            absence: None,
            awaited: 0,
            queued_groups: Vec::new(),
            queued_slots: VecDeque::new(),
            active: BTreeMap::new(),
        }
    }

    /// A session that only awaits roots needs no ticks.
    pub(super) fn needs_ticks(&self) -> bool {
        self.awaited == 0 || !self.queued_slots.is_empty() || !self.active.is_empty()
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.awaited > 0 || self.active.values().any(|comparison| comparison.fetch.is_waiting())
    }

    /// Asks about the cell.
    pub(super) fn ask(&mut self, question: Question, cx: &mut Context<'_>) {
        self.awaited += 1;
        Questions::ask(self.id, question, 0, cx);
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
        self.awaited -= 1;
        self.queued_groups = (0..GROUPS as u8).filter(|at| differs[usize::from(*at)]).collect();
        &self.queued_groups
    }

    /// Queues the slots of a group whose roots differ.
    pub(super) fn compare_roots(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        theirs: &[u128],
        findings: &mut SessionFindings,
        cx: &Context<'_>,
    ) {
        let peer = self.id.peer;
        self.awaited -= 1;
        for (at, slot) in slots.enumerate() {
            if cx.withholds(slot) {
                findings.note_lacking(peer, slot);
            } else if theirs.get(at) == Some(&cx.root(slot)) && cx.storage().sums(slot).is_some() {
                findings.note_equal(peer, slot);
            } else {
                findings.note_lacking(peer, slot);
                findings.differing.entry((peer, slot)).or_insert(cx.now.mono_ms);
                findings.counts.slots_differed += 1;
                self.queued_slots.push_back(slot);
            }
        }
    }

    /// Asks the next questions. Returns whether the session has finished.
    pub(super) fn advance(&mut self, findings: &mut SessionFindings, cx: &mut Context<'_>) -> bool {
        let (peer, is_near) = (self.id.peer, cx.is_near(self.id.peer));
        let mut advance = |slot: Slot, comparison: &mut SlotComparison, cx: &mut Context<'_>| {
            match comparison.advance(self.absence.clone(), cx) {
                Progress::Complete if comparison.has_listed => _ = findings.lacking.remove(&(peer, slot)),
                Progress::Complete => findings.note_equal(peer, slot),
                Progress::Failed(Declined::Busy) => {}
                Progress::Failed(_) => _ = findings.differing.remove(&(peer, slot)),
                _ => return true,
            }
            false
        };
        self.active.retain(|slot, comparison| advance(*slot, comparison, cx));
        while self.active.len() < if is_near { EXCHANGE_WINDOW.get() } else { EXCHANGE_FAR_WINDOW.get() }
            && Questions::admit(self.id, cx).is_ok()
            && let Some(slot) = self.queued_slots.pop_front()
        {
            let waits = || Trees::awaits_ranges(slot, cx) || cx.is_being_copied(slot) && !cx.owns(slot);
            if self.absence.is_some() || !waits() {
                let mut comparison = SlotComparison::new(slot, peer, cx);
                if advance(slot, &mut comparison, cx) {
                    self.active.insert(slot, comparison);
                }
            }
        }
        let is_idle = |it: &Session| it.awaited == 0 && it.active.is_empty() && it.queued_slots.is_empty();
        while (is_idle(self) || !is_near)
            && Questions::admit(self.id, cx).is_ok()
            && let Some(group) = self.queued_groups.pop()
        {
            self.ask(Question::Slots(group), cx);
        }
        is_idle(self) && self.queued_groups.is_empty()
    }
}
