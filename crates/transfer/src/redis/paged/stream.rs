//! Reads a stream in pages: first its groups, then the entries that it had at that moment.
//!
//! In this order, an entry that a group delivers meanwhile is delivered again by the copy, and is not lost.

use super::pager::{Pager, Unread, digits, number_in, strings_in};
use crate::{Value, entry::now_ms, parts::PartJoiner, skipped::SkipReason};
use bytes::Bytes;
use clockwise_commands::{
    limits::WHOLE_BYTES,
    rdb::PayloadError,
    stream_form::{
        ConsumerTimes, GroupPosition, GroupState, PendingEntry, StreamBuilder, StreamError, StreamHead,
        StreamId, StreamState,
    },
};
use clockwise_wire::resp::Reply;

/// About the bytes of a group or consumer in the answer to `XINFO STREAM`.
const CONSUMER_BYTES: u64 = 256;
/// Most pending entries of a stream. They are held in memory.
const PENDING_ENTRIES: u64 = WHOLE_BYTES as u64 / 32;

/// Names and values in turn.
#[derive(Clone, Copy)]
struct InfoFields<'a>(&'a [Reply]);

impl<'a> InfoFields<'a> {
    fn of(reply: &'a Reply) -> InfoFields<'a> {
        InfoFields(reply.as_elements().unwrap_or_default())
    }

    fn get(self, name: &str) -> Option<&'a Reply> {
        self.0.chunks(2).find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?.get(1)
    }

    fn number(self, name: &str) -> Option<u64> {
        number_in(self.get(name)?)
    }

    fn list(self, name: &str) -> &'a [Reply] {
        self.get(name).and_then(Reply::as_elements).unwrap_or_default()
    }

    fn name(self) -> Option<Bytes> {
        self.get("name")?.as_bytes().map(Bytes::copy_from_slice)
    }
}

fn id_in(reply: &Reply) -> Option<StreamId> {
    StreamId::parse(reply.as_bytes()?)
}

fn sum_of(groups: &[Reply], name: &str) -> u64 {
    groups.iter().filter_map(|it| InfoFields::of(it).number(name)).fold(0, u64::saturating_add)
}

pub(super) fn read(pager: &mut Pager<'_>) -> Result<Value, Unread> {
    let unfit = |error| {
        Unread::Skipped(match error {
            StreamError::ItemTooLong => SkipReason::ItemTooLong,
            StreamError::TooLarge => SkipReason::PieceTooLarge(WHOLE_BYTES),
            StreamError::Invalid(_) => SkipReason::NoHeadroom,
        })
    };
    let state = read_state(pager)?;
    let (mut builder, mut parts) = (StreamBuilder::new(WHOLE_BYTES), PartJoiner::default());
    let mut next = Some(StreamId::default());
    while let Some(start) = next.take() {
        let count = digits(pager.next_count_in_order()?);
        let page = pager.array("XRANGE", &[&digits(start), &digits(state.head.last_id), b"COUNT", &count])?;
        pager.note(&page, 1);
        for entry in &page {
            let (id, strings) = parse_entry(entry).ok_or_else(|| pager.strange("XRANGE"))?;
            builder.push(id, strings).map_err(unfit)?;
            next = id.successor();
        }
        if !page.is_empty() {
            parts.push(builder.take_part());
        }
    }
    parts.push(builder.finish(&state).map_err(unfit)?);
    Ok(parts.finish().expect("the parts have one type"))
}

fn read_state(pager: &mut Pager<'_>) -> Result<StreamState, Unread> {
    let groups = pager.array("XINFO GROUPS", &[])?;
    if sum_of(&groups, "pending") > PENDING_ENTRIES {
        return Err(Unread::Skipped(SkipReason::PieceTooLarge(WHOLE_BYTES)));
    }
    if !pager.server.headroom()?.takes_undivided(sum_of(&groups, "consumers").saturating_mul(CONSUMER_BYTES))
    {
        return Err(Unread::Skipped(SkipReason::NoHeadroom));
    }
    let reply = pager.call("XINFO STREAM", &[b"FULL", b"COUNT", b"1"])?;
    let info = InfoFields::of(&reply);
    if info.number("pids-tracked") > Some(0) || sum_of(info.list("groups"), "nacked-count") > 0 {
        return Err(Unread::Skipped(SkipReason::Encoding(PayloadError::Stream)));
    }
    let mut state = parse_state(info).ok_or_else(|| pager.strange("XINFO STREAM"))?;
    for (name, group) in &mut state.groups {
        let counted =
            info.list("groups").iter().map(InfoFields::of).find(|it| it.name().as_ref() == Some(name));
        let count = counted.and_then(|it| it.number("pel-count")).unwrap_or(0).min(PENDING_ENTRIES);
        read_pending(&mut Pager::new(pager.server, pager.name), name, group, count as usize)?;
    }
    Ok(state)
}

