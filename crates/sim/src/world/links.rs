//! Breaks and restores links. The two ends of a link learn at different times that its session is gone, and then
//! connect again.

use crate::{
    event::{Event, FaultEnd},
    server::{MemberState, ProcessState, ShardInput},
    world::{World, buses::BusInput},
};
use clockwise_core::shard::LinkState;

/// Longest time until a broken connection is tried again, in microseconds.
const RECONNECT_US: u64 = 150_000;

impl World {
    pub fn link_changes(&mut self, at: usize, peer: usize, state: LinkState) {
        let number = self.servers[peer].number;
        if self.servers[at].state == ProcessState::Down {
            return;
        }
        self.note(|| format!("s{} sees its link to {number} {state:?}", at + 1));
        self.drive_all(at, || ShardInput::Link(number, state));
        if let (Some(buses), LinkState::Up) = (&mut self.buses, state) {
            buses.inputs.push((at, BusInput::LinkUp(number)));
        }
    }

    /// Ends a link's session. Both ends learn of it soon.
    pub fn break_link(&mut self, a: usize, b: usize) {
        let late = self.link_rng.u64(0..50_000);
        self.lose_link(a, b, late);
    }

    /// Breaks a link after this time.
    pub fn break_link_after(&mut self, a: usize, b: usize, late_us: u64) {
        if late_us == 0 {
            self.break_link(a, b);
        } else {
            self.queue.after(late_us, Event::FaultEnds(FaultEnd::Break { a, b }));
        }
    }

    pub fn lose_link(&mut self, a: usize, b: usize, late_us: u64) {
        let Some(session) = self.network.kill(a, b) else { return };
        let other = self.link_rng.u64(0..20_000);
        self.queue.after(late_us, Event::LinkDown { at: b, peer: a, session });
        self.queue.after(other, Event::LinkDown { at: a, peer: b, session });
        let again = self.link_rng.u64(5_000..RECONNECT_US);
        self.queue.after(again, Event::Reconnect { a, b });
    }

    pub fn reconnect(&mut self, a: usize, b: usize) {
        let ends = [a, b].map(|end| (self.servers[end].state, self.servers[end].member_state));
        if ends.iter().any(|(_, state)| *state == MemberState::Left) {
            return;
        }
        let both = ends.iter().all(|(state, _)| *state == ProcessState::Running);
        let may_connect = both && (self.plan.spares == 0 || self.accept_each_other(a, b));
        let connected = if may_connect { self.network.connect(a, b) } else { None };
        match connected {
            Some(stale) => {
                for (end, peer, stale) in [(a, b, stale[0]), (b, a, stale[1])] {
                    if stale {
                        self.link_changes(end, peer, LinkState::Down);
                    }
                    self.link_changes(end, peer, LinkState::Up);
                }
            }
            None if !self.network.is_alive(a, b) => {
                let again = self.link_rng.u64(5_000..RECONNECT_US);
                self.queue.after(again, Event::Reconnect { a, b });
            }
            None => {}
        }
    }
}
