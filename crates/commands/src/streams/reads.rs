//! The commands that answer entries by their ids, and what `XREAD` and `XREADGROUP` do with one of their streams.

pub(crate) use super::replies::ReplyBudget;
use super::{
    arguments::{IdRange, ids_after, range_at, word},
    group::{OpenConsumer, OpenGroup, ReadCounter},
    open::{ItemWrites, OpenStream, leading, limited},
    replies::{entry_reply, id_reply, no_key_or_group},
};
use crate::{
    Command, Draft, Pop, PopTimeout, Steps,
    args::{integer_at, is, syntax},
    collection::{Collection, Root, ValueType},
    command::row::*,
    compound::stream_read::{StreamRead, StreamSource},
    reply::integer,
    stream_form::{StreamEntry, StreamId, items::ItemKey},
};
use alloc::{vec, vec::Vec};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const COST: &str = "O(log N + M) for N entries, of which M are answered";

pub(crate) static XLEN: CommandSpec = readonly("xlen", Group::Stream, &[Fast], Metric::StreamRead)
    .args(2, "key")
    .docs("5.0.0", "Answers the number of entries in a stream")
    .key_flags(&[Ro])
    .read(|_, draft| length(draft));

pub(crate) static XRANGE: CommandSpec = readonly("xrange", Group::Stream, &[], Metric::StreamRead)
    .args(-4, "key start-id end-id [COUNT count]")
    .docs("5.0.0", "Answers the entries of a stream between two ids")
    .complexity(COST)
    .read(|args, draft| range(args, range_at(args, 2, 3)?, false, draft));

pub(crate) static XREVRANGE: CommandSpec = readonly("xrevrange", Group::Stream, &[], Metric::StreamRead)
    .args(-4, "key end-id start-id [COUNT count]")
    .docs("5.0.0", "Answers the entries of a stream between two ids, the newest first")
    .complexity(COST)
    .read(|args, draft| range(args, range_at(args, 3, 2)?, true, draft));

pub(crate) static XREAD: CommandSpec =
    readonly("xread", Group::Stream, &[Blocking, MovableKeys], Metric::StreamRead)
        .args(-4, "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] entry-id [entry-id ...]")
        .docs("5.0.0", "Answers the entries of streams that follow an id, or waits for some")
        .complexity(COST)
        .keys_after_streams()
        .parse(parse_read);

pub(crate) static XREADGROUP: CommandSpec = write("xreadgroup", Group::Stream, &[Blocking, MovableKeys], Metric::StreamWrite)
    .args(-7, "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] entry-id [entry-id ...]")
    .docs("5.0.0", "Delivers new entries to a consumer of a group, or waits for some; or repeats its pending ones")
    .complexity(COST)
    .keys_after_streams()
    .key_flags(&[Ro, Access])
    .parse(parse_read)
    .event(KeyEvent::NewConsumer);

fn length(draft: &Draft) -> Result<Reply, WireError> {
    draft.len_of(ValueType::Stream)?;
    let inline = draft.entry().and_then(Collection::of).map(|all| all.shown_len());
    Ok(integer(inline.or_else(|| draft.entry().and_then(Root::of).map(|root| root.shown_len())).unwrap_or(0)))
}

fn range(args: &Args, ids: IdRange, is_reversed: bool, draft: &Draft) -> Result<Reply, WireError> {
    let mut count = usize::MAX;
    for at in (4..args.len()).step_by(2) {
        if !is(word(args, at), "count") || at + 1 == args.len() {
            return Err(syntax());
        }
        count = usize::try_from(integer_at(args, at + 1)?).unwrap_or(0);
    }
    let stream = OpenStream::of(draft)?;
    if count == 0 && draft.exists() {
        return Ok(Reply::NullArray);
    }
    let ranks = stream.ranks(&ids, ItemKey::Entry)?;
    let skipped = if is_reversed { ranks.len().saturating_sub(count) } else { 0 };
    let entries =
        stream.entries(leading(ranks.start + skipped..ranks.end, count))?.into_iter().map(entry_reply);
    limited(Reply::Array(if is_reversed { entries.rev().collect() } else { entries.collect() }), draft)
}

fn parse_read(args: &Args) -> Result<Command, WireError> {
    let read = StreamRead::parse(args)?;
    if read.group.is_some() || read.sources.len() > 1 || read.timeout != PopTimeout::NoWait {
        return Ok(Command::Steps(Steps::Pop(Pop::of_streams(args, read).into())));
    }
    // An ordinary read needs no proposer, and its reply may have any size.
    Command::read(args, args.len() - 2, |args, draft| {
        let (read, stream) = (StreamRead::parse(args)?, OpenStream::of(draft)?);
        let source = &read.sources[0];
        let ranks = stream.ranks(&ids_after(source.after.unwrap_or(stream.head.last_id)), ItemKey::Entry)?;
        let entries = entries_reply(stream.entries(leading(ranks, read.count))?);
        let named = |entries| Reply::Streams(vec![(Reply::Bulk(source.name.clone()), entries)]);
        limited(entries.map_or(Reply::NullArray, named), draft)
    })
}

