//! Faults that last long enough for a verdict on a server's fitness: hung disks, packet loss, narrow links and long absences.

use crate::{
    apps::history::Health,
    event::Event,
    profile::{RunPlan, faults::FaultKind},
    random::stream,
    server::SimServer,
};
use clockwise_core::protocol::outbox::Action;
use std::collections::BTreeMap;

/// The seeds up to this one have no lasting fault. The tests of injected bugs rely on their schedules.
const LAST_PLAIN_SEED: u64 = 1_000;

/// What a hung disk does not finish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hang {
    /// Flushes and merges.
    Tables,
    /// Also syncs of the log and of the identity.
    Writes,
    /// Also reads.
    Everything,
}

/// A lasting fault of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastingFault {
    /// Its disk hangs.
    Disk(Hang),
    /// Its links lose a fifth of their packets.
    PacketLoss,
    /// It receives only so many bytes a second.
    Narrow(u64),
    /// Its process is killed.
    Absence,
}

impl LastingFault {
    /// The fault that a run has beside those of its profile, and for how many microseconds.
    pub fn of(plan: &RunPlan) -> Option<(LastingFault, u64)> {
        let allows_it = plan.profile.health() == Health::Faults && plan.weights[FaultKind::Kill as usize] > 0;
        if !allows_it || plan.seed <= LAST_PLAIN_SEED || plan.seed % 7 != 1 {
            return None;
        }
        let mut rng = stream(plan.seed, "lasting", 0);
        let fault = match rng.u8(..8) {
            0 => LastingFault::Disk(Hang::Tables),
            1 => LastingFault::Disk(Hang::Writes),
            2 => LastingFault::Disk(Hang::Everything),
            3 => LastingFault::PacketLoss,
            4 | 5 => LastingFault::Narrow(rng.u64(10_000..200_000)),
            _ => LastingFault::Absence,
        };
        Some((fault, rng.u64(3_000_000..12_000_000)))
    }
}

/// The hung disks by server, each with the events that wait for it.
#[derive(Default)]
pub(crate) struct HungDisks(BTreeMap<usize, (Hang, Vec<Event>)>);

impl HungDisks {
    pub(crate) fn hang(&mut self, server: usize, hang: Hang) {
        self.0.entry(server).or_insert((hang, Vec::new())).0 = hang;
    }

    /// The disk works again. Returns the events that have waited.
    pub(crate) fn release(&mut self, server: usize) -> Vec<Event> {
        self.0.remove(&server).map(|(_, events)| events).unwrap_or_default()
    }

    /// Returns an event for a server, unless it must wait for the disk.
    pub(crate) fn pass(&mut self, server: usize, host: &SimServer, event: Event) -> Option<Event> {
        let Some((hang, waiting)) = self.0.get_mut(&server) else { return Some(event) };
        let waits = match &event {
            Event::Job { job, .. } => *hang == Hang::Everything || host.writes_tables(*job),
            Event::Synced { .. } => *hang != Hang::Tables,
            Event::Acted { action, .. } => {
                *hang != Hang::Tables
                    && matches!(**action, Action::ReserveHlc(_) | Action::TakeIncarnation(..))
            }
            _ => false,
        };
        if !waits {
            return Some(event);
        }
        waiting.push(event);
        None
    }
}
