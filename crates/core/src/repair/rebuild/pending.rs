//! What incomplete slots wait for.

use crate::{
    base::ids::{Lsn, MemberNumber},
    local::replica::{Context, Cursor, Throttle},
    protocol::message::OpId,
    records::{slot::Slot, storage::JobId},
};
use alloc::collections::BTreeMap;

/// Why a slot cannot leave its phase yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WaitFor {
    /// A peer's reply, a page or a lookup.
    Answer,
    /// Permission to ask a source.
    Throttle(Throttle),
    /// The end of a pause after a failure.
    Backoff,
    /// The flush of its fetched records, up to this position.
    Flush(Lsn),
}

/// The offers and reads of all slots that have no answer yet.
#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    /// Offers of salvaged writes.
    pub(super) offers: BTreeMap<OpId, (Slot, MemberNumber)>,
    /// Reads from this server's storage.
    pub(super) pages: BTreeMap<JobId, Slot>,
}

impl PendingRequests {
    /// Forgets the requests of a slot, so that their answers are ignored.
    pub(super) fn forget(&mut self, slot: Slot) {
        self.offers.retain(|_, (other, _)| *other != slot);
        self.pages.retain(|_, other| *other != slot);
    }

    /// Reads the next page of a slot, or of its buffer if `stored` is a slot for hints.
    pub(super) fn read_page(&mut self, stored: Slot, cursor: &Cursor, cx: &mut Context<'_>) {
        let (after, limit) = cursor.next();
        self.pages.insert(cx.page(stored, after, limit), stored.of_keys());
    }
}

/// How storing one record or write has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ItemOutcome {
    /// The item is stored, or is not needed.
    Done,
    Failed,
}
