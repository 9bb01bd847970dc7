//! What clients want to be done with the value of a key, what becomes of it, and what they are told.

use crate::{
    bug::Bug,
    change::{Effect, Entry},
    hlc::Hlc,
    limits::RETRY_MS,
    message::OpId,
    replica::Context,
    request::{Basis, Op},
    version::{
        Ended, Kind, Known, Payload, Record, Repeated, Retries, RetryToken, Token, Value, Version, Write,
    },
};
use alloc::{sync::Arc, vec, vec::Vec};
use bytes::Bytes;

/// What a client wants.
#[derive(Clone, Debug)]
pub(super) enum Wanted {
    /// The program applies this. Empty: the value stays, and is decided again.
    Change(Bytes),
    /// This takes the place of all values, if the token covers them.
    Replace(Token, Payload),
    /// The program applies this, unless the change with this name has taken effect before.
    Once(RetryToken, Bytes),
    /// `DEL`, with the time at which it has reached the proposer.
    Delete { at: Hlc, strict: bool },
}

impl Wanted {
    /// `None` if a request needs no decision.
    pub(super) fn of(op: Op) -> Option<Wanted> {
        match op {
            Op::Rmw { change } => Some(Wanted::Change(change)),
            Op::Once { token, change } => Some(Wanted::Once(token, change)),
            Op::Set { basis: Basis::Checked(token), value, expires_ms } => {
                Some(Wanted::Replace(token, Payload::Value { bytes: value, expires_ms }))
            }
            Op::Delete { basis: Basis::Checked(token) } => Some(Wanted::Replace(token, Payload::Delete)),
            _ => None,
        }
    }

    /// Whether another change may be in the same proposal behind this one. The client of a checked write must learn exactly
    /// what it has replaced, and a delete has a place of its own among plain writes.
    pub(super) fn takes_along(&self, other: &Wanted) -> bool {
        match (self, other) {
            (Wanted::Change(_) | Wanted::Once(..), Wanted::Change(_) | Wanted::Once(..)) => true,
            (Wanted::Delete { strict, .. }, Wanted::Delete { strict: other, .. }) => strict == other,
            _ => false,
        }
    }

    /// The same request again.
    pub(super) fn into_op(self) -> Op {
        match self {
            Wanted::Change(change) => Op::Rmw { change },
            Wanted::Once(token, change) => Op::Once { token, change },
            Wanted::Replace(token, Payload::Value { bytes, expires_ms }) => {
                Op::Set { basis: Basis::Checked(token), value: bytes, expires_ms }
            }
            Wanted::Replace(token, Payload::Delete) => Op::Delete { basis: Basis::Checked(token) },
            Wanted::Delete { .. } => Op::Delete { basis: Basis::Plain },
        }
    }
}

/// What the client of a change is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Said {
    /// What the program has returned for it.
    Text(Bytes),
    /// The checked write took effect: by the decided write, or by this earlier one.
    Written(Option<Arc<Write>>),
    /// The key is deleted. Whether it had a value.
    Deleted(bool),
    /// The checked write took no effect, because there is more than its token covers. The client gets what is there.
    Outdated,
    /// The change has taken effect before, but its answer is not known any more.
    Done,
    /// The change may have taken effect before.
    Unclear,
}

/// The requests of a batch with their results, in order.
pub(crate) type Results = Vec<(OpId, Said)>;

impl Said {
    /// The same answer, for a change that has taken effect by an earlier proposal than the decided one.
    pub(super) fn by(self, write: &Arc<Write>) -> Said {
        if self == Said::Written(None) { Said::Written(Some(Arc::clone(write))) } else { self }
    }
}

impl From<Ended> for Said {
    fn from(ended: Ended) -> Said {
        match ended {
            Ended::Said(answer) => Said::Text(answer),
            Ended::Done => Said::Done,
            Ended::Unclear => Said::Unclear,
        }
    }
}

/// What becomes of a key by changes.
#[derive(Debug)]
pub(super) struct Applied {
    /// The answers to the changes.
    pub(super) said: Results,
    /// The value after the last one; `None` if it stays.
    pub(super) payload: Option<Payload>,
    /// The names that clients have given to changes of the key.
    pub(super) retries: Option<Arc<Retries>>,
    /// One of the names is new.
    pub(super) has_new_name: bool,
}

impl Applied {
    fn alone(op: OpId, said: Said, payload: Option<Payload>, retries: Option<Arc<Retries>>) -> Applied {
        Applied { said: vec![(op, said)], payload, retries, has_new_name: false }
    }

    /// Whether there is nothing to write.
    pub(super) fn changes_nothing(&self) -> bool {
        self.payload.is_none() && !self.has_new_name
    }
}

/// Whether a client with this token has seen every value that is there.
fn has_seen_all(token: &Token, record: &Record, cx: &Context<'_>) -> bool {
    let mut there = record.versions.iter().filter(|version| !version.expired(cx.now.wall_ms));
    there.all(|version| token.seen.contains(version.dot)) || cx.config.bug.is(Bug::TokenNotCompared)
}

