//! Tells when a hand-over may start: each begins an *epoch* of its connection, and waits for the commands of earlier epochs.

use alloc::collections::BTreeMap;

/// Counts lanes by the epoch of their oldest command. Those of the present epoch are not counted, so other commands pay nothing.
#[derive(Debug, Default)]
pub(crate) struct Epochs {
    present: u64,
    earlier: BTreeMap<u64, usize>,
    earlier_lanes: usize,
}

impl Epochs {
    #[inline(always)]
    pub(crate) fn present(&self) -> u64 {
        self.present
    }

    /// Begins the next epoch while there are so many lanes.
    pub(crate) fn advance(&mut self, lanes: usize) {
        if lanes > self.earlier_lanes {
            self.earlier.insert(self.present, lanes - self.earlier_lanes);
        }
        (self.present, self.earlier_lanes) = (self.present + 1, lanes);
    }

    /// The oldest command of a lane is in a later epoch. A lane that has ended moves to the present one.
    pub(crate) fn move_lane(&mut self, from: u64, to: u64) {
        if from == to {
            return;
        }
        let count = self.earlier.get_mut(&from).expect("the lane is counted");
        *count -= 1;
        if *count == 0 {
            self.earlier.remove(&from);
        }
        match to < self.present {
            true => *self.earlier.entry(to).or_default() += 1,
            false => self.earlier_lanes -= 1,
        }
    }

    /// The epoch of the oldest command, leaving out one lane of the epoch `own`.
    pub(crate) fn oldest(&self, own: Option<u64>) -> u64 {
        let mut others = self.earlier.iter().filter(|(epoch, count)| **count > 1 || Some(**epoch) != own);
        others.next().map_or(self.present, |(epoch, _)| *epoch)
    }
}
