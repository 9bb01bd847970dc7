//! The initiator of exchanges. It has one session at a time, with one peer. A round covers all peers and cells, and
//! then the next round begins. Slots that are known to be behind go first, with each of their owners.
//!
//! With an owner in another data centre, round trips take most of the time, so a session compares many groups and slots
//! concurrently (`window`). The limit on received bytes is the same as with near owners.

use super::{
    AntiEntropy, GROUPS,
    responder::groups,
    shared_slots::{SharedSlots, group},
    slot::SlotComparison,
    stats::AntiEntropyStats,
    window::Window,
};
use crate::{
    hints::Hints,
    ids::{Epoch, MemberNumber},
    limits::{
        EXCHANGE_BUSY_PAUSE_MS, EXCHANGE_CHANGES_A_MS, EXCHANGE_DEBT_TICKS, EXCHANGE_FAR_DEBT_BYTES,
        EXCHANGE_GROUP, EXCHANGE_HINTED_TICKS, EXCHANGE_PAUSE_MS, EXCHANGE_QUIET, EXCHANGE_SAVED_BYTES,
        EXCHANGE_SERVING_TICKS, EXCHANGE_TICK_BYTES, EXCHANGE_TIMEOUT_MS,
    },
    message::{Body, Exchange},
    replica::Context,
    slot::Slot,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};

/// An exchange with one peer that is under way.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: u64,
    pub(super) peer: MemberNumber,
    /// `None`: the session is about urgent slots, of any cell.
    cell: Option<u16>,
    /// When the session began. It finds all differences that existed then.
    began_ms: u64,
    /// When the session last made progress.
    pub(super) progress_ms: u64,
    /// The reply to [`Exchange::Roots`] is outstanding.
    awaits_groups: bool,
    /// Groups that differ and whose roots are not requested yet.
    groups: Vec<u8>,
    /// Groups whose roots are requested and outstanding.
    asked: Vec<u8>,
    pub(super) window: Window,
    pub(super) slots: VecDeque<Slot>,
    pub(super) active: BTreeMap<Slot, SlotComparison>,
}

/// The side of anti-entropy that starts exchanges: schedule, byte budget and known differences.
#[derive(Debug, Default)]
pub(crate) struct Initiator {
    pub(super) session: Option<Session>,
    /// For each other owner and each cell of this shard, the slots that both servers own.
    pub(super) shared_slots: BTreeMap<(MemberNumber, u16), SharedSlots>,
    /// The epoch of the layout from which `shared_slots` was computed.
    pub(super) shared_epoch: Epoch,
    /// The peers and cells still to compare in this round, used as a stack.
    round: Vec<(MemberNumber, u16)>,
    next_ms: u64,
    /// How many comparisons in a row have found no difference, while no record changed.
    quiet: u64,
    random: u64,
    /// Bytes that may be received before the next tick.
    budget: usize,
    /// Bytes that were received beyond the budget. Later refills are reduced by this amount.
    debt: usize,
    /// Ticks since the last refill of the budget.
    ticks: u32,
    pub(super) now_ms: u64,
    /// Slots that are compared first.
    pub(super) urgent: BTreeSet<(MemberNumber, Slot)>,
    /// Slots that are known to differ from a peer's copy, and since when.
    pub(super) known_diffs: BTreeMap<(MemberNumber, Slot), u64>,
    /// When the last comparison of a cell with an owner ended.
    pub(super) ended: BTreeMap<(MemberNumber, u16), u64>,
    /// When the last finished comparison of a cell with a peer began.
    pub(super) compared: BTreeMap<(MemberNumber, u16), u64>,
    /// Slots in which a peer may have records that this server lacks, and when the copies were last
    /// known to be in sync.
    pub(super) lacking: BTreeMap<(MemberNumber, Slot), u64>,
    /// When slots without known sums were last compared key by key.
    pub(super) full_scans: BTreeMap<(MemberNumber, Slot), u64>,
    pub(super) stats: AntiEntropyStats,
}

impl Initiator {
    /// The seed decides the order of owners and cells.
    pub(crate) fn new(seed: u64) -> Initiator {
        Initiator { random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1, ..Initiator::default() }
    }

    /// Whether a session needs ticks, or an urgent one is due. A session that only awaits roots needs none.
    pub(crate) fn is_asking(&self) -> bool {
        let only_waits = |session: &Session| {
            let waits = session.awaits_groups || !session.asked.is_empty();
            waits && session.slots.is_empty() && session.active.is_empty()
        };
        self.session.as_ref().is_some_and(|session| !only_waits(session)) || !self.urgent.is_empty()
    }

    /// Copies may differ from now on, so the next comparison begins soon.
    pub(crate) fn expect_differences(&mut self) {
        self.quiet = 0;
        self.next_ms = self.next_ms.min(self.now_ms + EXCHANGE_PAUSE_MS);
    }

