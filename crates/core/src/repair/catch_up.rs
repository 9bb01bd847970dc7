//! Catching up: before the old owners of a slot give it up, each new owner fetches what differs from them (rule R25).
//!
//! That happens in the stage `Joint`, in which writes already need a quorum of the new owners. So
//! only older writes can be missing. Each is at a quorum of the old owners, and
//! [`Context::cover_quorums`] tells whether a set of old owners intersects every quorum. If a slot
//! loses owners, the remaining owners catch up as well; rule R25 has the other cases.
//!
//! The roots of 128 slots are compared with one request. Only slots that differ are fetched.
//!
//! A fetch lists keys, which reads the whole slot at both ends. Beside steady writes all slots differ. So a shard with many keys
//! first runs a resync, which brings the writes since its copy began by their time.

use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::{
        CATCH_UP_CHECK_MS, CATCH_UP_FETCHES, CATCH_UP_PATIENCE_MS, CATCH_UP_REST_MS, CATCH_UP_RESYNC_KEYS,
        CELLS, EXCHANGE_GROUP, GRANT_MS,
    },
    local::replica::{Context, Questions, Trees},
    membership::layout_log::Stage,
    protocol::message::{Answer, Asker, Question},
    protocol::task::{FetchId, Members},
    records::slot::Slot,
    repair::{
        anti_entropy::AntiEntropy,
        pull::{Fetch, Fetches, Progress},
    },
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// The slots that one request compares with one old owner: a group of slots of one cell.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Group {
    owner: MemberNumber,
    cell: u16,
    group: u8,
}

impl Group {
    /// The slots of the group that this server holds and the old owner owns, in order.
    fn slots(self, cx: &Context<'_>) -> impl Iterator<Item = Slot> {
        let first = u16::from(self.group) * EXCHANGE_GROUP as u16;
        let places = first..first + EXCHANGE_GROUP as u16;
        let slots = places.filter_map(move |place| Slot::new(self.cell + place * CELLS));
        slots.filter(move |slot| cx.holds(*slot) && cx.layout.owners(*slot).contains(&self.owner))
    }
}

/// The slots of a shard that have not caught up.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// Whether `slots` is computed. A process may start in the middle of a layout change.
    begun: bool,
    /// For each slot that has not caught up: the old owners whose records are all here.
    slots: BTreeMap<Slot, Members>,
    /// Groups that are not compared yet, and the earliest time to compare each, in monotonic milliseconds.
    groups: BTreeMap<Group, u64>,
    /// The open questions about groups, by number.
    asked: BTreeMap<u64, Group>,
    /// Slots that differ from an old owner's, and when they may be fetched.
    differing: BTreeMap<(Slot, MemberNumber), u64>,
    fetches: Vec<Fetch>,
    /// Until when old owners that are out of reach are waited for.
    patient_until_ms: u64,
    /// When it was last checked which slots have caught up.
    checked_ms: u64,
    /// Everything that was fetched is in the log up to here.
    fetched_lsn: Lsn,
    /// Leases that the old owners have granted may last until then, in monotonic milliseconds (rule R115).
    leased_until_ms: u64,
    /// When this process first saw the stage `Copy` of the present change.
    copied_from: Option<Hlc>,
    /// A resync was begun in this stage, and has not ended.
    awaits_resync: bool,
}

