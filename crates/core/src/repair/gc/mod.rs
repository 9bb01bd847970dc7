//! Garbage collection (rules R7 and R8): removes deleted and expired records from the disk without letting deleted
//! values come back.
//!
//! A **GC round** raises the GC watermark W of a slot to a time f. One of the owners is the coordinator. It asks every
//! server that may hold hints how old its hints are, has all owners refuse unknown writes up to f, fetches the records
//! of each owner, and has each owner fetch the union. When all owners have the union on disk, W rises to f. A record is
//! **collectable** when all its versions expire and its bucket of the digest tree ends at or below W: no older write
//! that the record must suppress can then arrive.
//!
//! | file | owns |
//! |---|---|
//! | `due` | which slots need a round, and which owner coordinates it |
//! | `round` | the coordinator of a round |
//! | `participant` | the other owners of a round |
//! | `fetch` | fetching the records that a peer has and this server lacks |
//! | `collect` | collecting records |
//! | `candidates` | keys whose records become collectable soon |
//! | `free` | freeing expired values while their records wait |
//! | `flushes` | rounds and sweeps after the flush of a namespace |
//! | `stats` | counters, and the members that block GC |
//!
//! W never exceeds the write fence g. Anything unexpected voids the whole round: a restart, a new incarnation, a new layout, a
//! missing reply. A void round only has to be repeated. Clocks decide how soon a record is collected, never whether
//! that is safe. Slots with nothing to collect cause no messages, so an idle cluster is silent.
//!
//! Rounds are in memory only, and a restart voids them. Write fences and GC watermarks are durable,
//! in the slot metadata.

mod candidates;
mod collect;
mod due;
mod fetch;
mod flushes;
mod free;
mod participant;
mod round;
mod stats;

pub use stats::GcStats;