    /// The base pause before the next comparison, in milliseconds. It grows with each round that finds no difference.
    fn pause_ms(&self) -> u64 {
        let rounds = self.quiet / (self.shared_slots.len() as u64).max(1);
        EXCHANGE_PAUSE_MS * (1 + rounds).min(EXCHANGE_QUIET)
    }

    /// The layout has changed, so all comparisons start again.
    pub(crate) fn forget(&mut self) {
        self.expect_differences();
        self.session = None;
        self.round.clear();
        self.urgent.clear();
        self.known_diffs.clear();
        self.ended.clear();
        self.compared.clear();
        self.lacking.clear();
        self.full_scans.clear();
    }

    /// Xorshift (Marsaglia 2003).
    fn random(&mut self, below: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % below.max(1) as u64) as usize
    }

    /// Orders all pairs of peer and cell for a round. Near peers come first, so that no record crosses data centres if
    /// a near peer has it. Within each of the two groups, every cell is compared once before any is compared twice, so
    /// that a server that was down catches up soon.
    fn begin_round(&mut self, is_near: impl Fn(MemberNumber) -> bool) {
        let asked = self.shared_slots.iter().filter(|(_, shared)| !shared.asked.is_empty());
        let mut left: Vec<(MemberNumber, u16)> = asked.map(|(&with, _)| with).collect();
        let mut times = BTreeMap::<(bool, u16), usize>::new();
        let mut order = Vec::with_capacity(left.len());
        while !left.is_empty() {
            let at = self.random(left.len());
            let (peer, cell) = left.swap_remove(at);
            let time = times.entry((is_near(peer), cell)).or_default();
            *time += 1;
            order.push((!is_near(peer), *time, (peer, cell)));
        }
        order.sort_by_key(|(is_far, time, _)| (*is_far, *time));
        self.round = order.into_iter().rev().map(|(.., with)| with).collect();
    }

    /// Called on each tick. Refills the budget every `ticks` ticks. Rare, large refills cause fewer disk syncs for
    /// clients to wait behind.
    fn refill(&mut self, ticks: u32) {
        self.ticks += 1;
        if self.ticks < ticks {
            return;
        }
        self.ticks = 0;
        let owed = self.debt.min(EXCHANGE_TICK_BYTES.get());
        self.debt -= owed;
        let max = (EXCHANGE_SAVED_BYTES.get() / ticks as usize).max(EXCHANGE_TICK_BYTES.get());
        self.budget = (self.budget + EXCHANGE_TICK_BYTES.get() - owed).min(max);
    }

    fn spend(&mut self, bytes: usize) {
        let paid = self.budget.min(bytes);
        self.budget -= paid;
        self.debt = (self.debt + bytes - paid).min(EXCHANGE_DEBT_TICKS * EXCHANGE_TICK_BYTES.get());
    }

    /// The session with this id, if it is still under way. Resets the session's timeout.
    pub(super) fn session(&mut self, id: u64) -> Option<&mut Session> {
        let now_ms = self.now_ms;
        let session = self.session.as_mut().filter(|session| session.id == id)?;
        session.progress_ms = now_ms;
        Some(session)
    }
}

impl AntiEntropy {
    /// The copy of a slot is known to be behind. It is compared with each other owner before all other slots.
    pub(crate) fn slot_behind(&mut self, slot: Slot, cx: &Context<'_>) {
        let own = slot.cell() % cx.config.shards == cx.config.shard;
        // A rebuild fetches the missed writes anyway.
        if slot.keeps_hints() || !cx.holds(slot) || !own || cx.is_partial(slot) {
            return;
        }
        self.initiator.expect_differences();
        self.initiator.urgent.extend(cx.other_owners(slot).into_iter().map(|owner| (owner, slot)));
    }

    /// Time passed: continues the session, or begins the next one if it is due.
    pub(crate) fn tick(&mut self, hints: &Hints, cx: &mut Context<'_>) {
        self.initiator.now_ms = cx.now.mono_ms;
        self.update_shared_slots(cx);
        let now_ms = cx.now.mono_ms;
        let ticks = match (cx.load.serving, hints.is_throttling()) {
            (false, _) => 1,
            (true, false) => EXCHANGE_SERVING_TICKS,
            (true, true) => EXCHANGE_HINTED_TICKS,
        };
        let initiator = &mut self.initiator;
        initiator.refill(ticks);
        if let Some(session) = &initiator.session {
            let is_late =
                now_ms > session.progress_ms + EXCHANGE_TIMEOUT_MS && cx.may_fetch_from(session.peer);
            if is_late || !cx.liveness.is_live(session.peer) {
                self.abort_session(cx);
            } else {
                self.advance_session(cx);
            }
        } else if cx.config.anti_entropy && now_ms >= initiator.next_ms {
            // While many records are written or hints are delivered, slots differ because writes are under way.
            // Comparing them all would be useless work.
            let changes = cx.take_changes();
            if changes > 0 {
                initiator.quiet = 0;
            }
            let more_ms = match initiator.urgent.is_empty() && hints.are_moving(cx.liveness) {
                true => EXCHANGE_BUSY_PAUSE_MS,
                false => changes / EXCHANGE_CHANGES_A_MS,
            };
            initiator.next_ms = now_ms + (initiator.pause_ms() + more_ms).min(EXCHANGE_BUSY_PAUSE_MS);
            self.begin_exchange(cx);
        }
    }

