//! The commands of a connection that wait for earlier commands on their slot.

use crate::state::queues::Seq;
use clockwise_commands::Lanes;
use clockwise_core::protocol::request::Level;
use clockwise_core::{bug::Bug, records::slot::Slot};
use clockwise_wire::resp::Args;

/// Memory of a connection's held commands at which no further command is held, in bytes.
const HELD_BYTES: usize = 512 * 1024;

#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) seq: Seq,
    pub(crate) slot: Slot,
    pub(crate) bytes: usize,
    /// The arguments, and the revision of the login that has allowed them. `None` in a transaction, which runs to its end.
    pub(crate) checked: Option<(Args, u64)>,
    /// See [`Connection::read_level`](super::Connection::read_level), at the command's arrival.
    pub(crate) read: Level,
}

/// The order of a connection's commands, with those that are held.
#[derive(Debug)]
pub(crate) struct HeldCommands {
    pub(crate) lanes: Lanes<Held>,
    pub(crate) bytes: usize,
    /// How many commands are held, or share the request of a round. The limit on requests in flight does not count them.
    pub(crate) without_request: usize,
    /// Commands wait for the end of a pause. No other command of the connection starts meanwhile.
    pub(crate) is_paused: bool,
    /// The next round waits until the replies of the last one are written.
    pub(crate) awaits_write: bool,
    /// An operator has closed the connection: only the commands of a transaction may still start.
    pub(crate) is_killed: bool,
}

impl HeldCommands {
    pub(crate) fn new() -> HeldCommands {
        HeldCommands {
            lanes: Lanes::new(Bug::None),
            bytes: 0,
            without_request: 0,
            is_paused: false,
            awaits_write: false,
            is_killed: false,
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn clear(&mut self) {
        self.lanes.clear();
        self.bytes = 0;
        self.without_request = 0;
    }

    /// The place of the last held command.
    pub(crate) fn last(&self) -> Option<Seq> {
        self.lanes.held().map(|(_, held)| held.seq).max()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes < HELD_BYTES
    }
}
