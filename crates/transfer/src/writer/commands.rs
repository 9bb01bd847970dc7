//! The commands that write the values of an entry.

use crate::{
    Entry, Key, Kind, Sibling, Value, later_siblings::STRICT_QUORUM, pipelines::Pipeline, retry::Setback,
};
use bytes::Bytes;
use clockwise_commands::rdb;
use clockwise_wire::resp::Reply;

/// Queues the writes that replace what `context` covers with the siblings, the oldest first. Returns their number.
///
/// A plain value that is not the oldest becomes a causal one, because `SET` would replace the older siblings. Only the
/// oldest can be a collection: see [`Entry::excess_siblings`].
pub(super) fn push_siblings(
    pipeline: &mut Pipeline,
    entry: &Entry,
    context: &Reply,
    last_part: Option<&[Bytes]>,
) -> Result<usize, Setback> {
    let (key, name) = (&entry.key, &entry.key.name()[..]);
    let (oldest, later) = entry.siblings.split_first().expect("entries without siblings are not queued");
    let replacing =
        context.as_bytes().map(|context| [&[&b"CONTEXT"[..], context][..], &STRICT_QUORUM].concat());
    let deletes = match (&replacing, oldest.kind) {
        (Some(_), Kind::Causal) => false,
        (Some(options), Kind::Register) => {
            pipeline.push(&[&[&b"CW.DEL"[..], name], &options[..]].concat()).map(|()| true)?
        }
        // The context is too long to be sent.
        (None, _) => pipeline.push(&[b"DEL", name]).map(|()| true)?,
    };
    match oldest.kind {
        Kind::Register => push_plain(pipeline, key, oldest, last_part, false)?,
        Kind::Causal => {
            push_write(pipeline, b"CW.SET", key, oldest, replacing.as_deref().unwrap_or(&STRICT_QUORUM))?
        }
    }
    later.iter().try_for_each(|sibling| push_write(pipeline, b"CW.SET", key, sibling, &STRICT_QUORUM))?;
    Ok(usize::from(deletes) + entry.siblings.len())
}

pub(super) fn push_plain(
    pipeline: &mut Pipeline,
    key: &Key,
    sibling: &Sibling,
    last_part: Option<&[Bytes]>,
    only_missing: bool,
) -> Result<(), Setback> {
    match (last_part, sibling.value.is_collection(), only_missing) {
        (Some(command), ..) => pipeline.push_owned(command),
        (None, false, false) => push_write(pipeline, b"SET", key, sibling, &[]),
        (None, false, true) => push_write(pipeline, b"SET", key, sibling, &[b"NX"]),
        (None, true, false) => push_write(pipeline, b"RESTORE", key, sibling, &[b"REPLACE"]),
        (None, true, true) => push_write(pipeline, b"RESTORE", key, sibling, &[]),
    }
}

/// Queues the write of a sibling.
fn push_write(
    pipeline: &mut Pipeline,
    command: &[u8],
    key: &Key,
    sibling: &Sibling,
    options: &[&[u8]],
) -> Result<(), Setback> {
    let expiry = sibling.expires_ms.map(|at_ms| at_ms.to_string());
    let value = match &sibling.value {
        Value::String(value) => value,
        Value::Spooled(_) => unreachable!("a collection of this size is staged"),
        Value::Collection(collection) => {
            let (at_ms, payload) = (expiry.as_deref().unwrap_or("0"), rdb::encode_collection(collection));
            return pipeline
                .push(&[&[command, key.name(), at_ms.as_bytes(), &payload, b"ABSTTL"], options].concat());
        }
    };
    let mut arguments = vec![command, key.name(), value];
    arguments.extend(expiry.iter().flat_map(|at_ms| [&b"PXAT"[..], at_ms.as_bytes()]));
    arguments.extend(options);
    pipeline.push(&arguments)
}
