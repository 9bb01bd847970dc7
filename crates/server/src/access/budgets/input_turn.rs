//! While clients use much memory, large commands and transactions are read one after the other. Otherwise the memory would fill with
//! their first halves, and none would finish.

use crate::{
    limits::{GATHER_WAIT_MS, SLOWED_MS},
    system::sync::Mutex,
};

/// The connection that may read on, and since when, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct InputTurn(Mutex<Option<(u64, u64)>>);

impl InputTurn {
    /// Whether a connection has the turn or gets it now. A slow holder loses it soon if the memory `has_room` for a further command.
    pub(super) fn take(&self, client: u64, has_room: bool, now_ms: u64) -> bool {
        let grace_ms = if has_room { GATHER_WAIT_MS } else { SLOWED_MS };
        let mut turn = self.0.lock();
        turn.take_if(|(holder, since_ms)| *holder != client && *since_ms + grace_ms < now_ms);
        turn.get_or_insert((client, now_ms)).0 == client
    }

    /// A connection holds nothing large any more.
    pub(crate) fn end(&self, client: u64) {
        self.0.lock().take_if(|(holder, _)| *holder == client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turn_passes_when_its_holder_is_done_or_slow() {
        let turn = InputTurn::default();
        assert!(turn.take(1, true, 0));
        turn.end(2);
        assert!(!turn.take(2, true, GATHER_WAIT_MS) && !turn.take(2, false, SLOWED_MS));
        assert!(turn.take(2, true, SLOWED_MS) && !turn.take(1, true, SLOWED_MS));
        turn.end(2);
        assert!(turn.take(3, false, SLOWED_MS) && turn.take(1, false, 2 * SLOWED_MS + 1));
    }
}
