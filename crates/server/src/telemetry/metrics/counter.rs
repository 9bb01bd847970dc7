//! Counters that one thread changes and any thread reads.

use clockwise_admin::view::HistogramSnapshot;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A counter with a single writer, which therefore needs no locked instruction.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: u64) {
        self.0.store(self.0.load(Relaxed).wrapping_add(more), Relaxed);
    }

    pub(crate) fn one(&self) {
        self.add(1);
    }

    pub(crate) fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Durations in buckets of powers of two.
#[derive(Debug, Default)]
pub(crate) struct Histogram {
    buckets: [Counter; HistogramSnapshot::BUCKETS],
    sum_us: Counter,
}

impl Histogram {
    pub(crate) fn record(&self, us: u64) {
        let bucket = (u64::BITS - us.leading_zeros()) as usize;
        self.buckets[bucket.min(HistogramSnapshot::BUCKETS - 1)].one();
        self.sum_us.add(us);
    }

    /// How many durations were recorded.
    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().map(Counter::get).sum()
    }

    pub(crate) fn add_to(&self, snapshot: &mut HistogramSnapshot) {
        for (total, bucket) in snapshot.buckets.iter_mut().zip(&self.buckets) {
            *total += bucket.get();
        }
        snapshot.sum_us += self.sum_us.get();
    }
}

#[cfg(test)]
mod tests {
    use super::{Histogram, HistogramSnapshot};

    #[test]
    fn quantiles_come_from_buckets_of_powers_of_two() {
        let histogram = Histogram::default();
        (0..99).for_each(|_| histogram.record(100));
        histogram.record(u64::MAX / 2);
        let mut snapshot = HistogramSnapshot::default();
        histogram.add_to(&mut snapshot);
        assert_eq!((snapshot.count(), histogram.count()), (100, 100));
        assert_eq!(snapshot.quantile_us(990), 128);
        assert_eq!(snapshot.quantile_us(1000), 1 << 27);
    }
}
