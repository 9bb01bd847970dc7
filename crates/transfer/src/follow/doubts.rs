//! A server that stood still executes the commands of an abandoned connection when it goes on, possibly after newer writes.
//! So their keys are copied once more when that server answers again, or has ended.

use crate::{Cluster, Key};
use std::{
    collections::{HashMap, HashSet},
    io,
    net::{TcpStream, ToSocketAddrs},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// The time that a server gets for the commands in its sockets.
pub(super) const DRAIN: Duration = Duration::from_secs(2);

/// A server gets no more writes while it is silent, so each has about one window of a writer here.
#[derive(Default)]
pub(super) struct AbandonedWrites {
    servers: HashMap<String, (HashSet<Key>, Option<ServerProbe>)>,
}

/// A thread that waits for a server, as long as this exists.
struct ServerProbe {
    thread: JoinHandle<()>,
    _alive: Arc<()>,
}

impl AbandonedWrites {
    pub(super) fn add(&mut self, cluster: &Cluster, address: String, keys: Vec<Key>) {
        let (known, probe) = self.servers.entry(address.clone()).or_default();
        known.extend(keys);
        let (cluster, alive) = (cluster.clone(), Arc::new(()));
        let wanted = Arc::downgrade(&alive);
        let wait = move || {
            while wanted.strong_count() > 0 && cluster.open(&address, 0).is_err() && !has_ended(&address) {
                thread::sleep(DRAIN / 4);
            }
            thread::sleep(DRAIN);
        };
        *probe = thread::Builder::new().spawn(wait).ok().map(|thread| ServerProbe { thread, _alive: alive });
    }

    /// The keys whose abandoned writes have been applied or never will be.
    pub(super) fn take_settled(&mut self) -> Vec<Key> {
        let settled =
            self.servers.extract_if(|_, (_, probe)| probe.as_ref().is_some_and(|it| it.thread.is_finished()));
        settled.flat_map(|(_, (keys, _))| keys).collect()
    }

    pub(super) fn silent_servers(&self) -> impl Iterator<Item = &String> {
        self.servers.keys()
    }
}

/// Whether nothing listens at an address. A name may also have addresses of a family that this machine lacks.
fn has_ended(address: &str) -> bool {
    let attempt = |it| TcpStream::connect_timeout(&it, DRAIN).err().map(|error| error.kind());
    let failures = Vec::from_iter(address.to_socket_addrs().into_iter().flatten().map(attempt));
    failures.contains(&Some(io::ErrorKind::ConnectionRefused))
        && !failures.iter().any(|it| matches!(it, None | Some(io::ErrorKind::TimedOut)))
}
