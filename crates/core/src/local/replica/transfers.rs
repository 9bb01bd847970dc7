//! How state machines use the [scheduler of background transfers](crate::base::transfers).

use super::Context;
use crate::limits::EXCHANGE_BYTES;

impl Context<'_> {
    /// Time passed: refills the budget of transfers, and the one for fetches from other data centres.
    pub(crate) fn refill_transfers(&mut self) {
        self.far.refill(self.now.mono_ms);
        self.replica.transfers.tick(self.now.mono_ms, self.load.serving, self.store.write_load());
    }

    /// Whether a step of a background transfer may begin. If not, the caller asks again at the next tick.
    pub(crate) fn may_transfer(&self) -> bool {
        self.may_transfer_beside(0)
    }

    /// The same for a caller whose steps in flight will cost about this many bytes.
    pub(crate) fn may_transfer_beside(&self, pending_bytes: usize) -> bool {
        self.replica.transfers.allows(pending_bytes)
    }

    /// Charges bytes that were read for a peer or received from one.
    pub(crate) fn transferred(&mut self, bytes: usize) {
        self.replica.transfers.spend(bytes);
    }

    /// The size of a page that keeps no request waiting for long.
    pub(crate) fn transfer_step_bytes(&self) -> usize {
        self.replica.transfers.step_bytes().min(EXCHANGE_BYTES.get())
    }

    /// How many bytes may be requested and not charged yet.
    pub(crate) fn transfer_window_bytes(&self) -> usize {
        self.replica.transfers.window_bytes()
    }

    /// Stores what a transfer has brought, so that it does not count as writes of clients.
    pub(crate) fn store_transferred<R>(&mut self, store: impl FnOnce(&mut Self) -> R) -> R {
        let before = self.store.write_load().logged_bytes;
        let result = store(self);
        self.replica.transfers.note_logged(self.store.write_load().logged_bytes.saturating_sub(before));
        result
    }
}
