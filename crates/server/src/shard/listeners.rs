//! The listening sockets of the data path. Shard 0 accepts on them.

use super::ShardThread;
use crate::{peer, redis, state::queues::Port};
use std::{net::TcpListener, sync::Arc};
use tokio::task::spawn_local;

/// The bound sockets of the peer port and the Redis ports.
#[derive(Debug)]
pub struct Listeners {
    pub(crate) peer: TcpListener,
    pub(crate) cluster: TcpListener,
    pub(crate) plain: TcpListener,
    pub(crate) sentinel: Option<TcpListener>,
    pub(crate) namespaces: Vec<TcpListener>,
}

impl Listeners {
    /// Begins to accept, on the calling shard's thread.
    pub(super) fn open(self, shard: &ShardThread) {
        let shared = Arc::clone(&shard.driver.borrow().shared);
        let asynchronous = |listener: TcpListener| match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => Some(listener),
            Err(error) => {
                shared.lifecycle.fail(format!("a socket cannot be used: {error}"));
                None
            }
        };
        let server = Arc::clone(&shared);
        spawn_local(async move { server.own_address.look_up().await });
        spawn_local(peer::wait_to_be_added(Arc::clone(&shared)));
        if let Some(listener) = asynchronous(self.peer) {
            spawn_local(peer::accept(Arc::clone(&shared), listener));
        }
        let mut for_clients = vec![(self.cluster, Port::Cluster), (self.plain, Port::Plain)];
        for_clients.extend(self.namespaces.into_iter().zip((0..).map(Port::Namespace)));
        for_clients.extend(self.sentinel.map(|listener| (listener, Port::Sentinel)));
        if let Some(tls) = shared.tls.clone() {
            spawn_local(redis::accept_with_tls(Arc::clone(&shared), tls, for_clients));
            return;
        }
        for (listener, port) in for_clients {
            if let Some(listener) = asynchronous(listener) {
                spawn_local(redis::accept(shard.clients.clone(), listener, port));
            }
        }
    }
}
