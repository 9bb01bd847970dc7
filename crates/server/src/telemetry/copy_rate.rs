//! Measures how fast this server copies or rebuilds slots, and estimates how long the rest takes.

use crate::system::sync::Mutex;
use std::collections::VecDeque;

/// Rates are the means of this many samples at most.
const SAMPLES: usize = 30;
/// A copy begins at any time between two samples, and a paced one with a burst. So its first samples give no time left.
const EARLY_SAMPLES: usize = 3;
/// A copy of fewer bytes shows only fixed costs.
const LEAST_BYTES: u64 = 4 << 20;

/// The server's figures at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CopySample {
    pub(crate) at_ms: u64,
    /// The size of its tables and memtables.
    pub(crate) data_bytes: u64,
    /// All that it has read from other servers.
    pub(crate) read_bytes: u64,
    /// The part of that which were whole answers to its rebuilds.
    pub(crate) fetched_bytes: u64,
    /// The expected size of the answers that they wait for.
    pub(crate) awaited_bytes: u64,
    pub(crate) slots_left: u64,
    pub(crate) bytes_left: Option<u64>,
}

/// The progress of the copy that is under way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CopyProgress {
    pub(crate) copied_bytes: u64,
    pub(crate) left_bytes: Option<u64>,
    /// `None` until the copy has shown its size and its rate.
    pub(crate) left_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Copies {
    /// The last sample before the present or last copy.
    start: CopySample,
    /// Each with the bytes that had arrived for this copy.
    samples: VecDeque<(CopySample, u64)>,
    progress: Option<CopyProgress>,
    stored_bytes_per_s: Option<u64>,
}

/// The samples of the copy that is under way, and the rate of the last one that was large enough.
#[derive(Debug, Default)]
pub(crate) struct CopyRate(Mutex<Copies>);

impl CopyRate {
    /// To be called once a second.
    pub(crate) fn note(&self, now: CopySample) {
        let Copies { start, samples, progress, stored_bytes_per_s } = &mut *self.0.lock();
        if let Some(&(last, _)) = samples.back().filter(|(last, _)| last.slots_left == 0) {
            if now.slots_left == 0 && now.fetched_bytes == last.fetched_bytes {
                *samples = [(now, 0)].into();
                return;
            }
            (*start, *samples) = (last, [(last, 0)].into());
        }
        // On a narrow link a long record is under way for many samples.
        let copied_bytes = now.fetched_bytes - start.fetched_bytes;
        let partial_bytes =
            (now.read_bytes - start.read_bytes).saturating_sub(copied_bytes).min(now.awaited_bytes);
        // The time before the first answer, or of a pause, says nothing about the rate.
        if samples.back().is_some_and(|(last, _)| last.fetched_bytes == now.fetched_bytes)
            && now.awaited_bytes == 0
        {
            samples.clear();
        } else if samples.len() == SAMPLES {
            samples.pop_front();
        }
        samples.push_back((now, copied_bytes + partial_bytes));
        let (first, first_bytes) = samples[0];
        let took_ms = now.at_ms - first.at_ms;
        if now.data_bytes >= first.data_bytes + LEAST_BYTES {
            *stored_bytes_per_s = ((now.data_bytes - first.data_bytes) * 1_000).checked_div(took_ms);
        }
        let left_bytes = now.bytes_left.map(|bytes| bytes.saturating_sub(partial_bytes));
        let time_for = |left: u64, done: u64| left.saturating_mul(took_ms).checked_div(done);
        let left_ms = match left_bytes {
            // Only empty slots are left.
            Some(0) => time_for(now.slots_left, first.slots_left.saturating_sub(now.slots_left)).or(Some(0)),
            bytes => {
                bytes.and_then(|it| time_for(it, (copied_bytes + partial_bytes).saturating_sub(first_bytes)))
            }
        };
        let left_ms = left_ms.filter(|_| first.slots_left > 0 || samples.len() > 1 + EARLY_SAMPLES);
        let copied_bytes = copied_bytes + partial_bytes;
        *progress = (now.slots_left > 0).then_some(CopyProgress { copied_bytes, left_bytes, left_ms });
    }

    /// How fast the data has grown in the present or last copy. Plans count in the same unit: stored bytes.
    pub(crate) fn bytes_per_s(&self) -> Option<u64> {
        self.0.lock().stored_bytes_per_s
    }

    /// `None` without a copy.
    pub(crate) fn progress(&self) -> Option<CopyProgress> {
        self.0.lock().progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn only_the_time_of_a_copy_counts() {
        let (rate, mut at_ms) = (CopyRate::default(), 0);
        let samples = [(0, 0, 0), (0, 0, 50), (9, 1, 60), (0, 2, 90), (0, 2, 90), (0, 3, 91)];
        let rates = samples.map(|(slots_left, fetched_bytes, mib)| {
            at_ms += 1_000;
            rate.note(CopySample {
                at_ms,
                slots_left,
                fetched_bytes,
                data_bytes: mib * MIB,
                ..CopySample::default()
            });
            rate.bytes_per_s().map(|bytes| bytes / MIB)
        });
        assert_eq!(rates, [None, None, Some(10), Some(20), Some(20), Some(20)]);
    }

    #[test]
    fn long_records_count_while_they_arrive() {
        let rate = CopyRate::default();
        rate.note(CopySample::default());
        for second in 1..30 {
            // Two records of 8 MiB share 2 MiB a second.
            let (at_ms, read_bytes, fetched_bytes) =
                (second * 1_000, 2 * second * MIB, second / 8 * 16 * MIB);
            let (slots_left, awaited_bytes, bytes_left) = (100, 16 * MIB, Some(64 * MIB - fetched_bytes));
            rate.note(CopySample {
                at_ms,
                data_bytes: 0,
                read_bytes,
                fetched_bytes,
                awaited_bytes,
                slots_left,
                bytes_left,
            });
            assert_eq!(rate.progress().and_then(|it| it.left_ms), (second > 3).then_some(32_000 - at_ms));
        }
    }
}
