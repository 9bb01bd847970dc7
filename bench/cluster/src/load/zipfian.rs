//! The scrambled Zipfian distribution of YCSB.
//!
//! Ranks are drawn from ten billion items with the method of Gray and others ("Quickly generating billion-record
//! synthetic databases"). A hash spreads the ranks over the keys, so popular keys are not neighbours.

/// The number of ranks, whatever the number of keys is.
const RANKS: f64 = 1e10;
/// Rank `r`, counted from 1, has the weight `r^-SKEW`.
const SKEW: f64 = 0.99;
/// So many weights are added one by one. An integral stands for the others.
const ADDED_WEIGHTS: u32 = 1000;

/// The constants of the distribution.
pub struct Zipfian {
    all_weights: f64,
    first_two_weights: f64,
    slope: f64,
}

impl Zipfian {
    /// Computes the constants.
    pub fn new() -> Self {
        let added: f64 = (1..=ADDED_WEIGHTS).map(|rank| f64::from(rank).powf(-SKEW)).sum();
        let integral = |rank: f64| (rank + 0.5).powf(1.0 - SKEW) / (1.0 - SKEW);
        let all_weights = added + integral(RANKS) - integral(f64::from(ADDED_WEIGHTS));
        let first_two_weights = 1.0 + 2f64.powf(-SKEW);
        let slope = (1.0 - (2.0 / RANKS).powf(1.0 - SKEW)) / (1.0 - first_two_weights / all_weights);
        Self { all_weights, first_two_weights, slope }
    }

    /// The key below `keys` for a number that is uniform between 0 and 1.
    pub fn key(&self, uniform: f64, keys: u64) -> u64 {
        (fnv1a(&self.rank(uniform).to_le_bytes()) as i64).unsigned_abs() % keys
    }

    /// The rank, counted from 0.
    fn rank(&self, uniform: f64) -> u64 {
        match uniform * self.all_weights {
            weight if weight < 1.0 => 0,
            weight if weight < self.first_two_weights => 1,
            _ => (RANKS * (1.0 - self.slope * (1.0 - uniform)).powf(1.0 / (1.0 - SKEW))) as u64,
        }
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::{SKEW, Zipfian, fnv1a};

    /// Evenly spaced numbers give the shares of the distribution without the noise of a sample.
    fn uniform(count: u32) -> impl Iterator<Item = f64> {
        (0..count).map(move |step| (f64::from(step) + 0.5) / f64::from(count))
    }

    #[test]
    fn constants_and_hash_are_those_of_ycsb() {
        assert!((Zipfian::new().all_weights - 26.469_028).abs() < 1e-5);
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
        // YCSB calls its first two records user6284781860667377211 and user8517097267634966620.
        let zipfian = Zipfian::new();
        assert_eq!(zipfian.key(0.0, u64::MAX), 6_284_781_860_667_377_211);
        assert_eq!(zipfian.key(0.05, u64::MAX), 8_517_097_267_634_966_620);
    }

    #[test]
    fn ranks_have_the_shares_of_their_weights() {
        let zipfian = Zipfian::new();
        let ranks: Vec<u64> = uniform(20_000).map(|number| zipfian.rank(number)).collect();
        for first in [1, 2, 100, 100_000] {
            let share = ranks.iter().filter(|&&rank| rank < first).count() as f64 / 20_000.0;
            let weights: f64 = (1..=first).map(|rank| (rank as f64).powf(-SKEW)).sum();
            assert!((share - weights / zipfian.all_weights).abs() < 0.015, "the first {first} have {share}");
        }
        assert!(ranks.is_sorted() && (9_000_000_000..10_000_000_000).contains(&ranks[19_999]));
    }

    #[test]
    fn popular_keys_are_spread_and_all_keys_occur() {
        let (zipfian, mut counts) = (Zipfian::new(), [0; 500]);
        uniform(20_000).for_each(|number| counts[zipfian.key(number, 500) as usize] += 1);
        assert!(counts.iter().all(|&count| count > 0));
        assert!((750..850).contains(&counts[211]) && (380..480).contains(&counts[120]), "{counts:?}");
    }
}
