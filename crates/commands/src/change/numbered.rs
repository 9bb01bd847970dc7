//! The writes of a namespace are numbered, so that the client's server can repeat one whose outcome is unknown (rule R67).
//!
//! The batch of a write also stores the *last reply* of its connection: a temporary key with the write's number and result.

use super::{
    last_replies::{LastReply, SHARING_CONNECTIONS},
    preview::{PREVIEW_BYTES, Preview},
};
use alloc::vec::Vec;
use bytes::{Buf, BufMut, Bytes};
use clockwise_core::changes::change::{Changed, Effect, Target};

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

/// The flags of the envelope.
const REPEAT: u8 = 1;
const PREVIEWED: u8 = 2;

/// Gives ids to the connections of a shard, so that those which begin one after another share their record of last replies.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionIds(u128);

impl ConnectionIds {
    /// The first number of a new connection. `random` must never return the same twice.
    pub fn next(&mut self, random: impl FnOnce() -> u128) -> WriteNumber {
        if (self.0 as u8).is_multiple_of(SHARING_CONNECTIONS) {
            self.0 = random() << 8;
        }
        self.0 += 1;
        WriteNumber { connection: self.0, command: 0, request: 0 }
    }
}

/// Names one write of one connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteNumber {
    /// From [`ConnectionIds`], and the same for all writes of the connection.
    pub connection: u128,
    /// Higher for each later command of the connection.
    pub command: u64,
    /// Counts the requests of the command.
    pub request: u32,
}

impl WriteNumber {
    /// Names the connection in invalidations. Neither 0 nor the highest number.
    pub fn writer(self) -> u64 {
        self.connection as u64 & u64::MAX >> 2 | 1 << 62
    }
}

/// The head of the envelope.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Attempt {
    pub(crate) number: WriteNumber,
    /// The wall clock of the client's server at the first attempt.
    pub(crate) sent_ms: u64,
    /// An earlier attempt may have taken effect, or may still do so.
    pub(crate) is_repeat: bool,
    /// The digests of the preview that the client's server has got.
    pub(crate) previewed: Option<Bytes>,
}

impl Attempt {
    pub(crate) const BYTES: usize = 38;

    pub(crate) fn wrap(&self, change: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(Attempt::BYTES + change.len());
        let flags = u8::from(self.is_repeat) * REPEAT + u8::from(self.previewed.is_some()) * PREVIEWED;
        out.put_slice(&[NUMBERED_CODE, flags]);
        out.put_u128(self.number.connection);
        out.put_u64(self.number.command);
        out.put_u32(self.number.request);
        out.put_u64(self.sent_ms);
        if let Some(digests) = &self.previewed {
            out.put_u32(digests.len() as u32);
            out.put_slice(digests);
        }
        out.put_slice(change);
        out.into()
    }

    /// The head and the change. `None`: the bytes have no such envelope.
    pub(crate) fn open(bytes: &Bytes) -> Option<(Attempt, Bytes)> {
        if bytes.len() <= Attempt::BYTES || bytes[0] != NUMBERED_CODE || bytes[1] >= 2 * PREVIEWED {
            return None;
        }
        let mut rest = bytes.slice(2..);
        let number =
            WriteNumber { connection: rest.get_u128(), command: rest.get_u64(), request: rest.get_u32() };
        let (sent_ms, flags, mut previewed) = (rest.get_u64(), bytes[1], None);
        if flags & PREVIEWED != 0 {
            let length = rest.try_get_u32().ok()? as usize;
            previewed = Some((length <= rest.len()).then(|| rest.split_to(length))?);
        }
        let attempt = Attempt { number, sent_ms, is_repeat: flags & REPEAT != 0, previewed };
        (*rest.first()? != NUMBERED_CODE).then_some((attempt, rest))
    }

    /// The encoded result in the answer to a repeat. `None`: the outcome stays unknown.
    pub(crate) fn result_of_repeat(reply: &Bytes) -> Option<Bytes> {
        (reply.len() > 1 && reply[0] == NUMBERED_CODE).then(|| reply.slice(1..))
    }

    /// Runs `apply`, unless this write or a later one of its connection has taken effect. `preview` makes the preview of a result.
    pub(crate) fn once(
        &self,
        target: Target<'_>,
        wall_ms: u64,
        preview: impl FnOnce(&Bytes) -> Option<Bytes>,
        apply: impl FnOnce() -> Changed,
    ) -> Changed {
        let answer = |result: &[u8]| Bytes::from([LOST, result].concat());
        let mut last = LastReply::read(target, self.number.connection, true);
        let position = (self.number.command, self.number.request);
        let kept_until_ms = self.sent_ms.saturating_add(KEPT_MS);
        let is_late = wall_ms + KEPT_MS / 2 > kept_until_ms;
        match last.position() {
            Some(stored) if stored == position => return Changed::new(Effect::None, answer(&last.result())),
            Some(stored) if stored > position => return Changed::new(Effect::None, answer(&[])),
            // By some clock, the last reply may have expired.
            _ if self.is_repeat && (is_late || last.has_gap()) => {
                return Changed::new(Effect::None, answer(&[]));
            }
            _ => {}
        }
        let mut changed = apply();
        changed.writer = self.number.writer();
        if let Some(referring) = self.previewed.as_ref().and_then(|it| Preview::refer(it, &changed.reply)) {
            changed.reply = referring;
        }
        if self.is_repeat
            || changed.effect != Effect::None
            || !changed.others.is_empty()
            || changed.messages.bytes() > 0
        {
            if (PREVIEW_BYTES.get()..=STORED_REPLY_BYTES).contains(&changed.reply.len())
                && !self.is_repeat
                && self.previewed.is_none()
                && let Some(preview) = preview(&changed.reply)
            {
                return Changed::new(Effect::None, preview);
            }
            let result = if changed.reply.len() <= STORED_REPLY_BYTES { &changed.reply[..] } else { &[] };
            let until_ms = kept_until_ms.saturating_add(if self.is_repeat { FENCED_MS } else { 0 });
            if is_late {
                last.note_gap(until_ms);
            }
            last.replace(position, result, wall_ms.min(self.sent_ms), until_ms, &mut changed.others);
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
    use clockwise_core::changes::change::Entry;

    fn attempt(command: u64, is_repeat: bool) -> Attempt {
        Attempt {
            number: WriteNumber { connection: 1, command, request: 3 },
            sent_ms: 4,
            is_repeat,
            previewed: None,
        }
    }

    /// Returns whether the change has run, and the answer.
    fn send(
        keys: &mut BTreeMap<Bytes, Entry>,
        attempt: Attempt,
        effect: Effect,
        wall_ms: u64,
    ) -> (bool, Bytes) {
        let (target, mut has_run) = (Target { others: keys, ..Target::alone(None) }, false);
        let changed = attempt.once(
            target,
            wall_ms,
            |_| None,
            || {
                has_run = true;
                Changed::new(effect, "r".into())
            },
        );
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
    fn a_neighbour_at_a_proposer_whose_clock_is_ahead_lets_no_write_apply_twice() {
        let of = |connection, is_repeat| Attempt {
            number: WriteNumber { connection, command: 1, request: 0 },
            ..attempt(1, is_repeat)
        };
        for has_expired in [false, true] {
            let keys = &mut BTreeMap::new();
            send(keys, of(1, false), Effect::Delete, 5);
            if has_expired {
                keys.clear();
            }
            assert!(send(keys, of(2, false), Effect::Delete, 2 * KEPT_MS).0);
            assert!(!send(keys, of(1, true), Effect::Delete, 6).0);
        }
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
