//! What the shards report for health checks. Other threads read it without waiting for a shard, so that they can
//! detect a stalled shard.

use super::condition::{Condition, Incomplete};
use crate::{limits::PUBLISH_MS, system::sync::Mutex};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    protocol::message::{Fitness, FitnessReport},
    records::slot::Slot,
};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The latest health reports of shards and peers. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct HealthBoard {
    shards: Vec<ShardReport>,
    peer_reports: Mutex<PeerReports>,
    /// When this process got its newest record of the layout.
    record_ms: AtomicU64,
    /// DNS may still give clients an old address of this server.
    awaits_dns: AtomicBool,
}

#[derive(Debug, Default)]
struct ShardReport {
    /// Its last tick; 0 before the first.
    ticked_ms: AtomicU64,
    /// Its incomplete slots, as an encoded [`Condition`].
    incomplete: AtomicU64,
    /// When the incomplete slots are counted again; 0 while there are none.
    count_due_ms: AtomicU64,
    /// The index of its verdict in the upper half, and its backlog in the lower one.
    fitness: AtomicU64,
    /// It may lack writes of a time in which the server was away.
    awaits_resync: AtomicBool,
}

impl ShardReport {
    fn fitness(&self) -> FitnessReport {
        let bits = self.fitness.load(Relaxed);
        FitnessReport { fitness: Fitness::ALL[(bits >> 32) as usize], backlog_slots: bits as u32 }
    }
}

/// Another member, as shard 0 knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) member: MemberNumber,
    pub(crate) answers: bool,
    /// It is in the data centre of this server.
    pub(crate) is_near: bool,
    /// The member's process that reported the other fields; 0 if none has.
    pub(crate) process: u32,
    pub(crate) epoch: Epoch,
    /// `None` until the member has checked itself.
    pub(crate) condition: Option<Condition>,
    pub(crate) fitness: Fitness,
    /// A fit member has one too after a resync that has stalled.
    pub(crate) has_backlog: bool,
}

#[derive(Debug, Default)]
struct PeerReports {
    peers: Vec<Peer>,
    lag: Option<Lag>,
}

/// A member that answers has a newer layout than this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lag {
    pub(crate) own: Epoch,
    pub(crate) newest: Epoch,
    /// Since when this server has been behind without reaching a newer epoch.
    pub(crate) since_ms: u64,
}

impl HealthBoard {
    pub(crate) fn new(shards: u16) -> HealthBoard {
        HealthBoard {
            shards: (0..shards).map(|_| ShardReport::default()).collect(),
            ..HealthBoard::default()
        }
    }

    pub(crate) fn note_tick(&self, shard: u16, now_ms: u64) {
        self.shards[usize::from(shard)].ticked_ms.store(now_ms.max(1), Relaxed);
    }

    /// For each shard the time since its last tick; 0 before the first.
    pub(crate) fn tick_ages_ms(&self, now_ms: u64) -> impl Iterator<Item = u64> {
        self.shards.iter().map(move |shard| match shard.ticked_ms.load(Relaxed) {
            0 => 0,
            ticked_ms => now_ms.saturating_sub(ticked_ms),
        })
    }

    /// Publishes a shard's incomplete slots; `owns` selects the slots that count. A change from or to none is published immediately.
    /// Otherwise the slots are counted once a second, because there may be thousands.
    pub(crate) fn note_incomplete(
        &self,
        shard: u16,
        slots: impl ExactSizeIterator<Item = Slot>,
        owns: impl Fn(&Slot) -> bool,
        now_ms: u64,
    ) {
        let report = &self.shards[usize::from(shard)];
        let due_ms = match slots.len() {
            0 => 0,
            _ if now_ms < report.count_due_ms.load(Relaxed) => return,
            _ => now_ms + PUBLISH_MS,
        };
        report.count_due_ms.store(due_ms, Relaxed);
        let condition = Condition { incomplete: Incomplete::of(slots.filter(owns)), ..Condition::default() };
        report.incomplete.store(condition.encode(), Relaxed);
    }

