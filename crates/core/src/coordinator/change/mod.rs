//! Changes: one server computes the new value of a key from the old one, and a majority of the owners decides on it (rules
//! R30 to R38). This is CASPaxos (Rystsov, 2018) with a rule that makes it safe beside plain writes.
//!
//! 1. *Prepare*: the proposer asks the owners for a promise and for what they have of the key.
//! 2. *Accept*: it applies the change, and proposes the result as a write that nobody reads yet.
//! 3. When a majority has accepted it, the write is decided. From then on it is like any other write of this server: all
//!    owners get it. The client is answered when as many as its level requires have it, or mostly at once (rule R36).
//!
//! Changes of one key wait for each other. Those that have come meanwhile are applied one after another in one proposal.
//! The first of them *leads* the batch, and the others *ride* with it. A batch stays together until it has an outcome.
//!
//! With `rmw = available` there are no votes: see `alone`.
//!
//! | file | owns |
//! |---|---|
//! | `proposer` | which server proposes |
//! | `alone` | changes that one owner applies without asking the others |
//! | `hot` | changes that need no prepare, and deletes that need no vote |
//! | `prepare`, `accept`, `decided` | the three steps |
//! | `retry` | what follows a round that has failed, a new layout, or the deadline |
//! | `attempts` | whether a proposal without a majority has taken effect all the same |
//! | `wanted` | what clients want to be done with a key, and what they are told |

mod accept;
mod alone;
mod attempts;
mod decided;
mod hot;
mod prepare;
mod proposer;
mod retry;
mod wanted;

pub(super) use proposer::{needs_proposer, proposer, reaches_majority};
pub(crate) use wanted::Said;

use super::{
    Coordinator, deadline_ms,
    operation::{Operation, OperationKind, Origin},
};
use crate::{
    bug::Bug,
    config::Rmw,
    ids::{Lsn, MemberNumber},
    limits::SETTLE_MS,
    message::{Lines, OpId, Vote},
    replica::Context,
    request::{Basis, Level, Op, Outcome, Rejected, Request},
    slot::Slot,
    task::{Members, Proposal},
    version::{Record, Write},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    vec::Vec,
};
use attempts::Attempts;
use bytes::Bytes;
use hot::Held;
use wanted::Wanted;

/// The changes of a shard, by key.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// In the order in which they came. The first one is under way.
    keys: BTreeMap<Bytes, VecDeque<OpId>>,
    /// Changes that have set [`ChangeOp::retry_ms`].
    timers: Vec<OpId>,
    /// The highest ballot that this server has used, without the part that counts proposals.
    highest: u64,
    /// How many changes have arrived.
    arrivals: u64,
    held: Held,
}

/// A change under way.
#[derive(Debug)]
pub(crate) struct ChangeOp {
    wanted: Wanted,
    /// The level that the client has asked for. That of the operation is at least a strict majority.
    asked: Level,
    /// Its number among [`Changes::arrivals`].
    arrival: u64,
    stage: Stage,
    /// The changes that ride with this one, from its first proposal on.
    riders: Option<Vec<OpId>>,
    attempts: Attempts,
    /// The highest slot lines that owners have reported.
    lines: Lines,
    /// The highest ballot with which an owner has refused a round.
    preempted: u64,
    /// Rounds that have failed.
    failures: u8,
    /// When the next round begins, in monotonic milliseconds.
    retry_ms: Option<u64>,
    /// A proposal that this server has withdrawn would be back after a crash, until the log has this position.
    withdrawn: Lsn,
}

#[derive(Debug)]
enum Stage {
    /// This server looks up its record, to apply the change alone.
    Alone,
    /// This server looks up its record, to go on without a prepare.
    Hot,
    /// An earlier change of the key is under way.
    Waits,
    /// The first change of the key has taken this one into its batch.
    Rides,
    /// A round has failed. The next one begins after a pause.
    Backoff,
    Prepare(Box<Prepare>),
    Accept(Box<Accept>),
}

