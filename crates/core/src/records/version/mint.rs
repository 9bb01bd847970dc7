//! Creates a write at its coordinator (rules R12 and R13).
//!
//! [`mint`] chooses a dot and a time above everything that they must be above, then builds the write and joins it into
//! the record like any other. On an error the record stays unchanged.
//!
//! Other modules decide whether this server may create writes at all, and make sure that it never uses a dot twice,
//! even after a crash.

use super::{COUNTER_MAX, DotSet, Kind, Payload, Record, RecordHeader, SlotMeta, Token, Write};
use crate::{
    base::ids::{Actor, Dot, Epoch},
    limits::SIBLINGS,
    time::hlc::{Hlc, Residue},
};
use bytes::Bytes;

/// What a write replaces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Intent<'a> {
    /// A plain write replaces everything in the record, and what `learned` covers.
    Plain {
        /// What replicas know of the key beyond the record; empty if nothing was reported.
        learned: &'a Token,
    },
    /// A causal write replaces what the token covers.
    Causal(&'a Token),
}

/// The input of [`mint`], besides the record.
#[derive(Clone, Debug)]
pub struct MintInput<'a> {
    /// The key.
    pub key: &'a Bytes,
    /// The actor of this server.
    pub me: Actor,
    /// The metadata of the key's slot.
    pub meta: &'a SlotMeta,
    /// A new time of this server's clock, above all that the clock has given out before.
    pub clock: Hlc,
    /// The times that this server may give to the write.
    pub residue: Residue,
    /// Plain or causal.
    pub intent: Intent<'a>,
    /// Value or delete.
    pub payload: Payload,
    /// The epoch of the present layout.
    pub epoch: Epoch,
}

/// Why no write was created. The record is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MintError {
    /// The context names a counter of this actor that this server does not know. The server must take a new incarnation
    /// first (rule R18).
    Amnesia,
    /// The record would have more than [`SIBLINGS`] versions.
    TooManySiblings,
    /// The counter would exceed [`COUNTER_MAX`].
    CounterOverflow,
}

/// Creates a write over `record` and joins it into the record.
pub fn mint(record: &mut Record, input: MintInput<'_>) -> Result<Write, MintError> {
    let MintInput { key, me, meta, clock, residue, intent, payload, epoch } = input;
    let (kind, ctx) = context(record, intent);
    if amnesia(record, meta, me, &ctx.seen) {
        return Err(MintError::Amnesia);
    }
    let top = record.seen.top(me);
    let counter = top.max(meta.used(me)) + 1;
    if counter > COUNTER_MAX {
        return Err(MintError::CounterOverflow);
    }
    // The write also claims counters below its own that were never used for this key, or whose record was collected.
    // Otherwise every counter that another key of the slot has used would leave a gap in `seen` forever.
    let lo = (top.max(meta.gone(me)) + 1).min(counter);
    // A mark is never above the `hi` of its record or token. Marks are included anyway: a plain write below a mark that it covers would
    // disappear together with the value that it replaced.
    let marks = record.mark.max(ctx.mark).map_or(Hlc::ZERO, |(time, _)| time);
    let time = residue.round_up(time_above(clock, meta, [record.hi, ctx.hi, marks]));
    let dot = Dot { actor: me, counter };
    let Token { seen, mark, .. } = ctx;
    let key = key.clone();
    let write = Write { key, dot, lo, ctx: seen, cmark: mark, time, kind, payload, epoch, retries: None };
    if write.has_value() && too_many_siblings(record, &write) {
        return Err(MintError::TooManySiblings);
    }
    record.join_write(&write);
    Ok(write)
}

impl RecordHeader {
    /// Creates the plain write that [`mint()`] would create over the record, without `learned`. `None`: no counter
    /// is left.
    #[inline(always)]
    pub(crate) fn mint(&self, input: MintInput<'_>) -> Option<Write> {
        let MintInput { key, me, meta, clock, residue, intent: _, payload, epoch } = input;
        let top = self.seen.top(me);
        let counter = top.max(meta.used(me)) + 1;
        if counter > COUNTER_MAX {
            return None;
        }
        let marked = self.mark.map_or(Hlc::ZERO, |(time, _)| time);
        Some(Write {
            key: key.clone(),
            dot: Dot { actor: me, counter },
            lo: (top.max(meta.gone(me)) + 1).min(counter),
            ctx: self.seen.clone(),
            cmark: self.mark,
            time: residue.round_up(time_above(clock, meta, [self.hi, marked])),
            kind: Kind::Register,
            payload,
            epoch,
            retries: None,
        })
    }
}

/// The timestamp of a write: at least `clock`, and above the slot's floors and all `known` times.
fn time_above<const N: usize>(clock: Hlc, meta: &SlotMeta, known: [Hlc; N]) -> Hlc {
    let floors = [meta.fence, meta.watermark, meta.time_floor].into_iter().chain(known);
    floors.fold(clock, |time, floor| time.max(floor.next()))
}

/// Whether the dots of an incoming record or token prove that this server has forgotten a write of its own (rule R18).
pub fn amnesia(known: &Record, meta: &SlotMeta, me: Actor, arriving: &DotSet) -> bool {
    arriving.top(me) > known.seen.top(me).max(meta.used(me))
}

/// The context of the write: all that the coordinator knows for a plain write, and the client's token for a causal write.
fn context(record: &Record, intent: Intent<'_>) -> (Kind, Token) {
    match intent {
        Intent::Plain { learned } => {
            let mut ctx = record.token();
            ctx.seen.union(&learned.seen);
            ctx.mark = ctx.mark.max(learned.mark);
            ctx.hi = ctx.hi.max(learned.hi);
            (Kind::Register, ctx)
        }
        Intent::Causal(token) => (Kind::Causal, token.clone()),
    }
}

/// Whether the write would exceed the limit of versions. Joins can push a record above the limit. Then a write that does not increase the
/// number is accepted, because only such writes can reduce the number again.
fn too_many_siblings(record: &Record, write: &Write) -> bool {
    if record.versions.len() < SIBLINGS {
        return false;
    }
    let mark = record.mark.max(write.mark());
    let stays = |it: &&super::Version| {
        !write.ctx.contains(it.dot)
            && !record.repeats(it, write.cmark)
            && (it.kind == Kind::Causal || mark == Some(it.rank()))
    };
    let after = record.versions.iter().filter(stays).count() + 1;
    after > SIBLINGS && after > record.versions.len()
}
