//! A shard: one thread that owns whole cells and everything that serves them.
//!
//! Bytes from clients become requests (`redis`), requests go to `core` ([`state`]), and its effects are carried out
//! once per wake-up ([`flush`]). Nothing on this thread blocks: other threads wait for the disk, and other shards are
//! reached through mailboxes. The only exception is a short sleep on a crowded core, see [`crate::policy`].

mod arena;
mod ask;
mod clocks;
mod crossing;
mod expect;
mod flush;
mod listeners;
mod membership;
pub(crate) mod output;
mod pace;
mod receive;
mod room;
mod settle;
mod state;
mod store;
mod ticker;
mod tickets;

use crate::{limits::LATE_TICK_MS, shared::Shared};
use clockwise_store::Engine;
pub use listeners::Listeners;
pub(crate) use room::{Turn, WantedWrite};
pub(crate) use state::{ShardRef, ShardState};
use std::{
    cell::RefCell,
    io,
    rc::Rc,
    sync::Arc,
    thread::{self, JoinHandle},
};
pub(crate) use store::Expected;
use ticker::Ticker;
pub(crate) use tickets::Requester;
use tokio::{
    runtime::{Builder, LocalOptions},
    task::spawn_local,
};

/// Starts a shard's thread. Shard 0 also gets the listening sockets. The thread ends after [`ShardMessage::Stop`].
pub(crate) fn start_shard(
    id: u16,
    shared: &Arc<Shared>,
    engine: Engine,
    listeners: Option<Listeners>,
) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    let thread = thread::Builder::new().name(format!("shard-{id}"));
    thread.stack_size(crate::limits::SHARD_STACK_BYTES).spawn(move || {
        let _guard = shared.watch("a shard thread");
        let runtime = match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => runtime,
            Err(error) => return shared.lifecycle.fail(format!("a shard's runtime cannot start: {error}")),
        };
        let ticker = match Ticker::start() {
            Ok(ticker) => ticker,
            Err(error) => {
                return shared.lifecycle.fail(format!("a shard's timer cannot be created: {error}"));
            }
        };
        let state = Rc::new(RefCell::new(ShardState::new(id, shared, engine, ticker)));
        runtime.block_on(run(state.clone(), listeners));
        // Tasks hold the state; they end with the runtime, before the engine is dropped.
        drop(runtime);
        state.borrow_mut().settle();
        drop(state);
    })
}

async fn run(shard: ShardRef, listeners: Option<Listeners>) {
    spawn_local(crate::redis::read_loop(shard.clone()));
    spawn_local(crate::redis::watch_loop(shard.clone()));
    spawn_local(flush::flush_loop(shard.clone()));
    spawn_local(tick_loop(shard.clone()));
    if let Some(listeners) = listeners {
        listeners.open(&shard);
    }
    receive::receive(shard).await;
}

/// Passes time to `core` and the connections with each tick, and publishes the state of the shard now and then.
async fn tick_loop(shard: ShardRef) {
    let ticks = match shard.borrow().ticker.ticks() {
        Ok(ticks) => ticks,
        Err(error) => {
            let why = format!("a shard's timer cannot be used: {error}");
            return shard.borrow().shared.lifecycle.fail(why);
        }
    };
    // It ends only with the runtime.
    while let Ok(mut tick) = ticks.readable().await {
        tick.clear_ready();
        let mut state = shard.borrow_mut();
        state.begin();
        // Another task may have set the timer again in the same wake-up.
        let Some(late_ms) = state.ticker.late_ms() else { continue };
        if late_ms > LATE_TICK_MS {
            state.metrics.late_ticks.one();
            tracing::warn!(
                shard = state.id,
                late_ms,
                "this shard did not run for a while: too little CPU, or a long step"
            );
        }
        state.tick();
    }
}