use crate::{
    base::ids::MemberNumber,
    limits::ROUND_STEPS,
    local::{hints::Hints, replica::Context},
    protocol::message::{Body, RoundStep},
    protocol::task::Members,
    records::slot::Slot,
    repair::pull::Fetch,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use candidates::Candidates;
use collect::Sweep;
use fetch::FetchRound;
use participant::Participation;
use round::Round;
use stats::GcBacklog;

/// The GC rounds and collections of a shard.
#[derive(Debug, Default)]
pub(crate) struct GarbageCollector {
    /// Rounds that this server coordinates.
    rounds: BTreeMap<Slot, Round>,
    /// Rounds of other coordinators in which this server takes part.
    participations: BTreeMap<Slot, Participation>,
    /// The first few are under way. Bounded by the number of rounds and participations.
    fetches: VecDeque<(Fetch, FetchRound)>,
    /// Steps to send with the next tick. Steps for slots of one cell share a message.
    outgoing: BTreeMap<(MemberNumber, u16), Vec<(Slot, RoundStep)>>,
    /// Until when a slot backs off after a failed round, in monotonic milliseconds.
    backoffs: BTreeMap<Slot, u64>,
    /// The members that block each slot whose rounds this server coordinates.
    blockers: BTreeMap<Slot, Members>,
    candidates: Candidates,
    freeing: free::Freeing,
    /// Slots whose candidates are being removed.
    collecting: BTreeSet<Slot>,
    sweeps: BTreeMap<Slot, Sweep>,
    /// How many records sweeps may read before the next tick.
    budget: i64,
    /// When each swept slot may be swept again, in monotonic milliseconds.
    sweep_backoffs: BTreeMap<Slot, u64>,
    /// Where the next tick continues its scan over the slots.
    scan_from: usize,
    /// When the flushes are checked next, in monotonic milliseconds.
    flushes_from_ms: u64,
    counters: GcStats,
    backlog: GcBacklog,
}

impl GarbageCollector {
    /// Whether something is being collected.
    pub(crate) fn has_work(&self) -> bool {
        let rounds = !self.rounds.is_empty() || !self.participations.is_empty() || !self.outgoing.is_empty();
        let reads = !self.fetches.is_empty() || !self.sweeps.is_empty();
        rounds || reads || !self.collecting.is_empty() || self.freeing.has_work()
    }

    /// The layout has changed: drops the rounds, fetches and candidates of the old layout.
    pub(crate) fn forget(&mut self) {
        self.counters.rounds_void += self.rounds.len() as u64;
        self.rounds.clear();
        self.participations.clear();
        self.fetches.clear();
        self.outgoing.clear();
        self.backoffs.clear();
        self.blockers.clear();
        self.candidates.clear();
        self.collecting.clear();
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, hints: &mut Hints, cx: &mut Context<'_>) {
        if cx.config.gc {
            self.check_flushes(hints, cx);
            self.scan_slots(hints, cx);
            self.advance_sweeps(cx);
        }
        self.rounds_tick(cx);
        self.expire_participations(cx);
        self.fetches_tick(cx);
        for ((to, _), steps) in core::mem::take(&mut self.outgoing) {
            self.send_steps(to, steps, cx);
        }
    }

    fn send_steps(&mut self, to: MemberNumber, steps: Vec<(Slot, RoundStep)>, cx: &mut Context<'_>) {
        // The queue is empty if `queue_step` has just sent it as a full message.
        let Some(&(slot, _)) = steps.first() else { return };
        self.counters.frames += 1;
        cx.send(to, Some(slot), 0, Body::Rounds(steps));
    }

    /// Queues a step for the next tick. A full message is sent immediately.
    fn queue_step(&mut self, to: MemberNumber, slot: Slot, step: RoundStep, cx: &mut Context<'_>) {
        let steps = self.outgoing.entry((to, slot.cell())).or_default();
        steps.push((slot, step));
        if steps.len() >= ROUND_STEPS.get() {
            let steps = core::mem::take(steps);
            self.send_steps(to, steps, cx);
        }
    }

    /// Handles steps that another server has sent under the current layout.
    pub(crate) fn arrived(
        &mut self,
        from: MemberNumber,
        about: Slot,
        steps: Vec<(Slot, RoundStep)>,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) {
        for (slot, step) in steps {
            // Slots of other cells may belong to another shard.
            if slot.cell() == about.cell() && !slot.keeps_hints() {
                self.step_arrived(from, slot, step, hints, cx);
            }
        }
    }

    fn step_arrived(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        step: RoundStep,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) {
        match step {
            RoundStep::Ask { round } => {
                self.floor_asked(from, slot, round, cx);
                if cx.layout_record.holders(slot).contains(&from) {
                    let (incarnation, floor) = (cx.actor().incarnation, hints.floor(slot, cx));
                    self.queue_step(from, slot, RoundStep::Floor { round, incarnation, floor }, cx);
                }
            }
            RoundStep::Floor { round, incarnation, floor } => {
                self.floor_answered(from, slot, round, incarnation, floor, cx);
            }
            RoundStep::Pull { round, upto, watermark, incarnations } => {
                self.pull_asked(from, slot, round, (upto, watermark), &incarnations, cx);
            }
            RoundStep::Pulled { round, incarnation, watermarks, root } => {
                self.pull_answered(from, slot, round, incarnation, watermarks, root, cx);
            }
            RoundStep::Push { round, watermarks, root } => {
                self.push_asked(from, slot, round, watermarks, root, cx)
            }
            RoundStep::Confirm { round, incarnation } => self.confirmed(from, slot, round, incarnation, cx),
            RoundStep::Void { round } => {
                if !self.leave_round(from, slot, round) {
                    self.round_refused(from, slot, round, cx);
                }
            }
            RoundStep::Fact { watermarks } => {
                if cx.holds(slot) && cx.is_complete(slot) {
                    cx.raise_watermarks(slot, watermarks);
                }
            }
        }
    }
}
