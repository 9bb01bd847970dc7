//! Histograms of durations, medians and quartiles.

use std::time::Duration;

/// A longer duration counts as this one.
const LONGEST_NS: u64 = 3_600_000_000_000;

/// A histogram of durations with three significant digits.
#[derive(Clone)]
pub struct Histogram(hdrhistogram::Histogram<u64>);

impl Default for Histogram {
    fn default() -> Histogram {
        Histogram(
            hdrhistogram::Histogram::new_with_max(LONGEST_NS, 3).expect("the bounds are constants that fit"),
        )
    }
}

impl Histogram {
    /// Counts a duration.
    #[inline]
    pub fn record(&mut self, duration: Duration) {
        self.0.saturating_record(duration.as_nanos() as u64);
    }

    /// Counts the durations of another histogram too.
    pub fn add(&mut self, other: &Histogram) {
        self.0.add(&other.0).expect("all histograms have the same bounds");
    }

    /// Forgets all durations.
    pub fn reset(&mut self) {
        self.0.reset();
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The duration that this share of all durations does not exceed; zero if there are none.
    pub fn quantile(&self, share: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(share))
    }

    /// [`Histogram::quantile`] in microseconds.
    pub fn quantile_us(&self, share: f64) -> f64 {
        self.0.value_at_quantile(share) as f64 / 1e3
    }

    /// The longest duration.
    pub fn max(&self) -> Duration {
        Duration::from_nanos(self.0.max())
    }
}

/// The median. For an even number of values, it is the mean of the two in the middle.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}

/// The lower quartile, the median and the upper quartile.
pub fn quartiles(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    let quarter = values.len() / 4;
    let [low, high] =
        [values.get(quarter), values.iter().nth_back(quarter)].map(|value| *value.unwrap_or(&f64::NAN));
    [low, median(values), high]
}

#[cfg(test)]
mod tests {
    use super::{Duration, Histogram, median, quartiles};

    #[test]
    fn the_median_ignores_outliers() {
        assert_eq!(median(vec![9.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 2.0]), 3.0);
        assert_eq!(quartiles(vec![9.0, 1.0, 2.0, 4.0, 3.0]), [2.0, 3.0, 4.0]);
    }

    #[test]
    fn quantiles_have_three_digits() {
        let mut histogram = Histogram::default();
        (1..=100_000).for_each(|ns| histogram.record(Duration::from_nanos(ns)));
        for (share, exact_us) in [(0.5, 50.0), (0.99, 99.0), (0.0005, 0.05)] {
            let ratio = histogram.quantile_us(share) / exact_us;
            assert!((1.0..1.001).contains(&ratio), "{share}: {ratio}");
        }
        assert_eq!(histogram.quantile(1.0), histogram.max());
    }
}
