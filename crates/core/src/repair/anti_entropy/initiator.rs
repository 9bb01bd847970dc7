//! The initiator of exchanges. It has one session at a time, with one peer. A round covers all peers and cells, and
//! then the next round begins. Slots that are known to be behind go first, with each of their owners.

use super::{
    findings::SessionFindings,
    responder::Responder,
    resync::Resync,
    session::{Session, SessionScope},
    shared_slots::SharedSlotTable,
    stats::AntiEntropyStats,
};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    limits::{
        EXCHANGE_BUSY_PAUSE_MS, EXCHANGE_CHANGES_A_MS, EXCHANGE_GROUP, EXCHANGE_PAUSE_MS, EXCHANGE_QUIET,
        EXCHANGE_TIMEOUT_MS, EXCHANGE_WAIT_MS,
    },
    local::replica::Trees,
    local::replica::transfers,
    local::{
        hints::Hints,
        replica::{Context, Replica},
    },
    protocol::message::Exchange,
    records::{slot::Slot, storage::Refusal},
    repair::fetch::FetchResult,
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};

/// The scheduler is charged so many bytes for a listed key: both owners read its record.
const LISTED_KEY_BYTES: usize = 256;

/// Compares slots with other owners, and answers their requests.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    session: Option<Session>,
    pub(super) responder: Responder,
    pub(super) shared: SharedSlotTable,
    /// The peers and cells still to compare in this round, used as a stack.
    round: Vec<(MemberNumber, u16)>,
    next_ms: u64,
    /// How many comparisons in a row have found no difference, while no record changed.
    quiet: u64,
    random: u64,
    now_ms: u64,
    /// Slots that are compared first.
    urgent: BTreeSet<(MemberNumber, Slot)>,
    findings: SessionFindings,
    resync: Resync,
    /// When the last resync began.
    returned: Hlc,
}

impl AntiEntropy {
    /// The seed decides the order of owners and cells.
    pub(crate) fn new(seed: u64) -> AntiEntropy {
        AntiEntropy { random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1, ..AntiEntropy::default() }
    }

    /// Whether a session needs ticks, or an urgent one is due.
    pub(crate) fn needs_ticks(&self) -> bool {
        self.session.as_ref().is_some_and(Session::needs_ticks)
            || !self.urgent.is_empty()
            || self.resync.needs_ticks()
            || self.responder.needs_ticks()
    }

    /// Copies may differ from now on, so the next comparison begins soon.
    pub(crate) fn expect_differences(&mut self) {
        self.quiet = 0;
        self.next_ms = self.next_ms.min(self.now_ms + EXCHANGE_PAUSE_MS);
    }

    /// The base pause before the next comparison, in milliseconds. It grows with each round that finds no difference.
    fn pause_ms(&self) -> u64 {
        let rounds = self.quiet / (self.shared.pairs().len() as u64).max(1);
        EXCHANGE_PAUSE_MS * (1 + rounds).min(EXCHANGE_QUIET)
    }

    /// The layout has changed, so all comparisons start again.
    pub(crate) fn forget(&mut self) {
        self.expect_differences();
        self.session = None;
        self.round.clear();
        self.urgent.clear();
        self.findings.clear();
        self.resync.forget();
        self.responder.forget();
    }

