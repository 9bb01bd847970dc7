//! The layout log on simulated servers: what the control thread does in production.

use crate::{
    server::{Process, ShardInput, SimServer},
    world::World,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    membership::layout_log::{InvalidStep, LayoutChange, LayoutLogOut, LayoutRecord, Stage},
    protocol::message::LayoutMessage,
};
use std::{collections::BTreeSet, sync::Arc};

/// The weight of each member in the first layout.
pub const WEIGHT: u16 = 8;
/// How long a layout change may take after the healing, in microseconds.
const AGREE_US: u64 = 120_000_000;
/// How often the progress of a layout change is checked, in microseconds.
const STEP_US: u64 = 100_000;

impl World {
    /// A peer has sent a message about layout records.
    pub fn layout_message(&mut self, server: usize, from: MemberNumber, message: LayoutMessage) {
        let at_us = self.queue.now_us();
        let out = self.servers[server].on_layout_log(at_us, |layout_log, now_ms, stored| {
            layout_log.on_message(from, message, now_ms, stored)
        });
        self.carry_out_layout_log(server, out);
    }

    /// A peer works under a newer layout.
    pub fn peer_has_newer(&mut self, server: usize, from: MemberNumber) {
        let at_us = self.queue.now_us();
        let out = self.servers[server]
            .on_layout_log(at_us, |layout_log, now_ms, _| layout_log.peer_has_newer(from, now_ms));
        self.carry_out_layout_log(server, out);
    }

    /// A shard has done its part under the record of this epoch.
    pub fn shard_ready(&mut self, server: usize, epoch: Epoch) {
        let (shards, number) = (self.servers[server].shards(), self.servers[server].number);
        let Some(process) = &mut self.servers[server].process else { return };
        // A shard may still report the previous record, after other shards have gone on.
        let reported = process.ready.entry(epoch).or_default();
        *reported += 1;
        if *reported == shards {
            process.gossip.set_ready(epoch);
            process.layout_log.reported_ready(number, epoch);
        }
    }

    /// A process has started: resumes a record that an earlier process had begun to enter.
    pub fn resume_layout_log(&mut self, server: usize) {
        let Some(process) = &self.servers[server].process else { return };
        if process.record.epoch() > process.layout_log.newest().epoch() {
            let records = vec![process.record.encode().into()];
            self.layout_message(server, MemberNumber(0), LayoutMessage::Records(records));
        }
    }

    /// Whether a server that does not run can start. If it has lost its disk, the others first decide a record with its
    /// new node id.
    pub fn may_start(&mut self, server: usize) -> bool {
        let Some((node, _)) = self.servers[server].lost else { return true };
        let newest = |server: &SimServer| Some(Arc::clone(server.process.as_ref()?.layout_log.newest()));
        let records: Vec<_> = self.servers.iter().map(newest).collect();
        let knows = |record: &&Arc<LayoutRecord>| record.by_node(node).is_some();
        if let Some(record) = records.iter().flatten().find(knows) {
            let made = self.servers[server].rejoin(record, self.queue.now_us());
            return self.must(server, made).is_some();
        }
        if let Some((by, record)) = records.iter().enumerate().find_map(|(by, it)| Some((by, it.as_ref()?))) {
            let (on, member) = (record.epoch(), self.servers[server].number);
            // If another record is decided, the next attempt builds on that record.
            let _ = self.change_layout(by, LayoutChange::Renew { on, member, node });
        }
        false
    }

    /// Lets time pass for a server's layout log.
    pub fn tick_layout_log(&mut self, server: usize) {
        let at_us = self.queue.now_us();
        let entered = self.servers[server].finish_entering(at_us);
        if self.must(server, entered) == Some(true) {
            let out = self.servers[server].on_layout_log(at_us, |layout_log, _, _| layout_log.entered());
            self.carry_out_layout_log(server, out);
        }
        if let Some(process) = &mut self.servers[server].process {
            let Process { layout_log, gossip, units, .. } = process;
            for (member, epoch) in gossip.reports() {
                layout_log.reported_ready(member, epoch);
                units.iter_mut().for_each(|unit| unit.shard.on_report(member, epoch));
            }
        }
        let out =
            self.servers[server].on_layout_log(at_us, |layout_log, now_ms, _| layout_log.on_tick(now_ms));
        self.carry_out_layout_log(server, out);
        if self.plan.spares > 0 {
            self.contact_new_members(server);
            self.end_if_left(server);
        }
    }

