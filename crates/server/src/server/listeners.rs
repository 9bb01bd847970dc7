//! The sockets on which a server listens. All are bound before anything else starts, so that a port in use is a clear
//! error, and the server does not start halfway.

use super::{StartError, addresses::look_up_own_name};
use crate::{
    peer,
    redis::{self, Port},
    settings::Listen,
    shard::ShardRef,
};
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    io,
    net::{SocketAddr, TcpListener},
};
use tokio::task::spawn_local;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1_024;

/// See the module.
#[derive(Debug)]
pub struct Listeners {
    peer: TcpListener,
    cluster: TcpListener,
    plain: TcpListener,
}

impl Listeners {
    /// Binds the sockets of the data path.
    pub fn bind(listen: &Listen) -> Result<Listeners, StartError> {
        let at = |name, address| bind(address).map_err(|error| StartError::Bind { name, address, error });
        Ok(Listeners {
            peer: at("peer", listen.peer)?,
            cluster: at("cluster", listen.cluster)?,
            plain: at("plain", listen.plain)?,
        })
    }

    /// Begins to accept, on the calling shard's thread.
    pub(crate) fn open(self, shard: &ShardRef) {
        let asynchronous = |listener: TcpListener| match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => Some(listener),
            Err(error) => {
                shard.borrow().shared.lifecycle.fail(format!("a socket cannot be used: {error}"));
                None
            }
        };
        spawn_local(look_up_own_name(std::sync::Arc::clone(&shard.borrow().shared)));
        spawn_local(peer::wait_to_be_added(std::sync::Arc::clone(&shard.borrow().shared)));
        if let Some(listener) = asynchronous(self.peer) {
            spawn_local(peer::accept(shard.clone(), listener));
        }
        for (listener, port) in [(self.cluster, Port::Cluster), (self.plain, Port::Plain)] {
            if let Some(listener) = asynchronous(listener) {
                spawn_local(redis::accept(shard.clone(), listener, port));
            }
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted server must not wait until the connections of its last process have timed out.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
