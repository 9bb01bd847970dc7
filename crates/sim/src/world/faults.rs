//! Injects faults: what goes wrong, when, and for how long. Every fault is counted, and every one ends.

use crate::{
    bottleneck::Bottleneck,
    event::{Event, FaultEnd},
    lasting::LastingFault,
    network::Cut,
    profile::{
        Profile,
        faults::{ALL, FaultKind, LASTS_US},
    },
    random::{chance, weighted},
    server::{MemberState, ProcessState, ShardInput, Stop, storage::Disk},
    world::{
        World,
        links::{SHORTEST_US, fault_duration},
    },
};
use clockwise_core::{base::ids::NodeId, records::slot::Slot};
use fastrand::Rng;

/// Faults that are injected in the middle of GC rounds.
const IN_ROUNDS: [FaultKind; 8] = [
    FaultKind::Restart,
    FaultKind::Kill,
    FaultKind::Power,
    FaultKind::Power,
    FaultKind::PowerSome,
    FaultKind::Pause,
    FaultKind::OneWay,
    FaultKind::SlowDisk,
];
/// Faults that are injected while two layouts are valid.
const IN_CHANGES: [FaultKind; 6] = [
    FaultKind::OneWay,
    FaultKind::OneWay,
    FaultKind::Pair,
    FaultKind::Slow,
    FaultKind::Kill,
    FaultKind::Power,
];
/// The chance per mille of a fault when a server enters a joint record.
const CHANGE_STRIKES_PER_MILLE: u32 = 300;
/// The chance per mille of a fault at a tick in the middle of a GC round.
const STRIKES_PER_MILLE: u32 = 15;
/// Longest time for which servers have their power back before they lose it again.
const BACK_US: u64 = 250_000;
/// How long servers are without power in a repeated power cut.
const RELAPSE_US: u64 = 20_000;
/// How many times such a power cut is repeated.
const RELAPSES: u8 = 3;
/// An answer that takes this long is just in time for its slot check.
const LATE_ANSWER_US: u64 = 45_000;
/// How far beyond the usual bound a clock may jump.
const BEYOND_US: u64 = 2_000_000;

/// How long a server that stops may take to finish its work, as in production, in microseconds.
const DRAIN_US: u64 = 2_000_000;
/// How long a server is down at least, and how long a rolling restart waits after a start, in microseconds.
const STEP_US: u64 = 300_000;

impl World {
    /// Injects the next fault.
    pub fn fault(&mut self) {
        if self.plan.profile == Profile::AppsRestarts && !self.all_serve() {
            return;
        }
        let kind = ALL[weighted(&mut self.fault_rng, &self.plan.weights)];
        let one = self.fault_rng.usize(0..self.servers.len());
        self.inflict(kind, one);
    }

    /// Sometimes injects a fault while a server is in the middle of a GC round.
    pub fn strike(&mut self, server: usize) {
        if chance(&mut self.fault_rng, STRIKES_PER_MILLE) {
            let kind = IN_ROUNDS[self.fault_rng.usize(0..IN_ROUNDS.len())];
            self.inflict(kind, server);
        }
    }

    /// Sometimes injects a fault while two layouts are valid.
    pub fn strike_change(&mut self, server: usize) {
        if matches!(
            self.plan.profile,
            Profile::Layout
                | Profile::Members
                | Profile::DefaultsLayout
                | Profile::BatchesLayout
                | Profile::BatchesMembers
                | Profile::NamespacesMembers
                | Profile::NamespacesMoves
        ) && chance(&mut self.fault_rng, CHANGE_STRIKES_PER_MILLE)
        {
            let kind = IN_CHANGES[self.fault_rng.usize(0..IN_CHANGES.len())];
            self.inflict(kind, server);
        }
    }

    /// Pauses the holder of a lease, delays what it receives, or closes its links, so that rivals begin at once. A grantor may then
    /// restart within its grant.
    pub fn strike_holder(&mut self, holder: usize) {
        let kind = self.fault_rng.u8(..4);
        if kind == 0 {
            return self.inflict(FaultKind::Pause, holder);
        }
        self.stats.faults += 1;
        self.note(|| format!("fault {kind} at the holder s{}", holder + 1));
        let (lasts, others) = (self.lasts_from(50_000), (0..self.servers.len()).filter(|it| *it != holder));
        if kind == 1 {
            let slowness = LATE_ANSWER_US / self.plan.style.delay_high_us;
            return self.links().slow_for_a_while(&Vec::from_iter(others.map(|it| (it, holder))), slowness);
        }
        for other in others.clone() {
            for (from, to) in [(holder, other), (other, holder)] {
                let cut = self.network.cut(from, to, Cut::Swallow);
                self.queue.after(lasts, Event::FaultEnds(FaultEnd::Link { from, to, cut }));
            }
            self.break_link(holder, other);
        }
        let others = Vec::from_iter(others.filter(|_| kind == 3));
        if let Some(&restarted) = self.fault_rng.choice(&others) {
            self.halt_for(restarted, Stop::Clean, 1_000);
            for &peer in others.iter().filter(|it| **it != restarted) {
                self.queue.after(12_000, Event::Reconnect { a: peer.min(restarted), b: peer.max(restarted) });
            }
        }
    }

