//! Finds *stragglers*: servers that are up, but where work waits much longer than at their peers.
//!
//! Each shard judges itself and announces the result. It sees waits that pings miss, such as those for its disk. And with one judge, all
//! servers change to the same Paxos proposer at the same time.
//!
//! A shard measures its [`Waits`] in windows of [`WINDOW_MS`]. It asks its peers for theirs only after a window with a wait of
//! [`MARGIN_MS`] or more. The window is *bad* if a wait was at least [`FACTOR`] times the peers' median plus that margin.

use super::hold::{HOLDS_MS, VerdictHold};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::outbox::{Event, Resource},
    protocol::{message::Waits, task::Members},
};
use alloc::vec::Vec;

const WINDOW_MS: u64 = 250;
/// The usual time between two ticks of a shard that is not idle.
const TICK_MS: u64 = 10;
/// How often a straggler reminds the shards that do not ping it.
const REMINDER_MS: u64 = 2_000;
const FACTOR: u64 = 2;
const MARGIN_MS: u64 = 5;
/// Most peers that a shard compares itself with.
const COMPARED_PEERS: usize = 8;
/// This many bad windows among the last 16 make a straggler.
const BAD_TO_BEGIN: u32 = 4;
/// With this many it stays a straggler.
const BAD_TO_STAY: u32 = 2;

const RESOURCES: [Resource; 3] = [Resource::Cpu, Resource::Disk, Resource::Network];

fn wait_ms(waits: &Waits, resource: Resource) -> Option<u64> {
    match resource {
        Resource::Cpu => waits.cpu_ms,
        Resource::Disk => waits.disk_ms,
        Resource::Network => waits.network_ms,
    }
}

/// Of two peers, one may be the straggler.
fn lower_median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied()
}

/// The members that have asked to be avoided, each until a time in monotonic milliseconds. This server may be one of them.
#[derive(Debug, Default)]
pub(crate) struct Stragglers(SmallMap<MemberNumber, u64>);

impl Stragglers {
    #[inline]
    pub(crate) fn contains(&self, member: MemberNumber) -> bool {
        self.0.contains_key(&member)
    }

    /// Several shards of a member may ask. The latest end counts.
    pub(crate) fn avoid(&mut self, member: MemberNumber, for_ms: u64, now_ms: u64) {
        let until_ms = now_ms + for_ms.min(HOLDS_MS[HOLDS_MS.len() - 1]);
        let known_ms = self.0.entry(member).or_default();
        *known_ms = until_ms.max(*known_ms);
    }

    pub(crate) fn forget(&mut self, member: MemberNumber) {
        self.0.remove(&member);
    }

    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, until_ms| now_ms < *until_ms);
    }
}

/// Decides whether this shard is a straggler. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct StragglerDetector {
    /// The open window, and the two before it.
    windows: [Waits; 3],
    /// The longest run of a namespace in the open window, and in the one before it.
    runs_ms: [u64; 2],
    opened_ms: u64,
    /// When the next tick is due. `None`: the shard may be idle.
    tick_due_ms: Option<u64>,
    /// The peers that were asked when the last window closed, with their answers.
    asked: SmallMap<MemberNumber, Waits>,
    /// One bit for each of the last windows: whether it was bad.
    bad: u16,
    hold: VerdictHold,
    reminds_from_ms: u64,
    /// See [`StragglerDetector::peers_disk_ms`].
    peers_disk_ms: Option<u64>,
}

impl StragglerDetector {
    /// For how much longer this shard is a straggler.
    pub(crate) fn left_ms(&self, now_ms: u64) -> Option<u64> {
        self.hold.left_ms(now_ms)
    }

    /// Like [`StragglerDetector::left_ms`], if a reminder is due.
    pub(crate) fn take_reminder(&mut self, now_ms: u64) -> Option<u64> {
        let left_ms = self.left_ms(now_ms).filter(|_| self.reminds_from_ms <= now_ms)?;
        self.reminds_from_ms = now_ms + REMINDER_MS;
        Some(left_ms)
    }

