//! `wait --local`: asks `/health/ready` on this machine, which needs neither TLS nor a login.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES: u64 = 16 * 1024;

/// The address at which this machine reaches a socket that may listen on all addresses.
pub(super) fn reachable(socket: SocketAddr) -> SocketAddr {
    match socket {
        _ if !socket.ip().is_unspecified() => socket,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, socket.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, socket.port()).into(),
    }
}

/// Why the server with this HTTP port is not ready.
pub(super) fn not_ready(http: SocketAddr) -> io::Result<Option<String>> {
    let (mut stream, mut answer) = (TcpStream::connect_timeout(&http, TIMEOUT)?, String::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(
        format!("GET /health/ready HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    stream.take(ANSWER_BYTES).read_to_string(&mut answer)?;
    match (answer.split(' ').nth(1), answer.split_once("\r\n\r\n")) {
        (Some("200"), Some(_)) => Ok(None),
        (Some("503"), Some((_, why))) => Ok(Some(why.trim().to_owned())),
        _ => Err(io::Error::other("the answer is not that of a health check")),
    }
}
