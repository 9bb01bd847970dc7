//! Options of the sockets of links between servers.

use crate::system::transport::Transport;
use socket2::{SockRef, TcpKeepalive};
use std::{io, time::Duration};
use tokio::net::TcpStream;

/// Silence after which the kernel checks whether the peer's machine still answers.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// How long sent bytes may make no progress: because the peer's kernel does not answer, or because the peer reads
/// nothing and its receive buffer is full. In both cases the link ends.
#[cfg(target_os = "linux")]
const UNANSWERED: Duration = Duration::from_secs(10);

/// Turns Nagle's algorithm off, and lets the kernel detect machines that have disappeared.
pub(super) fn prepare(stream: TcpStream) -> io::Result<Transport> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(UNANSWERED))?;
    Ok(Transport::new(stream))
}
