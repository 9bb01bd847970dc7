//! What the shards report for health checks. Other threads read it without waiting for a shard, so that they can
//! detect a stalled shard.

use super::condition::{Condition, Incomplete};
use crate::{limits::PUBLISH_MS, sync::Mutex};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    records::slot::Slot,
};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The latest health reports of shards and peers. Times are monotonic milliseconds.
#[derive(Debug)]
pub(crate) struct HealthBoard {
    shards: Vec<ShardReport>,
    peer_reports: Mutex<PeerReports>,
    /// When this process got its newest record of the layout.
    record_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct ShardReport {
    /// Its last tick; 0 before the first.
    ticked_ms: AtomicU64,
    /// Its incomplete slots, as an encoded [`Condition`].
    incomplete: AtomicU64,
    /// When the incomplete slots are counted again; 0 while there are none.
    count_due_ms: AtomicU64,
}

/// Another member, as shard 0 knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) member: MemberNumber,
    pub(crate) answers: bool,
    /// The member's process that reported the other fields; 0 if none has.
    pub(crate) process: u32,
    pub(crate) epoch: Epoch,
    /// The encoded `Condition`. `None` if the member's release does not report one.
    pub(crate) condition: Option<u64>,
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
            peer_reports: Mutex::default(),
            record_ms: AtomicU64::new(0),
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
        let is_slow =
            |peer: &Peer| peer.condition.and_then(Condition::decode).is_some_and(|it| it.evicts_too_slowly);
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
    fn a_lag_lasts_until_this_server_takes_a_step() {
        let board = HealthBoard::new(1);
        let lag = |answers, theirs, own, now_ms| {
            let peer =
                Peer { member: MemberNumber(2), answers, process: 1, epoch: Epoch(theirs), condition: None };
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