impl CatchUp {
    /// A new layout record has taken effect: finds the slots that must catch up.
    pub(crate) fn enter(&mut self, comparer: &mut AntiEntropy, cx: &Context<'_>) {
        let (patient_until_ms, copied_from) = (cx.now.mono_ms + CATCH_UP_PATIENCE_MS, self.copied_from);
        *self = CatchUp { begun: true, patient_until_ms, ..CatchUp::default() };
        if cx.layout_record.stage() == Stage::Copy {
            self.copied_from = copied_from.or(Some(cx.clock.present(cx.now)));
        }
        if cx.layout_record.stage() != Stage::Joint || cx.config.bug.is(Bug::CaughtUpEarly) {
            return;
        }
        let own = Slot::all().filter(|slot| cx.config.is_in_shard(*slot));
        let is_skipped = |slot: &Slot| cx.config.bug.is(Bug::RestNotCaughtUp) && cx.owns(*slot);
        for slot in own.filter(|slot| cx.layout_record.must_fetch(cx.config.me, *slot) && !is_skipped(slot)) {
            self.slots.insert(slot, Members::new());
            let (cell, group) = (slot.cell(), (slot.number() / CELLS / EXCHANGE_GROUP as u16) as u8);
            let groups = cx.other_owners(slot).into_iter().map(|owner| (Group { owner, cell, group }, 0));
            self.groups.extend(groups);
        }
        let copied_keys: u64 =
            self.slots.keys().filter(|slot| !cx.owns(**slot)).map(|slot| cx.storage().live(*slot)).sum();
        if let Some(since) = copied_from
            && copied_keys >= CATCH_UP_RESYNC_KEYS.get()
            && cx.config.anti_entropy
        {
            comparer.begin_resync(since, cx);
            self.awaits_resync = true;
        }
    }

    /// Time passed: compares groups, and fetches slots that differ.
    pub(crate) fn tick(&mut self, comparer: &mut AntiEntropy, cx: &mut Context<'_>) {
        if !self.begun {
            self.enter(comparer, cx);
        }
        if self.slots.is_empty() {
            return;
        }
        let now_ms = cx.now.mono_ms;
        if self.awaits_resync {
            self.awaits_resync = comparer.is_resyncing();
            self.patient_until_ms = now_ms + CATCH_UP_PATIENCE_MS;
            return;
        }
        let live = |owner: MemberNumber| cx.liveness.is_live(owner);
        let due = self.groups.iter().filter(|(group, due_ms)| **due_ms <= now_ms && live(group.owner));
        let free = CATCH_UP_FETCHES.get().saturating_sub(self.asked.len());
        for group in due.map(|(group, _)| *group).take(free).collect::<Vec<_>>() {
            self.groups.remove(&group);
            let (slot, number) = (Slot::new(group.cell).expect("a cell is a slot"), cx.next_request_id());
            self.asked.insert(number, group);
            let id = FetchId { asker: Asker::CatchUp, slot, peer: group.owner, number };
            Questions::ask(id, Question::Slots(group.group), 0, cx);
        }
        let due = self.differing.iter().filter(|((slot, owner), due_ms)| {
            // A copy that is damaged is rebuilt first.
            **due_ms <= now_ms
                && cx.liveness.is_live(*owner)
                && !cx.withholds(*slot)
                && !Trees::awaits_ranges(*slot, cx)
        });
        let free = CATCH_UP_FETCHES.get().saturating_sub(self.fetches.len());
        for (slot, owner) in due.map(|(&pair, _)| pair).take(free).collect::<Vec<_>>() {
            self.differing.remove(&(slot, owner));
            self.fetches.push(Fetch::new(Asker::CatchUp, slot, owner, cx));
        }
        for id in Vec::from_iter(self.fetches.iter().map(|fetch| fetch.id)) {
            self.go_on(id, cx);
        }
        if now_ms >= self.checked_ms + CATCH_UP_CHECK_MS {
            self.checked_ms = now_ms;
            self.remove_caught_up(cx);
        }
    }

    /// An old owner has answered the question about a group.
    fn compare_group(&mut self, group: Group, answer: Answer, cx: &Context<'_>) {
        let Answer::Roots { roots, .. } = answer else {
            self.groups.insert(group, cx.now.mono_ms + CATCH_UP_REST_MS);
            return;
        };
        for (at, slot) in group.slots(cx).enumerate() {
            let Some(done) = self.slots.get_mut(&slot) else { continue };
            let is_comparable = !cx.withholds(slot) && cx.has_sums(slot);
            if is_comparable && roots.get(at) == Some(&cx.root(slot)) {
                done.push(group.owner);
            } else {
                self.differing.insert((slot, group.owner), 0);
            }
        }
    }