/// The first step.
#[derive(Debug)]
struct Prepare {
    number: u64,
    /// The slot lines under which the owners answer.
    lines: Lines,
    /// Changes up to this arrival were here before the owners were asked.
    arrivals: u64,
    outstanding: Members,
    promised: Members,
    /// What the owners have, joined.
    base: Record,
    /// The digest of the first record. All others have been the same.
    same: Option<u128>,
    /// The accepted proposal with the highest number.
    accepted: Option<Arc<Write>>,
}

/// What a proposal is computed from.
#[derive(Debug)]
struct Base {
    record: Record,
    lines: Lines,
    /// A majority has reported its records after all changes of the batch had arrived (rule R37).
    is_current: bool,
    /// Proposals of the batch under the same promise, this one included.
    tries: u8,
}

/// The second step.
#[derive(Debug)]
struct Accept {
    proposal: Proposal,
    base: Base,
    /// The changes in it, in order, with their answers. The first one is that of this operation.
    said: Vec<(OpId, Said)>,
    /// Whether the changes would take effect by this proposal. Otherwise it repeats what is there.
    applies: bool,
    outstanding: Members,
    accepted: Members,
    /// Owners that have accepted it or may have.
    holders: Members,
    /// Owners that have refused it with their records, which `base` has joined.
    uncovered: Members,
    /// The promise is lost, or `base` was read before a collection. The next round must be a prepare.
    needs_prepare: bool,
}

impl ChangeOp {
    fn new(wanted: Wanted, asked: Level, arrival: u64, stage: Stage) -> Box<ChangeOp> {
        Box::new(ChangeOp {
            wanted,
            asked,
            arrival,
            stage,
            riders: None,
            attempts: Attempts::default(),
            lines: Lines::default(),
            preempted: 0,
            failures: 0,
            retry_ms: None,
            withdrawn: Lsn(0),
        })
    }

    /// Whether it waits for an answer of this member.
    pub(super) fn waits_for(&self, member: MemberNumber) -> bool {
        self.round().is_some_and(|(_, outstanding)| outstanding.contains(&member))
    }

    /// The number of the present round, and who has not answered it.
    fn round(&self) -> Option<(u64, &Members)> {
        match &self.stage {
            Stage::Alone | Stage::Hot | Stage::Waits | Stage::Rides | Stage::Backoff => None,
            Stage::Prepare(prepare) => Some((prepare.number, &prepare.outstanding)),
            Stage::Accept(accept) => Some((accept.proposal.write.dot.counter, &accept.outstanding)),
        }
    }
}

impl Coordinator {
    /// Begins a change, or lets the proposer of its key carry it out.
    pub(super) fn begin_change(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: Request,
        cx: &mut Context<'_>,
    ) {
        let first_hand = matches!(origin, Origin::Client(_));
        let takes_all = cx.config.bug.is(Bug::ChangedAnywhere) && cx.owns(slot);
        if first_hand && !takes_all && proposer(&request, slot, &Members::new(), cx) != Some(cx.config.me) {
            return self.forward(origin, slot, request, cx);
        }
        if !cx.owns(slot) || cx.withholds(slot) {
            return self.answer_origin(origin, Outcome::Rejected(Rejected::NotReady), cx);
        }
        self.propose_here(origin, slot, request, cx);
    }