    /// The lower median of the peers' waits for their disks in the last judged window. `None`: no peer was asked.
    pub(crate) fn peers_disk_ms(&self) -> Option<u64> {
        self.peers_disk_ms
    }

    /// Notes that something has waited for the disk since this time.
    #[inline]
    pub(crate) fn note_disk_wait(&mut self, since_ms: Option<u64>, now_ms: u64) {
        if let Some(since_ms) = since_ms {
            let longest_ms = &mut self.windows[0].disk_ms;
            *longest_ms = Some(longest_ms.unwrap_or(0).max(now_ms.saturating_sub(since_ms)));
        }
    }

    /// Notes how long the changes of a namespace have computed. Their work would move with the proposer, and make the next owner a straggler.
    pub(crate) fn note_run(&mut self, ms: u64) {
        self.runs_ms[0] = self.runs_ms[0].max(ms);
    }

    /// Notes a tick. Returns whether the open window is due to close.
    pub(crate) fn tick(&mut self, is_serving: bool, now_ms: u64) -> bool {
        let late_ms = self.tick_due_ms.map(|due_ms| now_ms.saturating_sub(due_ms));
        self.windows[0].cpu_ms = self.windows[0].cpu_ms.max(late_ms);
        // A straggler may get no requests, but keeps its ticks.
        let keeps_ticking = is_serving || self.left_ms(now_ms).is_some();
        self.tick_due_ms = if keeps_ticking { Some(now_ms + TICK_MS) } else { None };
        now_ms >= self.opened_ms + WINDOW_MS
    }

    /// The answer to a peer. It covers the whole window that the peer asks about, so a delay that hit both counts for both.
    pub(crate) fn recent_waits(&self) -> Waits {
        let longest = |resource| self.windows.iter().filter_map(|window| wait_ms(window, resource)).max();
        let [cpu_ms, disk_ms, network_ms] = RESOURCES.map(longest);
        Waits { cpu_ms, disk_ms, network_ms }
    }

    pub(crate) fn answered(&mut self, peer: MemberNumber, waits: Waits) {
        self.asked.entry(peer).and_modify(|answer| *answer = waits);
    }

    /// Judges the last closed window, for which the peers have had time to answer. Returns an event if this shard becomes a straggler.
    pub(crate) fn judge(&mut self, now_ms: u64) -> Option<Event> {
        let disks = self.asked.values().filter_map(|it| it.disk_ms);
        self.peers_disk_ms = (!self.asked.is_empty()).then(|| lower_median(disks.collect()).unwrap_or(0));
        let finding = RESOURCES.into_iter().find_map(|resource| self.compare(resource));
        self.bad = self.bad << 1 | u16::from(finding.is_some());
        let is_new = self.left_ms(now_ms).is_none();
        let needed = if is_new { BAD_TO_BEGIN } else { BAD_TO_STAY };
        let finding = finding?;
        if self.bad.count_ones() < needed {
            return None;
        }
        self.hold.renew(now_ms);
        is_new.then_some(finding)
    }

    fn compare(&self, resource: Resource) -> Option<Event> {
        let own_ms = wait_ms(&self.windows[1], resource)?;
        let mut others: Vec<u64> = self.asked.values().filter_map(|it| wait_ms(it, resource)).collect();
        others.sort_unstable();
        // One peer alone may be unusually fast.
        if others.len() < self.asked.len().min(2) {
            return None;
        }
        let peers_ms = *others.get(others.len() / 2)?;
        let is_bad =
            own_ms >= peers_ms.saturating_mul(FACTOR).saturating_add(MARGIN_MS + FACTOR * self.runs_ms[1]);
        is_bad.then_some(Event::Straggling { resource, own_ms, peers_ms })
    }