    /// Removes the slots that have caught up.
    fn remove_caught_up(&mut self, cx: &mut Context<'_>) {
        let Some((&slot, _)) = self.slots.last_key_value() else { return };
        let is_patient = cx.now.mono_ms < self.patient_until_ms;
        self.slots.retain(|&slot, done| !has_caught_up(slot, done, is_patient, cx));
        if self.slots.is_empty() {
            // This position covers all records that are here now.
            self.fetched_lsn = cx.mark_slot(slot, &cx.slot_meta(slot), false);
            if cx.config.allows_leases && !cx.config.bug.is(Bug::NewOwnersDoNotWait) {
                self.leased_until_ms = cx.now.mono_ms + GRANT_MS;
            }
        }
    }

    /// How many slots have not caught up.
    pub(crate) fn left(&self) -> usize {
        self.slots.len()
    }

    /// Whether all slots have caught up, and that is on disk.
    pub(crate) fn is_over(&self, cx: &Context<'_>) -> bool {
        self.begun
            && self.slots.is_empty()
            && self.leased_until_ms <= cx.now.mono_ms
            && (self.fetched_lsn <= cx.storage().durable() || cx.config.bug.is(Bug::ReadyBeforeSync))
    }
}

impl Fetches for CatchUp {
    fn fetch(&mut self, id: FetchId) -> Option<&mut Fetch> {
        self.fetches.iter_mut().find(|fetch| fetch.id == id)
    }

    fn answered(&mut self, id: FetchId, answer: Answer, cx: &mut Context<'_>) {
        if let Some(group) = self.asked.remove(&id.number) {
            self.compare_group(group, answer, cx);
        } else if self.fetch(id).is_some_and(|fetch| fetch.take_answer(answer, cx)) {
            self.go_on(id, cx);
        }
    }

    fn go_on(&mut self, id: FetchId, cx: &mut Context<'_>) {
        // All keys are compared: without a write fence, a late write can move a key to another sum meanwhile.
        match self.fetch(id).map(|fetch| fetch.advance_listing(Hlc::ZERO, cx)) {
            Some(Progress::Complete) if !cx.withholds(id.slot) => {
                self.slots.get_mut(&id.slot).into_iter().for_each(|done| done.push(id.peer))
            }
            Some(Progress::Complete | Progress::Failed(_)) => {
                self.differing.insert((id.slot, id.peer), cx.now.mono_ms + CATCH_UP_REST_MS);
            }
            _ => return,
        }
        self.fetches.retain(|fetch| fetch.id != id);
    }
}

/// Rule R25: this server has the records of every old owner that is up, and of enough owners to intersect every quorum.
fn has_caught_up(slot: Slot, fetched_from: &[MemberNumber], is_patient: bool, cx: &Context<'_>) -> bool {
    let mut sources = Members::from(fetched_from);
    if cx.owns(slot) {
        sources.push(cx.config.me);
    }
    if cx.config.bug.is(Bug::CaughtUpFromOne) && !sources.is_empty() {
        return true;
    }
    // An owner that loses the slot drops the writes that only it has, so a short outage must not leave it out.
    let leaves = |owner| cx.layout_record.joint_owners(slot).is_some_and(|next| !next.contains(&owner));
    let is_awaited = |owner| is_patient && leaves(owner) && !cx.liveness.is_down(owner);
    let is_missing =
        |owner| (cx.liveness.is_live(owner) || is_awaited(owner)) && !fetched_from.contains(&owner);
    if cx.other_owners(slot).into_iter().any(is_missing) && !cx.config.bug.is(Bug::CaughtUpFromEnough) {
        return false;
    }
    cx.cover_quorums(slot, &sources)
}
