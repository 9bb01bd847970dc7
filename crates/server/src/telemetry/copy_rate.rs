//! Measures how fast this server's data grows while it copies or rebuilds slots. Plans count in the same unit: stored bytes.

use crate::system::sync::Mutex;
use std::collections::VecDeque;

/// The rate is the mean of this many samples at most.
const SAMPLES: usize = 30;
/// A copy of fewer bytes shows only fixed costs.
const LEAST_BYTES: u64 = 4 << 20;

/// The server's totals at one time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopySample {
    pub(crate) at_ms: u64,
    pub(crate) fetched_records: u64,
    pub(crate) data_bytes: u64,
}

/// The samples of the copy that is under way, and the rate of the last one that was large enough.
#[derive(Debug, Default)]
pub(crate) struct CopyRate(Mutex<(VecDeque<CopySample>, Option<u64>)>);

impl CopyRate {
    /// To be called once a second.
    pub(crate) fn note(&self, sample: CopySample) {
        let (samples, bytes_per_s) = &mut *self.0.lock();
        if samples.back().is_some_and(|last| last.fetched_records == sample.fetched_records) {
            samples.clear();
        } else if samples.len() == SAMPLES {
            samples.pop_front();
        }
        if let Some(first) =
            samples.front().filter(|first| sample.data_bytes >= first.data_bytes + LEAST_BYTES)
        {
            *bytes_per_s =
                ((sample.data_bytes - first.data_bytes) * 1_000).checked_div(sample.at_ms - first.at_ms);
        }
        samples.push_back(sample);
    }

    pub(crate) fn bytes_per_s(&self) -> Option<u64> {
        self.0.lock().1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_of_a_copy_counts() {
        let (rate, mut at_ms) = (CopyRate::default(), 0);
        let rates = [(0, 0), (0, 50), (1, 60), (2, 90), (2, 90), (3, 91)].map(|(fetched_records, mib)| {
            at_ms += 1_000;
            rate.note(CopySample { at_ms, fetched_records, data_bytes: mib << 20 });
            rate.bytes_per_s().map(|bytes| bytes >> 20)
        });
        assert_eq!(rates, [None, None, Some(10), Some(20), Some(20), Some(20)]);
    }
}
