//! `XGROUP`, which makes and removes groups and consumers.

use super::{
    arguments::{ALL_IDS, id_or_end, word},
    group::{OpenGroup, owned_ids},
    open::{ItemWrites, OpenStream},
    replies::{no_group, subcommand_syntax},
};
use crate::{
    Draft, Flag,
    args::{integer_at, is},
    command::row::*,
    compound::stream_read::{id_at, name_at},
    reply::{error, integer, ok},
    stream_form::{GroupPosition, items::ItemKey},
};
use alloc::vec::Vec;
use clockwise_core::{Knob, knob};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option \
                      to create an empty stream automatically.";

/// A consumer's pending entries are removed as ranges if there are more than this many, ...
const FEW_PENDING: Knob = knob!(FEW_PENDING, 128, 1..=2);
/// ... or where they alternate with those of others, so many at a time.
const MIXED_PENDING: Knob = knob!(MIXED_PENDING, 65_536, 1..=4);

const fn row(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::Stream, flags, Metric::StreamWrite)
        .key_range(2, 2, 1)
        .complexity("O(log N) for N entries")
}

pub(crate) static XGROUP: CommandSpec = container("xgroup", Group::Stream)
    .docs("5.0.0", "Manages the consumer groups of a stream")
    .subcommands(&[
        row("xgroup|create", &[DenyOom])
            .event(KeyEvent::OnChange("xgroup-create"))
            .args(-5, "key group last-id [MKSTREAM] [ENTRIESREAD count]")
            .docs("5.0.0", "Creates a group that gets the entries after an id")
            .key_flags(&[Rw, Insert])
            .modify(create),
        row("xgroup|createconsumer", &[DenyOom])
            .event(KeyEvent::OnChange("xgroup-createconsumer"))
            .args(5, "key group consumer")
            .docs("6.2.0", "Adds a consumer to a group; answers 1 if it is new")
            .key_flags(&[Rw, Insert])
            .modify(create_consumer),
        row("xgroup|delconsumer", &[])
            .event(KeyEvent::OnChange("xgroup-delconsumer"))
            .args(5, "key group consumer")
            .docs("5.0.0", "Removes a consumer with its pending entries, and answers their number")
            .complexity("O(M log N) for M pending entries and N entries")
            .key_flags(&[Rw, Delete])
            .modify(delete_consumer),
        row("xgroup|destroy", &[])
            .event(KeyEvent::OnChange("xgroup-destroy"))
            .args(4, "key group")
            .docs("5.0.0", "Removes a group; answers 1 if it existed")
            .complexity("O(M) for M consumers and pending entries")
            .key_flags(&[Rw, Delete])
            .modify(destroy),
        row("xgroup|setid", &[])
            .event(KeyEvent::OnSuccess("xgroup-setid"))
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
    change_group(args, draft, |group, stream, writes| {
        let Some(consumer) = group.consumer(word(args, 4), stream)? else { return Ok(integer(0)) };
        let ranks = group.pending_ranks(Some(&consumer), &ALL_IDS, stream)?;
        let count = ranks.len();
        if count > FEW_PENDING.get() && stream.tree().is_some() {
            release_many(&group, ranks, stream)?;
        } else {
            let pending = group.pending(Some(&consumer), ranks, stream)?;
            pending.iter().for_each(|pending| group.release(pending, writes));
        }
        writes.remove(ItemKey::Consumer(group.number, &consumer.name));
        Ok(integer(count))
    })
}

/// Removes these ranks of the index by consumer from a stream in pages, with their pending entries.
fn release_many(
    group: &OpenGroup<'_>,
    owned: Range<usize>,
    stream: &mut OpenStream<'_>,
) -> Result<(), WireError> {
    let (mut parts, mut ranges, mut mixed) = (Vec::from([owned.clone()]), Vec::from([owned]), Vec::new());
    // From the back, so that a removal does not move the ranges that are still to come.
    while let Some(part) = parts.pop() {
        let [first, last] = [part.start, part.end - 1].map(|rank| owned_ids(rank..rank + 1, stream));
        let pending = group.pending_ranks(None, &(first?[0]..=last?[0]), stream)?;
        if pending.len() == part.len() {
            ranges.push(pending);
        } else if part.len() <= MIXED_PENDING.get() {
            mixed.push(owned_ids(part, stream)?);
        } else {
            let middle = part.start.midpoint(part.end);
            parts.extend([part.start..middle, middle..part.end]);
        }
    }
    let tree = stream.tree().expect("the caller has found pages");
    ranges.into_iter().try_for_each(|ranks| tree.remove_range(ranks))?;
    mixed.into_iter().try_for_each(|ids| {
        let keys: Vec<_> = ids.into_iter().map(|id| ItemKey::Pending(group.number, id).encode()).collect();
        tree.put_keys(keys.iter().map(|key| (&key[..], None)))
    })
}

fn destroy(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    if draft.exists() && OpenGroup::find(word(args, 3), &OpenStream::of(draft)?)?.is_none() {
        return Ok(integer(0));
    }
    change_group(args, draft, |group, stream, writes| {
        let consumers = group.consumer_ranks(stream)?;
        let end = stream.rank(ItemKey::Consumer(group.number + 1, &[]))?;
        // The removal of this item lowers the ranks of the others.
        writes.remove(ItemKey::Group(group.name));
        writes.removed = consumers.start - 1..end - 1;
        Ok(integer(1))
    })
}
