//! The requests of a transaction across slots to the proposer of one slot, and their answers (`docs/internals/formats/peer.md`).

use super::WatchedState;
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Reader, put_bytes, put_u64},
    changes::transaction::{AttemptId, AttemptState, SEES_LOCKS},
};

/// Which keys the prepares of an attempt lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Locking {
    /// The attempt only reads, and has no record.
    Nothing,
    Writes,
    /// A retry also locks what it reads, so that writers cannot starve it.
    All,
}

/// What an attempt holds in one slot. One batch must be able to resolve all of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SlotLoad {
    /// Locks and pages.
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
}

/// A key that a prepare has used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct UsedKey {
    pub(crate) key: Bytes,
    /// A locked key needs no digest.
    pub(crate) state: WatchedState,
    /// The attempt had the lock before this prepare, ...
    pub(crate) was_locked: bool,
    /// ... and has it afterwards.
    pub(crate) is_locked: bool,
}

/// Runs a change, and locks the keys that it would write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Prepare {
    /// The value of the pending record, in the first prepare of an attempt that has one. Otherwise empty.
    pub(crate) record: Bytes,
    pub(crate) locking: Locking,
    pub(crate) load: SlotLoad,
    /// Encoded. If it is empty, the reply is the value of the request's key, as an encoded effect.
    pub(crate) change: Bytes,
}

/// Commits or aborts an attempt, and resolves its primary slot. The key of the request is that of the record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct End {
    pub(crate) commits: bool,
    /// The keys of the primary slot, which a commit validates.
    pub(crate) used: Vec<UsedKey>,
    /// The locked keys of all slots.
    pub(crate) locked: Vec<Bytes>,
    /// Otherwise the keys in the pending record may be locked too.
    pub(crate) is_complete: bool,
}

/// What an attempt asks of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LockStep {
    Prepare(Prepare),
    /// Each key must have its lock, or else no lock and its revision.
    Validate(Vec<UsedKey>),
    /// Writes a pending record again, so that its owners leave it to the coordinator. The key of the request is that of the record.
    Renew,
    End(End),
    /// Replaces the attempt's locks among these keys by their new values if it has committed, and else by their old ones.
    Resolve(bool, Vec<Bytes>),
}

/// The answer to a [`LockStep`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LockAnswer {
    /// A validation, a renewal or a resolve has succeeded.
    Done,
    /// With the encoded result of the change, and whether it would write.
    Prepared { used: Vec<UsedKey>, load: SlotLoad, writes: bool, reply: Bytes },
    /// Another client has this key, or has written it. A commit with this answer has aborted.
    Blocked(Bytes),
    /// Nothing was done, with this error.
    Refused(Bytes),
    /// The state of the record after the step. `None`: there was none.
    Ended(Option<AttemptState>),
}

const LOCKINGS: [Locking; 3] = [Locking::Nothing, Locking::Writes, Locking::All];

fn put_keys(out: &mut Vec<u8>, keys: &[Bytes]) {
    keys.iter().for_each(|key| put_bytes(out, key));
}

/// The keys up to the end of the input.
fn keys(input: &mut Reader) -> Option<Vec<Bytes>> {
    core::iter::from_fn(|| (input.remaining() > 0).then(|| input.bytes().ok())).collect()
}

fn put_used(out: &mut Vec<u8>, used: &[UsedKey]) {
    put_u64(out, used.len() as u64);
    for UsedKey { key, state, was_locked, is_locked } in used {
        put_bytes(out, key);
        out.extend([*was_locked, *is_locked].map(u8::from));
        state.encode(out);
    }
}

fn used(input: &mut Reader) -> Option<Vec<UsedKey>> {
    let count = input.u64().ok()?;
    let used_key = |_| {
        let (key, was_locked, is_locked) = (input.bytes().ok()?, flag(input)?, flag(input)?);
        Some(UsedKey { key, was_locked, is_locked, state: WatchedState::decode(input)? })
    };
    (0..count).map(used_key).collect()
}

fn flag(input: &mut Reader) -> Option<bool> {
    input.u8().ok().map(|byte| byte != 0)
}

fn rest(input: &mut Reader) -> Option<Bytes> {
    input.take(input.remaining()).ok()
}

impl SlotLoad {
    fn encode(self, out: &mut Vec<u8>) {
        [self.keys, self.bytes].into_iter().for_each(|count| put_u64(out, count as u64));
    }

    fn decode(input: &mut Reader) -> Option<SlotLoad> {
        Some(SlotLoad { keys: input.u32().ok()? as usize, bytes: input.u32().ok()? as usize })
    }
}

