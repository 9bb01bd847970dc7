//! Announces the keys of a batch to the engine before the first one is looked up, so that their records are prefetched
//! together. A batch is a pipeline, what a link or the mailbox has delivered, or the single commands of all connections that
//! one wake-up has found ready. No reply depends on any of this.

use super::ShardState;
use crate::limits::EXPECTED_AT_ONCE;
use clockwise_core::{message::Message, slot::Slot};
use clockwise_wire::resp::peek_keys;

impl ShardState {
    #[inline]
    pub(crate) fn expect_key(&mut self, slot: Slot, key: &[u8], changes: bool) {
        if self.owner_of(slot) == self.id {
            self.store.engine.expect(slot, key, changes);
        }
    }

    /// Announces the next commands in a client's input. Returns how many that were.
    pub(crate) fn expect_commands(&mut self, input: &[u8]) -> usize {
        let mut commands = 0;
        for (key, changes) in peek_keys(input).take(EXPECTED_AT_ONCE) {
            self.expect_key(Slot::of(key), key, changes);
            commands += 1;
        }
        commands
    }

    /// Announces a message of a peer.
    #[inline]
    pub(crate) fn expect_message(&mut self, message: &Message) {
        if let (Some(slot), Some((key, changes))) = (message.slot, message.looks_up()) {
            self.expect_key(slot, key, changes);
        }
    }
}