/// Adds pending entries behind the first one, up to `count`.
///
/// `XPENDING` tells only idle times. Each page therefore begins with an entry whose time is known, which gives the source's clock.
fn read_pending(
    pager: &mut Pager<'_>,
    name: &[u8],
    group: &mut GroupState,
    count: usize,
) -> Result<(), Unread> {
    while group.pending.len() < count
        && let Some((&known_id, known)) = group.pending.last_key_value()
    {
        let rows = digits(pager.next_count()? + 1);
        let page = pager.array("XPENDING", &[name, &digits(known_id), b"+", &rows])?;
        pager.note(&page, 1);
        let rows: Option<Vec<_>> = page.iter().map(parse_pending).collect();
        let mut rows = rows.ok_or_else(|| pager.strange("XPENDING"))?;
        let clock_ms = match rows.first() {
            Some((id, first))
                if *id == known_id
                    && first.deliveries == known.deliveries
                    && first.consumer == known.consumer =>
            {
                known.delivered_ms.saturating_add(first.delivered_ms)
            }
            _ => now_ms(),
        };
        rows.retain(|(id, _)| *id > known_id);
        if rows.is_empty() {
            break;
        }
        for (id, mut entry) in rows {
            entry.delivered_ms = clock_ms.saturating_sub(entry.delivered_ms);
            let times = ConsumerTimes { seen_ms: clock_ms, active_ms: Some(clock_ms) };
            group.consumers.entry(entry.consumer.clone()).or_insert(times);
            group.pending.insert(id, entry);
        }
    }
    Ok(())
}

fn parse_entry(entry: &Reply) -> Option<(StreamId, Vec<&[u8]>)> {
    let [id, Reply::Array(strings)] = entry.as_elements()? else { return None };
    id_in(id).zip(strings_in(strings))
}

/// In a row of `XPENDING`, the idle time stands in place of the time of delivery.
fn parse_pending(row: &Reply) -> Option<(StreamId, PendingEntry)> {
    let [id, consumer, time, deliveries] = row.as_elements()? else { return None };
    let entry = PendingEntry {
        consumer: Bytes::copy_from_slice(consumer.as_bytes()?),
        delivered_ms: number_in(time).unwrap_or(0),
        deliveries: number_in(deliveries)?,
    };
    Some((id_in(id)?, entry))
}

/// Fields that older versions lack get the same values as from a `DUMP`.
fn parse_state(info: InfoFields<'_>) -> Option<StreamState> {
    let length = info.number("length")?;
    let first_id = info.list("entries").first().and_then(parse_entry).map(|(id, _)| id);
    let head = StreamHead {
        last_id: id_in(info.get("last-generated-id")?)?,
        max_deleted_id: info.get("max-deleted-entry-id").and_then(id_in).unwrap_or_default(),
        entries_added: info.number("entries-added").unwrap_or(length),
    };
    let consumer = |info: InfoFields<'_>| {
        let seen_ms = info.number("seen-time").unwrap_or(0);
        Some((
            info.name()?,
            ConsumerTimes { seen_ms, active_ms: info.get("active-time").map_or(Some(seen_ms), number_in) },
        ))
    };
    let group = |info: InfoFields<'_>| {
        let last_id = id_in(info.get("last-delivered-id")?)?;
        let entries_read = info
            .get("entries-read")
            .map_or_else(|| head.added_up_to(last_id, first_id, length as usize), number_in);
        let group = GroupState {
            position: GroupPosition { last_id, entries_read },
            consumers: info
                .list("consumers")
                .iter()
                .map(InfoFields::of)
                .map(consumer)
                .collect::<Option<_>>()?,
            pending: info.list("pending").iter().map(parse_pending).collect::<Option<_>>()?,
        };
        Some((info.name()?, group))
    };
    Some(StreamState {
        head,
        groups: info.list("groups").iter().map(InfoFields::of).map(group).collect::<Option<_>>()?,
    })
}
