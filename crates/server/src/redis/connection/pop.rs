//! The state of a blocking pop.

use clockwise_commands::{Pop, WaiterId};
use clockwise_wire::resp::Reply;

/// About how much memory the wait list needs for one key of a client, in bytes.
const QUEUE_BYTES: usize = 512;

/// A blocking pop that has no reply yet.
#[derive(Debug)]
pub(crate) struct PendingPop {
    pub(crate) pop: Pop,
    pub(crate) waiter: WaiterId,
    /// The revision of the login that has allowed the command.
    pub(crate) revision: u64,
    pub(crate) state: PopState,
}

#[derive(Debug)]
pub(crate) enum PopState {
    Waiting,
    /// A pop is under way. If it gets nothing, the wait ends with `ending`.
    Popping {
        ending: Option<Reply>,
    },
    /// The same, but the server stops. If the pop gets nothing, the connection closes without a reply.
    LastTurn,
    /// The elements go back to their key.
    PushingBack,
}

impl PendingPop {
    pub(crate) fn has_last_turn(&self) -> bool {
        matches!(self.state, PopState::LastTurn)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.pop.memory_bytes() + self.pop.keys().len() * QUEUE_BYTES
    }
}
