//! The writes of a namespace are numbered, so that the client's server can repeat one whose outcome is unknown (rule R67).
//!
//! The batch of a write also stores the *last reply* of its connection: a temporary key with the write's number and result.

use alloc::vec::Vec;
use bytes::{Buf, BufMut, Bytes};
use clockwise_core::{
    change::{Changed, Effect, Entry, Target},
    key,
    slot::Slot,
};

/// No change and no result has this code. It begins the envelope, and the result of a repeat that is certain.
const NUMBERED_CODE: u8 = 28;
/// The result of a repeat that no further repeat can make certain.
const LOST: &[u8] = &[NUMBERED_CODE];
/// A longer result is not stored.
pub(crate) const STORED_REPLY_BYTES: usize = 1024 * 1024;
/// How long a write can be repeated, in milliseconds, ...
const KEPT_MS: u64 = 120_000;
/// ... and how long a repeat keeps the earlier attempts from taking effect. A paused server may still have one.
const FENCED_MS: u64 = 24 * 3_600_000;

/// Names one write of one connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteNumber {
    /// Random, and the same for all writes of the connection.
    pub connection: u128,
    /// Higher for each later command of the connection.
    pub command: u64,
    /// Counts the requests of the command.
    pub request: u32,
}

/// The head of the envelope.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Attempt {
    pub(crate) number: WriteNumber,
    /// The wall clock of the client's server at the first attempt.
    pub(crate) sent_ms: u64,
    /// An earlier attempt may have taken effect, or may still do so.
    pub(crate) is_repeat: bool,
}

impl Attempt {
    pub(crate) const BYTES: usize = 38;

    pub(crate) fn wrap(self, change: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(Attempt::BYTES + change.len());
        out.put_slice(&[NUMBERED_CODE, self.is_repeat.into()]);
        out.put_u128(self.number.connection);
        out.put_slice(&self.position());
        out.put_u64(self.sent_ms);
        out.put_slice(change);
        out.into()
    }

    /// The head and the change. `None`: the bytes have no such envelope.
    pub(crate) fn open(bytes: &Bytes) -> Option<(Attempt, Bytes)> {
        bytes.get(Attempt::BYTES).filter(|inner| bytes[0] == NUMBERED_CODE && **inner != NUMBERED_CODE)?;
        let mut rest = bytes.slice(2..);
        let number =
            WriteNumber { connection: rest.get_u128(), command: rest.get_u64(), request: rest.get_u32() };
        Some((Attempt { number, sent_ms: rest.get_u64(), is_repeat: bytes[1] != 0 }, rest))
    }

    /// The encoded result in the answer to a repeat. `None`: the outcome stays unknown.
    pub(crate) fn result_of_repeat(reply: &Bytes) -> Option<Bytes> {
        (reply.len() > 1 && reply[0] == NUMBERED_CODE).then(|| reply.slice(1..))
    }

    /// Sorts like the writes of the connection.
    fn position(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&self.number.command.to_be_bytes());
        bytes[8..].copy_from_slice(&self.number.request.to_be_bytes());
        bytes
    }

    /// Runs `apply`, unless this write or a later one of its connection has taken effect.
    pub(crate) fn once(self, target: Target<'_>, wall_ms: u64, apply: impl FnOnce() -> Changed) -> Changed {
        let answer = |result: &[u8]| Bytes::from([LOST, result].concat());
        let key = key::temporary(Slot::of(target.key).number(), self.number.connection);
        // The proposer discards a run that lacks a value. The change runs anyway, so that its keys are loaded at the same time.
        let last = target.others.get(&key).unwrap_or_default();
        let kept_until_ms = self.sent_ms.saturating_add(KEPT_MS);
        match last.as_ref().and_then(|last| last.bytes.split_first_chunk()) {
            Some((position, result)) if *position == self.position() => {
                return Changed::new(Effect::None, answer(result));
            }
            Some((position, _)) if *position > self.position() => {
                return Changed::new(Effect::None, answer(&[]));
            }
            // By some clock, the last reply may have expired.
            _ if self.is_repeat && wall_ms + KEPT_MS / 2 > kept_until_ms => {
                return Changed::new(Effect::None, answer(&[]));
            }
            _ => {}
        }
        let mut changed = apply();
        if self.is_repeat || changed.effect != Effect::None || !changed.others.is_empty() {
            let result = if changed.reply.len() <= STORED_REPLY_BYTES { &changed.reply[..] } else { &[] };
            let until_ms = kept_until_ms.saturating_add(if self.is_repeat { FENCED_MS } else { 0 });
            let expires_ms = last.and_then(|last| last.expires_ms).max(Some(until_ms));
            let entry = Entry::string([&self.position(), result].concat().into(), expires_ms);
            changed.others.push((key, Effect::Set(entry)));
        }
        if self.is_repeat {
            changed.reply = answer(&changed.reply);
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;

    fn attempt(command: u64, is_repeat: bool) -> Attempt {
        Attempt { number: WriteNumber { connection: 1, command, request: 3 }, sent_ms: 4, is_repeat }
    }

    /// Returns whether the change has run, and the answer.
    fn send(
        keys: &mut BTreeMap<Bytes, Entry>,
        attempt: Attempt,
        effect: Effect,
        wall_ms: u64,
    ) -> (bool, Bytes) {
        let (target, mut has_run) = (Target { others: keys, ..Target::alone(None) }, false);
        let changed = attempt.once(target, wall_ms, || {
            has_run = true;
            Changed::new(effect, "r".into())
        });
        for (key, effect) in changed.others {
            let Effect::Set(entry) = effect else { panic!("{effect:?}") };
            keys.insert(key, entry);
        }
        (has_run, changed.reply)
    }

    #[test]
    fn an_envelope_keeps_its_bytes_and_does_not_nest() {
        let bytes = attempt(2, true).wrap(&[11]);
        assert_eq!(
            bytes,
            [&[28, 1][..], &[0; 15], &[1], &[0; 7], &[2, 0, 0, 0, 3], &[0; 7], &[4, 11]].concat()
        );
        assert_eq!(Attempt::open(&bytes), Some((attempt(2, true), Bytes::from_static(&[11]))));
        assert!((0..bytes.len()).all(|length| Attempt::open(&bytes.slice(..length)).is_none()));
        assert_eq!(Attempt::open(&attempt(2, true).wrap(&bytes)), None);
    }

    #[test]
    fn attempts_in_any_order_take_effect_once() {
        let keys = &mut BTreeMap::new();
        assert_eq!(send(keys, attempt(1, false), Effect::Delete, 5), (true, "r".into()));
        assert_eq!(send(keys, attempt(1, true), Effect::Delete, 5), (false, "\x1cr".into()));
        assert_eq!(send(keys, attempt(2, true), Effect::None, 5), (true, "\x1cr".into()));
        assert!(
            !send(keys, attempt(2, false), Effect::Delete, 5).0,
            "the client has the result of the repeat"
        );
        assert!(!send(keys, attempt(1, false), Effect::Delete, 5).0, "a later write has taken effect");
        let (has_run, answer) = send(keys, attempt(3, true), Effect::Delete, KEPT_MS);
        assert_eq!((has_run, Attempt::result_of_repeat(&answer)), (false, None));
    }
}
