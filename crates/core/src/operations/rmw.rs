//! A read-modify-write in flight: its request and its result. The protocol is in `consensus`.

use crate::{
    local::replica::Context,
    protocol::message::OpId,
    protocol::outbox::Action,
    protocol::request::{Basis, Level, Op, Outcome, Receipt, Rejected, Reply, RmwAnswer, WriteAnswer},
    records::version::{Entry, Payload, RetryOutcome, RetryToken, Token, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// A read-modify-write in flight.
#[derive(Debug)]
pub(crate) struct RmwOp {
    pub(crate) request: RmwRequest,
    /// The level that the client requested. The operation's own level is at least a strict majority.
    pub(crate) client_level: Level,
    /// A batch with the request may take effect.
    pub(crate) is_proposed: bool,
    /// The request only reads, and another owner is the proposer. It never joins a queue here.
    pub(crate) spares_proposer: bool,
    /// The request has waited at a lock.
    pub(crate) has_met_lock: bool,
}

impl RmwOp {
    /// Why the request is refused at its deadline.
    pub(crate) fn late_reason(&self) -> Rejected {
        if self.has_met_lock { Rejected::Locked } else { Rejected::Overloaded }
    }

    pub(crate) fn new(request: RmwRequest, client_level: Level) -> Box<RmwOp> {
        Box::new(RmwOp {
            request,
            client_level,
            is_proposed: false,
            spares_proposer: false,
            has_met_lock: false,
        })
    }
}

/// What a read-modify-write does.
#[derive(Clone, Debug)]
pub(crate) enum RmwRequest {
    /// An encoded operation for `config.apply`.
    Apply(Bytes),
    /// The payload replaces all values, if the token covers them.
    Replace(Token, Payload),
    /// Like `Apply`, unless a request with this retry token has already taken effect.
    Once(RetryToken, Bytes),
    /// `DEL` in the sharded keyspace.
    Delete,
    /// `SET`, or without a value `DEL`, in a namespace.
    Put(Option<Entry>),
    /// Deletes the key if it has expired, and tells whether it exists (rule R76). It travels as an empty change.
    Expire,
    /// Deletes these pages and their header, unless the generation has a root (rule R55). Without pages: a step of rule R93.
    Sweep { generation: u64, pages: Arc<[Bytes]> },
    /// Writes tombstones for flushed keys, or notes that the flush with this cutoff has none left (rule R88). It has no client.
    Reclaim { flushed: Arc<[Bytes]>, finished: Option<crate::base::ids::Dot> },
}

impl RmwRequest {
    /// `None` if the operation needs no Paxos.
    pub(crate) fn of(op: Op) -> Option<RmwRequest> {
        match op {
            Op::Rmw { change } if change.is_empty() => Some(RmwRequest::Expire),
            Op::Rmw { change } | Op::Await { change } => Some(RmwRequest::Apply(change)),
            Op::Once { token, change } => Some(RmwRequest::Once(token, change)),
            Op::Set { basis: Basis::Checked(token), value, expires_ms } => {
                Some(RmwRequest::Replace(token, Payload::Value { bytes: value, expires_ms, typed: false }))
            }
            Op::Delete { basis: Basis::Checked(token) } => Some(RmwRequest::Replace(token, Payload::Delete)),
            _ => None,
        }
    }

    /// Whether the request is a change with this first byte, such as [`READ_ONLY`](crate::changes::change::READ_ONLY).
    #[inline]
    pub(crate) fn begins_with(&self, byte: u8) -> bool {
        matches!(self, RmwRequest::Apply(change) if change.first() == Some(&byte))
    }

    /// Whether the request is known to be large before it runs (rule R58).
    pub(crate) fn is_large(&self) -> bool {
        matches!(self, RmwRequest::Apply(change) | RmwRequest::Once(_, change) if change.len() > crate::limits::SMALL_CHANGE_BYTES)
    }

    /// Converts the request back into the client's operation.
    pub(crate) fn into_op(self) -> Op {
        match self {
            RmwRequest::Apply(change) => Op::Rmw { change },
            RmwRequest::Expire | RmwRequest::Reclaim { .. } => Op::Rmw { change: Bytes::new() },
            RmwRequest::Once(token, change) => Op::Once { token, change },
            RmwRequest::Replace(token, Payload::Value { bytes, expires_ms, .. }) => {
                Op::Set { basis: Basis::Checked(token), value: bytes, expires_ms }
            }
            RmwRequest::Replace(token, Payload::Freed { .. } | Payload::Delete) => {
                Op::Delete { basis: Basis::Checked(token) }
            }
            RmwRequest::Put(Some(Entry { bytes, expires_ms, .. })) => {
                Op::Set { basis: Basis::Plain, value: bytes, expires_ms }
            }
            RmwRequest::Delete | RmwRequest::Put(None) => Op::Delete { basis: Basis::Plain },
            RmwRequest::Sweep { pages, .. } => Op::Sweep { pages: crate::changes::pages::numbers_of(&pages) },
        }
    }
}

/// The result of a read-modify-write, for its client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RmwResult {
    /// The reply that `config.apply` has computed.
    Reply(Bytes),
    /// Another result, with the messages of its request.
    Publishing(Box<PublishingResult>),
    /// The key is overwritten or deleted.
    Written {
        /// The key had a value.
        existed: bool,
        /// The write of the batch, from its proposal on. `None` in a namespace, whose clients get no contexts.
        write: Option<Arc<Write>>,
        /// No later request of the batch has changed the key, so the client may know the write.
        is_last: bool,
    },
    /// The checked write had no effect, because its token does not cover all values. The client gets the current values.
    Outdated,
    /// The request has taken effect before, but its answer is not known any more.
    Done,
    /// The request may have taken effect before.
    Unclear,
}

/// See [`Action::Publish`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PublishingResult {
    pub(crate) result: RmwResult,
    pub(crate) namespace: crate::records::key::Namespace,
    pub(crate) messages: Option<Bytes>,
    /// How many keys the request has found expired.
    pub(crate) expired: usize,
}

