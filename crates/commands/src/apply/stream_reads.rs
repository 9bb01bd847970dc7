//! `XREAD` and `XREADGROUP` on the streams of one slot, inside one change. The request's key only names the database.

use super::{Abort, key_uses::database_of, siblings::ValueUse, state::Executor};
use crate::{
    compound::stream_read::StreamRead,
    limits::STREAM_REPLY_BYTES,
    reply::integer,
    streams::reads::{self, ReplyBudget},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::records::key;
use clockwise_wire::resp::{Args, Reply};

fn stored_keys(read: &StreamRead, anchor: &Bytes) -> Vec<Bytes> {
    read.sources.iter().map(|source| key::stored(database_of(anchor), source.name.clone())).collect()
}

/// [`Change::PeekStreams`](crate::Change::PeekStreams).
pub(super) fn peek(args: &Args, anchor: &Bytes, executor: &mut Executor<'_>) -> Result<Reply, Abort> {
    peek_all(&StreamRead::parse(args).map_err(|_| Abort::UnknownCommand)?, anchor, executor)
}

fn peek_all(read: &StreamRead, anchor: &Bytes, executor: &mut Executor<'_>) -> Result<Reply, Abort> {
    let (keys, mut reply, mut has_entries) = (stored_keys(read, anchor), Vec::new(), false);
    executor.slot.load(&keys).map_err(|_| executor.fault())?;
    for (source, key) in read.sources.iter().zip(&keys) {
        match executor.on_for(key, ValueUse::of_source(read.group.is_some()), |draft| {
            reads::peek(read, source, draft)
        })? {
            Ok((after, is_followed)) => {
                reply.push(after);
                has_entries |= is_followed;
            }
            Err(error) => return Ok(Reply::from(&error)),
        }
    }
    reply.push(integer(has_entries));
    Ok(Reply::Array(reply))
}

pub(super) fn apply(read: &StreamRead, anchor: &Bytes, executor: &mut Executor<'_>) -> Result<Reply, Abort> {
    // An error for one stream must not come after a delivery from another.
    if read.sources.len() > 1
        && let failed @ Reply::Error(_) = peek_all(read, anchor, executor)?
    {
        return Ok(failed);
    }
    let (mut streams, mut left_bytes) = (Vec::new(), STREAM_REPLY_BYTES.get());
    for (at, (source, key)) in read.sources.iter().zip(stored_keys(read, anchor)).enumerate() {
        // Equal shares, so that a long stream does not hide the later ones.
        let mut budget = ReplyBudget::new(left_bytes.div_ceil(read.sources.len() - at));
        match executor.on_for(&key, ValueUse::of_source(read.group.is_some()), |draft| {
            reads::read_source(read, source, &mut budget, draft)
        })? {
            Ok(entries) => streams.extend(entries.map(|entries| (Reply::Bulk(source.name.clone()), entries))),
            Err(error) => return Ok(Reply::from(&error)),
        }
        left_bytes = left_bytes.saturating_sub(budget.used_bytes);
        if left_bytes == 0 {
            break;
        }
    }
    Ok(if streams.is_empty() { Reply::NullArray } else { Reply::Streams(streams) })
}
