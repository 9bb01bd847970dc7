//! Drives a runner outside of a Redis connection: for HTTP, and for the purge of a namespace.

use crate::{limits::TICK_MS, state::Shared, system::clock::wall_ms};
use clockwise_commands::{Dispatch, Ending, Failure, RunState, RunThread, Runner};
use clockwise_core::protocol::request::{Outcome, Rejected, Request};
use std::time::Duration;
use tokio::sync::oneshot;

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
