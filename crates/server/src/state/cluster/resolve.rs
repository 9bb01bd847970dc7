//! Looks up host names on threads of their own: a name server that does not answer must not delay a shard or its
//! shutdown.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs},
    thread,
};
use tokio::sync::{Semaphore, oneshot};

/// The limit on concurrent lookups.
const LOOKUPS: usize = 32;

static PERMITS: Semaphore = Semaphore::const_new(LOOKUPS);

/// The addresses of `host:port`, at least one.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let permit =
        PERMITS.try_acquire().map_err(|_| io::Error::other("too many names wait for the name server"))?;
    let (answer, found) = oneshot::channel();
    let name = address.to_owned();
    thread::Builder::new().name("resolve".to_owned()).spawn(move || {
        let found = name.to_socket_addrs().map(Iterator::collect::<Vec<_>>);
        drop(permit);
        // The caller may have given up.
        let _ = answer.send(found);
    })?;
    let found = found.await.map_err(io::Error::other)??;
    match found.is_empty() {
        true => Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")),
        false => Ok(found),
    }
}
