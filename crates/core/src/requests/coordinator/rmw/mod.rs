//! The state of a read-modify-write in flight. The protocol is in `paxos`.
//!
//! | file | owns |
//! |---|---|
//! | `request` | read-modify-write requests, and their results |
//! | `attempts` | whether a proposal without a majority has taken effect anyway |

pub(super) mod attempts;
pub(super) mod request;

pub(crate) use request::{Results, RmwResult};

use crate::{
    base::ids::{Lsn, MemberNumber},
    local::replica::Replaced,
    protocol::message::{OpId, Watermarks},
    protocol::request::Level,
    protocol::task::{Members, Proposal},
    records::version::{Record, Write},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use attempts::Attempts;
use bytes::Bytes;
use request::RmwRequest;

/// A read-modify-write in flight.
#[derive(Debug)]
pub(crate) struct RmwOp {
    pub(super) request: RmwRequest,
    /// The level that the client requested. The operation's own level is at least a strict majority.
    pub(super) client_level: Level,
    /// The request's number among all that have arrived.
    pub(super) arrival: u64,
    pub(super) phase: Phase,
    /// The other requests in the group that this request leads. `None` before the first proposal.
    pub(super) followers: Option<Vec<OpId>>,
    /// The request is a recovery whose group has moved to the queue of the slot without it.
    pub(super) is_left_behind: bool,
    /// The request only reads, and another owner is the proposer. It never joins a queue here.
    pub(super) spares_proposer: bool,
    pub(super) attempts: Attempts,
    /// The highest watermarks that owners have reported.
    pub(super) watermarks: Watermarks,
    /// The highest ballot with which an owner has refused a round.
    pub(super) preempted: u64,
    /// Rounds that have failed.
    pub(super) failures: u8,
    /// When the next round begins, in monotonic milliseconds.
    pub(super) retry_ms: Option<u64>,
    /// The log position of the last withdrawal of a proposal. Until it is durable, a crash would bring the proposal back.
    pub(super) withdrawn: Lsn,
}

#[derive(Debug)]
pub(super) enum Phase {
    /// This server looks up its record, to go on without a prepare.
    Lookup,
    /// An earlier request of the key is under way.
    Queued,
    /// The first request of the key has taken this one into its group.
    Grouped,
    /// The request has moved to the queue of its slot.
    InSlotQueue {
        /// A batch with the request may take effect.
        is_proposed: bool,
    },
    /// A round has failed. The next one begins after a pause.
    Backoff,
    Prepare(Box<Prepare>),
    Accept(Box<Accept>),
    /// Never seen after `OperationKind::as_rmw`, which turns it into `Accept` first.
    Fast(FastAccept),
}

/// The prepare phase.
#[derive(Debug)]
pub(super) struct Prepare {
    /// The number in the owners' answers: the ballot, or that of the attached proposal.
    pub(super) number: u64,
    /// The watermarks under which the owners answer.
    pub(super) watermarks: Watermarks,
    /// Requests up to this arrival number arrived before the prepare was sent.
    pub(super) arrivals: u64,
    pub(super) outstanding: Members,
    pub(super) promised: Members,
    /// The join of the owners' records.
    pub(super) base: Record,
    /// The digest of the owners' records, as long as all of them are equal.
    pub(super) same: Option<u128>,
    /// The accepted proposal with the highest number.
    pub(super) accepted: Option<Arc<Write>>,
}

/// What a proposal is computed from.
#[derive(Debug)]
pub(super) struct Base {
    pub(super) record: Record,
    pub(super) watermarks: Watermarks,
    /// A majority has reported its records after all requests of the group had arrived (rule R37).
    pub(super) is_current: bool,
    /// Proposals of the group under the same promise, this one included. An attached one does not count.
    pub(super) tries: u8,
}

/// The accept phase.
#[derive(Debug)]
pub(super) struct Accept {
    pub(super) proposal: Proposal,
    pub(super) base: Base,
    /// The requests in the proposal with their results. The first entry is this operation.
    pub(super) results: Results,
    /// Whether this proposal applies the requests. Otherwise it only repeats the current value.
    pub(super) applies: bool,
    pub(super) outstanding: Members,
    pub(super) accepted: Members,
    /// Owners that have accepted the proposal, or may have.
    pub(super) holders: Members,
    /// Owners that refused because the proposal does not cover their records. These records are joined into `base`.
    pub(super) uncovered: Members,
    /// The promise is lost, or `base` was read under an older GC watermark. The next round must be a prepare.
    pub(super) needs_prepare: bool,
    /// Another owner may not have seen the proposal, because its link was full or down. The commit must bring the write itself: a
    /// proposer there needs every proposal of the chain (rule R39).
    pub(super) is_missed: bool,
    /// `base` is this server's last decision, so the other owners probably have it.
    pub(super) is_hot: bool,
    /// `Some` if the proposal was sent with its prepare.
    pub(super) attachment: Option<Attachment>,
}

impl RmwOp {
    pub(super) fn new(request: RmwRequest, client_level: Level, arrival: u64, phase: Phase) -> Box<RmwOp> {
        Box::new(RmwOp {
            request,
            client_level,
            arrival,
            phase,
            followers: None,
            is_left_behind: false,
            spares_proposer: false,
            attempts: Attempts::default(),
            watermarks: Watermarks::default(),
            preempted: 0,
            failures: 0,
            retry_ms: None,
            withdrawn: Lsn(0),
        })
    }

    /// Whether the request waits for an answer of this member.
    pub(super) fn waits_for(&self, member: MemberNumber) -> bool {
        self.round().is_some_and(|(_, outstanding)| outstanding.contains(&member))
    }

    /// The number of the current round, and the owners that have not answered it.
    pub(super) fn round(&self) -> Option<(u64, &Members)> {
        match &self.phase {
            Phase::Lookup | Phase::Queued | Phase::Grouped | Phase::InSlotQueue { .. } | Phase::Backoff => {
                None
            }
            Phase::Prepare(prepare) => Some((prepare.number, &prepare.outstanding)),
            Phase::Accept(accept) => Some((accept.proposal.write.dot.counter, &accept.outstanding)),
            Phase::Fast(fast) => Some((fast.write.dot.counter, &fast.outstanding)),
        }
    }
}

/// What an accept phase knows of its attached proposal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attachment {
    /// The digest of the record that the proposal was computed from.
    pub(super) digest: u128,
    /// This server's acceptor has been asked for its vote.
    pub(super) has_voted: bool,
}

impl Attachment {
    pub(super) fn new(digest: u128) -> Attachment {
        Attachment { digest, has_voted: false }
    }
}

/// An attached proposal on the fast path.
#[derive(Debug)]
pub(super) struct FastAccept {
    pub(super) op: OpId,
    pub(super) write: Arc<Write>,
    pub(super) result: RmwResult,
    /// The record that the proposal was computed from, in its stored form.
    pub(super) stored: Bytes,
    pub(super) digest: u128,
    pub(super) replaced: Replaced,
    /// The key had a value.
    pub(super) existed: bool,
    pub(super) watermarks: Watermarks,
    /// The owners that have not answered.
    pub(super) outstanding: Members,
    /// The owner that has accepted.
    pub(super) first: Option<MemberNumber>,
}
