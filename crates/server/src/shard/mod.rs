//! The thread of a shard: it owns whole cells and everything that serves them.
//!
//! It hosts the [`Driver`], the [`Links`] to peers and the Redis [`Clients`], which do not know each other. This module
//! connects them: it dispatches the mailbox ([`receive`]), carries out effects once per wake-up ([`effects`]), and ticks
//! ([`ticker`]). Nothing on this thread blocks: io_uring and other threads wait for the disk, and other shards are reached through
//! mailboxes. The only exception is a short sleep on a crowded core, see [`ThreadPolicy`].

mod clocks;
mod effects;
mod gossip;
mod listeners;
#[cfg(all(test, target_os = "linux"))]
mod portable_timer;
mod receive;
mod ticker;
#[cfg_attr(not(target_os = "linux"), path = "portable_timer.rs")]
mod timer;

use crate::{
    driver::{Driver, DriverRef},
    peer::{Links, LinksRef},
    redis::sentinel::MasterMonitor,
    redis::{Clients, ClientsRef, pubsub_loop, watch_loop},
    state::{Shared, queues::ConnectionId},
    system::{sched_policy::ThreadPolicy, transport::Ring},
};
use clockwise_core::base::ids::MemberNumber;
use clockwise_store::Engine;
use gossip::GossipHost;
use std::{
    cell::{RefCell, RefMut},
    future::poll_fn,
    io,
    rc::Rc,
    sync::Arc,
    task::Poll,
    thread::{self, JoinHandle},
};
use ticker::Ticker;
use tokio::{
    io::{Interest, unix::AsyncFd},
    runtime::{Builder, LocalOptions},
    task::spawn_local,
};

pub use listeners::Listeners;

/// The parts of a shard, as the tasks of this module share them.
struct ShardThread {
    driver: DriverRef,
    links: LinksRef,
    clients: ClientsRef,
    io: RefCell<SocketIo>,
    ticker: RefCell<Ticker>,
    gossip: RefCell<GossipHost>,
    masters: RefCell<MasterMonitor>,
}

/// What the thread needs to read and write its sockets in batches.
struct SocketIo {
    ring: Ring,
    policy: ThreadPolicy,
    /// Reusable lists of the links and the clients with something to write. Both are empty between two flushes.
    dirty_links: Vec<(MemberNumber, u16)>,
    dirty_clients: Vec<ConnectionId>,
}

/// All parts of a shard, borrowed for one step of a task.
struct EventLoop<'a> {
    driver: RefMut<'a, Driver>,
    links: RefMut<'a, Links>,
    clients: RefMut<'a, Clients>,
    io: RefMut<'a, SocketIo>,
    ticker: RefMut<'a, Ticker>,
    gossip: RefMut<'a, GossipHost>,
    masters: &'a RefCell<MasterMonitor>,
}

impl ShardThread {
    fn new(id: u16, shared: &Arc<Shared>, engine: Engine, ticker: Ticker) -> ShardThread {
        let driver = Rc::new(RefCell::new(Driver::new(id, Arc::clone(shared), engine)));
        let io = SocketIo {
            ring: Ring::new(id, shared.settings.io_uring, shared.files.allow_io_uring()),
            policy: ThreadPolicy::new(shared.settings.batch_scheduling),
            dirty_links: Vec::new(),
            dirty_clients: Vec::new(),
        };
        ShardThread {
            links: LinksRef::new(&driver),
            clients: ClientsRef::new(&driver),
            driver,
            io: RefCell::new(io),
            ticker: RefCell::new(ticker),
            gossip: RefCell::new(GossipHost::new(shared)),
            masters: RefCell::new(MasterMonitor::new(shared)),
        }
    }

    fn step(&self) -> EventLoop<'_> {
        EventLoop {
            driver: self.driver.borrow_mut(),
            links: self.links.borrow_mut(),
            clients: self.clients.borrow_mut(),
            io: self.io.borrow_mut(),
            ticker: self.ticker.borrow_mut(),
            gossip: self.gossip.borrow_mut(),
            masters: &self.masters,
        }
    }
}

/// Starts a shard's thread. Shard 0 also gets the listening sockets. The thread ends after `ShardMessage::Stop`.
pub(crate) fn start_shard(
    id: u16,
    shared: &Arc<Shared>,
    engine: Engine,
    listeners: Option<Listeners>,
) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    let thread = thread::Builder::new().name(format!("shard-{id}"));
    thread.stack_size(crate::limits::SHARD_STACK_BYTES).spawn(move || {
        let _guard = shared.panic_guard("a shard thread");
        let _cache = clockwise_heap::ThreadCache::start();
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
        let shard = Rc::new(ShardThread::new(id, &shared, engine, ticker));
        let driver = Rc::clone(&shard.driver);
        runtime.block_on(run(shard, listeners));
        // The tasks hold the clients and the links, so this closes all connections.
        drop(runtime);
        driver.borrow_mut().end_stop();
    })
}

async fn run(shard: Rc<ShardThread>, listeners: Option<Listeners>) {
    watch_ring_reads(Rc::clone(&shard.driver));
    spawn_local(read_loop(Rc::clone(&shard)));
    spawn_local(watch_loop(shard.clients.clone()));
    spawn_local(pubsub_loop(shard.clients.clone()));
    spawn_local(effects::flush_loop(Rc::clone(&shard)));
    spawn_local(ticker::tick_loop(Rc::clone(&shard)));
    if let Some(listeners) = listeners {
        listeners.open(&shard);
    }
    receive::receive(&shard).await;
}

/// Starts the task that takes the completions of disk reads.
#[expect(
    deprecated,
    reason = "the other function is unsafe; the task keeps the driver, which keeps the descriptor open"
)]
fn watch_ring_reads(driver: DriverRef) {
    let descriptor = driver.borrow().ring_reads.descriptor();
    let Some(Ok(ring)) = descriptor.map(|it| AsyncFd::with_interest(it, Interest::READABLE)) else {
        return driver.borrow_mut().ring_reads.close();
    };
    spawn_local(async move {
        while let Ok(mut ready) = ring.readable().await {
            ready.clear_ready();
            driver.borrow_mut().on_ring_reads();
        }
    });
}

/// Reads the clients' sockets that are ready, a batch at a time. Other tasks run between two batches.
async fn read_loop(shard: Rc<ShardThread>) {
    poll_fn(|cx| {
        let (driver, io) = (&mut *shard.driver.borrow_mut(), &mut *shard.io.borrow_mut());
        let sockets = shard.clients.borrow_mut().read_ready(cx, driver, &mut io.ring);
        io.policy.note_batch(sockets, driver.reading.now.mono_ms);
        Poll::Pending
    })
    .await
}
