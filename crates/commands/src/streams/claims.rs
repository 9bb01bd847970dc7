//! `XCLAIM` and `XAUTOCLAIM`, with which a consumer takes over pending entries.

use super::{
    arguments::{integer_or, start_at},
    group::{OpenConsumer, OpenGroup, PendingItem},
    open::{ItemWrites, OpenStream, leading, limit_reply, limited},
    replies::{ReplyBudget, entry_reply, id_reply},
};
use crate::{
    Draft,
    args::{answer, is, syntax},
    command::row::*,
    compound::stream_read::{id_at, name_at},
    limits::STREAM_REPLY_BYTES,
    reply::memory_bytes,
    stream_form::{StreamEntry, StreamId},
};
use alloc::{collections::BTreeMap, format, vec, vec::Vec};
use clockwise_wire::{
    error::{WireError, echo},
    resp::{Args, Reply},
};

/// The default `COUNT` of `XAUTOCLAIM`, and how many pending entries it examines for each.
const AUTO_COUNT: usize = 100;
const EXAMINED_PER_COUNT: usize = 10;
const BAD_COUNT: &str = "ERR COUNT must be > 0";

pub(crate) static XCLAIM: CommandSpec = write("xclaim", Group::Stream, &[Fast], Metric::StreamWrite)
    .args(
        -6,
        "key group consumer min-idle-ms entry-id [entry-id ...] [IDLE ms] [TIME unix-milliseconds] [RETRYCOUNT count] \
         [FORCE] [JUSTID] [LASTID last-id]",
    )
    .docs("5.0.0", "Gives pending entries to a consumer if they have been idle long enough")
    .complexity("O(M log N) for M ids and N entries")
    .key_flags(&[Rw, Update])
    .tips(&[Nondeterministic])
    .modify(claim)
    .event(KeyEvent::NewConsumer);

pub(crate) static XAUTOCLAIM: CommandSpec = write("xautoclaim", Group::Stream, &[Fast], Metric::StreamWrite)
    .args(-6, "key group consumer min-idle-ms start-id [COUNT count] [JUSTID]")
    .docs("6.2.0", "Searches for idle pending entries, and gives them to a consumer")
    .complexity("O(M log N) for a COUNT of M and N entries")
    .key_flags(&[Rw, Delete])
    .tips(&[Nondeterministic])
    .modify(auto_claim)
    .event(KeyEvent::NewConsumer);

#[derive(Default, Debug)]
struct ClaimOptions {
    least_idle_ms: u64,
    /// What a claimed entry gets in place of the present time, and of one more delivery.
    delivered_ms: Option<u64>,
    deliveries: Option<u64>,
    /// `FORCE`: also entries that are not pending.
    is_forced: bool,
    /// `JUSTID`, which counts as no delivery.
    has_only_ids: bool,
    last_id: StreamId,
}

impl ClaimOptions {
    fn with_idle_time(args: &Args, error: &'static str) -> Result<ClaimOptions, WireError> {
        Ok(ClaimOptions {
            least_idle_ms: integer_or(args, 4, error)?.try_into().unwrap_or(0),
            ..ClaimOptions::default()
        })
    }