    fn begin_exchange(&mut self, cx: &mut Context<'_>) {
        let live = |&&(peer, _): &&(MemberNumber, Slot)| cx.liveness.is_live(peer);
        if let Some(&(peer, _)) = self.initiator.urgent.iter().find(live) {
            let of = |&&(other, _): &&(MemberNumber, Slot)| other == peer;
            let slots = self.initiator.urgent.iter().filter(of).take(EXCHANGE_GROUP);
            let slots: VecDeque<Slot> = slots.map(|&(_, slot)| slot).collect();
            slots.iter().for_each(|&slot| {
                self.initiator.urgent.remove(&(peer, slot));
            });
            self.new_session(peer, None, slots, cx);
            return self.advance_session(cx);
        }
        if self.initiator.round.is_empty() {
            self.initiator.begin_round(|peer| cx.is_near(peer));
        }
        while let Some((peer, cell)) = self.initiator.round.pop() {
            if !cx.liveness.is_live(peer) {
                continue;
            }
            let id = self.new_session(peer, Some(cell), VecDeque::new(), cx);
            let asked = self.shared_with(cell, peer).asked;
            let root = groups(asked, cell, cx).into_iter().fold(0u128, u128::wrapping_add);
            return self.send_request(peer, Slot::new(cell), Exchange::Roots { session: id, root }, cx);
        }
    }

    fn new_session(
        &mut self,
        peer: MemberNumber,
        cell: Option<u16>,
        slots: VecDeque<Slot>,
        cx: &mut Context<'_>,
    ) -> u64 {
        let id = cx.next_request_id();
        self.initiator.session = Some(Session {
            id,
            peer,
            cell,
            began_ms: cx.now.mono_ms,
            progress_ms: cx.now.mono_ms,
            awaits_groups: cell.is_some(),
            groups: Vec::new(),
            asked: Vec::new(),
            window: Window::new(cx.is_near(peer)),
            slots,
            active: BTreeMap::new(),
        });
        id
    }

    pub(super) fn send_request(
        &mut self,
        peer: MemberNumber,
        slot: Option<Slot>,
        ask: Exchange,
        cx: &mut Context<'_>,
    ) {
        self.initiator.stats.sent_bytes += ask.bytes() as u64;
        cx.send(peer, slot, 0, Body::Exchange(ask));
    }

    /// Narrows the window if replies overdraw the budget: too many requests are in flight for their size.
    fn narrow_if_overdrawn(&mut self) {
        if let Some(session) =
            self.initiator.session.as_mut().filter(|_| self.initiator.debt > EXCHANGE_FAR_DEBT_BYTES.get())
        {
            session.window.narrow();
        }
    }

    /// Aborts an unfinished session. A later round repeats the comparison.
    fn abort_session(&mut self, cx: &mut Context<'_>) {
        if self.initiator.session.take().is_some() {
            self.initiator.stats.given_up += 1;
            self.initiator.next_ms = cx.now.mono_ms + EXCHANGE_PAUSE_MS;
        }
    }

