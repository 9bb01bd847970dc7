//! Drives a runner outside of a Redis connection: for HTTP, and to finish a `RENAME` whose server has stopped.

use crate::{
    limits::TICK_MS,
    state::Shared,
    state::queues::{ExternalRequest, ShardMessage},
    system::clock::wall_ms,
};
use bytes::Bytes;
use clockwise_commands::{
    Answer, ChangeResult, Dispatch, Ending, Environment, Failure, RunState, RunThread, Runner,
};
use clockwise_core::protocol::request::{Outcome, Rejected, Request};
use clockwise_wire::resp::Reply;
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The most renames that a server finishes at the same time. `core` reports the others again.
const RECOVERIES: usize = 64;

/// Runs a command that names its keys, one request after another. Without `shared` and its workers, slow steps run on this thread.
pub(crate) async fn run_to_end<F: Future<Output = Outcome>>(
    runner: Runner,
    shared: Option<&Shared>,
    request: impl Fn(Request) -> F,
) -> Ending {
    let send = move |dispatch| match dispatch {
        Dispatch::Request(next) | Dispatch::Unseen(next) => request(next),
        Dispatch::List(_) | Dispatch::Count { .. } => unreachable!("the command names its keys"),
    };
    dispatch_to_end(runner, shared, send).await
}

/// The same for any command.
pub(super) async fn dispatch_to_end<F: Future<Output = Outcome>>(
    mut runner: Runner,
    shared: Option<&Shared>,
    send: impl Fn(Dispatch) -> F,
) -> Ending {
    loop {
        let mut state =
            runner.advance(wall_ms(), if shared.is_some() { RunThread::Shared } else { RunThread::Worker });
        if let (RunState::Slow, Some(shared)) = (&state, shared) {
            let (done, worked) = oneshot::channel();
            shared
                .workers
                .run(move || drop(done.send((runner.advance(wall_ms(), RunThread::Worker), runner))));
            (state, runner) = worked.await.map_err(|_| Failure::Rejected(Rejected::NotReady))?;
        }
        match (state, runner.take()) {
            (RunState::Ended(ending), _) => return ending,
            (_, Some((number, next))) => runner.on_outcome(number, send(next).await),
            (_, None) => {
                tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
                runner.wake();
            }
        }
    }
}

/// Finishes the `RENAME` of an intent, unless this server is doing so already.
pub(crate) async fn finish_rename(shared: Arc<Shared>, shard: u16, intent: Bytes) {
    let recoveries = || shared.admin.rename_recoveries.lock();
    let Ok(seed) = getrandom::u64() else { return };
    if recoveries().len() >= RECOVERIES || !recoveries().insert(intent.clone()) {
        return;
    }
    let env =
        Environment { timeout_ms: shared.run_time.requests().timeout_ms, ..Environment::with_defaults(seed) };
    let request = |request| {
        let (reply, outcome) = oneshot::channel();
        let external = ExternalRequest { request, deadline_ms: None, reply, held: None };
        shared.mailboxes[usize::from(shard)].post(ShardMessage::External(Box::new(external)));
        async { outcome.await.unwrap_or(Outcome::Unknown { required: 1, acked: 0 }) }
    };
    match run_to_end(Runner::of_unfinished_rename(intent.clone(), env), Some(&shared), request).await {
        Ok(Answer::Result(ChangeResult::Reply(Reply::Integer(moved)))) => {
            tracing::info!(is_moved = moved == 1, "an interrupted RENAME is finished")
        }
        Err(failure @ Failure::InPart(_)) => {
            tracing::warn!(why = ?failure.text(), "an interrupted RENAME could not store its value")
        }
        _ => {}
    }
    recoveries().remove(&intent);
}