    /// Injects a fault at a server. The fault ends by itself.
    pub fn inflict(&mut self, kind: FaultKind, one: usize) {
        let servers = self.servers.len();
        let other = (one + self.fault_rng.usize(1..servers)) % servers;
        self.stats.faults += 1;
        self.note(|| format!("fault {kind:?} at s{} (s{})", one + 1, other + 1));
        match kind {
            FaultKind::Restart => self.halt(one, Stop::Clean),
            FaultKind::Orderly => self.begin_stop(one),
            FaultKind::Kill => self.halt(one, Stop::Kill),
            FaultKind::Power => self.halt(one, Stop::Power),
            FaultKind::PowerSome => {
                self.halt(one, Stop::Power);
                self.halt(other, Stop::Power);
            }
            FaultKind::PowerAll => (0..servers).for_each(|server| self.halt(server, Stop::Power)),
            FaultKind::Pause => self.pause(one),
            FaultKind::Reset => self.break_link(one, other),
            FaultKind::OneWay => self.links().cut_for_a_while(&[(one, other)]),
            FaultKind::Pair => self.links().cut_for_a_while(&[(one, other), (other, one)]),
            FaultKind::Split => self.links().split(),
            FaultKind::Bridge => self.links().bridge(one),
            FaultKind::Slow => {
                let slowness = self.fault_rng.u64(5..=100);
                self.links().slow_for_a_while(&[(one, other)], slowness);
            }
            FaultKind::Lag => self.links().lag(one),
            FaultKind::SlowDisk => {
                self.servers[one].disk_slowness = self.fault_rng.u64(5..=60);
                let lasts = self.lasts_from(SHORTEST_US);
                self.queue.after(lasts, Event::FaultEnds(FaultEnd::Disk { server: one }));
            }
            FaultKind::Jump => self.jump(one),
            FaultKind::JumpAll => self.jump_all(),
            FaultKind::Drift => {
                let at_us = self.queue.now_us();
                let drift_ppm = self.fault_rng.i64(-20_000..=20_000);
                self.servers[one].clock.drift(drift_ppm, at_us);
            }
            FaultKind::Owners => self.halt_owners(),
            FaultKind::Full => {
                self.servers[one].disk.files.fill(true);
                let lasts = LASTS_US + self.lasts_from(SHORTEST_US);
                self.queue.after(lasts, Event::FaultEnds(FaultEnd::Room { server: one }));
            }
            FaultKind::Rot => self.rot(),
            FaultKind::Lost => self.lose_disk(),
            FaultKind::Unsynced => self.servers[one].sync_fails = true,
            FaultKind::Operators => {
                self.operate(one);
                if self.fault_rng.bool() {
                    self.operate(other);
                }
            }
            FaultKind::CutOwners => {
                let owners = self.owners_of_a_key();
                let side: Vec<bool> = (0..servers).map(|server| owners.contains(&server)).collect();
                self.links().separate(&side);
            }
        }
    }

    /// Injects the lasting fault of the plan, if it has one, at the first owner of a key.
    pub(super) fn inflict_lasting(&mut self) {
        let Some((fault, lasts_us)) = LastingFault::of(&self.plan) else { return };
        let server = self.owners_of_a_key()[0];
        if fault == LastingFault::Absence {
            return self.halt_for(server, Stop::Kill, lasts_us);
        }
        self.begin_lasting(server, fault);
        self.queue.after(lasts_us, Event::FaultEnds(FaultEnd::Lasting { server }));
    }

    /// Begins a fault that lasts until [`World::heal`].
    pub fn begin_lasting(&mut self, server: usize, fault: LastingFault) {
        self.note(|| format!("lasting fault {fault:?} at s{}", server + 1));
        self.overload.applies = false;
        match fault {
            LastingFault::Disk(hang) => self.hung_disks.hang(server, hang),
            LastingFault::PacketLoss => self.network.lose_packets(server, 200),
            LastingFault::Narrow(bytes_per_s) => {
                self.bottleneck = Some(Bottleneck::new(&[server], bytes_per_s))
            }
            LastingFault::Absence => self.stop_server(server, Stop::Kill),
        }
    }

