//! `XINFO`.

use super::{
    arguments::{ALL_IDS, word},
    group::{OpenConsumer, OpenGroup, PendingItem, ReadCounter},
    open::{OpenStream, leading, limited},
    replies::{copied, entry_reply, id_reply, map, no_group, subcommand_syntax},
};
use crate::{
    Draft,
    args::{integer_at, is},
    command::row::*,
    compound::rename::NO_SUCH_KEY,
    reply::{error, integer},
    stream_form::StreamId,
};
use alloc::{vec, vec::Vec};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

/// The default `COUNT` of `FULL`.
const FULL_COUNT: usize = 10;
/// Clients expect the size of Redis' radix tree, which has about one key for this many entries.
const NODE_ENTRIES: usize = 100;

const fn row(name: &'static str) -> CommandSpec {
    readonly(name, Group::Stream, &[], Metric::StreamRead)
        .key_range(2, 2, 1)
        .complexity("O(M log N) for a reply with M elements, and N entries")
}

pub(crate) static XINFO: CommandSpec = container("xinfo", Group::Stream)
    .docs("5.0.0", "Describes a stream, its groups or their consumers")
    .subcommands(&[
        row("xinfo|consumers")
            .args(4, "key group")
            .docs("5.0.0", "Describes the consumers of a group")
            .tips(&[Nondeterministic])
            .read(|args, draft| describe(draft, |stream| consumers(args, stream, draft.wall_ms()))),
        row("xinfo|groups")
            .args(3, "key")
            .docs("5.0.0", "Describes the consumer groups of a stream")
            .read(|_, draft| describe(draft, |stream| groups(None, stream))),
        row("xinfo|stream")
            .args(-3, "key [FULL [COUNT count]]")
            .docs("5.0.0", "Describes a stream")
            .read(|args, draft| describe(draft, |stream| overview(args, stream))),
    ]);

fn describe(
    draft: &Draft,
    reply: impl Fn(&OpenStream<'_>) -> Result<Reply, WireError>,
) -> Result<Reply, WireError> {
    if draft.exists() { limited(reply(&OpenStream::of(draft)?)?, draft) } else { Ok(error(NO_SUCH_KEY)) }
}

fn consumers(args: &Args, stream: &OpenStream<'_>, wall_ms: u64) -> Result<Reply, WireError> {
    let group = OpenGroup::find(word(args, 3), stream)?.ok_or_else(|| no_group(args))?;
    let since = |ms| integer(wall_ms.saturating_sub(ms));
    let all = group.consumers(stream)?.into_iter().map(|(consumer, pending)| {
        map([
            ("name", Reply::Bulk(consumer.name)),
            ("pending", integer(pending.len())),
            ("idle", since(consumer.times.seen_ms)),
            ("inactive", consumer.times.active_ms.map_or(integer(-1), since)),
        ])
    });
    Ok(Reply::Array(all.collect()))
}

/// `full`: the most pending entries in each list, if the reply has such lists.
fn groups(full: Option<usize>, stream: &OpenStream<'_>) -> Result<Reply, WireError> {
    let (counter, mut all) = (ReadCounter::of(stream)?, Vec::new());
    for group in OpenGroup::all(stream)? {
        let (mut fields, pending) =
            (vec![("name", copied(group.name))], group.pending_ranks(None, &ALL_IDS, stream)?);
        if full.is_none() {
            fields.push(("consumers", integer(group.consumer_ranks(stream)?.len())));
            fields.push(("pending", integer(pending.len())));
        }
        fields.push(("last-delivered-id", id_reply(group.position.last_id)));
        fields.push(("entries-read", group.position.entries_read.map_or(Reply::Null, integer)));
        fields.push(("lag", counter.lag(group.position).map_or(Reply::Null, Reply::Integer)));
        if let Some(count) = full {
            fields.extend(pending_fields(&group, None, pending, count, stream)?);
            fields.push(("consumers", full_consumers(&group, count, stream)?));
        }
        all.push(map(fields));
    }
    Ok(Reply::Array(all))
}

fn full_consumers(group: &OpenGroup<'_>, count: usize, stream: &OpenStream<'_>) -> Result<Reply, WireError> {
    let all = group.consumers(stream)?.into_iter().map(|(consumer, ranks)| {
        let pending = pending_fields(group, Some(&consumer), ranks, count, stream)?;
        let own = [
            ("name", Reply::Bulk(consumer.name)),
            ("seen-time", integer(consumer.times.seen_ms)),
            ("active-time", consumer.times.active_ms.map_or(integer(-1), integer)),
        ];
        Ok(map(own.into_iter().chain(pending)))
    });
    all.collect::<Result<_, _>>().map(Reply::Array)
}

fn pending_fields(
    group: &OpenGroup<'_>,
    owner: Option<&OpenConsumer>,
    ranks: Range<usize>,
    count: usize,
    stream: &OpenStream<'_>,
) -> Result<[(&'static str, Reply); 2], WireError> {
    let describe = |pending: PendingItem| {
        let mut parts = vec![id_reply(pending.id)];
        if owner.is_none() {
            parts.push(Reply::Bulk(pending.entry.consumer));
        }
        parts.extend([pending.entry.delivered_ms, pending.entry.deliveries].map(integer));
        Reply::Array(parts)
    };
    let shown = group.pending(owner, leading(ranks.clone(), count), stream)?.into_iter().map(describe);
    Ok([("pel-count", integer(ranks.len())), ("pending", Reply::Array(shown.collect()))])
}

fn overview(args: &Args, stream: &OpenStream<'_>) -> Result<Reply, WireError> {
    let full = match (args.len(), is(word(args, 3), "full")) {
        (3, _) => None,
        (4, true) => Some(FULL_COUNT),
        (6, true) if is(word(args, 4), "count") => match integer_at(args, 5)? {
            0 => Some(usize::MAX),
            count => Some(count.try_into().unwrap_or(FULL_COUNT)),
        },
        _ => return Err(subcommand_syntax(args, "XINFO")),
    };
    let (first, nodes) = (stream.first_entry()?, stream.len.div_ceil(NODE_ENTRIES));
    let mut fields = vec![
        ("length", integer(stream.len)),
        ("radix-tree-keys", integer(nodes)),
        ("radix-tree-nodes", integer(nodes + 1)),
        ("last-generated-id", id_reply(stream.head.last_id)),
        ("max-deleted-entry-id", id_reply(stream.head.max_deleted_id)),
        ("entries-added", integer(stream.head.entries_added)),
        ("recorded-first-entry-id", id_reply(first.map_or(StreamId::ZERO, |first| first.id))),
    ];
    if let Some(count) = full {
        let entries = stream.entries(0..stream.len.min(count))?.into_iter().map(entry_reply);
        fields.extend([("entries", Reply::Array(entries.collect())), ("groups", groups(full, stream)?)]);
    } else {
        fields.push(("groups", integer(OpenGroup::ranks_of_all(stream)?.len())));
        fields.push(("first-entry", first.map_or(Reply::Null, entry_reply)));
        fields.push(("last-entry", stream.last_entry()?.map_or(Reply::Null, entry_reply)));
    }
    Ok(map(fields))
}