/// Applies changes one after another, to what was read under this GC watermark.
pub(super) fn apply(changes: &[(OpId, Wanted)], base: &Record, watermark: Hlc, cx: &Context<'_>) -> Applied {
    let mut applied = apply_each(changes, base, watermark, cx);
    // Clients that watch the key must not take a write that repeats the value for a change.
    let repeated = (applied.payload.is_none() && cx.promises_kept).then(|| Repeated::of(base));
    if repeated != applied.retries.as_ref().and_then(|retries| retries.repeated) {
        let retries = Arc::make_mut(applied.retries.get_or_insert_default());
        (retries.by_use, retries.repeated) = (true, repeated);
    }
    applied
}

fn apply_each(changes: &[(OpId, Wanted)], base: &Record, watermark: Hlc, cx: &Context<'_>) -> Applied {
    let wall_ms = cx.now.wall_ms;
    let mut value = base.plain(wall_ms).and_then(valued);
    let mut retries = base.retries.as_ref().map(|(_, retries)| Arc::clone(retries));
    let (mut changed, mut has_new_name) = (false, false);
    let mut said = Vec::with_capacity(changes.len());
    for (op, wanted) in changes {
        let change = match wanted {
            Wanted::Change(change) if change.is_empty() => {
                said.push((*op, Said::Text(Bytes::new())));
                continue;
            }
            // Owners do not know the writes that stand-ins hold. So at a sloppy level there is always something to delete.
            Wanted::Delete { strict, .. } => {
                changed |= value.is_some() || !strict;
                said.push((*op, Said::Deleted(value.take().is_some())));
                continue;
            }
            Wanted::Change(change) => change,
            Wanted::Once(token, change) => match look(retries.as_deref(), *token, watermark) {
                Known::New => change,
                Known::Before(ended) => {
                    said.push((*op, ended.into()));
                    continue;
                }
                Known::Forgotten => {
                    said.push((*op, Said::Unclear));
                    continue;
                }
            },
            // It is always alone.
            Wanted::Replace(token, payload) => {
                return match has_seen_all(token, base, cx) {
                    true => Applied::alone(*op, Said::Written(None), Some(payload.clone()), retries),
                    false => Applied::alone(*op, Said::Outdated, None, retries),
                };
            }
        };
        let result = (cx.config.apply)(change, value.as_ref(), wall_ms);
        if let Wanted::Once(token, _) = wanted {
            let retries = Arc::make_mut(retries.get_or_insert_default());
            let floor = retries.floor;
            retries.by_use |= cx.promises_kept;
            retries.note(*token, &result.said, wall_ms);
            if cx.config.bug.is(Bug::RetryFloorStays) {
                retries.floor = floor;
            }
            has_new_name = true;
        }
        said.push((*op, Said::Text(result.said)));
        match result.effect {
            Effect::None => continue,
            Effect::Set(new) => value = Some(new),
            Effect::Delete => value = None,
        }
        changed = true;
    }
    Applied { said, payload: changed.then(|| payload(value)), retries, has_new_name }
}

/// For a batch of deletes: plain writes before this time lose to them.
pub(super) fn deletes_from(changes: &[(OpId, Wanted)]) -> Option<Hlc> {
    changes
        .iter()
        .filter_map(|(_, wanted)| if let Wanted::Delete { at, .. } = wanted { Some(*at) } else { None })
        .max()
}

/// What is known of a change. A record goes an hour after the last use of a name, and not before the GC watermark has come
/// there.
fn look(retries: Option<&Retries>, token: RetryToken, watermark: Hlc) -> Known {
    let is_old = RetryToken::made_ms(token.name) + RETRY_MS <= watermark.wall_ms();
    let is_listed = retries.is_some_and(|retries| retries.remembers(token.name));
    match retries.map_or(Known::New, |retries| retries.look(token)) {
        Known::New if is_old && !is_listed => Known::Forgotten,
        known => known,
    }
}

/// A write of the value that `GET` returns.
pub(super) fn present(base: &Record, cx: &Context<'_>) -> Payload {
    payload(base.plain(cx.now.wall_ms).and_then(valued))
}

/// A write of the plain value, whatever causal versions there are.
pub(super) fn register(base: &Record, cx: &Context<'_>) -> Payload {
    let is_there = |it: &&Version| it.kind == Kind::Register && !it.expired(cx.now.wall_ms);
    payload(base.versions.iter().find(is_there).and_then(valued))
}

fn valued(version: &Version) -> Option<Entry> {
    match &version.value {
        Value::Bytes(bytes) => Some(Entry { bytes: bytes.clone(), expires_ms: version.expires_ms }),
        Value::Freed => None,
    }
}

fn payload(value: Option<Entry>) -> Payload {
    match value {
        Some(Entry { bytes, expires_ms }) => Payload::Value { bytes, expires_ms },
        None => Payload::Delete,
    }
}