    /// The one server whose disk rots and gets lost. It is the same for the whole run, so that whatever a majority has
    /// acknowledged is on another server too.
    pub(crate) fn faulty_disk_server(&self) -> usize {
        (self.plan.seed % self.servers.len() as u64) as usize
    }

    /// A server loses its disk and gets an empty one.
    fn lose_disk(&mut self) {
        let server = self.faulty_disk_server();
        self.halt(server, Stop::Power);
        self.replace_disk(server);
    }

    /// Gives an empty disk to a server that does not run.
    pub fn replace_disk(&mut self, server: usize) {
        let rng = Rng::with_seed(self.fault_rng.u64(..));
        let empty = Disk::new(self.plan.cold, rng);
        let node = NodeId(std::array::from_fn(|_| self.fault_rng.u8(..)));
        let lost = self.servers[server].lose_disk(empty, node);
        self.must(server, lost);
    }

    /// The sync of a log fails. No write that waited for it is acknowledged, and the process ends: after a failed sync
    /// the system may still show data that is not on the disk. False if there was nothing to sync; then the next sync
    /// fails.
    pub fn sync_failed(&mut self, server: usize) -> bool {
        let failed = self.servers[server].disk.files.fail_sync();
        if failed {
            self.servers[server].sync_fails = false;
            self.stats.syncs_failed += 1;
            self.halt(server, Stop::Kill);
        }
        failed
    }

    fn rot(&mut self) {
        let server = self.faulty_disk_server();
        let log = chance(&mut self.fault_rng, 300);
        // In the last piece of a log that a crash has cut short, a flipped bit looks like data that was never written.
        // So the server is stopped cleanly first.
        if log || self.fault_rng.bool() {
            self.halt(server, Stop::Clean);
        }
        let seed = self.fault_rng.u64(..);
        let ending = if log && self.servers[server].state == ProcessState::Down { "log" } else { "sst" };
        let flipped = self.servers[server].disk.files.rot_some(ending, seed);
        self.note(|| format!("{flipped} bits flip in {ending} files of s{}", server + 1));
    }

    fn halt_owners(&mut self) {
        let owners = self.owners_of_a_key();
        let together = self.fault_rng.bool();
        let common = self.lasts_from(5_000);
        for &owner in &owners {
            let how = [Stop::Clean, Stop::Kill, Stop::Power][self.fault_rng.usize(0..3)];
            let lasts = if together { common } else { self.lasts_from(5_000) };
            self.halt_for(owner, how, lasts);
        }
        if together {
            // What the servers receive while they are back is only in their memory, or still under way.
            let back = self.fault_rng.u64(1_000..BACK_US);
            self.queue.after(
                common + back,
                Event::FaultEnds(FaultEnd::Relapse { servers: owners, more: RELAPSES }),
            );
        }
    }

    fn relapse(&mut self, servers: Vec<usize>, more: u8) {
        servers.iter().for_each(|&server| self.halt_for(server, Stop::Power, RELAPSE_US));
        if let Some(more) = more.checked_sub(1) {
            let back = self.fault_rng.u64(1_000..BACK_US);
            self.queue.after(RELAPSE_US + back, Event::FaultEnds(FaultEnd::Relapse { servers, more }));
        }
    }

    /// The owners of a key that clients use now.
    fn owners_of_a_key(&mut self) -> Vec<usize> {
        let slots = self.slots_in_use();
        let slot = slots.get(self.fault_rng.usize(0..slots.len().max(1)));
        let owners = self.record.layout().owners(slot.copied().unwrap_or(Slot::of(b"")));
        owners.iter().map(|owner| owner.0 as usize - 1).collect()
    }

    fn lasts_from(&mut self, least_us: u64) -> u64 {
        fault_duration(&self.plan, &mut self.fault_rng, least_us)
    }

    /// Ends a server's process, and lets another start after a while.
    pub fn halt(&mut self, server: usize, how: Stop) {
        let lasts = self.lasts_from(5_000);
        self.halt_for(server, how, lasts);
    }

