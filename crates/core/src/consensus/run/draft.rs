//! The write that a proposal has for one key (rule R32).

use crate::{
    base::ids::{Actor, Dot},
    bug::Bug,
    local::replica::Context,
    records::version::{DotSet, Kind, Mark, Payload, Record, Retries, Version, Write},
    time::hlc::Hlc,
};
use alloc::sync::Arc;
use bytes::Bytes;

/// A proposal without its time and its rank among plain writes.
pub(crate) struct Draft {
    pub(crate) key: Bytes,
    pub(crate) number: u64,
    pub(crate) ctx: DotSet,
    pub(crate) payload: Payload,
    pub(crate) retries: Option<Arc<Retries>>,
    /// For a delete: the time before which plain writes lose to it.
    pub(crate) deletes_from: Hlc,
}

impl Draft {
    /// The write over a record with these dots, mark and latest time, which was read under this GC watermark. Its time is at least `earliest`.
    #[inline]
    pub(crate) fn over(
        self,
        (seen, mark, hi): (&DotSet, Mark, Hlc),
        watermark: Hlc,
        earliest: Hlc,
        cx: &Context<'_>,
    ) -> Write {
        let Draft { key, number, ctx, payload, retries, deletes_from } = self;
        let epoch = cx.layout.epoch();
        let dot = Dot { actor: Actor::decider(epoch), counter: number };
        // Rule R38: like a plain delete, a decided delete wins over earlier plain writes that no owner has yet. Rule R32: without a record,
        // the proposal must win over a tombstone that some owner has not collected yet.
        let collected = if cx.config.bug.is(Bug::CollectedMarkForgotten) { Hlc::ZERO } else { watermark };
        let (marked, source) = mark.unwrap_or((collected, dot));
        let cmark = Some((marked.max(deletes_from), source)).filter(|mark| *mark != (Hlc::ZERO, dot));
        let time = earliest.max(hi.max(watermark).max(deletes_from).next());
        let lo = (seen.top(dot.actor) + 1).min(number);
        Write { key, dot, lo, ctx, cmark, time, kind: Kind::Register, payload, epoch, retries }
    }
}

/// The payload that repeats the plain value, ignoring causal versions.
pub(crate) fn register(base: &Record, cx: &Context<'_>) -> Payload {
    let is_there = |it: &&Version| it.kind == Kind::Register && !it.expired(cx.now.wall_ms);
    base.versions.iter().find(is_there).and_then(Version::entry).map_or(Payload::Delete, Payload::from)
}
