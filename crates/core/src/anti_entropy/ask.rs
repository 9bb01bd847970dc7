//! The asker. It has one session at a time, with one other owner. A round covers all owners and cells, and then the next
//! one begins. Slots that are known to be behind go first, with each of their owners.
//!
//! An owner in another data centre is far away, so a session with it asks about many groups and slots at a time: its time
//! goes into round trips (`window`). What it receives in a second has the same limits as with near owners.

use super::{
    AntiEntropy, GROUPS,
    serve::groups,
    shared_slots::{Shared, group},
    slot::SlotWork,
    stats::ExchangeStats,
    window::Window,
};
use crate::{
    hints::Hints,
    ids::{Epoch, MemberNumber},
    limits::{
        EXCHANGE_BUSY_PAUSE_MS, EXCHANGE_CHANGES_A_MS, EXCHANGE_DEBT_BYTES, EXCHANGE_FAR_DEBT_BYTES,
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

/// A comparison that is under way.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: u64,
    pub(super) peer: MemberNumber,
    /// `None`: the session is about urgent slots, of any cell.
    cell: Option<u16>,
    /// When it began. It finds all differences that existed then.
    began_ms: u64,
    /// When it last made progress.
    pub(super) moved_ms: u64,
    /// It waits for the answer about the sum of all roots.
    awaits_groups: bool,
    /// Groups that differ and were not asked about yet.
    groups: Vec<u8>,
    /// Groups whose roots it waits for.
    asked: Vec<u8>,
    pub(super) window: Window,
    pub(super) slots: VecDeque<Slot>,
    pub(super) active: BTreeMap<Slot, SlotWork>,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Asking {
    pub(super) session: Option<Session>,
    /// For each other owner and each cell of this shard, the slots that both servers own.
    pub(super) common: BTreeMap<(MemberNumber, u16), Shared>,
    /// The epoch of the layout from which `common` was computed.
    pub(super) common_of: Epoch,
    /// What is still to be compared in this round, the last one first.
    round: Vec<(MemberNumber, u16)>,
    next_ms: u64,
    /// How many comparisons in a row have found no difference, while no record changed.
    quiet: u64,
    random: u64,
    /// Bytes that may be received before the next tick.
    budget: usize,
    /// Bytes that were received beyond the budget. They are subtracted from the budget of later ticks.
    debt: usize,
    /// Ticks since the budget was last raised.
    ticks: u32,
    pub(super) now_ms: u64,
    /// Slots that are compared first.
    pub(super) urgent: BTreeSet<(MemberNumber, Slot)>,
    /// Slots that are known to differ from another owner's, and since when.
    pub(super) doubts: BTreeMap<(MemberNumber, Slot), u64>,
    /// When the last comparison of a cell with an owner ended.
    pub(super) ended: BTreeMap<(MemberNumber, u16), u64>,
    /// When that comparison began.
    pub(super) compared: BTreeMap<(MemberNumber, u16), u64>,
    /// Slots of which the other owner may have something that this one lacks, and when that was last known not to be
    /// the case.
    pub(super) lacking: BTreeMap<(MemberNumber, Slot), u64>,
    /// When slots without known sums were last compared key by key.
    pub(super) whole: BTreeMap<(MemberNumber, Slot), u64>,
    pub(super) stats: ExchangeStats,
}

impl Asking {
    /// The seed decides the order of owners and cells.
    pub(crate) fn new(seed: u64) -> Asking {
        Asking { random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1, ..Asking::default() }
    }

    /// Whether a comparison needs ticks, or an urgent one is due. One that only waits for roots goes on when they arrive.
    pub(crate) fn is_asking(&self) -> bool {
        let only_waits = |session: &Session| {
            let waits = session.awaits_groups || !session.asked.is_empty();
            waits && session.slots.is_empty() && session.active.is_empty()
        };
        self.session.as_ref().is_some_and(|session| !only_waits(session)) || !self.urgent.is_empty()
    }

    /// Copies may differ from now on, so the next comparison begins soon.
    pub(crate) fn stir(&mut self) {
        self.quiet = 0;
        self.next_ms = self.next_ms.min(self.now_ms + EXCHANGE_PAUSE_MS);
    }

    /// The pause before the next comparison in milliseconds, if nothing else makes it longer.
    fn pause_ms(&self) -> u64 {
        let rounds = self.quiet / (self.common.len() as u64).max(1);
        EXCHANGE_PAUSE_MS * (1 + rounds).min(EXCHANGE_QUIET)
    }

    /// The layout has changed, so all comparisons start again.
    pub(crate) fn forget(&mut self) {
        self.stir();
        self.session = None;
        self.round.clear();
        self.urgent.clear();
        self.doubts.clear();
        self.ended.clear();
        self.compared.clear();
        self.lacking.clear();
        self.whole.clear();
    }

    /// Xorshift (Marsaglia 2003).
    fn random(&mut self, below: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % below.max(1) as u64) as usize
    }

    /// Decides in which order all owners and cells are compared. First come the near owners, so that nothing crosses from
    /// another data centre that one of them has. Of these, and then of the far ones, each cell is compared with one before
    /// any is with the next, so that a server that was away soon has everything from somebody.
    fn begin_round(&mut self, is_near: impl Fn(MemberNumber) -> bool) {
        let asked = self.common.iter().filter(|(_, shared)| !shared.asked.is_empty());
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

    /// Called with each tick. Raises the budget after this many ticks: rarely, but by much, so that clients wait for
    /// few syncs.
    fn earn(&mut self, ticks: u32) {
        self.ticks += 1;
        if self.ticks < ticks {
            return;
        }
        self.ticks = 0;
        let owed = self.debt.min(EXCHANGE_TICK_BYTES);
        self.debt -= owed;
        let most = (EXCHANGE_SAVED_BYTES / ticks as usize).max(EXCHANGE_TICK_BYTES);
        self.budget = (self.budget + EXCHANGE_TICK_BYTES - owed).min(most);
    }

    fn spend(&mut self, bytes: usize) {
        let paid = self.budget.min(bytes);
        self.budget -= paid;
        self.debt = (self.debt + bytes - paid).min(EXCHANGE_DEBT_BYTES);
    }

    /// The session with this id, if it is still under way. Notes that it makes progress.
    pub(super) fn session(&mut self, id: u64) -> Option<&mut Session> {
        let now_ms = self.now_ms;
        let session = self.session.as_mut().filter(|session| session.id == id)?;
        session.moved_ms = now_ms;
        Some(session)
    }
}

impl AntiEntropy {
    /// The copy of a slot is known to be behind. It is compared with each other owner before all other slots.
    pub(crate) fn slot_behind(&mut self, slot: Slot, cx: &Context<'_>) {
        let own = slot.cell() % cx.config.shards == cx.config.shard;
        // A slot that is being rebuilt gets the missed writes that way.
        if slot.keeps_hints() || !cx.holds(slot) || !own || cx.is_partial(slot) {
            return;
        }
        self.asking.stir();
        self.asking.urgent.extend(cx.other_owners(slot).into_iter().map(|owner| (owner, slot)));
    }

    /// Time passed: continues the session, or begins the next one if it is due.
    pub(crate) fn tick(&mut self, hints: &Hints, cx: &mut Context<'_>) {
        self.asking.now_ms = cx.now.mono_ms;
        self.note_common(cx);
        let now_ms = cx.now.mono_ms;
        let ticks = match (cx.load.serving, hints.takes_many()) {
            (false, _) => 1,
            (true, false) => EXCHANGE_SERVING_TICKS,
            (true, true) => EXCHANGE_HINTED_TICKS,
        };
        let asking = &mut self.asking;
        asking.earn(ticks);
        if let Some(session) = &asking.session {
            let is_late = now_ms > session.moved_ms + EXCHANGE_TIMEOUT_MS && cx.may_fetch_from(session.peer);
            if is_late || !cx.liveness.is_live(session.peer) {
                self.give_up(cx);
            } else {
                self.exchange_on(cx);
            }
        } else if cx.config.exchange && now_ms >= asking.next_ms {
            // While many records are written or hints are delivered, slots differ because writes are under way.
            // Comparing them all would be useless work.
            let changes = cx.take_changes();
            if changes > 0 {
                asking.quiet = 0;
            }
            let more_ms = match asking.urgent.is_empty() && hints.are_moving(cx.liveness) {
                true => EXCHANGE_BUSY_PAUSE_MS,
                false => changes / EXCHANGE_CHANGES_A_MS,
            };
            asking.next_ms = now_ms + (asking.pause_ms() + more_ms).min(EXCHANGE_BUSY_PAUSE_MS);
            self.begin_exchange(cx);
        }
    }

    fn begin_exchange(&mut self, cx: &mut Context<'_>) {
        let live = |&&(peer, _): &&(MemberNumber, Slot)| cx.liveness.is_live(peer);
        if let Some(&(peer, _)) = self.asking.urgent.iter().find(live) {
            let of = |&&(other, _): &&(MemberNumber, Slot)| other == peer;
            let slots = self.asking.urgent.iter().filter(of).take(EXCHANGE_GROUP);
            let slots: VecDeque<Slot> = slots.map(|&(_, slot)| slot).collect();
            slots.iter().for_each(|&slot| {
                self.asking.urgent.remove(&(peer, slot));
            });
            self.new_session(peer, None, slots, cx);
            return self.exchange_on(cx);
        }
        if self.asking.round.is_empty() {
            self.asking.begin_round(|peer| cx.is_near(peer));
        }
        while let Some((peer, cell)) = self.asking.round.pop() {
            if !cx.liveness.is_live(peer) {
                continue;
            }
            let id = self.new_session(peer, Some(cell), VecDeque::new(), cx);
            let asked = self.common(cell, peer).asked;
            let root = groups(asked, cell, cx).into_iter().fold(0u128, u128::wrapping_add);
            return self.say(peer, Slot::new(cell), Exchange::Roots { session: id, root }, cx);
        }
    }

    fn new_session(
        &mut self,
        peer: MemberNumber,
        cell: Option<u16>,
        slots: VecDeque<Slot>,
        cx: &mut Context<'_>,
    ) -> u64 {
        let id = cx.name();
        self.asking.session = Some(Session {
            id,
            peer,
            cell,
            began_ms: cx.now.mono_ms,
            moved_ms: cx.now.mono_ms,
            awaits_groups: cell.is_some(),
            groups: Vec::new(),
            asked: Vec::new(),
            window: Window::new(cx.is_near(peer)),
            slots,
            active: BTreeMap::new(),
        });
        id
    }

    /// Sends a question.
    pub(super) fn say(
        &mut self,
        peer: MemberNumber,
        slot: Option<Slot>,
        ask: Exchange,
        cx: &mut Context<'_>,
    ) {
        self.asking.stats.sent_bytes += ask.bytes() as u64;
        cx.send(peer, slot, 0, Body::Exchange(ask));
    }

    /// With more in debt than near owners leave, the session has too many questions under way for the size of the answers.
    fn narrow_if_late(&mut self) {
        if let Some(session) =
            self.asking.session.as_mut().filter(|_| self.asking.debt > EXCHANGE_FAR_DEBT_BYTES)
        {
            session.window.narrow();
        }
    }

    /// Ends a session that is not finished. A later round asks again.
    fn give_up(&mut self, cx: &mut Context<'_>) {
        if self.asking.session.take().is_some() {
            self.asking.stats.given_up += 1;
            self.asking.next_ms = cx.now.mono_ms + EXCHANGE_PAUSE_MS;
        }
    }

    /// A peer cannot be reached.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        if self.asking.session.as_ref().is_some_and(|session| session.peer == peer) {
            self.give_up(cx);
        }
    }

    /// A peer has answered a question.
    pub(crate) fn answered(
        &mut self,
        from: MemberNumber,
        slot: Option<Slot>,
        answer: Exchange,
        cx: &mut Context<'_>,
    ) {
        self.asking.now_ms = cx.now.mono_ms;
        let Some(session) = self.asking.session(answer.session()) else { return };
        if session.peer != from {
            return;
        }
        let cell = session.cell;
        let bytes = answer.bytes();
        self.asking.stats.bytes += bytes as u64;
        self.asking.spend(bytes);
        self.narrow_if_late();
        cx.fetched(from, bytes);
        let of_slot =
            matches!(answer, Exchange::SlotSums { .. } | Exchange::KeyList { .. } | Exchange::Records { .. });
        if let Some(slot) = slot.filter(|&slot| of_slot && cx.withholds(slot)) {
            // The slot was damaged here after the question was asked.
            self.slot_ended(slot);
            return self.exchange_on(cx);
        }
        match (answer, slot, cell) {
            (Exchange::Groups { groups, .. }, _, Some(cell)) => self.groups_differ(from, cell, &groups, cx),
            (Exchange::SlotRoots { group, roots, .. }, _, Some(cell)) => {
                self.slots_differ(from, cell, group, &roots, cx);
            }
            (Exchange::SlotSums { lines, sums, .. }, Some(slot), _) => {
                self.sums_answered(from, slot, lines, sums, cx);
            }
            (answer @ (Exchange::KeyList { .. } | Exchange::Records { .. }), Some(slot), _) => {
                self.fetch_answered(slot, answer, cx);
            }
            (Exchange::Incomplete { .. }, Some(slot), _) => {
                self.asking.doubts.remove(&(from, slot));
                self.slot_ended(slot);
            }
            (Exchange::Busy { .. }, Some(slot), _) if !cx.is_near(from) => self.slot_put_off(slot),
            _ => return self.give_up(cx),
        }
        self.exchange_on(cx);
    }

    fn groups_differ(&mut self, peer: MemberNumber, cell: u16, theirs: &[u128], cx: &Context<'_>) {
        let mut differ = [false; GROUPS];
        if !theirs.is_empty() {
            let own = groups(self.common(cell, peer).asked, cell, cx);
            differ = core::array::from_fn(|at| theirs.get(at) != Some(&own[at]));
        }
        let common = self.common(cell, peer).asked;
        let unknown = |slot: &Slot| common.contains(*slot) && !cx.has_sums(*slot);
        for slot in cx.special_slots_of(cell).filter(unknown) {
            differ[usize::from(group(slot))] = true;
        }
        let differ: Vec<u8> = (0..GROUPS as u8).filter(|at| differ[usize::from(*at)]).collect();
        let may_differ = |&(owner, slot): &(MemberNumber, Slot), _: &mut u64| {
            owner != peer || slot.cell() != cell || differ.contains(&group(slot))
        };
        self.asking.doubts.retain(may_differ);
        self.asking.lacking.retain(may_differ);
        self.asking.quiet = if differ.is_empty() { self.asking.quiet + 1 } else { 0 };
        if let Some(session) = &mut self.asking.session {
            session.awaits_groups = false;
            session.groups = differ;
        }
    }

    fn slots_differ(&mut self, peer: MemberNumber, cell: u16, of: u8, theirs: &[u128], cx: &Context<'_>) {
        let slots = self.common(cell, peer).asked.of_group(cell, of);
        if let Some(session) = &mut self.asking.session {
            session.asked.retain(|group| *group != of);
        }
        let mut differ = VecDeque::new();
        let compared_ms = self.asking.compared.get(&(peer, cell)).copied().unwrap_or(0);
        for (at, slot) in slots.enumerate() {
            if cx.withholds(slot) {
                self.asking.lacking.entry((peer, slot)).or_insert(compared_ms);
                continue;
            }
            let same = theirs.get(at) == Some(&cx.root(slot)) && cx.sums(slot).is_some();
            if same {
                self.asking.doubts.remove(&(peer, slot));
                self.asking.lacking.remove(&(peer, slot));
            } else {
                self.asking.lacking.entry((peer, slot)).or_insert(compared_ms);
                self.asking.doubts.entry((peer, slot)).or_insert(cx.now.mono_ms);
                differ.push_back(slot);
            }
        }
        self.asking.stats.slots_differed += differ.len() as u64;
        if let Some(session) = &mut self.asking.session {
            session.slots.append(&mut differ);
        }
    }

    /// Asks the next questions, as far as the budget allows.
    pub(super) fn exchange_on(&mut self, cx: &mut Context<'_>) {
        while self.asking.budget > 0
            && let Some(session) = &mut self.asking.session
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
                self.say(peer, Slot::new(cell), Exchange::Slots { session: id, group }, cx);
            } else if waits {
                return self.slots_go_on(cx);
            } else {
                return self.exchange_ended(cx);
            }
        }
    }

    fn exchange_ended(&mut self, cx: &Context<'_>) {
        let Some(session) = self.asking.session.take() else { return };
        self.asking.stats.sessions += 1;
        self.asking.next_ms = cx.now.mono_ms + self.asking.pause_ms();
        if let Some(cell) = session.cell {
            self.asking.ended.insert((session.peer, cell), cx.now.mono_ms);
            self.asking.compared.insert((session.peer, cell), session.began_ms);
        }
    }
}
