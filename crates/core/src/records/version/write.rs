//! A single write as it is sent: one dot with its own time and context (rule R3).
//!
//! A replica that joins a write knows what the writer knew, and nothing more. If a write must be sent again, it is the
//! same write with the same dot and time (rule R12).

use super::{DotSet, Entry, Kind, Mark, Record, Retries, Token, Value, Version, mark::rank};
use crate::{
    base::ids::{Dot, Epoch},
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// A value or a delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Payload {
    /// Writes a value.
    Value {
        /// Its bytes.
        bytes: Bytes,
        /// When the value expires, in wall-clock milliseconds; `None`: never.
        expires_ms: Option<u64>,
        /// As in [`Entry`].
        typed: bool,
    },
    /// Writes a value that has expired, without its bytes (rule R140). No client sends it, and nothing proposes it.
    Freed {
        /// When the value has expired, in wall-clock milliseconds.
        expires_ms: u64,
        /// As in [`Entry`].
        typed: bool,
    },
    /// Deletes versions.
    Delete,
}

impl From<Entry> for Payload {
    #[inline]
    fn from(Entry { bytes, expires_ms, typed, .. }: Entry) -> Payload {
        Payload::Value { bytes, expires_ms, typed }
    }
}

/// A write. It is created once and sent as often as needed. A replica accepts or refuses it as a whole.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    /// The key.
    pub key: Bytes,
    /// The write's unique name.
    pub dot: Dot,
    /// The write claims the unused counters from `lo` up to its own, so that they leave no gap (rule R13).
    pub lo: u64,
    /// The dots that it replaces.
    pub ctx: DotSet,
    /// The highest plain write that its writer knew.
    pub cmark: Mark,
    /// When it was written.
    pub time: Hlc,
    /// Causal or plain.
    pub kind: Kind,
    /// Value or delete.
    pub payload: Payload,
    /// The epoch of the layout under which it was created.
    pub epoch: Epoch,
    /// For a decided write: the key's retry tokens, if it has any.
    pub retries: Option<Arc<Retries>>,
}

impl Write {
    /// The write as a record that includes nothing else.
    pub fn delta(&self) -> Record {
        let mut seen = self.ctx.clone();
        seen.add_range(self.dot.actor, self.lo, self.dot.counter);
        let versions = self.version().into_iter().collect();
        Record { seen, mark: self.mark(), hi: self.time, versions, retries: self.named_retries() }
    }

    /// The retry tokens with this write's dot, as a record stores them.
    pub(crate) fn named_retries(&self) -> Option<(Dot, Arc<Retries>)> {
        self.retries.clone().map(|retries| (self.dot, retries))
    }

    /// Whether the write covers this dot: it replaces the dot, claims it as unused, or has it itself.
    pub fn covers(&self, dot: Dot) -> bool {
        let own = dot.actor == self.dot.actor && (self.lo..=self.dot.counter).contains(&dot.counter);
        own || self.ctx.contains(dot)
    }

    /// The context for the client in the answer to this write. If it would be too long, the oldest dots are left out.
    pub fn reply(&self) -> Token {
        let mut seen = self.ctx.clone();
        seen.add(self.dot);
        Token { seen, mark: self.mark(), hi: self.time }.trimmed(self.dot)
    }

    /// The order of a plain write among plain writes: by time, then by dot. The highest wins. A decided write ranks directly after the
    /// plain write from which it was computed, so that no clock can rank it above a plain write that it has not seen.
    pub fn rank(&self) -> (Hlc, Dot) {
        rank(self.dot, self.time, self.cmark)
    }

    /// The highest plain write that is known after this write.
    pub(super) fn mark(&self) -> Mark {
        match self.kind {
            Kind::Register => self.cmark.max(Some(self.rank())),
            Kind::Causal => self.cmark,
        }
    }

    /// [`Record::replaced_mark`] of [`Write::delta`].
    pub(super) fn replaced_mark(&self) -> Mark {
        self.mark().filter(|(_, dot)| *dot != self.dot || !self.has_value())
    }

