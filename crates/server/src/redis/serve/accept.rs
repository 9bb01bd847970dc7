//! Accepts clients on shard 0 and spreads them evenly over the shards. A server with a certificate has
//! [`tls_accept`](super::tls_accept) instead.

use super::task::welcome;
use crate::{
    access::budgets::Refused,
    limits::ACCEPT_PAUSE_MS,
    redis::{clients::ClientsRef, connection::TOO_MANY},
    state::Shared,
    state::queues::{Port, ShardMessage},
    system::{sockets, transport::Transport},
};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};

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
