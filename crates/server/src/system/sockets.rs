//! Options of the sockets of Redis and HTTP clients.

use crate::limits::CLIENT_KEEPALIVE_S;
use socket2::{SockRef, TcpKeepalive};
use std::{io, time::Duration};
use tokio::net::TcpStream;

/// Sets `TCP_NODELAY` and TCP keepalive. As with Redis, the kernel probes a client that has been silent for 300
/// seconds, and closes the connection after three unanswered probes.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let silence = Duration::from_secs(CLIENT_KEEPALIVE_S);
    let keepalive = TcpKeepalive::new().with_time(silence).with_interval(silence / 3).with_retries(3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
