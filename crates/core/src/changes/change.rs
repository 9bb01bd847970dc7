//! Read-modify-writes: requests that compute new values from old ones.
//!
//! This crate does not know what the encoded operation, the *change*, means. The program that runs the shards passes in a function that
//! applies a change. That function must give the same result on every server, and may be called several times for one request.
//!
//! A change that uses another key than that of its request is decided in a *batch*: one proposal for several keys of a slot (rule R49).

pub use crate::records::version::Entry;

use crate::{
    base::varint::{Reader, put_bytes, put_u64},
    bug::Bug,
    changes::events::{EventFlags, Messages},
    records::version::{Record, Revision},
    records::{key::Namespace, tree::is_collectable},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// A change of a namespace that begins with this byte declares that it writes nothing, so it need not wait for writes (rule R80). A wrong
/// declaration costs only time.
pub const READ_ONLY: u8 = 0xfe;

/// What a change does to a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The value is unchanged.
    None,
    /// This is the new value.
    Set(Entry),
    /// The key is deleted.
    Delete,
}

impl Effect {
    /// Appends the stored form: 0 for no change, 1 for a delete, or a value after 2 and its flags.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Effect::Set(Entry { bytes, expires_ms, typed, has_siblings }) = self else {
            return out.push(u8::from(*self == Effect::Delete));
        };
        out.push(2 | u8::from(*typed) | u8::from(expires_ms.is_some()) << 2 | u8::from(*has_siblings) << 3);
        expires_ms.iter().for_each(|at_ms| put_u64(out, *at_ms));
        put_bytes(out, bytes);
    }

    /// The reverse of [`Effect::encode`].
    pub fn decode(input: &mut Reader) -> Option<Effect> {
        Some(match input.u8().ok()? {
            0 => Effect::None,
            1 => Effect::Delete,
            flags => {
                let expires_ms = if flags & 4 != 0 { Some(input.u64().ok()?) } else { None };
                let (typed, has_siblings) = (flags & 1 != 0, flags & 8 != 0);
                Effect::Set(Entry { bytes: input.bytes().ok()?, expires_ms, typed, has_siblings })
            }
        })
    }

    /// The value that follows from an old one.
    pub fn on(self, old: impl FnOnce() -> Option<Entry>) -> Option<Entry> {
        match self {
            Effect::None => old(),
            Effect::Set(new) => Some(new),
            Effect::Delete => None,
        }
    }
}

impl From<Option<Entry>> for Effect {
    #[inline]
    fn from(value: Option<Entry>) -> Effect {
        value.map_or(Effect::Delete, Effect::Set)
    }
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changed {
    /// What the change does to the key of its request.
    pub effect: Effect,
    /// What it does to other keys of the same slot. No key is there twice.
    pub others: Vec<(Bytes, Effect)>,
    /// The answer for the client, in a form that only the program knows.
    pub reply: Bytes,
    /// How many bytes at the start of `reply` belong to this answer alone. A retry token keeps only the rest.
    pub unstored_bytes: usize,
    /// What the proposer publishes after the decision. A change needs [`View::subscribers`] or [`Conditions::events`] to have any.
    pub messages: Messages,
    /// Names the client's connection in invalidations. 0: not known.
    pub writer: u64,
}

/// What a change may depend on besides the values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conditions {
    /// The wall clock in milliseconds.
    pub wall_ms: u64,
    /// The keyspace notifications that the change is to make.
    pub events: EventFlags,
    /// The injected bug.
    pub bug: Bug,
}

impl Conditions {
    /// This time, without notifications.
    pub fn at(wall_ms: u64) -> Conditions {
        Conditions { wall_ms, events: EventFlags::default(), bug: Bug::None }
    }
}

impl Changed {
    /// A result for one key, whose whole answer is repeated for a retry token.
    #[inline]
    pub fn new(effect: Effect, reply: Bytes) -> Changed {
        Changed {
            effect,
            others: Vec::new(),
            reply,
            unstored_bytes: 0,
            messages: Messages::default(),
            writer: 0,
        }
    }
}

/// A value cannot be read in this run of a change. The proposer discards the result, and runs the change again when it has the value.
/// All values that a run has asked for are loaded at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unavailable;

/// What a proposer knows of the writes of a key (rule R75).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyHistory {
    /// The key has this revision.
    At(Revision),
    /// No write has left a trace. Tombstones up to this GC watermark may be gone.
    BlankSince(Hlc),
    /// An earlier request of the same proposal writes the key.
    JustWritten,
}

impl KeyHistory {
    /// The history in a record. As for a read, a record that may be collected is gone already.
    pub(crate) fn of(record: &Record, watermark: Hlc) -> KeyHistory {
        let revision = record.revision();
        match revision == Revision::default() || is_collectable(record, watermark) {
            true => KeyHistory::BlankSince(watermark),
            false => KeyHistory::At(revision),
        }
    }
}