    /// Ends a server's process, and lets another start after this time.
    pub fn halt_for(&mut self, server: usize, how: Stop, lasts: u64) {
        if self.servers[server].state == ProcessState::Down {
            return;
        }
        if how == Stop::Clean && self.servers[server].state == ProcessState::Paused {
            self.resume(server);
        }
        self.stop_server(server, how);
        let process_number = self.servers[server].process_number;
        self.note(|| format!("s{} down ({how:?}) for {lasts} us", server + 1));
        self.queue.after(lasts, Event::FaultEnds(FaultEnd::Start { server, process_number }));
    }

    fn pause(&mut self, server: usize) {
        if self.servers[server].state != ProcessState::Running {
            return;
        }
        self.servers[server].state = ProcessState::Paused;
        if self.plan.freezes_clocks {
            self.servers[server].clock.freeze(self.queue.now_us());
        }
        let lasts = self.lasts_from(SHORTEST_US);
        let process_number = self.servers[server].process_number;
        self.queue.after(lasts, Event::FaultEnds(FaultEnd::Resume { server, process_number }));
    }

    fn jump(&mut self, server: usize) {
        let at_us = self.queue.now_us();
        let beyond = chance(&mut self.fault_rng, self.plan.beyond_per_mille);
        let bound = if beyond { BEYOND_US } else { self.plan.skew_us } as i64;
        let offset_us = self.fault_rng.i64(-bound..=bound);
        self.servers[server].clock.jump(offset_us, at_us);
    }

    fn jump_all(&mut self) {
        let offset_us = self.fault_rng.i64(-(BEYOND_US as i64)..=BEYOND_US as i64);
        self.servers.iter_mut().for_each(|server| server.clock.jump(offset_us, self.queue.now_us()));
    }

    /// Lets a fault end.
    pub fn end_fault(&mut self, fault: FaultEnd) {
        match fault {
            FaultEnd::Room { server } => self.servers[server].disk.files.fill(false),
            FaultEnd::Relapse { .. } if self.healing => {}
            FaultEnd::Relapse { servers, more } => self.relapse(servers, more),
            FaultEnd::Start { server, process_number } => {
                if self.servers[server].state == ProcessState::Down
                    && self.servers[server].process_number == process_number
                {
                    self.start_server(server);
                }
            }
            FaultEnd::Resume { server, process_number } => {
                if self.servers[server].state == ProcessState::Paused
                    && self.servers[server].process_number == process_number
                {
                    self.resume(server);
                }
            }
            FaultEnd::Link { from, to, cut } => {
                let (session, arrivals) = self.network.heal(from, to, cut, self.queue.now_us());
                for (at_us, bytes) in arrivals {
                    self.queue.at(at_us, Event::Frame { from, to, session, bytes });
                }
            }
            FaultEnd::Lasting { server } => {
                self.network.lose_packets(server, 0);
                self.bottleneck.iter_mut().for_each(|narrow| narrow.bytes_per_s = u64::MAX);
                self.hung_disks.release(server).into_iter().for_each(|event| self.queue.after(0, event));
            }
            FaultEnd::Break { a, b } => self.break_link(a, b),
            FaultEnd::Speed { from, to } => self.network.slow(from, to, 1),
            FaultEnd::Disk { server } => self.servers[server].disk_slowness = 1,
        }
    }

    /// Whether a rolling restart may go on to the next server.
    pub fn all_serve(&self) -> bool {
        self.servers.iter().filter(|server| server.member_state == MemberState::Member).all(|server| {
            let has_settled = server.clock.started_us + STEP_US <= self.queue.now_us();
            server.state == ProcessState::Running && !server.is_stopping() && has_settled
        })
    }

    /// Asks a server to stop.
    pub fn begin_stop(&mut self, server: usize) {
        let host = &mut self.servers[server];
        if host.state != ProcessState::Running || host.is_stopping() {
            return;
        }
        let Some(process) = &mut host.process else { return };
        process.stops_by_us = Some(self.queue.now_us() + DRAIN_US);
        self.drive_all(server, || ShardInput::Stop);
    }

    /// Ends the process of a server that stops, if its work is done or its time is up. Another one starts later.
    pub fn stop_if_drained(&mut self, server: usize) {
        let Some(process) = &self.servers[server].process else { return };
        let Some(by_us) = process.stops_by_us else { return };
        let is_drained = process.open.is_empty()
            && process.units.iter().all(|unit| unit.shard.is_drained())
            && self.buses.as_ref().is_none_or(|it| it.drained.contains(&server));
        if is_drained || by_us <= self.queue.now_us() {
            let lasts = self.fault_rng.u64(STEP_US..2 * STEP_US);
            self.halt_for(server, Stop::Clean, lasts);
        }
    }
}
