//! Hybrid logical time (Kulkarni et al., "Logical Physical Clocks", 2014): 48 bits of wall milliseconds and 16
//! bits of counter in one `u64`, so that comparing is one instruction.

use crate::limits::CLOCK_SKEW_MS;
use core::fmt;

/// The clocks at the moment of an input. `core` never reads a clock itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// Monotonic milliseconds since some fixed point of this process, for deadlines and timeouts.
    pub mono_ms: u64,
    /// The server's effective wall-clock time, in milliseconds since the Unix epoch: see [`crate::time::timekeeper`].
    pub wall_ms: u64,
    /// What the machine's own wall clock shows, right or wrong. Only the timekeepers of other servers use it.
    pub machine_ms: u64,
}

/// The wall-clock time for expiry checks, given the latest time used so far, `latest_ms`. If the clock steps back by at most
/// [`CLOCK_SKEW_MS`], the result stays at `latest_ms` until the clock has caught up, so that no expired value reappears.
pub fn steady_ms(latest_ms: u64, wall_ms: u64) -> u64 {
    match latest_ms.saturating_sub(wall_ms) {
        0..=CLOCK_SKEW_MS => latest_ms.max(wall_ms),
        _ => wall_ms,
    }
}

/// A hybrid logical timestamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Hlc(pub u64);

impl Hlc {
    /// Earlier than every write.
    pub const ZERO: Hlc = Hlc(0);

    /// The first timestamp of a wall-clock millisecond.
    pub fn from_wall_ms(wall_ms: u64) -> Hlc {
        Hlc(wall_ms.min((1 << 48) - 1) << 16)
    }

    /// The wall-clock part, in milliseconds since the Unix epoch.
    pub fn wall_ms(self) -> u64 {
        self.0 >> 16
    }

    /// The next timestamp.
    pub fn next(self) -> Hlc {
        Hlc(self.0.saturating_add(1))
    }
}

/// The timestamps that one server may give to the writes of a slot: a residue class. The owners of a slot have different classes, so two of
/// them never give a key the same timestamp (rule R45).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Residue {
    remainder: u8,
    /// The modulus minus 1. The modulus is a power of two.
    mask: u8,
}

impl Residue {
    /// All timestamps.
    pub const ALL: Residue = Residue { remainder: 0, mask: 0 };

    /// The class of the server at `position` among `owners` servers. Stand-ins have no position, and share one more class.
    #[inline]
    pub(crate) fn of(position: Option<usize>, owners: usize) -> Residue {
        Residue {
            remainder: position.unwrap_or(owners) as u8,
            mask: ((owners + 1).next_power_of_two() - 1) as u8,
        }
    }

    /// The first timestamp of this class that is not below `time`.
    #[inline]
    pub(crate) fn round_up(self, time: Hlc) -> Hlc {
        Hlc(time.0.saturating_add(u64::from(self.remainder.wrapping_sub(time.0 as u8) & self.mask)))
    }
}

impl fmt::Display for Hlc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.wall_ms(), self.0 & 0xffff)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_and_stand_ins_round_to_different_times() {
        for owners in 1..=2 * crate::limits::REPLICAS {
            for time in (0..300).map(Hlc) {
                let positions = (0..owners).map(Some).chain([None]);
                let rounded: alloc::collections::BTreeSet<Hlc> =
                    positions.map(|position| Residue::of(position, owners).round_up(time)).collect();
                assert_eq!(rounded.len(), owners + 1);
                assert!(rounded.iter().all(|it| (time.0..time.0 + 2 * owners as u64).contains(&it.0)));
                assert_eq!(Residue::ALL.round_up(time), time);
            }
        }
    }

    #[test]
    fn time_stands_still_for_a_small_step_back_and_follows_a_large_one() {
        assert_eq!(steady_ms(10_000, 10_001), 10_001);
        assert_eq!(steady_ms(10_000, 10_000 - CLOCK_SKEW_MS), 10_000);
        assert_eq!(steady_ms(10_000, 9_999 - CLOCK_SKEW_MS), 9_999 - CLOCK_SKEW_MS);
    }
}