    /// An operator of a server begins a layout change, or sometimes aborts the one that is under way. Usually a member gets a
    /// little more or less weight, so that a few slots move. Sometimes it gets other positions on the ring, and nearly all its
    /// slots move. Or data centres get other numbers of owners.
    pub fn operate(&mut self, server: usize) {
        let Some(process) = &self.servers[server].process else { return };
        let newest = Arc::clone(process.layout_log.newest());
        if process.layout_log.has_left() {
            return;
        }
        let ends = self.fault_rng.u8(0..6) == 0;
        let on = newest.epoch();
        let change = match newest.next() {
            Some(_) if ends => LayoutChange::GiveUp { on },
            Some(_) => return,
            None => {
                let (wanted, dead) = self.choose_target(&newest);
                LayoutChange::Begin { on, wanted, dead }
            }
        };
        // Another operator may have been faster.
        let _ = self.change_layout(server, change);
    }

    /// An operator of a server proposes a layout change.
    pub fn change_layout(&mut self, server: usize, change: LayoutChange) -> Result<(), InvalidStep> {
        let at_us = self.queue.now_us();
        let mut told = Ok(());
        let out = self.servers[server].on_layout_log(at_us, |layout_log, now_ms, _| {
            let proposed = layout_log.change(change, now_ms);
            told = proposed.as_ref().map(|_| ()).map_err(|why| *why);
            proposed.unwrap_or_default()
        });
        self.carry_out_layout_log(server, out);
        told
    }

    /// Waits until all servers have entered the same record and no layout change is under way.
    pub fn await_layout(&mut self) {
        let members = |world: &World| -> Vec<usize> {
            let is_member = |at: &usize| world.record.member(world.servers[*at].number).is_some();
            (0..world.servers.len()).filter(is_member).collect()
        };
        let digests = |world: &World| -> BTreeSet<u128> {
            let members = members(world).into_iter();
            let processes = members.filter_map(|at| world.servers[at].process.as_ref());
            processes.map(|process| process.layout_log.newest().digest()).collect()
        };
        let changes = |world: &World| {
            let processes = world.servers.iter().filter_map(|server| server.process.as_ref());
            processes.map(|process| process.layout_log.newest()).any(|newest| newest.next().is_some())
        };
        let lacks = |world: &World| members(world).into_iter().any(|at| world.servers[at].process.is_none());
        let until_us = self.queue.now_us() + AGREE_US;
        while (lacks(self) || digests(self).len() > 1 || changes(self))
            && self.broken.is_none()
            && self.queue.now_us() < until_us
        {
            self.run_for(STEP_US);
        }
        if digests(self).len() > 1 && self.broken.is_none() {
            self.broken = Some("servers have different layouts long after healing".to_owned());
        }
        if changes(self) && self.broken.is_none() {
            let waits = self.servers.iter().filter_map(|server| server.process.as_ref());
            let waits: Vec<_> =
                waits.map(|process| process.layout_log.waits_for().collect::<Vec<_>>()).collect();
            self.broken = Some(format!("the layout still changes long after healing: {waits:?}"));
        }
        let epochs = self.servers.iter().filter_map(|server| Some(server.process.as_ref()?.record.epoch().0));
        self.stats.epochs = epochs.max().unwrap_or_default();
    }

    fn carry_out_layout_log(&mut self, server: usize, out: LayoutLogOut) {
        if let Some(vote) = out.vote.filter(|_| self.plan.bug != Bug::VoteNotKept) {
            let saved = self.servers[server].disk.save_vote(&vote);
            self.must(server, saved);
        }
        if let Some(member) = out.conflict {
            self.broken = Some(format!("s{} and {member} have two layouts of one epoch", server + 1));
        }
        if !out.sends.is_empty() {
            self.drive(server, 0, ShardInput::LayoutLog(out.sends));
        }
        if let Some(record) = out.enter {
            let begun = self.servers[server].begin_entering(&record);
            self.must(server, begun);
            self.note(|| {
                let by_dc = record.next().map(|next| &next.layout.spec().replicas_by_dc);
                let by_dc =
                    by_dc.filter(|by_dc| !by_dc.is_empty()).map_or(String::new(), |it| format!(" {it:?}"));
                format!("s{} enters {:?} {:?}{by_dc}", server + 1, record.epoch(), record.stage())
            });
            if record.epoch() > self.record.epoch() {
                self.record = Arc::clone(&record);
            }
            self.drive_all(server, || ShardInput::Record(Arc::clone(&record)));
            if record.stage() == Stage::Joint && !self.healing {
                self.strike_change(server);
            }
        }
    }
}
