//! Decides when unused memory is returned to the system: several times after a burst of work, and during work only while the engines
//! are well below their peak, because threads that allocate meanwhile have to wait.

use crate::{system::process, telemetry::metrics::Metrics};
use std::time::{Duration, Instant};

/// How often the amount of work is checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A server that receives and sends more bytes than this between two checks is working.
const WORK_BYTES: u64 = 1 << 20;
/// When memory is returned after work: soon, when deleted data has left the log and the memtables, and after the merges
/// that follow.
const AFTER: [Duration; 3] = [Duration::from_secs(5), Duration::from_secs(30), Duration::from_secs(50)];

/// Memtables fill and empty all the time, so the engines' memory counts by its peak in this time.
const PEAK_WINDOW: Duration = Duration::from_secs(60);
/// The engines have shrunk if that peak has fallen by a quarter, and by at least so many bytes.
const SHRUNK_BYTES: u64 = 8 << 20;

/// During work, memory is returned when the rest of the process has grown by this part of the whole.
const REGROWN_PART: u64 = 20;
/// The next return during work waits for so many times the duration of the last one, but at most for [`PEAK_WINDOW`].
const PAUSE_FACTOR: u32 = 500;

/// The memory of the process, and the part of it in memtables and caches, in bytes.
#[derive(Clone, Copy)]
struct Usage {
    resident: u64,
    engines: u64,
}

impl Usage {
    fn of(metrics: &Metrics) -> Usage {
        Usage { resident: process::memory().resident, engines: metrics.engine_memory_bytes() }
    }

    fn overhead(self) -> u64 {
        self.resident.saturating_sub(self.engines)
    }
}

/// Follows the memory of memtables and caches. It grows while a server is down, because nothing is collected.
struct EnginePeaks {
    /// The peaks since the start, of the last window and of the present one.
    highest: u64,
    last: u64,
    present: u64,
    window_ends: Instant,
}

impl EnginePeaks {
    fn has_shrunk(&mut self, bytes: u64, now: Instant) -> bool {
        if now >= self.window_ends {
            (self.last, self.window_ends) = (std::mem::take(&mut self.present), now + PEAK_WINDOW);
        }
        (self.present, self.highest) = (self.present.max(bytes), self.highest.max(bytes));
        self.last.max(self.present) + SHRUNK_BYTES.max(self.highest / 4) <= self.highest
    }
}

/// Tracks bursts of work, to return memory after them.
pub(super) struct HeapTrimmer {
    /// Bytes received and sent up to the last check.
    bytes: u64,
    policy_generation: u64,
    checked_at: Instant,
    worked_at: Instant,
    /// How many times memory was returned since the last work.
    times: usize,
    engines: EnginePeaks,
    /// [`Usage::overhead`] after the last return. The heap keeps its extent, so new blocks bring its free pages back one by one.
    overhead: u64,
    pause_ends: Instant,
}

impl HeapTrimmer {
    pub(super) fn new(now: Instant) -> HeapTrimmer {
        HeapTrimmer {
            bytes: 0,
            policy_generation: 0,
            checked_at: now,
            worked_at: now,
            times: AFTER.len(),
            engines: EnginePeaks { highest: 0, last: 0, present: 0, window_ends: now },
            overhead: 0,
            pause_ends: now,
        }
    }

    /// An edit of the policy counts as work: its request is short, but it copies all users and namespaces several times.
    pub(super) fn note_policy(&mut self, generation: u64, now: Instant) {
        if std::mem::replace(&mut self.policy_generation, generation) != generation {
            (self.worked_at, self.times) = (now, 0);
        }
    }

    /// Returns memory to the system if that is due.
    pub(super) fn poll(&mut self, metrics: &Metrics) {
        let shards = metrics.shards.iter();
        let bytes = shards.map(|shard| {
            shard.client_bytes_in.get() + shard.client_bytes_out.get() + shard.peer_bytes_in.get()
        });
        let now = Instant::now();
        if self.is_due(bytes.sum(), || Usage::of(metrics), now) {
            clockwise_heap::give_back();
            self.note_return(Usage::of(metrics), now, now.elapsed());
        }
    }

    fn note_return(&mut self, usage: Usage, began: Instant, took: Duration) {
        (self.overhead, self.pause_ends) = (usage.overhead(), began + (took * PAUSE_FACTOR).min(PEAK_WINDOW));
    }

    fn is_due(&mut self, bytes: u64, usage: impl FnOnce() -> Usage, now: Instant) -> bool {
        if now < self.checked_at + CHECK_EVERY {
            return false;
        }
        if bytes.saturating_sub(self.bytes) > WORK_BYTES {
            (self.worked_at, self.times) = (now, 0);
        }
        (self.bytes, self.checked_at) = (bytes, now);
        let due = AFTER.get(self.times).is_some_and(|after| now >= self.worked_at + *after);
        self.times += usize::from(due);
        let usage = usage();
        let has_regrown = usage.overhead() > self.overhead + usage.resident / REGROWN_PART;
        self.engines.has_shrunk(usage.engines, now) && has_regrown && now >= self.pause_ends || due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_returned_several_times_after_each_burst() {
        let began = Instant::now();
        let mut heap = HeapTrimmer::new(began);
        let (mut bytes, mut given) = (0, Vec::new());
        for second in 1..200 {
            bytes += if (20..30).contains(&second) || second == 110 { 2 * WORK_BYTES } else { 1_000 };
            if heap.is_due(bytes, || Usage { resident: 0, engines: 0 }, began + Duration::from_secs(second)) {
                given.push(second);
            }
        }
        assert_eq!(given, [34, 59, 79, 115, 140, 160]);
    }

    #[test]
    fn memory_is_returned_after_edits_of_the_policy_without_traffic() {
        let began = Instant::now();
        let mut heap = HeapTrimmer::new(began);
        let given = (1..200_u64).filter(|&second| {
            let now = began + Duration::from_secs(second);
            heap.note_policy(second.min(20), now);
            heap.is_due(0, || Usage { resident: 0, engines: 0 }, now)
        });
        assert_eq!(Vec::from_iter(given), [25, 50, 70]);
    }

    /// The seconds at which a busy server returns memory. Its engines have a peak, and its free pages come back at 1 MiB a second.
    fn returns_during_work(took: Duration) -> Vec<u64> {
        let began = Instant::now();
        let (mut heap, mut given) = (HeapTrimmer::new(began), Vec::new());
        for second in 1..400 {
            let engines = if (200..290).contains(&second) { 100 << 20 } else { 20 << 20 };
            let usage = |free_mib: u64| Usage { resident: engines + ((160 + free_mib) << 20), engines };
            let now = began + Duration::from_secs(second);
            if heap.is_due(2 * WORK_BYTES * second, || usage(second - given.last().unwrap_or(&0)), now) {
                heap.note_return(usage(0), now, took);
                given.push(second);
            }
        }
        given
    }

    #[test]
    fn after_the_engines_have_shrunk_a_busy_server_returns_the_pages_that_come_back() {
        assert_eq!(returns_during_work(Duration::from_millis(1)), [361, 371, 381, 391]);
    }

    #[test]
    fn slow_returns_are_rare() {
        assert_eq!(returns_during_work(Duration::from_millis(50)), [361, 386]);
    }
}