fn entries_reply(entries: Vec<StreamEntry<'_>>) -> Option<Reply> {
    (!entries.is_empty()).then(|| Reply::Array(entries.into_iter().map(entry_reply).collect()))
}

fn group_of<'r>(
    read: &'r StreamRead,
    source: &StreamSource,
    stream: &OpenStream<'_>,
) -> Result<Option<OpenGroup<'r>>, WireError> {
    let Some(name) = &read.group else { return Ok(None) };
    let missing = || no_key_or_group(&source.name, name, " in XREADGROUP with GROUP option");
    OpenGroup::find(name, stream)?.ok_or_else(missing).map(Some)
}

/// Fails as the read would. Otherwise returns the id after which it would begin, and whether an entry follows.
pub(crate) fn peek(
    read: &StreamRead,
    source: &StreamSource,
    draft: &Draft,
) -> Result<(Reply, bool), WireError> {
    let stream = OpenStream::of(draft)?;
    let newest = group_of(read, source, &stream)?.map_or(stream.head.last_id, |group| group.position.last_id);
    let after = source.after.unwrap_or(newest);
    Ok((id_reply(after), stream.last_entry()?.is_some_and(|last| last.id > after)))
}

/// The entries of one stream. `None`: the reply leaves the stream out.
pub(crate) fn read_source(
    read: &StreamRead,
    source: &StreamSource,
    budget: &mut ReplyBudget,
    draft: &mut Draft,
) -> Result<Option<Reply>, WireError> {
    let (mut stream, mut writes, wall_ms) = (OpenStream::of(draft)?, ItemWrites::default(), draft.wall_ms());
    let Some(mut group) = group_of(read, source, &stream)? else {
        let entries = entries_after(read, source.after.unwrap_or(stream.head.last_id), budget, &stream)?;
        return entries_reply(entries).map(|reply| limited(reply, draft)).transpose();
    };
    let mut consumer = group.caller(&read.consumer, wall_ms, &mut stream)?;
    let reply = if let Some(after) = source.after {
        Some(repeat_pending((&group, &consumer), (after, read.count), budget, &stream, &mut writes)?)
    } else {
        let entries = entries_after(read, group.position.last_id, budget, &stream)?;
        let ids = entries.iter().map(|entry| entry.id);
        if !entries.is_empty() {
            let counter = ReadCounter::of(&stream)?;
            group.position = ids.clone().fold(group.position, |position, id| counter.advance(position, id));
            group.write(&mut writes);
        }
        if read.awaits_acks {
            // An entry may be pending already, after `XGROUP SETID` or `XCLAIM … FORCE`.
            for (old, id) in group.find_pending(ids.clone(), &stream)?.iter().zip(ids) {
                group.assign(old.as_ref(), &consumer.pending(id, wall_ms, 1), &mut writes);
                consumer.times.active_ms = Some(wall_ms);
            }
        }
        entries_reply(entries)
    };
    let reply = reply.map(|reply| limited(reply, draft)).transpose()?;
    group.write_consumer(&consumer, &mut writes);
    stream.save(writes, draft).map(|()| reply)
}

fn entries_after<'s>(
    read: &StreamRead,
    after: StreamId,
    budget: &mut ReplyBudget,
    stream: &'s OpenStream<'_>,
) -> Result<Vec<StreamEntry<'s>>, WireError> {
    let mut ranks = leading(stream.ranks(&ids_after(after), ItemKey::Entry)?, read.count);
    let mut entries = Vec::new();
    while let Some(part) = budget.next_part(&mut ranks) {
        entries.extend(
            stream.entries(part)?.into_iter().take_while(|entry| budget.take(Some(*entry), &read.consumer)),
        );
    }
    Ok(entries)
}

/// Delivers up to `count` pending entries of a consumer again.
fn repeat_pending(
    (group, consumer): (&OpenGroup<'_>, &OpenConsumer),
    (after, count): (StreamId, usize),
    budget: &mut ReplyBudget,
    stream: &OpenStream<'_>,
    writes: &mut ItemWrites,
) -> Result<Reply, WireError> {
    let mut ranks = leading(group.pending_ranks(Some(consumer), &ids_after(after), stream)?, count);
    let mut replies = Vec::new();
    while let Some(part) = budget.next_part(&mut ranks) {
        let pending = group.pending(Some(consumer), part, stream)?;
        let entries = stream.find_entries(pending.iter().map(|old| old.id))?;
        for (old, entry) in
            pending.iter().zip(entries).take_while(|(_, entry)| budget.take(*entry, &consumer.name))
        {
            if entry.is_some() {
                let again =
                    consumer.pending(old.id, consumer.times.seen_ms, old.entry.deliveries.saturating_add(1));
                group.assign(Some(old), &again, writes);
            }
            replies.push(
                entry.map_or_else(|| Reply::Array(vec![id_reply(old.id), Reply::NullArray]), entry_reply),
            );
        }
    }
    Ok(Reply::Array(replies))
}
