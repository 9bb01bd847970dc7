//! Decides when unused memory is returned to the system: several times after a burst of work, and never during one,
//! because threads that allocate meanwhile have to wait.

use crate::shared::metrics::Metrics;
use std::time::{Duration, Instant};

/// How often the amount of work is checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A server that receives and sends more bytes than this between two checks is working.
const WORK_BYTES: u64 = 1 << 20;
/// When memory is returned after work: soon, when deleted data has left the log and the memtables, and after the merges
/// that follow.
const AFTER: [Duration; 3] = [Duration::from_secs(5), Duration::from_secs(30), Duration::from_secs(50)];

/// Tracks bursts of work, to return memory after them.
pub(super) struct HeapTrimmer {
    /// Bytes received and sent up to the last check.
    bytes: u64,
    checked_at: Instant,
    worked_at: Instant,
    /// How many times memory was returned since the last work.
    times: usize,
}

impl HeapTrimmer {
    pub(super) fn new(now: Instant) -> HeapTrimmer {
        HeapTrimmer { bytes: 0, checked_at: now, worked_at: now, times: AFTER.len() }
    }

    /// Returns memory to the system if that is due.
    pub(super) fn poll(&mut self, metrics: &Metrics) {
        let shards = metrics.shards.iter();
        let bytes = shards.map(|shard| {
            shard.client_bytes_in.get() + shard.client_bytes_out.get() + shard.peer_bytes_in.get()
        });
        if self.is_due(bytes.sum(), Instant::now()) {
            clockwise_heap::give_back();
        }
    }

    fn is_due(&mut self, bytes: u64, now: Instant) -> bool {
        if now < self.checked_at + CHECK_EVERY {
            return false;
        }
        if bytes.saturating_sub(self.bytes) > WORK_BYTES {
            (self.worked_at, self.times) = (now, 0);
        }
        (self.bytes, self.checked_at) = (bytes, now);
        let due = AFTER.get(self.times).is_some_and(|after| now >= self.worked_at + *after);
        self.times += usize::from(due);
        due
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
            if heap.is_due(bytes, began + Duration::from_secs(second)) {
                given.push(second);
            }
        }
        assert_eq!(given, [34, 59, 79, 115, 140, 160]);
    }
}
