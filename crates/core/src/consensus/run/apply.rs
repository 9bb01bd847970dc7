//! What each kind of request does to the keys of a run.

use super::{keys::Keys, source::Source};
use crate::{
    bug::Bug,
    changes::change::{Changed, Conditions, Effect, Entry, Target, Unavailable},
    limits::RETRY_MS,
    local::replica::Context,
    operations::expiry::verdict,
    operations::rmw::{RmwRequest, RmwResult},
    records::key,
    records::version::{Payload, Record, Retries, RetryStatus, RetryToken, Token},
    time::hlc::Hlc,
};
use bytes::Bytes;
use core::cell::RefCell;

#[inline]
pub(super) fn run_request(
    request: &RmwRequest,
    key: &Bytes,
    keys: &RefCell<Keys<'_, '_>>,
) -> Result<RmwResult, Unavailable> {
    match request {
        RmwRequest::Apply(change) => apply(keys, key, (change, None)),
        RmwRequest::Once(token, change) => apply(keys, key, (change, Some(*token))),
        RmwRequest::Put(value) => keys.borrow_mut().put(key, value.clone()),
        RmwRequest::Delete => delete(&mut keys.borrow_mut(), key),
        RmwRequest::Replace(token, payload) => replace(&mut keys.borrow_mut(), key, token, payload),
        RmwRequest::Expire => {
            keys.borrow_mut().state(key).map(|it| RmwResult::Reply(verdict(key, it.value.is_some())))
        }
        RmwRequest::Sweep { generation, pages } if pages.is_empty() => {
            super::free_list::step(keys, *generation).map(|()| RmwResult::Done)
        }
        RmwRequest::Sweep { generation, pages } => {
            keys.borrow_mut().sweep(*generation, pages).map(|()| RmwResult::Done)
        }
        RmwRequest::Reclaim { flushed, finished } => {
            keys.borrow_mut().reclaim(flushed, *finished).map(|()| RmwResult::Done)
        }
    }
}

/// `DEL` in the sharded keyspace (rule R38).
fn delete(keys: &mut Keys<'_, '_>, key: &Bytes) -> Result<RmwResult, Unavailable> {
    let is_strict = keys.is_strict;
    let state = keys.state_to_change(key)?;
    let existed = state.value.is_some();
    // Owners do not know the writes that stand-ins hold. So a sloppy delete always has something to delete, and ranks by its time.
    state.is_overwritten |= !is_strict;
    // An expired value counts as a key until it is deleted or collected.
    if existed || !is_strict || !state.is_changed && !state.record.versions.is_empty() {
        keys.write(key, Effect::Delete)?;
    }
    Ok(RmwResult::written(existed))
}

/// A checked write. It is the only request of its run.
fn replace(
    keys: &mut Keys<'_, '_>,
    key: &Bytes,
    token: &Token,
    payload: &Payload,
) -> Result<RmwResult, Unavailable> {
    let state = keys.state(key)?;
    let (record, existed) = (state.record.clone(), state.value.is_some());
    if !has_seen_all(token, &record, keys.source.cx) {
        return Ok(RmwResult::Outdated);
    }
    let effect = match payload.clone() {
        Payload::Value { bytes, expires_ms, typed } => Effect::Set(Entry::new(bytes, expires_ms, typed)),
        Payload::Freed { .. } | Payload::Delete => Effect::Delete,
    };
    keys.write(key, effect)?;
    keys.state(key)?.is_changed = true;
    Ok(RmwResult::written(existed))
}

/// Whether a client with this token has seen every live value.
fn has_seen_all(token: &Token, record: &Record, cx: &Context<'_>) -> bool {
    let mut there = record.versions.iter().filter(|version| !version.expired(cx.now.wall_ms));
    there.all(|version| record.is_covered_by(version, token)) || cx.config.bug.is(Bug::TokenNotCompared)
}

/// Applies a change, unless its retry token shows that it has taken effect.
fn apply(
    keys: &RefCell<Keys<'_, '_>>,
    key: &Bytes,
    (change, token): (&Bytes, Option<RetryToken>),
) -> Result<RmwResult, Unavailable> {
    let (function, conditions, watermark) = {
        let Source { cx, slot, .. } = &keys.borrow().source;
        (
            cx.config.apply,
            Conditions { events: keys.borrow().events, ..cx.conditions() },
            cx.watermarks(*slot).watermark,
        )
    };
    let super::keys::KeyState { value: old, retries, .. } = keys.borrow_mut().state(key)?.clone();
    match token.map_or(RetryStatus::New, |token| look_up_token(retries.as_deref(), token, watermark)) {
        RetryStatus::New => {}
        RetryStatus::Before(ended) => return Ok(ended.into()),
        RetryStatus::Forgotten => return Ok(RmwResult::Unclear),
    }
    let Changed { effect, mut others, reply, unstored_bytes, messages, writer } =
        function(change, Target { key, old: old.as_ref(), others: keys }, conditions);
    let keys = &mut *keys.borrow_mut();
    let flush = others.iter().position(|(key, _)| key::is_flush_marker(key));
    let unflushed = flush.map(|at| keys.begin_flush(key, &others.remove(at).1)).transpose()?;
    let effects = others.iter().map(|(key, effect)| (key, effect)).chain([(key, &effect)]);
    // The sharded keyspace has temporary keys in the same slot.
    let effects = effects.filter(|(other, _)| key::is_namespaced(key) || !key::is_temporary(other));
    if let Some(refusal) = keys.make_room(change, effects)? {
        if unflushed.is_some() {
            keys.flushes = unflushed;
            keys.apply_marker();
        }
        return Ok(RmwResult::Reply(refusal));
    }
    let effects = others.into_iter().chain([(key.clone(), effect)]);
    effects.map(|(key, effect)| keys.write_as(writer, &key, effect)).fold(Ok(()), Result::and)?;
    if let Some(token) = token {
        let bug = keys.source.cx.config.bug;
        let state = keys.state_to_change(key)?;
        let retries = Retries::to_change(&mut state.retries);
        let floor = retries.floor;
        retries.note(token, &reply.slice(unstored_bytes..), conditions.wall_ms);
        if bug.is(Bug::RetryFloorStays) {
            retries.floor = floor;
        }
        state.is_pinned = true;
    }
    keys.source.work += reply.len();
    keys.messages.append(messages);
    Ok(RmwResult::Reply(reply))
}

/// Looks up a retry token. A record is collected an hour after the last use of a token, and not before the GC watermark
/// has reached that time.
fn look_up_token(retries: Option<&Retries>, token: RetryToken, watermark: Hlc) -> RetryStatus {
    let is_old = RetryToken::made_ms(token.name) + RETRY_MS <= watermark.wall_ms();
    let is_listed = retries.is_some_and(|retries| retries.remembers(token.name));
    match retries.map_or(RetryStatus::New, |retries| retries.look(token)) {
        RetryStatus::New if is_old && !is_listed => RetryStatus::Forgotten,
        known => known,
    }
}
