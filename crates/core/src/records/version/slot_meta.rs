//! The slot metadata: what a replica remembers of a slot beside its records, even after records have been removed (rule
//! R16).
//!
//! Write fence, GC watermark and time floor only rise, and so do `used` and `gone` of one actor; `gone` is never above
//! `used`. Only this server's own counters are remembered. A record that claimed to have seen counters of another actor
//! would hide writes of that actor that are still on their way.
//!
//! Other modules decide when a record may be removed, and write the slot metadata to disk in the same batch.

use super::{
    COUNTER_MAX, Record,
    codec::{get_actor, get_time, minimal_u64, put_actor, put_time},
};
use crate::{
    base::ids::Actor,
    base::varint::{Malformed, Reader, put_u64},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// First byte of the stored form.
const FORMAT: u8 = 2;

/// The state of an owner's copy of a slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SlotState {
    /// The copy can be read, and a key that is not in it does not exist there.
    #[default]
    Complete,
    /// The copy may be damaged. What can be read of it is offered to the other owners, and it is not used for anything
    /// else.
    Salvaging,
    /// The old copy was dropped, and all records are being fetched from the other owners.
    Rebuilding {
        /// Whether the owner has the write fence and GC watermark of a complete owner. Only then may it acknowledge
        /// writes.
        has_watermarks: bool,
    },
    /// The copy is older than what this owner had confirmed, because its data folder was replaced by a backup. Writes
    /// later than the GC watermark are being moved to the buffer. Then the slot is rebuilt.
    SetBack,
}

/// The stored number of a state is its index.
const STATES: [SlotState; 5] = [
    SlotState::Complete,
    SlotState::Salvaging,
    SlotState::Rebuilding { has_watermarks: false },
    SlotState::Rebuilding { has_watermarks: true },
    SlotState::SetBack,
];

/// What a replica remembers of a slot beside its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlotMeta {
    /// The write fence g: writes with a time at or below it are refused if they are not known yet.
    pub fence: Hlc,
    /// The GC watermark W: every write up to it is on the disk of every owner or is refused. Never above `fence`.
    pub watermark: Hlc,
    /// The actor of this server to which `used` and `gone` belong. For another actor both are 0.
    pub actor: Option<Actor>,
    /// New writes get a counter above this.
    pub used: u64,
    /// Writes with counters up to this may exist on other servers. New writes must not claim these counters as unused.
    pub gone: u64,
    /// New writes get a time above this.
    pub time_floor: Hlc,
    /// The state of the copy.
    pub state: SlotState,
}

impl SlotMeta {
    /// `used` for this actor.
    pub fn used(&self, me: Actor) -> u64 {
        if self.actor == Some(me) { self.used } else { 0 }
    }

    /// `gone` for this actor.
    pub fn gone(&self, me: Actor) -> u64 {
        if self.actor == Some(me) { self.gone } else { 0 }
    }

    /// A record is collected, which means that it is gone everywhere. The time floor need not rise, because all times
    /// in the record are at or below `watermark`.
    pub fn collected(&mut self, me: Actor, record: &Record) {
        self.take_actor(me);
        self.used = self.used.max(record.seen.top(me));
    }

    /// A record is removed here but exists on other servers. New writes of this actor must neither claim its counters
    /// nor get a lower time.
    pub fn handed_over(&mut self, me: Actor, record: &Record) {
        self.take_actor(me);
        self.used = self.used.max(record.seen.top(me));
        self.gone = self.gone.max(record.seen.top(me));
        self.time_floor = self.time_floor.max(record.hi);
    }

    /// A stand-in has created a write with this counter and keeps it as a hint.
    pub fn held(&mut self, me: Actor, counter: u64) {
        self.take_actor(me);
        self.used = self.used.max(counter);
    }

    /// An owner has offered a write with this counter, and will not store it. Another owner may have accepted it.
    pub fn abandoned(&mut self, me: Actor, counter: u64) {
        self.held(me, counter);
        self.gone = self.gone.max(counter);
    }

    /// This metadata, raised by the same server's metadata of the slot in its other role, as owner or as stand-in. Writes minted in the
    /// other role may exist on other servers without being visible here.
    pub fn beside(mut self, me: Actor, other: &SlotMeta) -> SlotMeta {
        self.time_floor = self.time_floor.max(other.time_floor).max(other.fence).max(other.watermark);
        if other.used(me) > 0 {
            self.take_actor(me);
            self.used = self.used.max(other.used);
            self.gone = self.gone.max(other.used);
        }
        self
    }

    /// A new actor has not created any write, so its counters begin at 0.
    fn take_actor(&mut self, me: Actor) {
        if self.actor != Some(me) {
            (self.actor, self.used, self.gone) = (Some(me), 0, 0);
        }
    }

    /// Appends the stored form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        out.push(STATES.iter().position(|state| *state == self.state).expect("all states are listed") as u8);
        put_time(out, self.fence);
        put_time(out, self.watermark);
        put_time(out, self.time_floor);
        let Some(actor) = self.actor else { return };
        put_actor(out, actor);
        put_u64(out, self.used);
        put_u64(out, self.gone);
    }

    /// Reads the stored form.
    pub fn decode(bytes: Bytes) -> Result<SlotMeta, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != FORMAT {
            return Err(Malformed);
        }
        let state = *STATES.get(usize::from(reader.u8()?)).ok_or(Malformed)?;
        let fence = get_time(&mut reader)?;
        let watermark = get_time(&mut reader)?;
        let time_floor = get_time(&mut reader)?;
        let (mut actor, mut used, mut gone) = (None, 0, 0);
        if reader.remaining() > 0 {
            actor = Some(get_actor(&mut reader)?);
            used = minimal_u64(&mut reader)?;
            gone = minimal_u64(&mut reader)?;
        }
        reader.end()?;
        if watermark > fence || gone > used || used > COUNTER_MAX {
            return Err(Malformed);
        }
        Ok(SlotMeta { fence, watermark, actor, used, gone, time_floor, state })
    }
}