    /// Length of its value; 0 for a delete.
    pub(crate) fn value_bytes(&self) -> usize {
        match &self.payload {
            Payload::Value { bytes, .. } => bytes.len(),
            Payload::Freed { .. } | Payload::Delete => 0,
        }
    }

    /// At least as many bytes as its retry tokens take.
    pub(crate) fn retry_bytes(&self) -> usize {
        self.retries.as_ref().map_or(0, |retries| retries.encoded_bytes())
    }

    /// See [`Entry::is_lock`].
    pub(crate) fn is_lock(&self) -> bool {
        matches!(&self.payload, Payload::Value { bytes, typed: true, .. } if bytes.first() == Some(&super::LOCK_TYPE))
    }

    /// Whether it creates a version.
    pub(crate) fn has_value(&self) -> bool {
        !matches!(self.payload, Payload::Delete)
    }

    /// The version that it creates, if it writes a value.
    pub(super) fn version(&self) -> Option<Version> {
        let (value, expires_ms, typed) = match self.payload {
            Payload::Value { ref bytes, expires_ms, typed } => {
                (Value::Bytes(bytes.clone()), expires_ms, typed)
            }
            Payload::Freed { expires_ms, typed } => (Value::Freed, Some(expires_ms), typed),
            Payload::Delete => return None,
        };
        Some(Version {
            is_found_alive: false,
            dot: self.dot,
            ctx: self.ctx.clone(),
            time: self.time,
            expires_ms,
            kind: self.kind,
            cmark: (self.kind == Kind::Causal || self.dot.actor.decides()).then_some(self.cmark),
            value,
            typed,
        })
    }

    /// Appends to `out` writes that reproduce everything in a record later than `after`: versions as in [`Write::again`], and deletes for
    /// dots without a version. Returns how many versions cannot be reproduced.
    ///
    /// A record does not say which write has removed which version. So there is one delete for each actor, with its highest dot that has no
    /// version. The context of each delete has all dots without a version. A replica that lacks any of these highest dots joins that
    /// delete, and so learns all other dots without a version.
    pub fn replay_all(key: &Bytes, record: &Record, after: Hlc, epoch: Epoch, out: &mut Vec<Write>) -> u64 {
        if record.hi <= after {
            return 0;
        }
        let mut lost = 0;
        for version in record.versions.iter().filter(|version| version.time > after) {
            match Write::again(key, record, version, epoch) {
                Some(write) => out.push(write),
                None => lost += 1,
            }
        }
        let mut gone =
            record.versions.iter().fold(record.seen.clone(), |gone, version| gone.without(version.dot));
        // Only the repeat itself may remove the earlier versions of its value. A delete that arrived first would remove the repeat too (rule R68).
        if let Some(repeat) = record.repeat() {
            gone = gone.without(repeat.origin.dot).without_decided();
        }
        let live_mark = record.mark.is_some_and(|(_, dot)| record.version(dot).is_some());
        let mut last: Option<Dot> = None;
        for range in gone.ranges().iter().rev() {
            if last.is_some_and(|last| last.actor == range.actor) {
                continue;
            }
            let dot = Dot { actor: range.actor, counter: range.hi };
            last = Some(dot);
            out.push(Write {
                key: key.clone(),
                dot,
                lo: dot.counter,
                ctx: gone.clone(),
                cmark: if live_mark { None } else { record.mark },
                time: record.hi,
                kind: Kind::Causal,
                payload: Payload::Delete,
                epoch,
                retries: record.retries_of(dot),
            });
        }
        lost
    }

    /// The plain write that a record consists of. `None`: the record has anything else.
    pub(crate) fn from_record(key: Bytes, stored: Bytes, epoch: Epoch) -> Option<Write> {
        let record = Record::decode(stored).ok().filter(|record| record.check().is_ok())?;
        let [version] = &record.versions[..] else { return Write::from_tombstone(key, &record, epoch) };
        let Dot { actor, counter } = version.dot;
        // The write has claimed the counters directly below its own that its context lacks.
        let range = record.seen.ranges().iter().rfind(|range| range.actor == actor && range.lo <= counter)?;
        let lo = range.lo.max(version.ctx.top(actor) + 1).min(counter);
        let mut seen = version.ctx.clone();
        seen.add_range(actor, lo, counter);
        let is_plain = version.kind == Kind::Register && version.value != Value::Freed;
        if !is_plain || seen != record.seen || record.retries.is_some() {
            return None;
        }
        Some(Write { lo, ..Write::again(&key, &record, version, epoch)? })
    }

