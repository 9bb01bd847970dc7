//! Reads the items of a collection in pages, for an answer that shows them.

use super::{Failure, KeyService, without_code};
use crate::version_view::{put_whole, shown_root};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, ReadProgress, WholeRead};
use clockwise_core::{
    change::Entry,
    request::{Level, Op, Outcome, ReadAnswer, Rejected, Request},
};

/// How often a key is read again because its collection was replaced, or has outgrown what is shown.
const REREADS: usize = 4;
/// A collection that grows beyond this many bytes during its read is not read to its end.
const GROWN_BYTES: usize = 2 * 1024 * 1024;

/// Puts the items into `read`, if it has a root whose items are shown. `get`: the request that `read` answers.
pub(in crate::http) async fn complete(
    keys: &dyn KeyService,
    get: &Request,
    read: &mut ReadAnswer,
) -> Result<(), Failure> {
    for _ in 0..REREADS {
        let wall_ms = keys.wall_ms();
        let Some(root) = shown_root(&read.record, wall_ms) else { return Ok(()) };
        if let Some(whole) = read_whole(keys, &get.key, &root, get.timeout_ms).await? {
            put_whole(&mut read.record, wall_ms, Some(whole));
            return Ok(());
        }
        // The first read may have been answered by an owner that is behind.
        match keys.request(Request { level: Level::MAJORITY, ..get.clone() }, None, None).await {
            Outcome::Read(again) => *read = again,
            other => return Err(Failure::of(&other)),
        }
    }
    Err(Failure::not_ready("other clients replace the collection faster than it can be read"))
}

/// `None`: the key must be read again.
async fn read_whole(
    keys: &dyn KeyService,
    key: &Bytes,
    root: &Entry,
    timeout_ms: u64,
) -> Result<Option<Entry>, Failure> {
    let failed = |error| Failure::not_ready(without_code(&error));
    let (mut read, mut change) = WholeRead::begin(root).map_err(failed)?;
    loop {
        let op = Op::Rmw { change: change.encode() };
        let request = Request { key: key.clone(), op, level: Level::MAJORITY, timeout_ms };
        let result = match keys.request(request, Some(timeout_ms), None).await {
            Outcome::Changed(changed) => ChangeResult::decode(&changed.reply),
            // A read has no effect that could be unknown.
            Outcome::Unknown { required, acked } => {
                return Err(Failure::of(&Outcome::Rejected(Rejected::ReadTimeout { required, acked })));
            }
            other => return Err(Failure::of(&other)),
        };
        let result =
            result.ok_or_else(|| Failure::not_ready("the pages of the collection cannot be read"))?;
        match read.on_result(result).map_err(failed)? {
            ReadProgress::Ask(next) if read.expected_bytes() <= GROWN_BYTES => change = next,
            ReadProgress::Ask(_) | ReadProgress::Replaced => return Ok(None),
            ReadProgress::Whole { value, .. } => return Ok(Some(value)),
        }
    }
}
