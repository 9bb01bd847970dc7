//! Read-modify-write requests, how they are applied to a record, and their results.

use crate::{
    bug::Bug,
    changes::change::{Changed, Channel, Effect, Entry, KeyHistory, Target, Unavailable, View},
    limits::RETRY_MS,
    local::replica::Context,
    protocol::message::OpId,
    protocol::outbox::Action,
    protocol::request::{Basis, Op, Outcome, Rejected, Reply, RmwAnswer, WriteAnswer},
    records::version::{
        Kind, Payload, Record, Repeated, Retries, RetryOutcome, RetryStatus, RetryToken, Token, Version,
        Write,
    },
    requests::expiry::{has_outrun_clock, verdict},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec, vec::Vec};
use bytes::Bytes;
use core::cell::Cell;

/// What a read-modify-write does.
#[derive(Clone, Debug)]
pub(crate) enum RmwRequest {
    /// An encoded operation for `config.apply`. Empty: the value is unchanged, and is only decided again. The reply is that of `Expire`.
    Apply(Bytes),
    /// The payload replaces all values, if the token covers them.
    Replace(Token, Payload),
    /// Like `Apply`, unless a request with this retry token has already taken effect.
    Once(RetryToken, Bytes),
    /// `DEL`, with the time at which it reached the proposer.
    Delete { at: Hlc, strict: bool },
    /// `SET`, or without a value `DEL`, in a namespace. It is always decided in a batch.
    Put(Option<Entry>),
    /// In a namespace: deletes the key if it has expired, and tells whether it exists (rule R76). It travels as an empty change.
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
            Op::Rmw { change } | Op::Await { change } => Some(RmwRequest::Apply(change)),
            Op::Once { token, change } => Some(RmwRequest::Once(token, change)),
            Op::Set { basis: Basis::Checked(token), value, expires_ms } => {
                Some(RmwRequest::Replace(token, Payload::Value { bytes: value, expires_ms, typed: false }))
            }
            Op::Delete { basis: Basis::Checked(token) } => Some(RmwRequest::Replace(token, Payload::Delete)),
            _ => None,
        }
    }

    /// Whether `other` may follow this request in the same proposal. The client of a checked write must learn exactly what the write
    /// replaced, and a delete has its own rank among plain writes.
    pub(crate) fn groups_with(&self, other: &RmwRequest) -> bool {
        match (self, other) {
            (RmwRequest::Apply(_) | RmwRequest::Once(..), RmwRequest::Apply(_) | RmwRequest::Once(..)) => {
                true
            }
            (RmwRequest::Delete { strict, .. }, RmwRequest::Delete { strict: other, .. }) => strict == other,
            _ => false,
        }
    }

    /// Whether the request may be decided in a batch.
    pub(crate) fn may_join_batch(&self) -> bool {
        matches!(self, RmwRequest::Apply(change) | RmwRequest::Once(_, change) if !change.is_empty())
            || matches!(self, RmwRequest::Put(_) | RmwRequest::Expire)
    }

    /// Whether the request [declares](crate::changes::change::READ_ONLY) that it writes nothing.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self, RmwRequest::Apply(change) if change.first() == Some(&crate::changes::change::READ_ONLY))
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
            RmwRequest::Replace(token, Payload::Delete) => Op::Delete { basis: Basis::Checked(token) },
            RmwRequest::Put(Some(Entry { bytes, expires_ms, .. })) => {
                Op::Set { basis: Basis::Plain, value: bytes, expires_ms }
            }
            RmwRequest::Delete { .. } | RmwRequest::Put(None) => Op::Delete { basis: Basis::Plain },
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
    /// The checked write took effect: through the decided write (`None`), or through this earlier proposal.
    Written(Option<Arc<Write>>),
    /// The key is deleted or overwritten. True if it had a value.
    Deleted(bool),
    /// The same, through this earlier proposal.
    DeletedBy(bool, Arc<Write>),
    /// The checked write had no effect, because its token does not cover all values. The client gets the current values.
    Outdated,
    /// The request has taken effect before, but its answer is not known any more.
    Done,
    /// The request may have taken effect before.
    Unclear,
    /// The request has had no effect, and may be sent again.
    NotApplied,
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

    #[inline(never)]
    fn into_outcome(self, answer: WriteAnswer) -> Option<Outcome> {
        self.result.into_outcome(answer)
    }
}

/// The requests of a group with their results, in order.
pub(crate) type Results = Vec<(OpId, RmwResult)>;

