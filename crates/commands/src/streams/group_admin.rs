//! `XGROUP`, which makes and removes groups and consumers.

use super::{
    arguments::{ALL_IDS, id_or_end, word},
    group::OpenGroup,
    open::{ItemWrites, OpenStream, leading},
    replies::{no_group, subcommand_syntax},
};
use crate::{
    Draft, Flag,
    args::{integer_at, is},
    command::row::*,
    reply::{empty_array, error, integer, ok},
    steps::stream_read::{id_at, name_at},
    stream_form::{GroupPosition, items::ItemKey},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option \
                      to create an empty stream automatically.";

const fn row(name: &'static str, flags: &[Flag], division: Division) -> CommandSpec {
    write(name, Group::Stream, flags, Metric::StreamWrite)
        .key_range(2, 2, 1)
        .split(division)
        .complexity("O(log N) for N entries")
}

pub(crate) static XGROUP: CommandSpec = container("xgroup", Group::Stream)
    .docs("5.0.0", "Manages the consumer groups of a stream")
    .subcommands(&[
        row("xgroup|create", &[DenyOom], Division::Never)
            .args(-5, "key group last-id [MKSTREAM] [ENTRIESREAD count]")
            .docs("5.0.0", "Creates a group that gets the entries after an id")
            .key_flags(&[Rw, Insert])
            .modify(create),
        row("xgroup|createconsumer", &[DenyOom], Division::Never)
            .args(5, "key group consumer")
            .docs("6.2.0", "Adds a consumer to a group; answers 1 if it is new")
            .key_flags(&[Rw, Insert])
            .modify(create_consumer),
        row("xgroup|delconsumer", &[], Division::Span)
            .args(5, "key group consumer")
            .docs("5.0.0", "Removes a consumer with its pending entries, and answers their number")
            .complexity("O(M log N) for M pending entries and N entries")
            .key_flags(&[Rw, Delete])
            .modify(delete_consumer),
        row("xgroup|destroy", &[], Division::Repeat)
            .args(4, "key group")
            .docs("5.0.0", "Removes a group; answers 1 if it existed")
            .complexity("O(M) for M consumers and pending entries")
            .key_flags(&[Rw, Delete])
            .modify(destroy),
        row("xgroup|setid", &[], Division::Never)
            .args(-5, "key group last-id [ENTRIESREAD count]")
            .docs("5.0.0", "Sets the id after which a group goes on")
            .key_flags(&[Rw, Update])
            .modify(set_id),
    ]);

/// `MKSTREAM` and `ENTRIESREAD`.
fn options(args: &Args, creates: bool) -> Result<(bool, Option<u64>), WireError> {
    let (mut makes_stream, mut entries_read, mut at) = (false, -1, 5);
    while let Some(option) = args.get(at) {
        if creates && is(option, "mkstream") {
            (makes_stream, at) = (true, at + 1);
        } else if is(option, "entriesread") && at + 1 < args.len() {
            (entries_read, at) = (integer_at(args, at + 1)?, at + 2);
        } else {
            return Err(subcommand_syntax(args, "XGROUP"));
        }
        if entries_read < -1 {
            return Err(WireError::answer("ERR value for ENTRIESREAD must be positive or -1"));
        }
    }
    Ok((makes_stream, entries_read.try_into().ok()))
}

fn create(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (name, (makes_stream, entries_read)) = (name_at(args, 3)?, options(args, true)?);
    if draft.is_trial() || !draft.exists() && !makes_stream {
        return Ok(error(NO_KEY));
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let last_id = if word(args, 4) == b"$" { stream.head.last_id } else { id_at(args, 4)? };
    if OpenGroup::find(&name, &stream)?.is_some() {
        return Ok(error("BUSYGROUP Consumer Group name already exists"));
    }
    let position = GroupPosition { last_id, entries_read };
    OpenGroup { name: &name, number: stream.new_number(), position }.write(&mut writes);
    stream.save(writes, draft).map(|()| ok())
}

/// Lets `act` change the group that the command names.
fn change_group(
    args: &Args,
    draft: &mut Draft,
    act: impl FnOnce(OpenGroup<'_>, &mut OpenStream<'_>, &mut ItemWrites) -> Result<Reply, WireError>,
) -> Result<Reply, WireError> {
    if !draft.exists() {
        return Ok(error(NO_KEY));
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let group = OpenGroup::find(word(args, 3), &stream)?.ok_or_else(|| no_group(args))?;
    let reply = act(group, &mut stream, &mut writes)?;
    stream.save(writes, draft).map(|()| reply)
}

fn set_id(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (id, (_, entries_read)) = (word(args, 4), options(args, false)?);
    change_group(args, draft, |group, stream, writes| {
        let last_id = if id == b"$" { stream.head.last_id } else { id_or_end(id, 0)? };
        OpenGroup { position: GroupPosition { last_id, entries_read }, ..group }.write(writes);
        Ok(ok())
    })
}

fn create_consumer(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (name, wall_ms) = (name_at(args, 4)?, draft.wall_ms());
    change_group(args, draft, |group, stream, writes| {
        let is_new = group.consumer(&name, stream)?.is_none();
        if is_new {
            group.write_consumer(&group.caller(&name, wall_ms, stream)?, writes);
        }
        Ok(integer(is_new))
    })
}

fn delete_consumer(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let limit = draft.removal_limit().unwrap_or(usize::MAX);
    change_group(args, draft, |group, stream, writes| {
        let Some(consumer) = group.consumer(word(args, 4), stream)? else { return Ok(integer(0)) };
        let ranks = leading(group.pending_ranks(Some(&consumer), &ALL_IDS, stream)?, limit);
        let pending = group.pending(Some(&consumer), ranks, stream)?;
        pending.iter().for_each(|pending| group.release(pending, writes));
        if pending.len() < limit {
            writes.remove(ItemKey::Consumer(group.number, &consumer.name));
        }
        Ok(integer(pending.len()))
    })
}

fn destroy(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    if draft.exists() && OpenGroup::find(word(args, 3), &OpenStream::of(draft)?)?.is_none() {
        return Ok(integer(0));
    }
    let limit = draft.removal_limit().unwrap_or(usize::MAX);
    change_group(args, draft, |group, stream, writes| {
        let consumers = group.consumer_ranks(stream)?;
        let end = stream.rank(ItemKey::Consumer(group.number + 1, &[]))?;
        if (consumers.start..end).len() <= limit {
            // The removal of this item lowers the ranks of the others.
            writes.remove(ItemKey::Group(group.name));
            writes.removed = consumers.start - 1..end - 1;
            return Ok(integer(1));
        }
        // Each piece leaves a valid group, so the pending entries go before their consumers.
        let pending =
            group.pending(None, leading(group.pending_ranks(None, &ALL_IDS, stream)?, limit), stream)?;
        pending.iter().for_each(|pending| group.release(pending, writes));
        if pending.is_empty() {
            writes.removed = leading(consumers.start..end, limit);
        }
        Ok(empty_array())
    })
}