    /// Closes the open window. `peers`: those to compare with, each with its last round trip. Returns the peers to ask for their waits.
    pub(crate) fn close_window(&mut self, peers: &[(MemberNumber, u64)], now_ms: u64) -> Members {
        let network_ms = lower_median(peers.iter().map(|(_, trip_ms)| *trip_ms).collect());
        let closed = Waits { network_ms, ..self.windows[0] };
        (self.windows, self.opened_ms) = ([Waits::default(), closed, self.windows[1]], now_ms);
        self.runs_ms = [0, self.runs_ms[0]];
        let may_be_bad = RESOURCES.into_iter().any(|resource| wait_ms(&closed, resource) >= Some(MARGIN_MS));
        let asked = peers.iter().take(if may_be_bad { COMPARED_PEERS } else { 0 });
        self.asked = asked.map(|(peer, _)| (*peer, Waits::default())).collect();
        self.asked.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hold::RELAPSE_MS, *};

    #[derive(Default)]
    struct Observed {
        detector: StragglerDetector,
        now_ms: u64,
        questions: usize,
    }

    impl Observed {
        /// Lets windows pass with these waits for the disk. Returns for how long the shard is then avoided.
        fn pass(&mut self, windows: u64, own_ms: u64, peers_ms: [Option<u64>; 3]) -> Option<u64> {
            for _ in 0..windows {
                self.now_ms += WINDOW_MS;
                self.detector.note_disk_wait(Some(self.now_ms - own_ms), self.now_ms);
                self.detector.judge(self.now_ms);
                let peers = [1, 2, 3].map(|number| (MemberNumber(number), 0));
                for (peer, disk_ms) in self.detector.close_window(&peers, self.now_ms).iter().zip(peers_ms) {
                    self.questions += 1;
                    self.detector.answered(*peer, Waits { disk_ms, ..Waits::default() });
                }
            }
            self.detector.left_ms(self.now_ms)
        }
    }

    const FAST: [Option<u64>; 3] = [Some(1); 3];

    #[test]
    fn short_waits_cost_no_message() {
        let mut shard = Observed::default();
        assert_eq!((shard.pass(100, MARGIN_MS - 1, FAST), shard.questions), (None, 0));
    }

    #[test]
    fn only_the_median_of_peers_that_have_measured_counts() {
        let straggles = |peers_ms| Observed::default().pass(20, 45, peers_ms).is_some();
        assert!(straggles([Some(1), Some(20), Some(200)]));
        assert!(!straggles([Some(1), Some(21), Some(200)]));
        assert!(!straggles([None, None, Some(1)]));
        assert!(!straggles([Some(u64::MAX); 3]));
    }

    #[test]
    fn the_runs_of_a_busy_namespace_make_no_straggler() {
        let mut shard = Observed::default();
        for _ in 0..20 {
            shard.detector.note_run(20);
            assert_eq!(shard.pass(1, 30, FAST), None);
        }
        assert!(shard.pass(20, 30, FAST).is_some());
    }

    #[test]
    fn rare_delays_make_no_straggler() {
        let mut shard = Observed::default();
        for _ in 0..10 {
            assert_eq!((shard.pass(3, 200, FAST), shard.pass(13, 1, FAST)), (None, None));
        }
    }

    #[test]
    fn relapses_lengthen_the_hold_until_the_server_stays_well() {
        let mut shard = Observed::default();
        for (hold_ms, well_ms) in [(5_000, 0), (20_000, 0), (80_000, 0), (80_000, RELAPSE_MS), (5_000, 0)] {
            assert_eq!(shard.pass(5, 30, FAST), Some(hold_ms));
            assert_eq!(shard.pass(1 + (hold_ms + well_ms) / WINDOW_MS, 1, FAST), None);
        }
    }

    #[test]
    fn no_peer_is_avoided_for_longer_than_the_longest_hold() {
        let (mut stragglers, peer) = (Stragglers::default(), MemberNumber(1));
        stragglers.avoid(peer, u64::MAX, 10);
        stragglers.avoid(peer, 5, 10);
        stragglers.expire(80_009);
        assert!(stragglers.contains(peer));
        stragglers.expire(80_010);
        assert!(!stragglers.contains(peer));
    }
}