impl RmwResult {
    /// The outcome for the client. `answer` describes the decided write. `None`: the client gets a read instead.
    #[inline]
    pub(crate) fn into_outcome(self, answer: WriteAnswer) -> Option<Outcome> {
        Some(match self {
            RmwResult::Publishing(it) => return it.into_outcome(answer),
            RmwResult::Reply(reply) => Outcome::Changed(RmwAnswer { reply, receipt: answer.receipt }),
            RmwResult::Written(None) | RmwResult::Done => Outcome::Written(answer),
            RmwResult::Written(Some(write)) => {
                Outcome::Written(WriteAnswer { time: write.time, reply: Reply::To(write), ..answer })
            }
            RmwResult::Deleted(existed) => Outcome::Written(WriteAnswer { existed, ..answer }),
            RmwResult::DeletedBy(existed, write) => {
                Outcome::Written(WriteAnswer { time: write.time, reply: Reply::To(write), existed, ..answer })
            }
            RmwResult::Unclear => Outcome::Unknown { required: answer.receipt.required, acked: 0 },
            RmwResult::NotApplied => Outcome::Rejected(Rejected::Overloaded),
            RmwResult::Outdated => return None,
        })
    }

    /// This result, for a request that took effect through `write`, an earlier proposal than the decided one.
    pub(crate) fn by(self, write: &Arc<Write>) -> RmwResult {
        match self {
            RmwResult::Written(None) => RmwResult::Written(Some(Arc::clone(write))),
            RmwResult::Deleted(existed) => RmwResult::DeletedBy(existed, Arc::clone(write)),
            other => other,
        }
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

/// The effect of a group on a key.
#[derive(Debug)]
pub(crate) struct Applied {
    /// The result of each request.
    pub(crate) results: Results,
    /// The value after the last request; `None` if it stays.
    pub(crate) payload: Option<Payload>,
    /// The retry tokens of the key.
    pub(crate) retries: Option<Arc<Retries>>,
    /// One of the retry tokens is new.
    pub(crate) has_new_token: bool,
}

impl Applied {
    fn alone(
        op: OpId,
        results: RmwResult,
        payload: Option<Payload>,
        retries: Option<Arc<Retries>>,
    ) -> Applied {
        Applied { results: vec![(op, results)], payload, retries, has_new_token: false }
    }

    /// Whether there is nothing to write.
    pub(crate) fn changes_nothing(&self) -> bool {
        self.payload.is_none() && !self.has_new_token
    }
}

/// Whether a client with this token has seen every live value.
fn has_seen_all(token: &Token, record: &Record, cx: &Context<'_>) -> bool {
    let mut there = record.versions.iter().filter(|version| !version.expired(cx.now.wall_ms));
    there.all(|version| record.is_covered_by(version, token)) || cx.config.bug.is(Bug::TokenNotCompared)
}

/// A view with only the key of the request, which notes whether it was asked for more.
struct NoOtherKeys<'a> {
    key: &'a Bytes,
    history: &'a dyn Fn() -> KeyHistory,
    needs_batch: Cell<bool>,
}

impl View for NoOtherKeys<'_> {
    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        if key == self.key { Ok((self.history)()) } else { self.get(key).and(Err(Unavailable)) }
    }

    fn subscribers(&self, _: &Channel) -> Result<u32, Unavailable> {
        self.needs_batch.set(true);
        Err(Unavailable)
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.needs_batch.set(true);
        Err(Unavailable)
    }

    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.needs_batch.set(true);
        Err(Unavailable)
    }
}

/// Applies a change to one key. `None`: the change uses other keys, and needs a batch.
#[inline]
pub(crate) fn apply_alone(
    change: &Bytes,
    key: &Bytes,
    old: Option<&Entry>,
    history: &dyn Fn() -> KeyHistory,
    cx: &Context<'_>,
) -> Option<Changed> {
    // Only the queue of a slot bounds the memory of large changes, and gives them time.
    let is_large = |bytes: &Bytes| bytes.len() > crate::limits::SMALL_CHANGE_BYTES;
    // Only batches make notifications.
    if is_large(change) || crate::local::replica::ObservedSlots::include(key, cx) {
        return None;
    }
    let others = NoOtherKeys { key, history, needs_batch: Cell::new(false) };
    let changed = (cx.config.apply)(change, Target { key, old, others: &others }, cx.conditions());
    (!others.needs_batch.get() && changed.others.is_empty() && !is_large(&changed.reply)).then_some(changed)
}

/// Applies requests in order to the record of a key, which was read under this GC watermark. `None`: one of them needs a batch.
pub(crate) fn apply(
    requests: &[(OpId, RmwRequest)],
    (key, base): (&Bytes, &Record),
    watermark: Hlc,
    cx: &Context<'_>,
) -> Option<Applied> {
    apply_each(requests, (key, base), watermark, cx).map(|applied| mark_repeat(applied, base, cx))
}

/// Leaves the value of `base` as it is, and gives the requests these results.
pub(crate) fn repeat(results: Results, base: &Record, cx: &Context<'_>) -> Applied {
    let retries = base.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
    mark_repeat(Applied { results, payload: None, retries, has_new_token: false }, base, cx)
}

fn mark_repeat(mut applied: Applied, base: &Record, cx: &Context<'_>) -> Applied {
    // Clients that watch the key must not mistake a write that repeats the value for a modification.
    let repeated = applied.payload.is_none().then(|| cx.config.bug.spoil_repeated(Repeated::of(base)));
    if repeated != applied.retries.as_ref().and_then(|retries| retries.repeated) {
        Retries::to_change(&mut applied.retries).repeated = repeated;
    }
    applied
}

