//! Decides when unused memory is returned to the system: several times after a burst of work, and during work only when the engines
//! have shrunk for good, because threads that allocate meanwhile have to wait.

use crate::shared::metrics::Metrics;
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

/// Follows the memory of memtables and caches. It grows while a server is down, because nothing is collected.
struct EnginePeaks {
    /// The peak since memory was last returned for this reason, and the peak of the present window.
    highest: u64,
    recent: u64,
    window_ends: Instant,
}

impl EnginePeaks {
    fn has_shrunk(&mut self, bytes: u64, now: Instant) -> bool {
        self.recent = self.recent.max(bytes);
        if now < self.window_ends {
            return false;
        }
        let recent = std::mem::take(&mut self.recent);
        let has_shrunk = recent + SHRUNK_BYTES.max(self.highest / 4) <= self.highest;
        self.highest = if has_shrunk { recent } else { self.highest.max(recent) };
        self.window_ends = now + PEAK_WINDOW;
        has_shrunk
    }
}

/// Tracks bursts of work, to return memory after them.
pub(super) struct HeapTrimmer {
    /// Bytes received and sent up to the last check.
    bytes: u64,
    checked_at: Instant,
    worked_at: Instant,
    /// How many times memory was returned since the last work.
    times: usize,
    engines: EnginePeaks,
}

impl HeapTrimmer {
    pub(super) fn new(now: Instant) -> HeapTrimmer {
        HeapTrimmer {
            bytes: 0,
            checked_at: now,
            worked_at: now,
            times: AFTER.len(),
            engines: EnginePeaks { highest: 0, recent: 0, window_ends: now },
        }
    }

    /// Returns memory to the system if that is due.
    pub(super) fn poll(&mut self, metrics: &Metrics) {
        let shards = metrics.shards.iter();
        let bytes = shards.map(|shard| {
            shard.client_bytes_in.get() + shard.client_bytes_out.get() + shard.peer_bytes_in.get()
        });
        if self.is_due(bytes.sum(), || metrics.engine_memory_bytes(), Instant::now()) {
            clockwise_heap::give_back();
        }
    }

    fn is_due(&mut self, bytes: u64, engine_bytes: impl FnOnce() -> u64, now: Instant) -> bool {
        if now < self.checked_at + CHECK_EVERY {
            return false;
        }
        if bytes.saturating_sub(self.bytes) > WORK_BYTES {
            (self.worked_at, self.times) = (now, 0);
        }
        (self.bytes, self.checked_at) = (bytes, now);
        let due = AFTER.get(self.times).is_some_and(|after| now >= self.worked_at + *after);
        self.times += usize::from(due);
        self.engines.has_shrunk(engine_bytes(), now) || due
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
            if heap.is_due(bytes, || 0, began + Duration::from_secs(second)) {
                given.push(second);
            }
        }
        assert_eq!(given, [34, 59, 79, 115, 140, 160]);
    }

    #[test]
    fn under_constant_work_memory_is_returned_once_after_the_engines_have_shrunk() {
        let began = Instant::now();
        let mut heap = HeapTrimmer::new(began);
        let given = (1..900).filter(|second| {
            let mib = if (200..300).contains(second) { 100 } else { second % 40 };
            heap.is_due(2 * WORK_BYTES * second, || mib << 20, began + Duration::from_secs(*second))
        });
        assert_eq!(Vec::from_iter(given), [361]);
    }
}
