//! Accepts Redis clients at a server with a certificate, on a thread of its own, so that handshakes delay no shard.
//!
//! The first byte shows whether a client speaks TLS. A connection counts as a client from the start, and goes to its shard
//! when it is ready for commands. If the server is full, the oldest connection that is not ready yet makes room for a new one.

use super::accept::next_connection;
use crate::{
    access::ClientTls,
    limits::{
        TLS_ANSWER_MS, TLS_HANDSHAKE_MS, TLS_LINGER_MS, TLS_LONG_HANDSHAKES, TLS_REFUSALS, UNCOUNTED_BYTES,
    },
    redis::connection::TOO_MANY,
    state::Shared,
    state::queues::{Port, ShardMessage},
    system::transport::{TLS_FIRST_BYTE, Transport},
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    io,
    pin::pin,
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Poll,
    thread,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    runtime::{Builder, LocalOptions},
    sync::{Semaphore, oneshot},
    task::{JoinHandle, spawn_local},
    time::timeout,
};

const NEEDS_TLS: &str = "ERR this port requires TLS: connect with redis-cli --tls, or a rediss:// address";

/// Starts the thread, and waits forever. The thread closes the ports and ends when the future is dropped.
pub(crate) async fn accept_with_tls(
    shared: Arc<Shared>,
    tls: Arc<ClientTls>,
    listeners: Vec<(std::net::TcpListener, Port)>,
) {
    let (_runs, stopped) = oneshot::channel::<()>();
    let for_thread = Arc::clone(&shared);
    let started = thread::Builder::new().name("tls".to_owned()).spawn(move || {
        let _guard = for_thread.panic_guard("the thread of TLS handshakes");
        let acceptor = Rc::new(Acceptor::new(Arc::clone(&for_thread), tls));
        let serve = async {
            for (listener, port) in listeners {
                spawn_local(Rc::clone(&acceptor).accept(TcpListener::from_std(listener)?, port));
            }
            let _closed = stopped.await;
            io::Result::Ok(())
        };
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
        if let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve)) {
            for_thread.lifecycle.fail(format!("clients cannot be accepted: {error}"));
        }
    });
    if let Err(error) = started {
        shared.lifecycle.fail(format!("the thread of TLS handshakes cannot start: {error}"));
    }
    std::future::pending().await
}

/// What the tasks of the thread share.
struct Acceptor {
    shared: Arc<Shared>,
    tls: Arc<ClientTls>,
    /// Limits the handshakes that hold more memory than an idle connection may.
    long_handshakes: Semaphore,
    /// The tasks of the connections that count as clients and have no shard yet, oldest first.
    arriving: RefCell<BTreeMap<u64, JoinHandle<()>>>,
    arrivals: Cell<u64>,
    /// Limits the connections that are kept only to be told that the server is full.
    refusals: Semaphore,
    next_shard: Cell<usize>,
}

/// A connection in [`Acceptor::arriving`]. Unless a shard takes it over, it stops counting as a client when this is dropped.
struct Arrival {
    acceptor: Rc<Acceptor>,
    number: u64,
    has_shard: bool,
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.acceptor.arriving.borrow_mut().remove(&self.number);
        self.acceptor.shared.clients.arriving.fetch_sub(1, Relaxed);
        if !self.has_shard {
            self.acceptor.shared.clients.release();
        }
    }
}

impl Arrival {
    async fn hand_to_shard(mut self, transport: Transport, port: Port) {
        let acceptor = &self.acceptor;
        if !acceptor.prepare(&transport).await {
            return;
        }
        let Ok(socket) = transport.detach() else { return };
        let shard = (acceptor.next_shard.get() + 1) % acceptor.shared.mailboxes.len();
        acceptor.next_shard.set(shard);
        acceptor.shared.mailboxes[shard].post(ShardMessage::Client(socket, port));
        self.has_shard = true;
    }
}

impl Acceptor {
    fn new(shared: Arc<Shared>, tls: Arc<ClientTls>) -> Acceptor {
        Acceptor {
            refusals: Semaphore::new(shared.files.share(TLS_REFUSALS)),
            shared,
            tls,
            long_handshakes: Semaphore::new(TLS_LONG_HANDSHAKES),
            arriving: RefCell::default(),
            arrivals: Cell::new(0),
            next_shard: Cell::new(0),
        }
    }