fn apply_each(
    requests: &[(OpId, RmwRequest)],
    (key, base): (&Bytes, &Record),
    watermark: Hlc,
    cx: &Context<'_>,
) -> Option<Applied> {
    let wall_ms = cx.now.wall_ms;
    let mut value = base.value(wall_ms).filter(|_| !has_outrun_clock(watermark, base, cx));
    let mut retries = base.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
    let (mut changed, mut has_new_token) = (false, false);
    let mut results = Vec::with_capacity(requests.len());
    for (op, request) in requests {
        let change = match request {
            RmwRequest::Apply(change) if change.is_empty() => {
                results.push((*op, RmwResult::Reply(verdict(key, value.is_some()))));
                continue;
            }
            // Owners do not know the writes that stand-ins hold. So at a sloppy level there is always something to delete.
            RmwRequest::Delete { strict, .. } => {
                // An expired value counts as a key until it is deleted or collected.
                changed |= value.is_some() || !strict || !base.versions.is_empty();
                results.push((*op, RmwResult::Deleted(value.take().is_some())));
                continue;
            }
            RmwRequest::Apply(change) => change,
            RmwRequest::Once(token, change) => match look_up_token(retries.as_deref(), *token, watermark) {
                RetryStatus::New => change,
                RetryStatus::Before(ended) => {
                    results.push((*op, ended.into()));
                    continue;
                }
                RetryStatus::Forgotten => {
                    results.push((*op, RmwResult::Unclear));
                    continue;
                }
            },
            // A checked write is never in a group.
            RmwRequest::Replace(token, payload) => {
                return Some(match has_seen_all(token, base, cx) {
                    true => Applied::alone(*op, RmwResult::Written(None), Some(payload.clone()), retries),
                    false => Applied::alone(*op, RmwResult::Outdated, None, retries),
                });
            }
            RmwRequest::Sweep { .. }
            | RmwRequest::Reclaim { .. }
            | RmwRequest::Put(_)
            | RmwRequest::Expire => return None,
        };
        let history = || if changed { KeyHistory::JustWritten } else { KeyHistory::of(base, watermark) };
        let result = apply_alone(change, key, value.as_ref(), &history, cx)?;
        if let RmwRequest::Once(token, _) = request {
            let retries = Retries::to_change(&mut retries);
            let floor = retries.floor;
            retries.note(*token, &result.reply.slice(result.unstored_bytes..), wall_ms);
            if cx.config.bug.is(Bug::RetryFloorStays) {
                retries.floor = floor;
            }
            has_new_token = true;
        }
        results.push((*op, RmwResult::Reply(result.reply)));
        match result.effect {
            Effect::None => continue,
            Effect::Set(new) => value = Some(new),
            Effect::Delete => value = None,
        }
        changed = true;
    }
    // Owners refuse a single proposal whose context lacks their causal versions, so a renewal is a batch (rule R120).
    if changed && value.as_ref().is_some_and(|new| base.is_renewed_by(new, wall_ms)) {
        return None;
    }
    Some(Applied { results, payload: changed.then(|| payload(value)), retries, has_new_token })
}

/// For a group of sloppy deletes: the time before which plain writes lose to the deletes. A strict delete has none: it could report that
/// it found nothing, and still remove a concurrent `SET`.
pub(crate) fn deletes_from(requests: &[(OpId, RmwRequest)]) -> Option<Hlc> {
    requests
        .iter()
        .filter_map(
            |(_, request)| {
                if let RmwRequest::Delete { at, strict: false } = request { Some(*at) } else { None }
            },
        )
        .max()
}

/// Looks up a retry token. A record is collected an hour after the last use of a token, and not before the GC watermark
/// has reached that time.
pub(crate) fn look_up_token(retries: Option<&Retries>, token: RetryToken, watermark: Hlc) -> RetryStatus {
    let is_old = RetryToken::made_ms(token.name) + RETRY_MS <= watermark.wall_ms();
    let is_listed = retries.is_some_and(|retries| retries.remembers(token.name));
    match retries.map_or(RetryStatus::New, |retries| retries.look(token)) {
        RetryStatus::New if is_old && !is_listed => RetryStatus::Forgotten,
        known => known,
    }
}

/// The payload that repeats the value that `GET` returns.
pub(crate) fn present(base: &Record, cx: &Context<'_>) -> Payload {
    payload(base.plain(cx.now.wall_ms).and_then(Version::entry))
}

/// The payload that repeats the plain value, ignoring causal versions.
pub(crate) fn register(base: &Record, cx: &Context<'_>) -> Payload {
    let is_there = |it: &&Version| it.kind == Kind::Register && !it.expired(cx.now.wall_ms);
    payload(base.versions.iter().find(is_there).and_then(Version::entry))
}

fn payload(value: Option<Entry>) -> Payload {
    value.map_or(Payload::Delete, Payload::from)
}