    /// The incomplete slots of all shards. `None` until each has counted them.
    pub(crate) fn incomplete(&self) -> Option<Incomplete> {
        self.shards.iter().try_fold(Incomplete::default(), |all, shard| {
            Some(all.and(Condition::decode(shard.incomplete.load(Relaxed))?.incomplete))
        })
    }

    pub(crate) fn note_fitness(&self, shard: u16, own: FitnessReport, awaits_resync: bool) {
        let report = &self.shards[usize::from(shard)];
        report.fitness.store((own.fitness as u64) << 32 | u64::from(own.backlog_slots), Relaxed);
        report.awaits_resync.store(awaits_resync, Relaxed);
    }

    /// The worst verdict and the whole backlog of all shards but one.
    pub(crate) fn fitness_without(&self, shard: u16) -> FitnessReport {
        let others = self.shards.iter().zip(0..).filter(|(_, id)| *id != shard);
        others.map(|(report, _)| report.fitness()).fold(self.fitness_of_name(), FitnessReport::combine)
    }

    /// The same for the whole server, and [for clients](Fitness::for_clients).
    pub(crate) fn fitness(&self) -> FitnessReport {
        let shards = self.shards.iter().map(ShardReport::fitness);
        shards.fold(self.fitness_of_name(), FitnessReport::combine).for_clients()
    }

    fn fitness_of_name(&self) -> FitnessReport {
        FitnessReport {
            fitness: if self.awaits_dns() { Fitness::Behind } else { Fitness::Fit },
            backlog_slots: 0,
        }
    }

    pub(crate) fn set_awaits_dns(&self, awaits: bool) {
        self.awaits_dns.store(awaits, Relaxed);
    }

    pub(crate) fn awaits_dns(&self) -> bool {
        self.awaits_dns.load(Relaxed)
    }

    pub(crate) fn awaits_resync(&self) -> bool {
        self.shards.iter().any(|shard| shard.awaits_resync.load(Relaxed))
    }

    /// Whether clients should avoid this server. Other data centres do not count: a bad uplink makes all servers behind it unfit,
    /// and their clients have no better choice.
    pub(crate) fn is_outranked(&self) -> bool {
        let (own, reports) = (self.fitness().fitness, self.peer_reports.lock());
        is_outranked(
            own,
            reports
                .peers
                .iter()
                .filter(|peer| peer.answers && peer.is_near)
                .map(|peer| peer.fitness)
                .chain([own]),
        )
    }

    /// Stores the reports of all other members. `own`: the epoch under which this server works.
    pub(crate) fn note_peers(&self, peers: impl Iterator<Item = Peer>, own: Epoch, now_ms: u64) {
        let mut peer_reports = self.peer_reports.lock();
        peer_reports.peers.clear();
        peer_reports.peers.extend(peers);
        let newest = peer_reports.peers.iter().filter(|peer| peer.answers).map(|peer| peer.epoch).max();
        let since_ms = peer_reports.lag.filter(|lag| lag.own == own).map_or(now_ms, |lag| lag.since_ms);
        peer_reports.lag = newest.filter(|newest| *newest > own).map(|newest| Lag { own, newest, since_ms });
    }

    /// Whether eviction on a member that answers frees less space than the writes take.
    pub(crate) fn has_slow_evictor(&self) -> bool {
        let is_slow = |peer: &Peer| peer.condition.is_some_and(|it| it.evicts_too_slowly);
        self.peer_reports.lock().peers.iter().any(|peer| peer.answers && is_slow(peer))
    }

    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.peer_reports.lock().peers.clone()
    }

    pub(crate) fn lag(&self) -> Option<Lag> {
        self.peer_reports.lock().lag
    }

    pub(crate) fn note_record(&self, now_ms: u64) {
        self.record_ms.store(now_ms, Relaxed);
    }

    /// How long this process has had its newest record of the layout.
    pub(crate) fn record_age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.record_ms.load(Relaxed))
    }
}

