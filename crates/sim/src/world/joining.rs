//! Servers that join a simulated cluster and leave it: what handshakes and the control thread do in production.

use crate::{
    random::chance,
    server::{MemberState, Stop, storage::Disk},
    world::World,
};
use fastrand::Rng;
use std::sync::Arc;

/// The chance per mille, at each tick, that a member reaches a new server.
const REACHED_PER_MILLE: u32 = 100;

impl World {
    /// A member looks for servers that its record names as new, and gives them the record.
    pub fn contact_new_members(&mut self, by: usize) {
        let Some(process) = &self.servers[by].process else { return };
        let record = Arc::clone(process.layout_log.newest());
        if record.next().is_none() || self.servers[by].member_state != MemberState::Member {
            return;
        }
        for member in record.everyone() {
            let at = member.number.0 as usize - 1;
            let is_meant =
                self.servers[at].member_state == MemberState::Waits && self.servers[at].node == member.node;
            if is_meant && chance(&mut self.fault_rng, REACHED_PER_MILLE) {
                self.note(|| format!("s{} brings s{} in at {:?}", by + 1, at + 1, record.epoch()));
                let joined = self.servers[at].join(&record, self.queue.now_us());
                if self.must(at, joined).is_some() {
                    self.process_begins(at);
                }
            }
        }
    }

    /// Whether two servers accept a connection with each other. A removed server learns of its removal here.
    pub fn accept_each_other(&mut self, a: usize, b: usize) -> bool {
        for (by, other) in [(a, b), (b, a)] {
            let records =
                [by, other].map(|server| Some(Arc::clone(&self.servers[server].process.as_ref()?.record)));
            let [Some(own), Some(theirs)] = records else { return false };
            if own.member(self.servers[other].number).is_none() {
                if own.epoch() >= theirs.epoch() {
                    self.notify_left(other, by);
                }
                return false;
            }
        }
        true
    }

    fn notify_left(&mut self, server: usize, by: usize) {
        let by = self.servers[by].number;
        match &mut self.servers[server].process {
            Some(process) if process.layout_log.has_left() => process.layout_log.informed(by),
            _ => self.end_membership(server),
        }
    }

    /// Stops a removed server once a majority knows of its removal.
    pub fn end_if_left(&mut self, server: usize) {
        let process = self.servers[server].process.as_ref();
        if process.is_some_and(|process| process.entering.is_none() && process.layout_log.may_stop()) {
            self.end_membership(server);
        }
    }

    fn end_membership(&mut self, server: usize) {
        self.note(|| format!("s{} has left", server + 1));
        self.stop_server(server, Stop::Clean);
        self.servers[server].member_state = MemberState::Left;
    }

    /// The process of a server that was joining has ended: its folder is as good as empty.
    pub fn join_again(&mut self, server: usize) {
        let rng = Rng::with_seed(self.fault_rng.u64(..));
        let host = &mut self.servers[server];
        (host.disk, host.member_state) = (Disk::new(self.plan.cold, rng), MemberState::Waits);
    }
}