impl LockStep {
    pub(crate) fn encode(&self, attempt: AttemptId) -> Bytes {
        let mut out = Vec::with_capacity(128);
        out.push(SEES_LOCKS);
        attempt.encode(&mut out);
        match self {
            LockStep::Prepare(Prepare { record, locking, load, change }) => {
                out.extend([0, *locking as u8]);
                put_bytes(&mut out, record);
                load.encode(&mut out);
                out.extend_from_slice(change);
            }
            LockStep::Validate(used) => {
                out.push(1);
                put_used(&mut out, used);
            }
            LockStep::Renew => out.push(4),
            LockStep::End(End { commits, used, locked, is_complete }) => {
                out.extend([2, u8::from(*commits), u8::from(*is_complete)]);
                put_used(&mut out, used);
                put_keys(&mut out, locked);
            }
            LockStep::Resolve(is_committed, keys) => {
                out.extend([3, u8::from(*is_committed)]);
                put_keys(&mut out, keys);
            }
        }
        out.into()
    }

    /// `None`: the bytes are no such request.
    pub(crate) fn decode(bytes: &Bytes) -> Option<(AttemptId, LockStep)> {
        let input = &mut Reader::new(bytes.clone());
        input.u8().ok().filter(|code| *code == SEES_LOCKS)?;
        let attempt = AttemptId::decode(input)?;
        let step = match input.u8().ok()? {
            0 => LockStep::Prepare(Prepare {
                locking: *LOCKINGS.get(usize::from(input.u8().ok()?))?,
                record: input.bytes().ok()?,
                load: SlotLoad::decode(input)?,
                change: rest(input)?,
            }),
            1 => LockStep::Validate(used(input)?),
            2 => LockStep::End(End {
                commits: flag(input)?,
                is_complete: flag(input)?,
                used: used(input)?,
                locked: keys(input)?,
            }),
            3 => LockStep::Resolve(flag(input)?, keys(input)?),
            4 => LockStep::Renew,
            _ => return None,
        };
        Some((attempt, step))
    }
}

impl LockAnswer {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            LockAnswer::Done => Bytes::from_static(&[0]),
            LockAnswer::Prepared { used, load, writes, reply } => {
                let mut out = Vec::with_capacity(128 + reply.len());
                out.extend([1, u8::from(*writes)]);
                put_used(&mut out, used);
                load.encode(&mut out);
                out.extend_from_slice(reply);
                out.into()
            }
            LockAnswer::Blocked(key) => [&[2], &key[..]].concat().into(),
            LockAnswer::Refused(error) => [&[3], &error[..]].concat().into(),
            LockAnswer::Ended(state) => vec![4, state.map_or(u8::MAX, |it| it as u8)].into(),
        }
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<LockAnswer> {
        let input = &mut Reader::new(bytes);
        Some(match input.u8().ok()? {
            0 => LockAnswer::Done,
            1 => LockAnswer::Prepared {
                writes: flag(input)?,
                used: used(input)?,
                load: SlotLoad::decode(input)?,
                reply: rest(input)?,
            },
            2 => LockAnswer::Blocked(rest(input)?),
            3 => LockAnswer::Refused(rest(input)?),
            4 => LockAnswer::Ended(AttemptState::ALL.get(usize::from(input.u8().ok()?)).copied()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::records::slot::Slot;

    #[test]
    fn steps_and_answers_survive_their_encoding() {
        let attempt = AttemptId { id: 7 << 70 | 1, primary: Slot::LAST };
        let state = WatchedState { digest: Some(9), revision: Default::default(), traced_until_ms: 300 };
        let used = vec![UsedKey { key: "k".into(), state, was_locked: false, is_locked: true }];
        let (load, locked) = (SlotLoad { keys: 2, bytes: 70_000 }, vec![Bytes::new(), "ab".into()]);
        let steps = [
            LockStep::Prepare(Prepare {
                record: "r".into(),
                locking: Locking::All,
                load,
                change: "c".into(),
            }),
            LockStep::Validate(used.clone()),
            LockStep::End(End {
                commits: true,
                used: used.clone(),
                locked: locked.clone(),
                is_complete: false,
            }),
            LockStep::Resolve(true, locked),
            LockStep::Renew,
        ];
        for step in steps {
            assert_eq!(LockStep::decode(&step.encode(attempt)), Some((attempt, step)));
        }
        let answers = [
            LockAnswer::Done,
            LockAnswer::Prepared { used, load, writes: true, reply: "x".into() },
            LockAnswer::Blocked("k".into()),
            LockAnswer::Refused("ERR".into()),
            LockAnswer::Ended(None),
            LockAnswer::Ended(Some(AttemptState::Aborted)),
        ];
        for answer in answers {
            assert_eq!(LockAnswer::decode(answer.encode()), Some(answer));
        }
    }
}
