//! Whether work waits much longer in a shard than at its peers. The shard sees waits that pings miss, such as those for its disk.
//!
//! It measures its [`Waits`] in windows of [`WINDOW_MS`], and learns those of its peers from their answers to pings. A window is *bad* if
//! a wait was at least [`FACTOR`] times the peers' median plus [`MARGIN_MS`].

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::PING_MS,
    protocol::message::Waits,
    protocol::outbox::{Event, Resource},
};
use alloc::vec::Vec;

/// Each peer answers a ping in this time.
const WINDOW_MS: u64 = PING_MS;
/// The usual time between two ticks of a shard that is not idle.
const TICK_MS: u64 = 10;
const FACTOR: u64 = 2;
const MARGIN_MS: u64 = 5;
/// This many bad windows among the last 16 make a shard slow.
const BAD_TO_BEGIN: u32 = 4;
/// With this many it stays slow.
const BAD_TO_STAY: u32 = 2;

const RESOURCES: [Resource; 3] = [Resource::Cpu, Resource::Disk, Resource::Network];

fn wait_ms(waits: &Waits, resource: Resource) -> Option<u64> {
    match resource {
        Resource::Cpu => waits.cpu_ms,
        Resource::Disk => waits.disk_ms,
        Resource::Network => waits.network_ms,
    }
}

/// Of two peers, one may be the slow one.
fn lower_median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len().saturating_sub(1) / 2).copied()
}

#[derive(Debug, Default)]
pub(crate) struct WaitWatch {
    /// The open window, and the two before it.
    windows: [Waits; 3],
    /// The longest run of a namespace in the open window, and in the one before it.
    runs_ms: [u64; 2],
    opened_ms: u64,
    /// When the next tick is due. `None`: the shard may be idle.
    tick_due_ms: Option<u64>,
    /// The peers to compare with, each with the waits that it has reported since the last window closed.
    peers: SmallMap<MemberNumber, Waits>,
    /// One bit for each of the last windows: whether it was bad.
    bad: u16,
    /// The lower median of the peers' waits for their disks in the last judged window. `None`: there is no peer to compare with.
    pub(crate) peers_disk_ms: Option<u64>,
}

impl WaitWatch {
    /// Notes that something has waited for the disk since this time.
    #[inline]
    pub(crate) fn note_disk_wait(&mut self, since_ms: Option<u64>, now_ms: u64) {
        if let Some(since_ms) = since_ms {
            let longest_ms = &mut self.windows[0].disk_ms;
            *longest_ms = Some(longest_ms.unwrap_or(0).max(now_ms.saturating_sub(since_ms)));
        }
    }

    /// Notes how long the changes of a namespace have computed. Their work would move with the proposer, and make the next owner slow.
    pub(crate) fn note_run(&mut self, ms: u64) {
        self.runs_ms[0] = self.runs_ms[0].max(ms);
    }

    /// Notes a tick, and whether the next one follows soon. Returns whether the open window is due to close.
    pub(crate) fn tick(&mut self, keeps_ticking: bool, now_ms: u64) -> bool {
        let late_ms = self.tick_due_ms.map(|due_ms| now_ms.saturating_sub(due_ms));
        self.windows[0].cpu_ms = self.windows[0].cpu_ms.max(late_ms);
        self.tick_due_ms = keeps_ticking.then_some(now_ms + TICK_MS);
        now_ms >= self.opened_ms + WINDOW_MS
    }

    /// What peers are told. It covers the whole window that a peer judges next, so a delay that hit both counts for both.
    pub(crate) fn recent_waits(&self) -> Waits {
        let longest = |resource| self.windows.iter().filter_map(|window| wait_ms(window, resource)).max();
        let [cpu_ms, disk_ms, network_ms] = RESOURCES.map(longest);
        Waits { cpu_ms, disk_ms, network_ms }
    }

    pub(crate) fn reported(&mut self, peer: MemberNumber, waits: Waits) {
        self.peers.entry(peer).and_modify(|known| *known = waits);
    }