    async fn accept(self: Rc<Self>, listener: TcpListener, port: Port) {
        while let Some(transport) = next_connection(&self.shared, &listener).await {
            if !self.shared.has_room_for_client(transport.file_number(), false) {
                self.close_oldest_arrival().await;
            }
            if !self.shared.admit_client(transport.file_number(), true) {
                spawn_local(Rc::clone(&self).refuse(transport));
                continue;
            }
            let number = self.arrivals.replace(self.arrivals.get() + 1);
            self.shared.clients.arriving.fetch_add(1, Relaxed);
            let arrival = Arrival { acceptor: Rc::clone(&self), number, has_shard: false };
            let task = spawn_local(arrival.hand_to_shard(transport, port));
            self.arriving.borrow_mut().insert(number, task);
        }
    }

    async fn close_oldest_arrival(&self) {
        let Some((_, task)) = self.arriving.borrow_mut().pop_first() else { return };
        task.abort();
        let _cancelled = task.await;
    }

    /// Waits until the connection is ready for commands. False if it must be closed.
    async fn prepare(&self, transport: &Transport) -> bool {
        match self.first_byte(transport).await {
            None => false,
            Some(TLS_FIRST_BYTE) => self.handshake(transport).await,
            Some(_) if !self.tls.is_required() => true,
            Some(_) => {
                let _plain_client = self.tls.count_plain_client();
                end_with(transport, format!("-{NEEDS_TLS}\r\n").as_bytes()).await;
                false
            }
        }
    }

    /// A pool may open a connection long before its first command, and some libraries begin the handshake only then. So a silent
    /// connection stays, unless the server is full: HTTP clients need room too.
    async fn first_byte(&self, transport: &Transport) -> Option<u8> {
        loop {
            match timeout(Duration::from_millis(TLS_HANDSHAKE_MS), transport.peek_first_byte()).await {
                Ok(first) => return first.ok().flatten(),
                Err(_) if self.shared.has_room_for_client(transport.file_number(), false) => {}
                Err(_) => return None,
            }
        }
    }

    async fn handshake(&self, transport: &Transport) -> bool {
        let (mut steps, mut permit) = (pin!(transport.accept_tls(self.tls.redis_config(), &[])), None);
        let handshake = poll_fn(|cx| {
            let progress = steps.as_mut().poll(cx);
            if progress.is_pending() && permit.is_none() && transport.unopened_bytes() > UNCOUNTED_BYTES {
                permit = self.long_handshakes.try_acquire().ok();
                if permit.is_none() {
                    return Poll::Ready(Err(io::Error::other("too many long handshakes are unfinished")));
                }
            }
            progress
        });
        // A process that opens a large pool may get back to a connection only seconds later.
        let extra_ms = || {
            let stays =
                transport.has_hello() && self.shared.has_room_for_client(transport.file_number(), false);
            if stays { TLS_ANSWER_MS } else { 0 }
        };
        let result = self.tls.handshake(transport.remote_address().ok(), handshake, extra_ms).await;
        if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            // The alert that names the cause has been sent.
            end_with(transport, &[]).await;
        }
        result.is_ok()
    }

    /// Says that the server is full. A client with TLS can read that only after a handshake.
    async fn refuse(self: Rc<Self>, transport: Transport) {
        let Ok(_permit) = self.refusals.try_acquire() else { return };
        let first = timeout(Duration::from_millis(TLS_LINGER_MS), transport.peek_first_byte()).await;
        if !matches!(first, Ok(Ok(Some(TLS_FIRST_BYTE)))) || self.handshake(&transport).await {
            end_with(&transport, format!("-{TOO_MANY}\r\n").as_bytes()).await;
        }
    }
}

/// Sends the last bytes, and drops input for a moment: if a socket is closed with unread input, the client may lose those bytes.
async fn end_with(transport: &Transport, last: &[u8]) {
    transport.write_and_finish(last);
    let _ = timeout(Duration::from_millis(TLS_LINGER_MS), transport.discard_input()).await;
}
