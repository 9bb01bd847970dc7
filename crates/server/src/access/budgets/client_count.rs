//! Counts client connections. A few *spare connections* exist beyond `max-connections`, through which an operator can raise that limit.

use crate::system::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The most spare connections at a time.
const SPARE_CONNECTIONS: usize = 16;

/// How many connections a server takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientLimit {
    pub(crate) regular: usize,
    /// A server whose own flag sets the limit has no spare connections: no command could raise the limit.
    pub(crate) has_spares: bool,
}

#[derive(Debug, Default)]
struct Open {
    regular: usize,
    spare: usize,
}

/// The number of client connections, and their ids. `Shared::admit_client` adds to it.
#[derive(Debug, Default)]
pub(crate) struct ClientCount {
    /// One lock for both numbers. Else another shard could see room while a spare connection closes.
    open: Mutex<Open>,
    last_id: AtomicU64,
    /// The connections that are not ready for commands, and that a new client would displace.
    pub(crate) arriving: AtomicUsize,
}

impl ClientCount {
    pub(crate) fn open(&self) -> usize {
        let open = self.open.lock();
        open.regular + open.spare
    }

    pub(crate) fn has_spares(&self) -> bool {
        self.open.lock().spare > 0
    }

    /// Whether one more connection fits.
    pub(crate) fn has_room(&self, limit: ClientLimit, may_be_spare: bool) -> bool {
        let open = self.open.lock();
        open.regular < limit.regular || may_be_spare && limit.has_spares && open.spare < SPARE_CONNECTIONS
    }

    /// Counts an admitted connection, as a regular one.
    pub(crate) fn add(&self) {
        self.open.lock().regular += 1;
    }

    /// Makes an admitted connection a spare one if it is beyond the limit, and returns whether it is. `Err`: the connection is one too
    /// many even as a spare one, because others were admitted at the same time.
    pub(crate) fn demote(&self, limit: ClientLimit) -> Result<bool, ()> {
        let mut open = self.open.lock();
        if !limit.has_spares || open.regular <= limit.regular {
            return Ok(false);
        }
        if open.spare == SPARE_CONNECTIONS {
            return Err(());
        }
        open.regular -= 1;
        open.spare += 1;
        Ok(true)
    }

    /// Makes a spare connection a regular one if there is room, and returns whether there was.
    pub(crate) fn promote(&self, limit: ClientLimit) -> bool {
        let mut open = self.open.lock();
        let has_room = open.regular < limit.regular;
        if has_room {
            open.spare -= 1;
            open.regular += 1;
        }
        has_room
    }

    /// Counts that a regular connection has closed.
    pub(crate) fn release(&self) {
        self.open.lock().regular -= 1;
    }

    /// Counts that a spare connection has closed.
    pub(crate) fn release_spare(&self) {
        self.open.lock().spare -= 1;
    }

    /// The id for a new connection, in ascending order. Its last digits are those of the member, because a namespace lists the clients of all servers.
    pub(crate) fn next_id(&self, member: u32) -> u64 {
        (self.last_id.fetch_add(1, Relaxed) + 1) * 1_000 + u64::from(member % 1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: ClientLimit = ClientLimit { regular: 1, has_spares: true };

    #[test]
    fn spare_connections_that_close_make_no_room() {
        let count = ClientCount::default();
        count.add();
        let shard = || {
            for _ in 0..20_000 {
                count.add();
                assert_eq!(count.demote(ONE), Ok(true));
                assert!(!count.promote(ONE));
                count.release_spare();
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(shard);
            shard();
        });
        assert_eq!(count.open(), 1);
    }

    #[test]
    fn one_spare_connection_gets_the_place_of_a_regular_one() {
        let count = ClientCount::default();
        for number in 0..=SPARE_CONNECTIONS {
            assert!(count.has_room(ONE, true));
            count.add();
            assert_eq!(count.demote(ONE), Ok(number > 0));
        }
        assert!(!count.has_room(ONE, true));
        count.release();
        assert_eq!([count.promote(ONE), count.promote(ONE)], [true, false]);
    }
}
