//! Accepts clients on shard 0 and spreads them evenly over the shards. A server with a certificate has
//! [`tls_accept`](super::tls_accept) instead.

use super::{Clients, ClientsRef, connection::Connection, welcome};
use crate::{
    driver::Driver,
    limits::{ACCEPT_PAUSE_MS, UNAUTHENTICATED_KEEP_MS},
    shared::{Port, Refused, ShardMessage, Shared},
    sockets,
    transport::Transport,
};
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::{net::TcpListener, time::sleep};

pub(super) const TOO_MANY: &str = "ERR max number of clients reached";

/// Accepts until the thread ends.
pub(crate) async fn accept(shard: ClientsRef, listener: TcpListener, port: Port) {
    let shared = Arc::clone(&shard.driver.borrow().shared);
    let mut next_shard = usize::from(port == Port::Plain);
    while let Some(transport) = next_connection(&shared, &listener).await {
        if !shared.admit_client(transport.file_number(), true) {
            // The text is the one that Redis sends.
            transport.write_and_finish(format!("-{TOO_MANY}\r\n").as_bytes());
            continue;
        }
        let Ok(socket) = transport.detach() else {
            shared.clients.release();
            continue;
        };
        next_shard = (next_shard + 1) % shared.mailboxes.len();
        if next_shard == 0 {
            welcome(&shard, socket, port);
        } else {
            shared.mailboxes[next_shard].post(ShardMessage::Client(socket, port));
        }
    }
}

/// Waits for a connection. `None` if the server stops.
pub(super) async fn next_connection(shared: &Shared, listener: &TcpListener) -> Option<Transport> {
    loop {
        match listener.accept().await {
            Ok(_) if shared.lifecycle.stopping() => return None,
            // This fails only if the client has already disconnected.
            Ok((stream, _)) if sockets::prepare(&stream).is_err() => {}
            Ok((stream, _)) => return Some(Transport::new(stream)),
            Err(error) => {
                shared.files.refused(Refused::Client, &error);
                sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
            }
        }
    }
}

impl Clients {
    /// Called once a second. If clients were refused since the last call, ends the connections of this shard that have
    /// not authenticated for a while.
    pub(super) fn evict_unauthenticated(&mut self, driver: &mut Driver) {
        let refused = driver.shared.metrics.refused_clients.load(Relaxed);
        if std::mem::replace(&mut self.refusals_seen, refused) == refused {
            return;
        }
        let now_ms = crate::shared::clock::wall_ms();
        let is_stale = |client: &Connection| {
            !client.session.login.is_authenticated() && client.connected_ms + UNAUTHENTICATED_KEEP_MS < now_ms
        };
        let stale: Vec<_> =
            self.iter().filter(|(_, client)| is_stale(client)).map(|(connection, _)| connection).collect();
        let text = "NOAUTH the server is full, and this connection did not say the password";
        for connection in stale {
            self.with(driver, connection, |handler| handler.close_with_error(text));
        }
    }

    /// Closes the newest connections of this shard if the server needs their file descriptors.
    pub(super) fn shed_connections(&mut self, driver: &mut Driver) {
        let lacking = driver.shared.files.lacking().div_ceil(u64::from(driver.shared.shards));
        if lacking == 0 {
            return;
        }
        let mut newest: Vec<_> = self.iter().map(|(connection, client)| (client.id, connection)).collect();
        newest.sort_unstable_by(|(a, _), (b, _)| b.cmp(a));
        for (_, connection) in newest.into_iter().take(usize::try_from(lacking).unwrap_or(usize::MAX)) {
            driver.shared.metrics.refused_clients.fetch_add(1, Relaxed);
            self.with(driver, connection, |handler| handler.close_with_error(TOO_MANY));
        }
    }
}
