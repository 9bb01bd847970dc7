//! The newest layout, and how far the shards and the members have come with a layout change.

use crate::{
    state::queues::{Control, ControlQueue, Mailboxes, ShardMessage},
    system::sync::{Mutex, Published},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::small_map::SmallMap,
    membership::layout_log::LayoutRecord,
};
use std::sync::{
    Arc,
    atomic::{
        AtomicU64,
        Ordering::{Acquire, Release},
    },
};

/// The control thread publishes records here, and the shards report their progress under them.
pub(crate) struct Layouts {
    node: NodeId,
    record: Published<Option<Arc<LayoutRecord>>>,
    /// The newest epoch that each shard has applied durably.
    shard_epochs: Vec<AtomicU64>,
    /// The epoch under which each shard has done its part of a layout change.
    shards_ready: Vec<AtomicU64>,
    /// The epoch of the last record that the folder notes as entered.
    entered: AtomicU64,
    /// The last epoch under which each member has reported its part as done.
    reports: Mutex<SmallMap<MemberNumber, Epoch>>,
    mailboxes: Mailboxes,
    control: Arc<ControlQueue>,
}

impl Layouts {
    pub(crate) fn new(node: NodeId, mailboxes: Mailboxes, control: Arc<ControlQueue>) -> Layouts {
        let epochs = || mailboxes.iter().map(|_| AtomicU64::new(0)).collect();
        Layouts {
            node,
            record: Published::default(),
            shard_epochs: epochs(),
            shards_ready: epochs(),
            entered: AtomicU64::new(0),
            reports: Mutex::default(),
            mailboxes,
            control,
        }
    }

    pub(crate) fn record(&self) -> Option<Arc<LayoutRecord>> {
        self.record.get()
    }

    pub(crate) fn publish(&self, record: Arc<LayoutRecord>) {
        self.record.set(Some(record));
    }

    /// The other members of the newest layout. `None` without a layout.
    pub(crate) fn others(&self) -> Option<Vec<MemberNumber>> {
        let record = self.record()?;
        let members = record.layout().spec().members.iter();
        Some(members.filter(|member| member.node != self.node).map(|member| member.number).collect())
    }

    /// Notes that a shard works under the layout of this epoch, and wakes the control thread.
    pub(crate) fn shard_is_at(&self, shard: u16, epoch: Epoch) {
        self.shard_epochs[usize::from(shard)].store(epoch.0, Release);
        // A full queue keeps the thread awake anyway.
        self.control.send(Control::Entered);
    }

    /// Whether all shards work under the layout of this epoch.
    pub(crate) fn all_shards_are_at(&self, epoch: Epoch) -> bool {
        self.shard_epochs.iter().all(|shard| shard.load(Acquire) >= epoch.0)
    }

    /// Notes that a shard has done its part for a change of the layout, under the record of this epoch. When all have,
    /// the other members are notified.
    pub(crate) fn shard_is_ready(&self, shard: u16, epoch: Epoch) {
        self.shards_ready[usize::from(shard)].store(epoch.0, Release);
        self.report_ready();
    }

    /// Notes that the record of this epoch is entered: all shards work under it, and the data folder stores that fact.
    pub(crate) fn note_entered(&self, epoch: Epoch) {
        self.entered.store(epoch.0, Release);
        self.report_ready();
    }

    /// Reports once all shards are ready and the record is entered, so that a restart cannot take the report back.
    fn report_ready(&self) {
        let epoch = Epoch(self.entered.load(Acquire));
        if self.shards_ready.iter().all(|shard| shard.load(Acquire) == epoch.0) {
            self.mailboxes[0].post(ShardMessage::Ready(epoch));
            let record = self.record();
            if let Some(me) = record.as_ref().and_then(|record| record.by_node(self.node)) {
                self.note_ready(me.number, epoch);
            }
        }
    }

    /// Notes that a member has done its part under the record of this epoch.
    pub(crate) fn note_ready(&self, member: MemberNumber, epoch: Epoch) {
        let before = self.reports.lock().insert(member, epoch);
        if before != Some(epoch) {
            self.mailboxes.broadcast(|| ShardMessage::Reported(member, epoch));
            // A full queue keeps the thread awake anyway.
            self.control.send(Control::Entered);
        }
    }

    /// The last epoch under which each member has reported its part as done.
    pub(crate) fn reports(&self) -> SmallMap<MemberNumber, Epoch> {
        self.reports.lock().clone()
    }
}
