//! Routes questions about snapshots, and sends the answers that their pause has held back.

use super::{Machines, Shard};
use crate::{
    local::replica::Context,
    protocol::{outbox::Outbox, request::Ticket},
    records::storage::Storage,
    requests::snapshot::{SnapshotQuery, SnapshotService},
    time::hlc::Now,
};

impl Shard {
    /// A client's question about a snapshot of a cell of this shard. The answer is the reply of an
    /// [`Outcome::Changed`](crate::protocol::request::Outcome::Changed).
    pub fn on_snapshot(
        &mut self,
        ticket: Ticket,
        query: SnapshotQuery,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| {
            machines.snapshots.note_hints(machines.hints.oldest());
            machines.with_snapshots(cx, |snapshots, cx| snapshots.begin(ticket, query, cx));
        });
    }
}

impl Machines {
    pub(super) fn with_snapshots(
        &mut self,
        cx: &mut Context<'_>,
        step: impl FnOnce(&mut SnapshotService, &mut Context<'_>),
    ) {
        let before = (cx.answerable(), cx.storage().durable());
        step(&mut self.snapshots, cx);
        if (cx.answerable(), cx.storage().durable()) != before {
            self.release(cx);
        }
    }
}
