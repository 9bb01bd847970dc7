//! The sockets on which a server listens. All are bound before anything else starts, so that a port in use is a clear
//! error, and the server does not start halfway.

use super::StartError;
use crate::{settings::Listen, shard::Listeners};
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    io,
    net::{SocketAddr, TcpListener},
};

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1_024;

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