    /// Xorshift (Marsaglia 2003).
    fn random(&mut self, below: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % below.max(1) as u64) as usize
    }

    /// Orders all pairs of peer and cell for a round. Near peers come first, so that no record crosses data centres if
    /// a near peer has it. In both groups stragglers come last.
    fn begin_round(&mut self, cx: &Context<'_>) {
        let asked = self.shared.pairs().filter(|&(peer, cell)| !self.shared.get(peer, cell).asked.is_empty());
        let pairs = asked.collect();
        self.order_round(pairs, |peer| (!cx.is_near(peer), cx.is_unfit(peer)));
    }

    /// Lower ranks come first. Within a rank, every cell is compared once before any is compared twice, so that a server that was down
    /// catches up soon.
    fn order_round<R: Copy + Ord>(
        &mut self,
        mut left: Vec<(MemberNumber, u16)>,
        rank: impl Fn(MemberNumber) -> R,
    ) {
        let mut times = BTreeMap::<(R, u16), usize>::new();
        let mut order = Vec::with_capacity(left.len());
        while !left.is_empty() {
            let at = self.random(left.len());
            let (peer, cell) = left.swap_remove(at);
            let time = times.entry((rank(peer), cell)).or_default();
            *time += 1;
            order.push((rank(peer), *time, (peer, cell)));
        }
        order.small_sort_by_key(|(rank, time, _)| (*rank, *time));
        self.round = order.into_iter().rev().map(|(.., pair)| pair).collect();
    }

    /// The copy of a slot is known to be behind. It is compared with each other owner before all other slots.
    pub(crate) fn slot_behind(&mut self, slot: Slot, cx: &Context<'_>) {
        // A rebuild fetches the missed writes anyway.
        if slot.keeps_hints() || !cx.holds(slot) || !cx.config.is_in_shard(slot) || cx.is_partial(slot) {
            return;
        }
        self.expect_differences();
        self.urgent.extend(cx.other_owners(slot).into_iter().map(|owner| (owner, slot)));
    }

    /// Fetches the records that were written since this time, as after an absence.
    pub(crate) fn begin_resync(&mut self, since: Hlc, cx: &Context<'_>) {
        self.resync.begin_since(since);
        self.start_over(cx);
    }

    pub(crate) fn is_resyncing(&self) -> bool {
        self.resync.is_running()
    }

    /// A resync begins.
    fn start_over(&mut self, cx: &Context<'_>) {
        (self.session, self.next_ms, self.quiet) = (None, cx.now.mono_ms, 0);
        self.returned = cx.clock.read(cx.now);
        self.findings.forget_full_scans();
        self.round.clear();
    }

    /// Time passed: continues the session, or begins the next one if it is due.
    pub(crate) fn tick(&mut self, hints: &Hints, cx: &mut Context<'_>) {
        self.responder.read_newer_pages(cx);
        self.now_ms = cx.now.mono_ms;
        self.shared.update(cx);
        let now_ms = cx.now.mono_ms;
        if self.resync.tick(cx) {
            self.start_over(cx);
        }
        if let Some(session) = &self.session {
            let is_late =
                now_ms > session.progress_ms + EXCHANGE_TIMEOUT_MS && cx.may_fetch_from(session.peer);
            if is_late || !cx.liveness.is_live(session.peer) {
                self.abort_session(cx);
            } else {
                self.advance_session(cx);
            }
        } else if self.resync.is_running() && now_ms >= self.next_ms {
            self.next_ms = now_ms + EXCHANGE_PAUSE_MS;
            self.begin_exchange(cx);
        } else if now_ms >= self.next_ms {
            // While many records are written or hints are delivered, slots differ because writes are under way.
            // Comparing them all would be useless work.
            let changes = Trees::take_changes(cx);
            if changes > 0 || !cx.replica.backlog.stalled.is_empty() {
                self.quiet = 0;
            }
            let more_ms = match self.urgent.is_empty() && hints.is_delivering(cx.liveness) {
                true => EXCHANGE_BUSY_PAUSE_MS,
                false => changes / EXCHANGE_CHANGES_A_MS,
            };
            self.next_ms = now_ms + (self.pause_ms() + more_ms).min(EXCHANGE_BUSY_PAUSE_MS);
            self.begin_exchange(cx);
        }
    }

    fn begin_exchange(&mut self, cx: &mut Context<'_>) {
        let live = |&&(peer, _): &&(MemberNumber, Slot)| cx.liveness.is_live(peer);
        if !self.resync.is_running()
            && let Some(&(peer, _)) = self.urgent.iter().find(live)
        {
            let is_of_peer = |&&(other, _): &&(MemberNumber, Slot)| other == peer;
            let slots = self.urgent.iter().filter(is_of_peer).take(EXCHANGE_GROUP);
            let slots: VecDeque<Slot> = slots.map(|&(_, slot)| slot).collect();
            for &slot in &slots {
                self.urgent.remove(&(peer, slot));
            }
            self.session = Some(Session::new(peer, SessionScope::Urgent, slots, cx));
            return self.advance_session(cx);
        }
        if self.round.is_empty() {
            self.resync.begin_round(&self.shared, cx);
            self.begin_round(cx);
        }
        while let Some((peer, cell)) = self.round.pop() {
            if !cx.liveness.is_live(peer) {
                continue;
            }
            let mut session = Session::new(peer, SessionScope::Cell(cell), VecDeque::new(), cx);
            session.since = self.resync.since(cell, cx);
            session.returned = self.returned;
            let sums = self.shared.get(peer, cell).asked.group_sums(cell, cx);
            let root = sums.into_iter().fold(0, u128::wrapping_add);
            let request = Exchange::Roots { session: session.id, root };
            session.send(Slot::new(cell), request, &mut self.findings, cx);
            self.session = Some(session);
            return;
        }
    }

    /// Aborts an unfinished session. A later round repeats the comparison.
    fn abort_session(&mut self, cx: &mut Context<'_>) {
        if self.session.take().is_some() {
            self.findings.counts.given_up += 1;
            self.next_ms = cx.now.mono_ms + EXCHANGE_PAUSE_MS;
        }
    }

    /// A peer cannot be reached.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        if self.session.as_ref().is_some_and(|session| session.peer == peer) {
            self.abort_session(cx);
        }
    }

    /// Handles a peer's reply.
    pub(crate) fn answered(
        &mut self,
        from: MemberNumber,
        slot: Option<Slot>,
        answer: Exchange,
        cx: &mut Context<'_>,
    ) {
        self.now_ms = cx.now.mono_ms;
        let Some(session) = self.session.as_mut().filter(|session| session.id == answer.session()) else {
            return;
        };
        session.progress_ms = self.now_ms;
        if session.peer != from {
            return;
        }
        self.resync.note_answer(cx);
        let (findings, bytes) = (&mut self.findings, answer.bytes());
        findings.counts.bytes += bytes as u64;
        let listed = match &answer {
            Exchange::KeyList { keys, .. } | Exchange::RangeList { keys, .. } => keys.len(),
            _ => 0,
        };
        transfers::charge(bytes + listed * LISTED_KEY_BYTES, cx);
        if !transfers::may_step(cx) {
            // Too many requests are in flight for the size of their replies.
            session.window.narrow();
        }
        cx.fetched(from, bytes);
        let is_for_fetch = answer.is_listing()
            || matches!(
                answer,
                Exchange::SlotSums { .. } | Exchange::Records { .. } | Exchange::NewerRecords { .. }
            );
        match (answer, slot, session.scope) {
            (Exchange::Groups { groups, .. }, _, SessionScope::Cell(cell)) => {
                let differing = session.compare_groups(cell, self.shared.get(from, cell).asked, &groups, cx);
                findings.note_equal_except(from, cell, differing);
                self.quiet = if differing.is_empty() { self.quiet + 1 } else { 0 };
            }
            (Exchange::SlotRoots { group, roots, .. }, _, SessionScope::Cell(cell)) => {
                let slots = self.shared.get(from, cell).asked.of_group(cell, group);
                session.compare_roots(group, slots, &roots, findings, cx);
            }
            (answer, Some(slot), _) if is_for_fetch => session.slot_answered(slot, answer, findings, cx),
            (Exchange::Incomplete { .. }, Some(slot), _) => {
                findings.note_refused(from, slot);
                session.end_slot(slot);
            }
            (Exchange::Busy { .. }, Some(slot), _) => {
                findings.note_busy(from, slot);
                if !session.requeue_slot(slot, cx.is_near(from)) {
                    return self.abort_session(cx);
                }
            }
            _ => return self.abort_session(cx),
        }
        self.advance_session(cx);
    }

    /// Whether a session fetches the writes of an absence for a slot that has already left the backlog.
    pub(super) fn counts_new_records(&self, id: u64, slot: Slot, cx: &Context<'_>) -> bool {
        !cx.replica.backlog.has(slot)
            && self.session.as_ref().is_some_and(|it| it.id == id && it.fetches_absence(slot))
    }

    /// Such a fetch has changed a record.
    pub(super) fn note_new_record(&mut self, slot: Slot, cx: &mut Context<'_>) {
        if let Some(session) = &mut self.session {
            session.note_new_record(slot, cx);
        }
    }

    /// A task of a fetch has ended. Records that rule R5 refuses are fetched by a later exchange.
    pub(super) fn task_ended(&mut self, id: u64, slot: Slot, result: FetchResult, cx: &mut Context<'_>) {
        self.findings.counts.records_fetched += u64::from(result == FetchResult::Joined);
        let Some(session) = self.session.as_mut().filter(|session| session.id == id) else { return };
        session.progress_ms = self.now_ms;
        if session.task_ended(slot, result) {
            self.advance_session(cx);
        }
    }

    /// Sends the next requests if the budget allows it, and ends a session that has finished.
    fn advance_session(&mut self, cx: &mut Context<'_>) {
        let Some(session) = &mut self.session else { return };
        let has_room = transfers::may_step(cx) && cx.storage().admits() != Err(Refusal::Backlog);
        if !has_room && cx.now.mono_ms < session.progress_ms + EXCHANGE_WAIT_MS {
            return;
        }
        let has_finished = session.advance(&mut self.findings, cx);
        if has_finished {
            if let SessionScope::Cell(cell) = session.scope {
                self.findings.compared.insert((session.peer, cell), session.began_ms..cx.now.mono_ms);
                self.resync.note_compared((session.peer, cell), &self.shared, &self.findings, cx);
            }
            self.findings.counts.sessions += 1;
            self.session = None;
            self.next_ms = cx.now.mono_ms + self.pause_ms();
            if self.resync.is_running() && !self.round.is_empty() {
                self.begin_exchange(cx);
            }
        }
    }

    pub(crate) fn stats(&self, replica: &Replica) -> AntiEntropyStats {
        let (slots_counted, trees_repaired, slots_to_count) = replica.counts();
        let stats = self.findings.stats(&self.shared, self.now_ms);
        AntiEntropyStats {
            sent_bytes: stats.sent_bytes + self.responder.sent_bytes,
            slots_counted,
            trees_repaired,
            mismatches: replica.audits.mismatches() as u64,
            slots_waiting: self.urgent.len() as u64 + slots_to_count,
            ..stats
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_covers_all_cells_early_and_asks_a_straggler_last() {
        let (mut initiator, straggler) = (AntiEntropy::new(1), MemberNumber(2));
        let pairs = (1..=3).flat_map(|peer| (0..8).map(move |cell| (MemberNumber(peer), cell)));
        initiator.order_round(pairs.collect(), |peer| peer == straggler);
        let order = Vec::from_iter(initiator.round.into_iter().rev());
        assert_eq!(BTreeSet::from_iter(order[..8].iter().map(|(_, cell)| cell)).len(), 8);
        assert_eq!(order.iter().position(|(peer, _)| *peer == straggler), Some(16));
    }
}
