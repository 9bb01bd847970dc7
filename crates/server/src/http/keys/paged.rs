//! Reads the items of a collection in pages, for an answer that shows them.

use super::{Failure, KeyService};
use crate::{
    background::runs::run_to_end,
    reports::version_view::{put_whole, shown_root},
};
use clockwise_commands::{Answer, Environment, Runner};
use clockwise_core::protocol::request::{ReadAnswer, Request};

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
        let env = Environment {
            timeout_ms: get.timeout_ms,
            deadline_ms: Some(get.timeout_ms),
            ..Environment::with_defaults(0)
        };
        let runner = Runner::of_items(get.key.clone(), root, GROWN_BYTES, env);
        match run_to_end(runner, None, |request| keys.request(request, env.deadline_ms, None)).await {
            Ok(Answer::Whole(whole, _)) => {
                put_whole(&mut read.record, wall_ms, whole);
                return Ok(());
            }
            Ok(Answer::Record(again)) => read.record = again,
            Ok(_) => break,
            Err(failure) => return Err(Failure::of_read(&failure)),
        }
    }
    Err(Failure::not_ready("other clients replace the collection faster than it can be read"))
}