    /// Begins a change with this server as its proposer, which need not be an owner.
    pub(super) fn propose_here(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: Request,
        cx: &mut Context<'_>,
    ) {
        if cx.config.rmw == Rmw::Available && !matches!(origin, Origin::Nobody) {
            return self.begin_alone(origin, slot, request, cx);
        }
        let level = proposer::level(request.level, slot, cx);
        let wanted = match request.op {
            Op::Delete { basis: Basis::Plain } => {
                Wanted::Delete { at: cx.clock.read(cx.now), strict: request.level.strict }
            }
            op => Wanted::of(op).expect("only changes have a proposer"),
        };
        // A delete may need no majority, which the record shows.
        if !matches!(wanted, Wanted::Delete { strict: false, .. })
            && let Err(reason) = reaches_majority(slot, level, cx)
        {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        self.changes.arrivals += 1;
        let change = ChangeOp::new(wanted, request.level, self.changes.arrivals, Stage::Waits);
        let op = self.operations.insert(Operation {
            origin,
            key: request.key.clone(),
            slot,
            level,
            required: cx.needed(slot, level.need),
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            deadline_ms: deadline_ms(request.timeout_ms, cx.now.mono_ms),
            kind: OperationKind::Change(change),
        });
        let line = self.changes.keys.entry(request.key).or_default();
        line.push_back(op);
        if line.len() == 1 {
            self.start_change(op, cx);
        }
    }

    /// Has a key decided again, because an accepted proposal has no proposer any more.
    pub(crate) fn settle(&mut self, slot: Slot, key: Bytes, cx: &mut Context<'_>) {
        // With a full table of operations too: requests may wait for the proposal. Their number limits these.
        if !self.changes.keys.contains_key(&key) && cx.owns(slot) && self.operations.has_spare_room() {
            let op = Op::Rmw { change: Bytes::new() };
            let request = Request { key, op, level: Level::MAJORITY, timeout_ms: SETTLE_MS };
            self.begin_change(Origin::Nobody, slot, request, cx);
        }
    }

    /// An owner has answered a proposer, or certainly has not got the question: that counts as [`Vote::Refused`].
    pub(crate) fn voted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        vote: Vote,
        cx: &mut Context<'_>,
    ) {
        let Some(change) = self.change(op) else { return };
        if change.round().is_some_and(|round| round.0 == number) {
            self.round_answered(op, from, Some(vote), cx);
        } else if vote != Vote::Accepted && !cx.config.bug.is(Bug::RefusalLeavesDoubt) {
            change.attempts.refused(number, from);
        }
    }

    /// `None`: the owner may have got the question of the present round, but no answer will come.
    pub(super) fn round_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Option<Vote>,
        cx: &mut Context<'_>,
    ) {
        match self.change(op).filter(|change| change.waits_for(from)).map(|change| &change.stage) {
            Some(Stage::Prepare(_)) => self.prepare_answered(op, from, vote.unwrap_or(Vote::Refused), cx),
            Some(_) => self.accept_answered(op, from, vote, cx),
            None => {}
        }
    }

    /// Another server has sent a write. If it is a proposal or decided, it may be computed from a proposal of this server.
    pub(crate) fn saw_proposal(&mut self, write: &Write) {
        if !write.dot.actor.decides() {
            return;
        }
        let leader = self.changes.keys.get(&write.key).and_then(|line| line.front().copied());
        if let Some(change) = leader.and_then(|op| self.change(op)).filter(|change| change.riders.is_some()) {
            change.attempts.note(write.dot, &write.ctx, write.cmark);
        }
    }

    /// The change of an operation, if it is one.
    fn change(&mut self, op: OpId) -> Option<&mut ChangeOp> {
        match &mut self.operations.get_as_it_is(op)?.kind {
            OperationKind::Change(change) => Some(change),
            _ => None,
        }
    }

    /// Begins the next change of a key.
    pub(crate) fn next_change(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        if let Some(&next) = self.changes.keys.get(key).and_then(|line| line.front())
            && self.change(next).is_some_and(|change| matches!(change.stage, Stage::Waits))
        {
            self.start_change(next, cx);
        }
    }

    /// Removes a change from the line of its key.
    fn leave_line(&mut self, key: &Bytes, op: OpId) {
        let Some(line) = self.changes.keys.get_mut(key) else { return };
        if let Some(at) = line.iter().position(|other| *other == op) {
            line.remove(at);
        }
        if line.is_empty() {
            self.changes.keys.remove(key);
        }
    }

    /// A decided write has ended before it entered this server's record: the next change of the key begins.
    pub(super) fn ended_before_entering(&mut self, key: &Bytes, said: &[(OpId, Said)], cx: &mut Context<'_>) {
        said.iter().for_each(|(change, _)| self.leave_line(key, *change));
        self.next_change(key, cx);
    }
}
