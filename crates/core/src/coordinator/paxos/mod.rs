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
mod attempts;
mod commit;
mod entry;
mod hot;
mod prepare;
mod request;
mod retry;
mod roles;

pub(crate) use request::{Results, Said};
pub(super) use roles::{needs_proposer, proposer, reaches_majority};

use super::{
    deferred::Early,
    operation::{Operation, OperationKind, Operations, Origin},
};
use crate::{
    bug::Bug,
    ids::{Lsn, MemberNumber},
    message::{Lines, OpId, Vote},
    replica::Context,
    request::Level,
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
use request::Wanted;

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
    said: Results,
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

impl Changes {
    /// Removes a change from the line of its key.
    fn leave_line(&mut self, key: &Bytes, op: OpId) {
        let Some(line) = self.keys.get_mut(key) else { return };
        if let Some(at) = line.iter().position(|other| *other == op) {
            line.remove(at);
        }
        if line.is_empty() {
            self.keys.remove(key);
        }
    }
}

impl Operation {
    /// The state of an operation that is known to be a read-modify-write.
    fn change(&mut self) -> &mut ChangeOp {
        let OperationKind::Change(change) = &mut self.kind else { unreachable!("{IN_FLIGHT}") };
        change
    }
}

/// Why the proposer may rely on finding an operation.
const IN_FLIGHT: &str = "the caller has found the read-modify-write in flight";

/// The Paxos proposer. It borrows only its own state, the operations, and whether missing peers are expected.
pub(crate) struct Proposer<'a> {
    changes: &'a mut Changes,
    operations: &'a mut Operations,
    early: &'a Early,
}

impl Proposer<'_> {
    /// Queues a request behind the others of its key. `asked`: the level of the client.
    fn begin(
        &mut self,
        origin: Origin,
        (slot, key): (Slot, Bytes),
        (wanted, asked): (Wanted, Level),
        timeout_ms: u64,
        cx: &mut Context<'_>,
    ) {
        self.changes.arrivals += 1;
        let kind = OperationKind::Change(ChangeOp::new(wanted, asked, self.changes.arrivals, Stage::Waits));
        let level = roles::level(asked, slot, cx);
        let op =
            self.operations.insert(Operation::new(origin, (slot, key.clone()), level, timeout_ms, kind, cx));
        let line = self.changes.keys.entry(key).or_default();
        line.push_back(op);
        if line.len() == 1 {
            self.start_change(op, cx);
        }
    }

    /// An acceptor has answered the round with this number.
    fn voted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        vote: Vote,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        let change = self.change(op)?;
        if change.round().is_some_and(|round| round.0 == number) {
            return self.round_answered(op, from, Some(vote), cx);
        }
        if vote != Vote::Accepted && !cx.config.bug.is(Bug::RefusalLeavesDoubt) {
            change.attempts.refused(number, from);
        }
        None
    }

    /// `None`: the acceptor may have got the message of the present round, but no answer will come.
    fn round_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Option<Vote>,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        if let Stage::Prepare(_) = self.change(op).filter(|change| change.waits_for(from))?.stage {
            return self.prepare_answered(op, from, vote.unwrap_or(Vote::Refused), cx);
        }
        self.accept_answered(op, from, vote, cx);
        None
    }

    /// An operation that is known to be in flight.
    fn operation(&mut self, op: OpId) -> &mut Operation {
        self.operations.get_as_it_is(op).expect(IN_FLIGHT)
    }

    /// A read-modify-write that is known to be in flight.
    fn look(&self, op: OpId) -> (&Operation, &ChangeOp) {
        let operation = self.operations.look(op).expect(IN_FLIGHT);
        let OperationKind::Change(change) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        (operation, change)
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

    /// A decided write has ended before it entered this server's record: the next change of the key begins.
    pub(in crate::coordinator) fn ended_before_entering(
        &mut self,
        key: &Bytes,
        said: &[(OpId, Said)],
        cx: &mut Context<'_>,
    ) {
        said.iter().for_each(|(change, _)| self.changes.leave_line(key, *change));
        self.next_change(key, cx);
    }
}