    /// Those of `XCLAIM`, from this argument on.
    fn parse(args: &Args, mut at: usize, wall_ms: u64) -> Result<ClaimOptions, WireError> {
        let mut options =
            ClaimOptions::with_idle_time(args, "ERR Invalid min-idle-time argument for XCLAIM")?;
        while let Some(option) = args.get(at) {
            let is_flag = is(option, "force") || is(option, "justid");
            let has = |name| is(option, name) && at + 1 < args.len();
            let number = |error| integer_or(args, at + 1, error).map(|number| u64::try_from(number).ok());
            if is_flag {
                options.is_forced |= is(option, "force");
                options.has_only_ids |= is(option, "justid");
            } else if has("idle") {
                options.delivered_ms = number("ERR Invalid IDLE option argument for XCLAIM")?
                    .and_then(|ms| wall_ms.checked_sub(ms));
            } else if has("time") {
                options.delivered_ms =
                    number("ERR Invalid TIME option argument for XCLAIM")?.filter(|ms| *ms <= wall_ms);
            } else if has("retrycount") {
                options.deliveries = number("ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
            } else if has("lastid") {
                options.last_id = id_at(args, at + 1)?;
            } else {
                return Err(answer(format!("ERR Unrecognized XCLAIM option '{}'", echo(option))));
            }
            at += if is_flag { 1 } else { 2 };
        }
        Ok(options)
    }

    /// The new pending entry and the reply for it, if the consumer gets an entry.
    fn take(
        &self,
        entry: StreamEntry<'_>,
        old: Option<&PendingItem>,
        consumer: &mut OpenConsumer,
    ) -> Option<(PendingItem, Reply)> {
        let wall_ms = consumer.times.seen_ms;
        if !old.map_or(self.is_forced, |old| old.idle_ms(wall_ms) >= self.least_idle_ms) {
            return None;
        }
        consumer.times.active_ms = Some(wall_ms);
        let counted = old.map_or(1, |old| old.entry.deliveries).saturating_add((!self.has_only_ids).into());
        let new = consumer.pending(
            entry.id,
            self.delivered_ms.unwrap_or(wall_ms),
            self.deliveries.unwrap_or(counted),
        );
        Some((new, if self.has_only_ids { id_reply(entry.id) } else { entry_reply(entry) }))
    }
}

fn claim(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let name = name_at(args, 3)?;
    if draft.is_trial() {
        return Ok(Reply::Null);
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let mut group = OpenGroup::named(args, &stream)?;
    let ids: Vec<StreamId> = args.iter().skip(5).map_while(StreamId::parse).collect();
    let options = ClaimOptions::parse(args, 5 + ids.len(), draft.wall_ms())?;
    if options.last_id > group.position.last_id {
        group.position.last_id = options.last_id;
        group.write(&mut writes);
    }
    let mut consumer = group.caller(&name, draft.wall_ms(), &mut stream)?;
    let entries = stream.find_entries(ids.iter().copied());
    // An id may be named twice, and then sees its first claim.
    let pending = group.find_pending(ids.iter().copied(), &stream)?.into_iter().flatten();
    let mut pending: BTreeMap<StreamId, PendingItem> = pending.map(|old| (old.id, old)).collect();
    let (mut claimed, mut bytes) = (Vec::new(), 0);
    for (id, entry) in ids.iter().zip(entries?) {
        let old = pending.get(id);
        if let (Some(old), None) = (old, entry) {
            group.release(old, &mut writes);
        } else if let Some((new, reply)) = entry.and_then(|entry| options.take(entry, old, &mut consumer)) {
            bytes += memory_bytes(&reply) + name.len();
            limit_reply(bytes, draft)?;
            group.assign(old, &new, &mut writes);
            pending.insert(*id, new);
            claimed.push(reply);
        }
    }
    group.write_consumer(&consumer, &mut writes);
    stream.save(writes, draft).map(|()| Reply::Array(claimed))
}

fn auto_claim(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let mut options =
        ClaimOptions::with_idle_time(args, "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let (name, start, mut count, mut at) = (name_at(args, 3)?, start_at(args, 5)?, AUTO_COUNT, 6);
    while let Some(option) = args.get(at) {
        if is(option, "count") && at + 1 < args.len() {
            at += 1;
            let valid =
                Some(integer_or(args, at, BAD_COUNT)?).filter(|count| (1..=i64::MAX / 16).contains(count));
            count = valid.ok_or(WireError::answer(BAD_COUNT))? as usize;
        } else if is(option, "justid") {
            options.has_only_ids = true;
        } else {
            return Err(syntax());
        }
        at += 1;
    }
    if draft.is_trial() {
        return Ok(Reply::Null);
    }
    let (mut stream, mut writes) = (OpenStream::of(draft)?, ItemWrites::default());
    let group = OpenGroup::named(args, &stream)?;
    let mut consumer = group.caller(&name, draft.wall_ms(), &mut stream)?;
    let mut unexamined = group.pending_ranks(None, &(start..=StreamId::MAX), &stream)?;
    let mut ranks = leading(unexamined.clone(), count * EXAMINED_PER_COUNT);
    let (mut claimed, mut deleted, mut budget) =
        (Vec::new(), Vec::new(), ReplyBudget::new(STREAM_REPLY_BYTES.get()));
    while claimed.len() + deleted.len() < count
        && let Some(part) = budget.next_part(&mut ranks)
    {
        let pending = group.pending(None, part, &stream)?;
        for (old, entry) in pending.iter().zip(stream.find_entries(pending.iter().map(|old| old.id))?) {
            if claimed.len() + deleted.len() == count || !budget.take(entry, &name) {
                break;
            }
            unexamined.start += 1;
            if entry.is_none() {
                group.release(old, &mut writes);
                deleted.push(id_reply(old.id));
            } else if let Some((new, reply)) =
                entry.and_then(|entry| options.take(entry, Some(old), &mut consumer))
            {
                group.assign(Some(old), &new, &mut writes);
                claimed.push(reply);
            }
        }
    }
    let cursor =
        group.pending(None, leading(unexamined, 1), &stream)?.pop().map_or(StreamId::ZERO, |next| next.id);
    let reply =
        limited(Reply::Array(vec![id_reply(cursor), Reply::Array(claimed), Reply::Array(deleted)]), draft)?;
    group.write_consumer(&consumer, &mut writes);
    stream.save(writes, draft).map(|()| reply)
}
