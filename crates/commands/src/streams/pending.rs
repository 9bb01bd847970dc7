//! `XACK` and `XPENDING`.

use super::{
    arguments::{ALL_IDS, IdRange, distinct_ids, range_at, word},
    group::{OpenGroup, PendingItem},
    open::{ItemWrites, OpenStream, leading, limited},
    replies::id_reply,
};
use crate::{
    Draft,
    args::{integer_at, is, syntax},
    command::row::*,
    reply::{empty_array, integer},
};
use alloc::{string::ToString, vec, vec::Vec};
use clockwise_core::{Knob, knob};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// A search for idle entries doubles its step up to this many pending entries.
const SEARCH_STEP: Knob = knob!(SEARCH_STEP, 8_192, 1..=4);

pub(crate) static XACK: CommandSpec = write("xack", Group::Stream, &[Fast], Metric::StreamWrite)
    .args(-4, "key group entry-id [entry-id ...]")
    .docs("5.0.0", "Acknowledges entries for a group, and answers how many were pending")
    .complexity("O(M log N) for M ids and N entries")
    .key_flags(&[Rw, Update])
    .modify(acknowledge);

pub(crate) static XPENDING: CommandSpec = readonly("xpending", Group::Stream, &[], Metric::StreamRead)
    .args(-3, "key group [[IDLE milliseconds] start-id end-id count [consumer]]")
    .docs("5.0.0", "Answers the entries that a group has delivered, and that are not acknowledged")
    .complexity("O(M log N) for N entries, and M consumers or examined pending entries")
    .tips(&[Nondeterministic])
    .read(pending);

fn acknowledge(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let Some(group) = OpenGroup::find(word(args, 2), &stream)? else { return Ok(integer(0)) };
    let found = group.find_pending(distinct_ids(args, 3)?.into_iter(), &stream)?;
    found.iter().flatten().for_each(|pending| group.release(pending, &mut writes));
    stream.save(writes, draft).map(|()| integer(found.iter().flatten().count()))
}

#[derive(Debug)]
struct PendingFilter<'a> {
    least_idle_ms: u64,
    count: usize,
    ids: IdRange,
    consumer: Option<&'a [u8]>,
}

impl PendingFilter<'_> {
    fn parse(args: &Args) -> Result<PendingFilter<'_>, WireError> {
        if !(6..=9).contains(&args.len()) {
            return Err(syntax());
        }
        let (idle_ms, at) = if is(word(args, 3), "idle") { (integer_at(args, 4)?, 5) } else { (0, 3) };
        args.get(at + 2).ok_or_else(syntax)?;
        Ok(PendingFilter {
            least_idle_ms: idle_ms.try_into().unwrap_or(0),
            count: integer_at(args, at + 2)?.try_into().unwrap_or(0),
            ids: range_at(args, at, at + 1)?,
            consumer: args.get(at + 3),
        })
    }
}

fn pending(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let filter = (args.len() > 3).then(|| PendingFilter::parse(args)).transpose()?;
    if draft.is_trial() {
        return Ok(Reply::Null);
    }
    let (stream, wall_ms) = (OpenStream::of(draft)?, draft.wall_ms());
    let group = OpenGroup::named(args, &stream)?;
    let Some(filter) = filter else { return limited(summary(&group, &stream)?, draft) };
    let owner = match filter.consumer.map(|name| group.consumer(name, &stream)).transpose()? {
        Some(None) => return Ok(empty_array()),
        owner => owner.flatten(),
    };
    let describe = |pending: PendingItem| {
        let (idle, deliveries) = (integer(pending.idle_ms(wall_ms)), integer(pending.entry.deliveries));
        Reply::Array(vec![id_reply(pending.id), Reply::Bulk(pending.entry.consumer), idle, deliveries])
    };
    let mut ranks = group.pending_ranks(owner.as_ref(), &filter.ids, &stream)?;
    let (mut found, mut step) = (Vec::new(), filter.count);
    while !ranks.is_empty() && found.len() < filter.count {
        let part = leading(ranks.clone(), step);
        (ranks.start, step) = (part.end, (2 * part.len()).min(SEARCH_STEP.get()));
        let examined = group.pending(owner.as_ref(), part, &stream)?.into_iter();
        let idle = examined.filter(|pending| pending.idle_ms(wall_ms) >= filter.least_idle_ms);
        found.extend(idle.take(filter.count - found.len()).map(describe));
    }
    limited(Reply::Array(found), draft)
}

fn summary(group: &OpenGroup<'_>, stream: &OpenStream<'_>) -> Result<Reply, WireError> {
    let ranks = group.pending_ranks(None, &ALL_IDS, stream)?;
    if ranks.is_empty() {
        return Ok(Reply::Array(vec![integer(0), Reply::Null, Reply::Null, Reply::NullArray]));
    }
    let mut reply = vec![integer(ranks.len())];
    for rank in [ranks.start, ranks.end - 1] {
        reply.extend(group.pending(None, rank..rank + 1, stream)?.iter().map(|pending| id_reply(pending.id)));
    }
    let owners = group.consumers(stream)?.into_iter().filter(|(_, ranks)| !ranks.is_empty());
    let counts = owners.map(|(owner, ranks)| [owner.name, ranks.len().to_string().into()].map(Reply::Bulk));
    reply.push(Reply::Array(counts.map(|pair| Reply::Array(pair.into())).collect()));
    Ok(Reply::Array(reply))
}
