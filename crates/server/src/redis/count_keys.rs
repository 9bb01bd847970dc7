//! The commands that count keys in the whole cluster, such as `DBSIZE`.

use super::{
    EXPIRING_PARTS, Gather, GatherKind, Pending, PendingWork, execute::Start, info::Report, render::Shape,
    routing::KeylessCommand,
};
use crate::{
    shard::{Requester, ShardState},
    shared::{CountTargets, Port},
};
use clockwise_core::{ids::MemberNumber, limits::CELLS, slot::Slot};
use std::{collections::BTreeMap, sync::Arc};

impl ShardState {
    /// `DBSIZE`, and the number of keys for `INFO`. On the cluster port, only the slots for which the routing map names
    /// this server are counted, else all.
    pub(super) fn count_keys(&mut self, start: Start, report: Option<Report>) {
        // `INFO` describes one server, whichever others the client knows.
        if report.is_none()
            && let Err(text) = self.check_map(start.connection, KeylessCommand::Count)
        {
            return self.say(start, |writer| writer.error(text));
        }
        let me = self.me();
        let only_mine = self.port(start.connection) == Port::Cluster;
        let Some(topology) = self.shared.topology() else { return self.say_not_ready(start) };
        let mut by_master: BTreeMap<MemberNumber, Vec<(Slot, Slot)>> = BTreeMap::new();
        for row in topology.map.rows.iter().filter(|row| !only_mine || Some(row.master) == me) {
            by_master.entry(row.master).or_default().push((row.first, row.last));
        }
        let targets: Arc<CountTargets> = Arc::new(by_master.into_iter().collect());
        let cells = usize::from(CELLS);
        let counts = if report.is_some() { 2 } else { 1 };
        let mut gather = Box::new(Gather::of_started(GatherKind::Sum, counts * cells));
        gather.report = report;
        let Some(seq) = self.start_gather(start, gather) else { return };
        for cell in 0..CELLS {
            for expiring in [false, true].into_iter().take(counts) {
                let part = u32::from(cell) + if expiring { EXPIRING_PARTS } else { 0 };
                let waiting = Requester::Client { connection: start.connection, seq, part };
                self.submit_count(waiting, cell, &targets, expiring);
            }
        }
    }

    /// `CLUSTER COUNTKEYSINSLOT`.
    pub(super) fn count_slot(&mut self, start: Start, slot: Slot) {
        let Some(topology) = self.shared.topology() else { return self.say_not_ready(start) };
        let targets = Arc::new(vec![(topology.map.row(slot).master, vec![(slot, slot)])]);
        let work = PendingWork::One(Shape::Number);
        let pending = Pending::new(start.kind, self.reading.mono_us, work);
        let Some(client) = self.connections.get_mut(start.connection) else { return };
        let seq = client.replies.start(pending, None);
        let waiting = Requester::Client { connection: start.connection, seq, part: 0 };
        self.submit_count(waiting, slot.cell(), &targets, false);
    }

    /// This server's member number.
    pub(crate) fn me(&self) -> Option<MemberNumber> {
        self.core.as_ref()?.layout().by_node(self.shared.node).map(|member| member.number)
    }

    /// Answers with the error of a server without a layout.
    pub(super) fn say_not_ready(&mut self, start: Start) {
        let text = super::Failure::Rejected(clockwise_core::request::Rejected::NotReady).text();
        self.say(start, |writer| writer.error(&text));
    }
}
