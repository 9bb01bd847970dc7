//! Budgets the file descriptors of the process: sockets of clients and peers, tables and log segments all count.
//!
//! Some of the files are reserved for the server itself, because it must stop if it cannot open its next log segment.
//! The system gives each new file the lowest free number, so the number of a new socket shows how many files are open.
//! A client whose socket has a number in the reserved part is refused. HTTP connections and handshakes on the peer port
//! get small parts of the reserve.

use crate::limits::{FILES_LEAST, FILES_MANY, PEER_FILES, SHARDS};
use clockwise_store::limits::OPEN_TABLES;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    fs::File,
    io,
    os::fd::{AsRawFd, RawFd},
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The most files that the largest server opens for itself.
const OWN_FILES: u64 = (OPEN_TABLES + PEER_FILES + SHARDS * 8 + 64) as u64;

/// The budget of open files.
#[derive(Debug)]
pub(crate) struct Files {
    /// Files that may be open at a time. The number only grows.
    limit: AtomicU64,
    /// Which refusals were logged, by [`Refused`].
    logged: [AtomicBool; 3],
}

/// Whose connection was not accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Refused {
    Client,
    Peer,
    Http,
}

/// Checks that the process may open enough files for a server to work at all. The error says what to do.
pub fn check_files() -> io::Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    match maximum.filter(|&maximum| maximum < FILES_LEAST) {
        None => Ok(()),
        Some(limit) => Err(io::Error::other(format!(
            "this process may open {limit} files at a time, and a server needs at least {FILES_LEAST}: raise `ulimit -n` \
             (LimitNOFILE with systemd, --ulimit nofile with Docker)"
        ))),
    }
}

/// Raises the soft limit on open files for so many clients, as far as the hard limit allows.
pub(crate) fn raise_limit(max_connections: usize) {
    let wanted = OWN_FILES.saturating_add(max_connections as u64);
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|current| current < wanted) {
        let raised = maximum.map_or(wanted, |maximum| maximum.min(wanted));
        if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }) {
            tracing::warn!(%error, raised, "the limit on open files cannot be raised");
        }
    }
}

fn current_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

impl Files {
    /// The budget under the current limit on open files.
    pub(crate) fn now() -> Files {
        Files { limit: current_limit().into(), logged: Default::default() }
    }

    /// Extends the budget for so many clients, and logs a warning if the system does not allow that.
    pub(crate) fn raise_limit(&self, max_connections: usize) {
        raise_limit(max_connections);
        let (limit, wanted) = (current_limit(), OWN_FILES.saturating_add(max_connections as u64));
        self.limit.fetch_max(limit, Relaxed);
        if limit < wanted {
            tracing::warn!(
                limit,
                wanted,
                clients = limit - self.own(),
                "too few open files are allowed for --max-connections: clients beyond about so many are refused; raise \
                 `ulimit -n`, or lower --max-connections"
            );
        }
    }

    fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    /// Files that are reserved for the server.
    fn own(&self) -> u64 {
        OWN_FILES.min(self.limit() / 2)
    }

    /// Whether each shard may spend a file descriptor on io_uring, which only makes it faster.
    pub(crate) fn allow_io_uring(&self) -> bool {
        self.limit() >= FILES_MANY
    }

    /// Whether a client may keep the socket with this number.
    pub(crate) fn allow_client(&self, socket: RawFd) -> bool {
        u64::try_from(socket).is_ok_and(|number| number < self.limit() - self.own())
    }

    /// The most clients that can follow the one whose socket has this number.
    pub(crate) fn left_after(&self, socket: RawFd) -> usize {
        let left = (self.limit() - self.own()).saturating_sub(u64::from(socket.unsigned_abs()) + 1);
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// How many connections the HTTP listener or the peer handshakes may have at a time: `most`, if there are enough files.
    pub(crate) fn share(&self, most: usize) -> usize {
        most.min(usize::try_from(self.limit() / 8).unwrap_or(most))
    }

    /// How many files the server needs back from clients, because it has opened so many itself.
    pub(crate) fn lacking(&self) -> u64 {
        let kept = self.limit() - self.own() / 2;
        // Every root has this folder, whereas a chroot may lack /dev/null.
        match File::open("/") {
            Ok(probe) => u64::try_from(probe.as_raw_fd()).unwrap_or(0).saturating_sub(kept),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => 0,
            Err(_) => self.own() / 2,
        }
    }

    /// Logs that a connection could not be accepted. Only once, because it happens ten times a second while files are
    /// short.
    pub(crate) fn refused(&self, whose: Refused, error: &io::Error) {
        if !self.logged[whose as usize].swap(true, Relaxed) {
            tracing::warn!(%error, ?whose, limit = self.limit(), "a connection could not be accepted; this is said once");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Files, OWN_FILES};

    #[test]
    fn under_a_low_limit_half_of_the_files_are_reserved_for_the_server() {
        let few = Files { limit: 256.into(), logged: Default::default() };
        assert!(few.allow_client(127) && !few.allow_client(128) && !few.allow_client(-1));
        assert_eq!((few.share(256), few.share(4)), (32, 4));
        let many = Files { limit: 20_000.into(), logged: Default::default() };
        assert!(many.allow_client((20_000 - OWN_FILES) as i32 - 1));
        assert!(!many.allow_client((20_000 - OWN_FILES) as i32));
    }
}