/// Whether at least half of the servers that answer have a better verdict. Fewer could not take the clients of all others.
pub(crate) fn is_outranked(fitness: Fitness, answering: impl Iterator<Item = Fitness> + Clone) -> bool {
    fitness != Fitness::Fit
        && 2 * answering.clone().filter(|other| *other < fitness).count() >= answering.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_that_stops_ticking_is_seen() {
        let board = HealthBoard::new(3);
        board.note_tick(0, 1_000);
        board.note_tick(1, 8_900);
        assert_eq!(board.tick_ages_ms(9_000).collect::<Vec<_>>(), [8_000, 100, 0]);
    }

    #[test]
    fn the_first_and_the_last_incomplete_slot_show_at_once() {
        let board = HealthBoard::new(2);
        let note = |shard, slots: usize, now_ms| {
            let slots: Vec<Slot> = Slot::of_cell(shard).take(slots).collect();
            board.note_incomplete(shard, slots.into_iter(), |slot| slot.number() > 0, now_ms);
            board.incomplete().map(|it| it.count)
        };
        assert_eq!(note(0, 0, 10), None, "one shard has not counted");
        assert_eq!(note(1, 0, 10), Some(0));
        assert_eq!(note(0, 9, 20), Some(8), "slot 0 is not its own");
        assert_eq!(note(0, 5, 30), Some(8));
        assert_eq!(note(0, 5, 20 + PUBLISH_MS), Some(4));
        assert_eq!(note(0, 0, 30 + PUBLISH_MS), Some(0));
    }

    #[test]
    fn a_server_is_as_unfit_as_its_worst_shard() {
        let (board, report) =
            (HealthBoard::new(2), |fitness, backlog_slots| FitnessReport { fitness, backlog_slots });
        board.note_fitness(0, report(Fitness::Fit, 0), true);
        assert_eq!(board.fitness(), report(Fitness::Fit, 0), "the shard decides when a backlog counts");
        board.note_fitness(0, report(Fitness::Blocked, 0), false);
        assert_eq!(board.fitness_without(1), report(Fitness::Blocked, 0));
        assert_eq!(board.fitness(), report(Fitness::Fit, 0), "it keeps its clients");
        board.note_fitness(0, report(Fitness::Behind, 7), true);
        board.note_fitness(1, report(Fitness::HungDisk, 2), false);
        assert_eq!(board.fitness(), report(Fitness::HungDisk, 9));
        assert_eq!(board.fitness_without(1), report(Fitness::Behind, 7));
        assert!(!board.is_outranked(), "no other server could take its clients");
    }

    #[test]
    fn only_servers_of_the_own_data_centre_outrank() {
        let board = HealthBoard::new(1);
        board.note_fitness(0, FitnessReport { fitness: Fitness::PacketLoss, backlog_slots: 0 }, false);
        let peer = |(number, is_near, fitness)| Peer {
            member: MemberNumber(number),
            answers: true,
            is_near,
            process: 1,
            epoch: Epoch(1),
            condition: None,
            fitness,
            has_backlog: false,
        };
        for near in [Fitness::PacketLoss, Fitness::Fit] {
            let peers = [(2, true, near), (3, false, Fitness::Fit), (4, false, Fitness::Fit)];
            board.note_peers(peers.into_iter().map(peer), Epoch(1), 0);
            assert_eq!(board.is_outranked(), near == Fitness::Fit);
        }
    }

    #[test]
    fn a_lag_lasts_until_this_server_takes_a_step() {
        let board = HealthBoard::new(1);
        let lag = |answers, theirs, own, now_ms| {
            let peer = Peer {
                has_backlog: false,
                is_near: true,
                member: MemberNumber(2),
                answers,
                process: 1,
                epoch: Epoch(theirs),
                condition: None,
                fitness: Fitness::Fit,
            };
            board.note_peers([peer].into_iter(), Epoch(own), now_ms);
            board.lag().map(|lag| (lag.newest.0, lag.since_ms))
        };
        assert_eq!(lag(true, 2, 1, 10), Some((2, 10)));
        assert_eq!(lag(true, 3, 1, 20), Some((3, 10)));
        assert_eq!(lag(true, 3, 2, 30), Some((3, 30)));
        assert_eq!(lag(false, 3, 2, 40), None, "a member that is away refuses no request");
        assert_eq!(lag(true, 3, 3, 50), None);
    }
}
