//! Looks up host names on threads of their own: a name server that does not answer must not delay a shard or its
//! shutdown.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};
use tokio::sync::oneshot;

/// The limit on concurrent lookups.
const LOOKUPS: usize = 32;

static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// The addresses of `host:port`, at least one.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    if RUNNING.fetch_add(1, Relaxed) >= LOOKUPS {
        RUNNING.fetch_sub(1, Relaxed);
        return Err(io::Error::other("too many names wait for the name server"));
    }
    let (answer, found) = oneshot::channel();
    let name = address.to_owned();
    let started = thread::Builder::new().name("resolve".to_owned()).spawn(move || {
        let found = name.to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        RUNNING.fetch_sub(1, Relaxed);
        // The caller may have given up.
        let _ = answer.send(found);
    });
    if let Err(error) = started {
        RUNNING.fetch_sub(1, Relaxed);
        return Err(error);
    }
    let found = found.await.map_err(io::Error::other)??;
    match found.is_empty() {
        true => Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")),
        false => Ok(found),
    }
}