    /// Judges the last closed window, for which the peers have had time to report. Returns the evidence if the shard is slow.
    pub(crate) fn judge(&mut self, is_held: bool) -> Option<Event> {
        let disks = self.peers.values().filter_map(|it| it.disk_ms);
        self.peers_disk_ms = (!self.peers.is_empty()).then(|| lower_median(disks.collect()).unwrap_or(0));
        let finding = RESOURCES.into_iter().find_map(|resource| self.compare(resource));
        self.bad = self.bad << 1 | u16::from(finding.is_some());
        finding.filter(|_| self.bad.count_ones() >= if is_held { BAD_TO_STAY } else { BAD_TO_BEGIN })
    }

    fn compare(&self, resource: Resource) -> Option<Event> {
        let own_ms = wait_ms(&self.windows[1], resource).filter(|ms| *ms >= MARGIN_MS)?;
        let mut others: Vec<u64> = self.peers.values().filter_map(|it| wait_ms(it, resource)).collect();
        others.sort_unstable();
        // One peer alone may be unusually fast.
        if others.len() < self.peers.len().min(2) {
            return None;
        }
        let peers_ms = *others.get(others.len() / 2)?;
        let is_bad =
            own_ms >= peers_ms.saturating_mul(FACTOR).saturating_add(MARGIN_MS + FACTOR * self.runs_ms[1]);
        is_bad.then_some(Event::Straggling { resource, own_ms, peers_ms })
    }

    /// Closes the open window. `peers`: those to compare with, each with its last round trip.
    pub(crate) fn close_window(&mut self, peers: &[(MemberNumber, u64)], now_ms: u64) {
        let network_ms = lower_median(peers.iter().map(|(_, trip_ms)| *trip_ms).collect());
        let closed = Waits { network_ms, ..self.windows[0] };
        (self.windows, self.opened_ms) = ([Waits::default(), closed, self.windows[1]], now_ms);
        self.runs_ms = [0, self.runs_ms[0]];
        self.peers = peers.iter().map(|(peer, _)| (*peer, Waits::default())).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Observed {
        watch: WaitWatch,
        now_ms: u64,
    }

    impl Observed {
        /// Lets windows pass with these waits for the disk. Returns whether the shard was found slow.
        fn pass(&mut self, windows: u64, own_ms: u64, peers_ms: [Option<u64>; 3]) -> bool {
            let mut is_slow = false;
            for _ in 0..windows {
                self.now_ms += WINDOW_MS;
                self.watch.note_disk_wait(Some(self.now_ms - own_ms), self.now_ms);
                is_slow |= self.watch.judge(is_slow).is_some();
                let peers = [1, 2, 3].map(|number| (MemberNumber(number), 0));
                self.watch.close_window(&peers, self.now_ms);
                for ((peer, _), disk_ms) in peers.into_iter().zip(peers_ms) {
                    self.watch.reported(peer, Waits { disk_ms, ..Waits::default() });
                }
            }
            is_slow
        }
    }

    const FAST: [Option<u64>; 3] = [Some(1); 3];

    #[test]
    fn short_waits_do_not_count() {
        assert!(!Observed::default().pass(100, MARGIN_MS - 1, [Some(0); 3]));
    }

    #[test]
    fn only_the_median_of_peers_that_have_measured_counts() {
        let is_slow = |peers_ms| Observed::default().pass(20, 45, peers_ms);
        assert!(is_slow([Some(1), Some(20), Some(200)]));
        assert!(!is_slow([Some(1), Some(21), Some(200)]));
        assert!(!is_slow([None, None, Some(1)]));
        assert!(!is_slow([Some(u64::MAX); 3]));
    }

    #[test]
    fn the_runs_of_a_busy_namespace_do_not_count() {
        let mut shard = Observed::default();
        for _ in 0..20 {
            shard.watch.note_run(20);
            assert!(!shard.pass(1, 30, FAST));
        }
        assert!(shard.pass(20, 30, FAST));
    }

    #[test]
    fn rare_delays_do_not_count() {
        let mut shard = Observed::default();
        for _ in 0..10 {
            assert!(!shard.pass(3, 200, FAST) && !shard.pass(13, 1, FAST));
        }
    }
}
