//! The initiator of exchanges. It has one session at a time, with one peer. A round covers all peers and cells, and
//! then the next round begins. Slots that are known to be behind go first, with each of their owners.

use super::{
    findings::SessionFindings, resync::Resync, session::Session, shared_slots::SharedSlotTable,
    stats::AntiEntropyStats,
};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    limits::{
        EXCHANGE_BUSY_PAUSE_MS, EXCHANGE_CHANGES_A_MS, EXCHANGE_GROUP, EXCHANGE_KEYS, EXCHANGE_PAUSE_MS,
        EXCHANGE_QUIET,
    },
    local::hints::Hints,
    local::replica::{Context, Current, Replica, Trees},
    protocol::message::{Answer, Question},
    protocol::task::{FetchId, FetchTask},
    records::{slot::Slot, storage::LoadError},
    repair::pull::{Fetch, FetchResult, Fetches},
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

/// Compares slots with other owners, and answers their requests.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    session: Option<Session>,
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
        self.round.clear();
    }

    /// Time passed: continues the session, or begins the next one if it is due.
    pub(crate) fn tick(&mut self, hints: &Hints, cx: &mut Context<'_>) {
        self.now_ms = cx.now.mono_ms;
        self.shared.update(cx);
        let now_ms = cx.now.mono_ms;
        if self.resync.tick(cx) {
            self.start_over(cx);
        }
        if let Some(session) = &self.session {
            // On a narrow link the next answer may take long.
            if session
                .active
                .values()
                .any(|comparison| comparison.is_by_time() && comparison.fetch.is_waiting())
            {
                self.resync.note_answer(cx);
            }
            self.advance_session(cx);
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
            let mut session = Session::new(peer, None, cx);
            session.queued_slots.extend(slots.map(|&(_, slot)| slot));
            for &slot in &session.queued_slots {
                self.urgent.remove(&(peer, slot));
            }
            self.session = Some(session);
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
            let mut session = Session::new(peer, Some(cell), cx);
            session.absence = self.resync.since(cell, cx).map(|since| since..self.returned);
            let sums = self.shared.get(peer, cell).asked.group_sums(cell, cx);
            session.ask(Question::Roots(sums.into_iter().fold(0, u128::wrapping_add)), cx);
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

    /// Asks the next questions, and ends a session that has finished.
    fn advance_session(&mut self, cx: &mut Context<'_>) {
        let Some(session) = &mut self.session else { return };
        let peer = session.id.peer;
        if !cx.liveness.is_live(peer) {
            // A narrow link may make the peer seem silent while its answers are on their way.
            if !session.is_waiting() {
                self.abort_session(cx);
            }
        } else if session.advance(&mut self.findings, cx) {
            if let Some(cell) = session.cell {
                self.findings.compared.insert((peer, cell), session.began_ms..cx.now.mono_ms);
                self.resync.note_compared((peer, cell), &self.shared, &self.findings, cx);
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
            sent_bytes: replica.questions.sent_bytes,
            slots_counted,
            trees_repaired,
            mismatches: replica.audits.mismatches() as u64,
            slots_waiting: self.urgent.len() as u64 + slots_to_count,
            ..stats
        }
    }
}

impl Fetches for AntiEntropy {
    fn fetch(&mut self, id: FetchId) -> Option<&mut Fetch> {
        Some(&mut self.session.as_mut()?.active.get_mut(&id.slot)?.fetch).filter(|fetch| fetch.id == id)
    }

    fn go_on(&mut self, _: FetchId, cx: &mut Context<'_>) {
        self.advance_session(cx);
    }

    fn answered(&mut self, id: FetchId, answer: Answer, cx: &mut Context<'_>) {
        self.now_ms = cx.now.mono_ms;
        if !matches!(answer, Answer::Declined(_)) {
            self.resync.note_answer(cx);
        }
        let (findings, cell) = (&mut self.findings, id.slot.cell());
        findings.counts.bytes += answer.bytes() as u64;
        if let Answer::Page(page) = &answer {
            findings.counts.keys_listed += page.digests.len() as u64;
            let sizes = page.records.iter().map(|(key, record)| (key.len() + record.len()) as u64);
            findings.counts.record_bytes += sizes.sum::<u64>();
        }
        match (self.session.as_mut().filter(|session| session.id == id), answer) {
            (Some(session), Answer::Groups(groups)) => {
                let differing =
                    session.compare_groups(cell, self.shared.get(id.peer, cell).asked, &groups, cx);
                findings.note_equal_except(id.peer, cell, differing);
                self.quiet = if differing.is_empty() { self.quiet + 1 } else { 0 };
            }
            (Some(session), Answer::Roots { group, roots }) => {
                let slots = self.shared.get(id.peer, cell).asked.of_group(cell, group);
                session.compare_roots(slots, &roots, findings, cx);
            }
            (Some(_), _) => return self.abort_session(cx),
            (None, answer) => _ = self.fetch(id).map(|fetch| fetch.take_answer(answer, cx)),
        }
        self.advance_session(cx);
    }

    fn run(
        &mut self,
        id: FetchId,
        task: FetchTask,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let comparison = self.session.as_mut().and_then(|session| session.active.get_mut(&id.slot));
        let Some(comparison) = comparison.filter(|comparison| comparison.fetch.id == id) else { return };
        let seems_current =
            comparison.is_by_time() && comparison.times.spans > 0 && !cx.replica.backlog.has(id.slot);
        let (root, is_join) = (seems_current.then(|| cx.root(id.slot)), matches!(task, FetchTask::Join(..)));
        let result = task.run(id, current, cx);
        self.findings.counts.records_fetched +=
            u64::from(is_join && matches!(result, FetchResult::Stored(_)));
        // A root of 0 may be unknown.
        if root.is_some_and(|root| root == 0 || root != cx.root(id.slot)) {
            comparison.new_records += 1;
            // So many writes of the absence are new: the slot was compared with an owner that was away too.
            if comparison.new_records > EXCHANGE_KEYS.get().div_ceil(4) {
                cx.replica.backlog.insert(id.slot);
            }
        }
        self.task_ended(id, result, cx);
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
