//! The arguments of `XREAD` and `XREADGROUP`. These commands wait as a [`Pop`](crate::Pop) does, and the family `streams` applies them.

use super::timeout::PopTimeout;
use crate::{
    args::{LimitedArgs, answer, integer_at, is, syntax},
    limits::{POP_KEYS, STREAM_NAME_BYTES},
    stream_form::StreamId,
};
use alloc::{
    format,
    string::{String, ToString},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

pub(crate) const INVALID_ID: &str = "ERR Invalid stream ID specified as stream command argument";
const NEWEST_IN_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
                               specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.";
const UNDELIVERED_WITHOUT_GROUP: &str =
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";

pub(crate) fn id_at(args: &Args, index: usize) -> Result<StreamId, WireError> {
    args.get(index).and_then(StreamId::parse).ok_or(WireError::answer(INVALID_ID))
}

/// The name of a group or consumer. It is a copy, because a slice would keep the input buffer alive while a client waits.
pub(crate) fn name_at(args: &Args, index: usize) -> Result<Bytes, WireError> {
    args.limited(index, "name", STREAM_NAME_BYTES).map(|name| Bytes::copy_from_slice(&name))
}

/// The index of each option of the command that begins with argument `at`. The parser and the check of rights both follow it, so a
/// consumer with the name `STREAMS` misleads neither.
fn option_indices(args: &Args, at: usize) -> impl Iterator<Item = usize> {
    core::iter::successors(Some(at + 1), move |index| {
        let widths = [("count", 2), ("block", 2), ("group", 3), ("noack", 1)];
        let option = args.get(*index)?;
        widths.iter().find(|(name, _)| is(option, name)).map(|(_, width)| index + width)
    })
}

/// The indices of the keys of that command. Empty if its syntax is wrong.
pub(crate) fn stream_keys(args: &Args, at: usize) -> Range<usize> {
    let last =
        option_indices(args, at).last().filter(|last| args.get(*last).is_some_and(|it| is(it, "streams")));
    let first = last.map(|last| last + 1).filter(|first| (args.len() - first).is_multiple_of(2));
    first.map_or(0..0, |first| first..first.midpoint(args.len()))
}

/// One of the streams of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StreamSource {
    /// The key as the client names it.
    pub(crate) name: Bytes,
    /// `None`: `$`, or in a group `>`.
    pub(crate) after: Option<StreamId>,
}

/// A parsed `XREAD` or `XREADGROUP`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StreamRead {
    pub(crate) group: Option<Bytes>,
    pub(crate) consumer: Bytes,
    /// Delivered entries become pending: there is no `NOACK`.
    pub(crate) awaits_acks: bool,
    /// The most entries of each stream.
    pub(crate) count: usize,
    pub(crate) timeout: PopTimeout,
    pub(crate) sources: Vec<StreamSource>,
    /// A turn has found no entry in any stream.
    pub(crate) is_waiting: bool,
}

impl StreamRead {
    pub(crate) fn parse(args: &Args) -> Result<StreamRead, WireError> {
        let (in_group, keys) = (args.get(0).is_some_and(|name| is(name, "xreadgroup")), stream_keys(args, 0));
        let (mut group, mut consumer, mut awaits_acks) = (None, Bytes::new(), true);
        let (mut count, mut timeout) = (0, PopTimeout::NoWait);
        for at in option_indices(args, 0) {
            let has =
                |name, values: usize| at + values < args.len() && args.get(at).is_some_and(|it| is(it, name));
            if has("block", 1) {
                timeout = timeout_at(args, at + 1)?;
            } else if has("count", 1) {
                count = integer_at(args, at + 1)?;
            } else if !in_group && (has("group", 2) || has("noack", 0)) {
                let option = if has("noack", 0) { "NOACK" } else { "GROUP" };
                return Err(answer(format!(
                    "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
                )));
            } else if has("group", 2) {
                (group, consumer) = (Some(name_at(args, at + 1)?), name_at(args, at + 2)?);
            } else if has("noack", 0) {
                awaits_acks = false;
            } else if !has("streams", 1) {
                return Err(syntax());
            }
        }
        let (name, newest) = if in_group { ("xreadgroup", ">") } else { ("xread", "$") };
        if keys.is_empty() {
            return Err(answer(format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{newest}' must be specified."
            )));
        } else if in_group && group.is_none() {
            return Err(WireError::answer("ERR Missing GROUP option for XREADGROUP"));
        } else if keys.len() > POP_KEYS {
            return Err(answer(format!("ERR a read may name at most {POP_KEYS} streams")));
        }
        let mut sources = Vec::with_capacity(keys.len());
        for (key, id) in keys.clone().zip(keys.end..) {
            let after = match args.get(id).unwrap_or_default() {
                text if text == newest.as_bytes() => None,
                b"$" => return Err(WireError::answer(NEWEST_IN_GROUP)),
                b">" => return Err(WireError::answer(UNDELIVERED_WITHOUT_GROUP)),
                _ => Some(id_at(args, id)?),
            };
            // A read of pending entries is answered even if there are none.
            timeout = if in_group && after.is_some() { PopTimeout::NoWait } else { timeout };
            sources.push(StreamSource { name: Bytes::copy_from_slice(&args.key(key)?), after });
        }
        let count = if count > 0 { count } else { i64::MAX } as usize;
        Ok(StreamRead { group, consumer, awaits_acks, count, timeout, sources, is_waiting: false })
    }

    /// Whether a `$` has yet to be replaced with an id.
    pub(crate) fn lacks_ids(&self) -> bool {
        self.group.is_none() && self.sources.iter().any(|source| source.after.is_none())
    }

    /// Replaces `$` with these ids in the sources with these indices.
    pub(crate) fn resolve(&mut self, part: impl IntoIterator<Item = usize>, ids: &[Reply]) {
        if self.group.is_some() {
            return;
        }
        for (index, id) in part.into_iter().zip(ids) {
            self.sources[index].after = id.as_bytes().and_then(StreamId::parse);
        }
    }

    /// The same command for the sources with these indices.
    pub(crate) fn args_for(&self, part: &[usize]) -> Args {
        let (mut words, newest): (Vec<&[u8]>, _) = match &self.group {
            Some(group) => (vec![b"xreadgroup", b"group", group, &self.consumer], ">"),
            // A change never waits. Without `BLOCK`, the reply for one stream would have no limit.
            None => (vec![b"xread", b"block", b"0"], "$"),
        };
        let (sources, count) = (part.iter().map(|index| &self.sources[*index]), self.count.to_string());
        let ids: Vec<String> =
            sources.clone().map(|it| it.after.map_or_else(|| newest.into(), |id| id.to_string())).collect();
        if !self.awaits_acks {
            words.push(&b"noack"[..]);
        }
        words.extend(["count", &count, "streams"].map(str::as_bytes));
        words.extend(sources.map(|source| &source.name[..]).chain(ids.iter().map(String::as_bytes)));
        Args::from_slices(&words)
    }
}

fn timeout_at(args: &Args, index: usize) -> Result<PopTimeout, WireError> {
    match args.get(index).and_then(decimal::parse_i64) {
        None => Err(WireError::answer("ERR timeout is not an integer or out of range")),
        Some(..0) => Err(WireError::answer("ERR timeout is negative")),
        Some(0) => Ok(PopTimeout::Never),
        Some(ms) => Ok(PopTimeout::AfterMs(ms.unsigned_abs())),
    }
}