impl PublishingResult {
    /// The request has taken effect.
    #[inline(never)]
    pub(crate) fn publish(&self, cx: &mut Context<'_>) {
        cx.out.actions.extend(self.messages.clone().map(|it| Action::Publish(self.namespace, it)));
        if self.expired > 0 {
            cx.count_expired(self.namespace, self.expired as u64);
        }
    }
}

/// The requests of a batch with their results, in order.
pub(crate) type Results = Vec<(OpId, RmwResult)>;

impl RmwResult {
    /// The result of a write or delete, before the batch is proposed.
    pub(crate) fn written(existed: bool) -> RmwResult {
        RmwResult::Written { existed, write: None, is_last: true }
    }

    /// The outcome for the client. `None`: the client gets a read instead.
    #[inline]
    pub(crate) fn into_outcome(self, receipt: Receipt) -> Option<Outcome> {
        let (reply, time, existed) = match self {
            RmwResult::Publishing(it) => return it.result.into_outcome(receipt),
            RmwResult::Reply(reply) => return Some(Outcome::Changed(RmwAnswer { reply, receipt })),
            RmwResult::Unclear => return Some(Outcome::Unknown { required: receipt.required, acked: 0 }),
            RmwResult::Outdated => return None,
            RmwResult::Written { existed, write: Some(write), is_last: true } => {
                (Reply::To(Arc::clone(&write)), write.time, existed)
            }
            RmwResult::Written { existed, write: Some(write), is_last: false } => (
                Token { seen: write.ctx.clone(), mark: write.cmark, hi: write.time }.into(),
                write.time,
                existed,
            ),
            RmwResult::Written { existed, write: None, .. } => (Token::EMPTY.into(), Hlc::ZERO, existed),
            RmwResult::Done => (Token::EMPTY.into(), Hlc::ZERO, false),
        };
        Some(Outcome::Written(WriteAnswer { reply, time, existed, receipt }))
    }
}

impl From<RetryOutcome> for RmwResult {
    fn from(ended: RetryOutcome) -> RmwResult {
        match ended {
            RetryOutcome::Replied(answer) => RmwResult::Reply(answer),
            RetryOutcome::Done => RmwResult::Done,
            RetryOutcome::Unclear => RmwResult::Unclear,
        }
    }
}