    /// The plain delete that is the last write of a tombstone. Its context includes the unused counters that it has claimed.
    fn from_tombstone(key: Bytes, record: &Record, epoch: Epoch) -> Option<Write> {
        let (time, dot) = record.mark?;
        let is_plain = record.versions.is_empty() && record.retries.is_none() && !dot.actor.decides();
        (is_plain && time == record.hi).then(|| Write {
            key,
            dot,
            lo: dot.counter,
            ctx: record.seen.without(dot),
            cmark: None,
            time,
            kind: Kind::Register,
            payload: Payload::Delete,
            epoch,
            retries: None,
        })
    }

    /// The write that created a version of a record. Unlike the original, it has the given epoch, which no replica checks, and claims
    /// counters below its own only if it was decided. `None`: it is not known which plain writes the writer had seen.
    pub fn again(key: &Bytes, record: &Record, version: &Version, epoch: Epoch) -> Option<Write> {
        let payload = match version.entry() {
            Some(entry) => entry.into(),
            None => Payload::Freed { expires_ms: version.expires_ms?, typed: version.typed },
        };
        let cmark = match version.kind {
            // The writer's mark is not needed: the write's own time and dot are above it.
            Kind::Register if !version.dot.actor.decides() => None,
            // A writer that had seen nothing had seen no plain write.
            Kind::Causal if version.ctx.is_empty() => None,
            Kind::Register | Kind::Causal => version.cmark?,
        };
        let Dot { actor, counter } = version.dot;
        Some(Write {
            key: key.clone(),
            dot: version.dot,
            lo: if actor.decides() { (version.ctx.top(actor) + 1).min(counter) } else { counter },
            ctx: version.ctx.clone(),
            cmark,
            time: version.time,
            kind: version.kind,
            payload,
            epoch,
            retries: record.retries_of(version.dot),
        })
    }
}

impl Record {
    /// Whether a decided write has retry tokens that this record lacks. That is possible even if
    /// the record has seen the write's dot, in the context of another write.
    pub(crate) fn lacks_retries(&self, write: &Write) -> bool {
        write.retries.is_some() && self.retries.as_ref().is_none_or(|(by, _)| *by < write.dot)
    }

    /// Joins a write into this record. The result is the same as that of joining [`Write::delta`], but no second record
    /// is built.
    pub fn join_write(&mut self, write: &Write) {
        let may_repeat = self.retries.is_some() || write.retries.is_some();
        let replaced = may_repeat.then(|| [self.replaced_mark(), write.replaced_mark()]);
        let fresh = if self.seen.contains(write.dot) { None } else { write.version() };
        let has_value = write.has_value();
        self.versions.retain(|mine| if mine.dot == write.dot { has_value } else { !write.covers(mine.dot) });
        if matches!(write.payload, Payload::Freed { .. }) {
            self.versions.iter_mut().filter(|it| it.dot == write.dot).for_each(|it| it.value = Value::Freed);
        }
        self.seen.union(&write.ctx);
        self.seen.add_range(write.dot.actor, write.lo, write.dot.counter);
        self.mark = self.mark.max(write.mark());
        self.hi = self.hi.max(write.time);
        if write.retries.is_some() {
            self.join_retries(write.named_retries().as_ref());
        }
        if let Some(version) = fresh {
            let at = self.versions.partition_point(|other| other.dot < version.dot);
            self.versions.insert(at, version);
        }
        self.apply_renewal();
        self.keep_winners();
        if let Some(replaced) = replaced {
            self.drop_replaced_repeat(replaced);
        }
    }
}