    /// A peer cannot be reached.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        if self.initiator.session.as_ref().is_some_and(|session| session.peer == peer) {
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
        self.initiator.now_ms = cx.now.mono_ms;
        let Some(session) = self.initiator.session(answer.session()) else { return };
        if session.peer != from {
            return;
        }
        let cell = session.cell;
        let bytes = answer.bytes();
        self.initiator.stats.bytes += bytes as u64;
        self.initiator.spend(bytes);
        self.narrow_if_overdrawn();
        cx.fetched(from, bytes);
        let of_slot =
            answer.is_listing() || matches!(answer, Exchange::SlotSums { .. } | Exchange::Records { .. });
        if let Some(slot) = slot.filter(|&slot| of_slot && cx.withholds(slot)) {
            // The local copy was damaged after the request was sent.
            self.end_slot(slot);
            return self.advance_session(cx);
        }
        match (answer, slot, cell) {
            (Exchange::Groups { groups, .. }, _, Some(cell)) => self.groups_differ(from, cell, &groups, cx),
            (Exchange::SlotRoots { group, roots, .. }, _, Some(cell)) => {
                self.slots_differ(from, cell, group, &roots, cx);
            }
            (Exchange::SlotSums { watermarks, sums, .. }, Some(slot), _) => {
                self.sums_answered(from, slot, watermarks, sums, cx);
            }
            (answer, Some(slot), _) if of_slot => {
                self.fetch_answered(slot, answer, cx);
            }
            (Exchange::Incomplete { .. }, Some(slot), _) => {
                self.initiator.known_diffs.remove(&(from, slot));
                self.end_slot(slot);
            }
            (Exchange::Busy { .. }, Some(slot), _) if !cx.is_near(from) => self.requeue_slot(slot),
            _ => return self.abort_session(cx),
        }
        self.advance_session(cx);
    }

    fn groups_differ(&mut self, peer: MemberNumber, cell: u16, theirs: &[u128], cx: &Context<'_>) {
        let mut differ = [false; GROUPS];
        if !theirs.is_empty() {
            let own = groups(self.shared_with(cell, peer).asked, cell, cx);
            differ = core::array::from_fn(|at| theirs.get(at) != Some(&own[at]));
        }
        let shared_slots = self.shared_with(cell, peer).asked;
        let unknown = |slot: &Slot| shared_slots.contains(*slot) && !cx.has_sums(*slot);
        for slot in cx.special_slots_of(cell).filter(unknown) {
            differ[usize::from(group(slot))] = true;
        }
        let differ: Vec<u8> = (0..GROUPS as u8).filter(|at| differ[usize::from(*at)]).collect();
        let may_differ = |&(owner, slot): &(MemberNumber, Slot), _: &mut u64| {
            owner != peer || slot.cell() != cell || differ.contains(&group(slot))
        };
        self.initiator.known_diffs.retain(may_differ);
        self.initiator.lacking.retain(may_differ);
        self.initiator.quiet = if differ.is_empty() { self.initiator.quiet + 1 } else { 0 };
        if let Some(session) = &mut self.initiator.session {
            session.awaits_groups = false;
            session.groups = differ;
        }
    }

    fn slots_differ(&mut self, peer: MemberNumber, cell: u16, of: u8, theirs: &[u128], cx: &Context<'_>) {
        let slots = self.shared_with(cell, peer).asked.of_group(cell, of);
        if let Some(session) = &mut self.initiator.session {
            session.asked.retain(|group| *group != of);
        }
        let mut differ = VecDeque::new();
        let compared_ms = self.initiator.compared.get(&(peer, cell)).copied().unwrap_or(0);
        for (at, slot) in slots.enumerate() {
            if cx.withholds(slot) {
                self.initiator.lacking.entry((peer, slot)).or_insert(compared_ms);
                continue;
            }
            let same = theirs.get(at) == Some(&cx.root(slot)) && cx.sums(slot).is_some();
            if same {
                self.initiator.known_diffs.remove(&(peer, slot));
                self.initiator.lacking.remove(&(peer, slot));
            } else {
                self.initiator.lacking.entry((peer, slot)).or_insert(compared_ms);
                self.initiator.known_diffs.entry((peer, slot)).or_insert(cx.now.mono_ms);
                differ.push_back(slot);
            }
        }
        self.initiator.stats.slots_differed += differ.len() as u64;
        if let Some(session) = &mut self.initiator.session {
            session.slots.append(&mut differ);
        }
    }

    /// Sends the next requests, as far as the budget allows.
    pub(super) fn advance_session(&mut self, cx: &mut Context<'_>) {
        while self.initiator.budget > 0
            && let Some(session) = &mut self.initiator.session
            && cx.may_fetch_from(session.peer)
        {
            let waits = !session.active.is_empty() || !session.asked.is_empty() || session.awaits_groups;
            if session.active.len() < session.window.slots
                && let Some(slot) = session.slots.pop_front()
            {
                self.begin_slot(slot, cx);
            } else if (!waits || !cx.is_near(session.peer))
                && let (Some(group), Some(cell)) = (session.groups.pop(), session.cell)
            {
                session.asked.push(group);
                let (id, peer) = (session.id, session.peer);
                self.send_request(peer, Slot::new(cell), Exchange::Slots { session: id, group }, cx);
            } else if waits {
                return self.advance_slots(cx);
            } else {
                return self.end_session(cx);
            }
        }
    }

    fn end_session(&mut self, cx: &Context<'_>) {
        let session = self.initiator.session.take().expect("only a running session ends");
        self.initiator.stats.sessions += 1;
        self.initiator.next_ms = cx.now.mono_ms + self.initiator.pause_ms();
        if let Some(cell) = session.cell {
            self.initiator.ended.insert((session.peer, cell), cx.now.mono_ms);
            self.initiator.compared.insert((session.peer, cell), session.began_ms);
        }
    }
}