/// The values of the other keys in the slot of a request. `None`: the key does not exist, or has expired.
pub trait View {
    /// Reads a key, and makes it a part of the batch: a majority of the owners confirms the value.
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable>;

    /// Like [`View::get`], but in a namespace the value counts against no limit (rule R89).
    fn exists(&self, key: &Bytes) -> Result<bool, Unavailable> {
        self.get(key).map(|value| value.is_some())
    }

    /// [`View::exists`] for several keys, which are loaded at the same time.
    fn exist(&self, keys: &[Bytes]) -> Result<Vec<bool>, Unavailable> {
        Vec::from_iter(keys.iter().map(|key| self.exists(key))).into_iter().collect()
    }

    /// Has keys of a namespace loaded at the same time. Their values count against no limit until they are read.
    fn preload(&self, keys: &[&Bytes]) -> Result<(), Unavailable> {
        keys.iter().map(|key| self.peek(key).map(drop)).fold(Ok(()), Result::and)
    }

    /// Reads the proposer's copy of a key, which may be stale. Only for values that the caller can verify, such as a page with the version
    /// that its parent names.
    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.get(key)
    }

    /// Says that these keys will be read next. No result depends on that.
    fn prefetch(&self, _keys: &[Bytes]) {}

    /// Like [`View::get`], for the writes that a key had before this change. The key may be that of the request.
    fn history(&self, _key: &Bytes) -> Result<KeyHistory, Unavailable> {
        Err(Unavailable)
    }

    /// What a [lock](crate::changes::transaction::Lock::keep) keeps of a key that the change has read. If an earlier request of the batch
    /// has written the key, its revision is not known yet, and the change runs again in the next batch.
    fn before_lock(&self, _key: &Bytes) -> Result<Bytes, Unavailable> {
        Err(Unavailable)
    }

    /// A change that [sees locks](crate::changes::transaction::SEES_LOCKS) waits at this one, as any other change would.
    fn wait_at_lock(&self, _key: &Bytes) {}

    /// The change writes the old value of a lock again. The key gets its old revision and origin back.
    fn restore(&self, _key: &Bytes) {}

    /// The change is about to do long work. It may go on only as a large change, which gets more time (rule R58).
    fn begin_long_run(&self) -> Result<(), Unavailable> {
        Ok(())
    }

    /// How many subscriptions a message would meet. The change becomes a batch. In a namespace, its proposer sends its messages (rule R101).
    fn subscribers(&self, _channel: &Channel) -> Result<u32, Unavailable> {
        Ok(0)
    }

    /// The change has computed for so many microseconds. The proposer then leaves time for other slots (rule R63).
    fn note_time(&self, _us: u64) {}

    /// The change stands for a plain write of this key, which may be that of the request. The key gets a write even if its value stays, and
    /// the write ranks among plain writes by its time (rule R38). A later command may have replaced `value` since.
    fn overwrite(&self, key: &Bytes, _value: Option<Entry>) {
        let _needs_batch = self.get(key);
    }
}

/// A channel of publish and subscribe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Channel {
    /// Each keyspace has its own channels.
    pub namespace: Option<Namespace>,
    /// Of `SPUBLISH`.
    pub is_sharded: bool,
    /// As the client has written it.
    pub name: Bytes,
}

/// What the program knows of the subscriptions at all servers.
pub trait Subscriptions: core::fmt::Debug {
    /// See [`View::subscribers`].
    fn count(&self, channel: &Channel) -> u32;
}

/// A view in which every key is unavailable.
#[derive(Clone, Copy, Debug)]
pub struct NoKeys;

impl View for NoKeys {
    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        Err(Unavailable)
    }
}

/// A view of keys in memory.
impl View for BTreeMap<Bytes, Entry> {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        Ok(BTreeMap::get(self, key).cloned())
    }
}

/// What a change is applied to.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    /// The stored key of the request.
    pub key: &'a Bytes,
    /// Its value; `None` if the key does not exist.
    pub old: Option<&'a Entry>,
    /// The other keys of its slot.
    pub others: &'a dyn View,
}

impl<'a> Target<'a> {
    /// A value without a name and without other keys.
    pub fn alone(old: Option<&'a Entry>) -> Target<'a> {
        static NO_NAME: Bytes = Bytes::new();
        Target { key: &NO_NAME, old, others: &NoKeys }
    }
}

/// Applies a change.
pub type Apply = fn(&Bytes, Target<'_>, Conditions) -> Changed;

/// An `Apply` that changes nothing, for programs without read-modify-writes.
pub fn nothing(_: &Bytes, _: Target<'_>, _: Conditions) -> Changed {
    Changed::new(Effect::None, Bytes::new())
}
