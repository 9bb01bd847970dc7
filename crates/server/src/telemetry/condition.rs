//! What keeps a running server from serving as an owner. It fits into one number, which gossip carries:
//! `docs/internals/formats/peer.md` has the bits.

use clockwise_core::records::slot::Slot;

/// What a server reports about its ability to serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Condition {
    /// It has just started or returned: it takes no writes yet, or may lack those that it has missed.
    pub(crate) starting: bool,
    /// One of the server's shards is stalled.
    pub(crate) stalled: bool,
    pub(crate) disk_full: bool,
    /// Eviction frees less space than the writes take.
    pub(crate) evicts_too_slowly: bool,
    pub(crate) incomplete: Incomplete,
}

/// The slots that a server owns and cannot answer reads from. Only their cells and their range are kept, so
/// [`Incomplete::may_hold`] errs on the safe side.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Incomplete {
    pub(crate) count: u16,
    /// A bit for each cell.
    cells: u16,
    first: u16,
    last: u16,
}

impl Incomplete {
    pub(crate) fn of(slots: impl Iterator<Item = Slot>) -> Incomplete {
        let one = |slot: Slot| Incomplete {
            count: 1,
            cells: 1 << slot.cell(),
            first: slot.number(),
            last: slot.number(),
        };
        slots.map(one).fold(Incomplete::default(), Incomplete::and)
    }

    /// The union of two disjoint sets of slots.
    pub(super) fn and(self, other: Incomplete) -> Incomplete {
        match (self.count, other.count) {
            (0, _) => other,
            (_, 0) => self,
            _ => Incomplete {
                count: self.count + other.count,
                cells: self.cells | other.cells,
                first: self.first.min(other.first),
                last: self.last.max(other.last),
            },
        }
    }

    pub(crate) fn may_hold(self, slot: Slot) -> bool {
        self.cells & (1 << slot.cell()) != 0 && (self.first..=self.last).contains(&slot.number())
    }
}

impl Condition {
    /// The encoded form while a server does not know its condition yet.
    pub(crate) const UNKNOWN: u64 = 0;

    pub(crate) fn encode(self) -> u64 {
        let Incomplete { count, cells, first, last } = self.incomplete;
        1 | u64::from(self.starting) << 1
            | u64::from(self.stalled) << 2
            | u64::from(self.disk_full) << 3
            | u64::from(count) << 4
            | u64::from(cells) << 19
            | u64::from(first) << 35
            | u64::from(last) << 49
            | u64::from(self.evicts_too_slowly) << 63
    }

    /// `None` for [`Condition::UNKNOWN`].
    pub(crate) fn decode(number: u64) -> Option<Condition> {
        let bits = |from: u32, count: u32| (number >> from & ((1 << count) - 1)) as u16;
        (bits(0, 1) == 1).then(|| Condition {
            starting: bits(1, 1) == 1,
            stalled: bits(2, 1) == 1,
            disk_full: bits(3, 1) == 1,
            evicts_too_slowly: bits(63, 1) == 1,
            incomplete: Incomplete {
                count: bits(4, 15),
                cells: bits(19, 16),
                first: bits(35, 14),
                last: bits(49, 14),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(numbers: &[u16]) -> Incomplete {
        Incomplete::of(numbers.iter().map(|&number| Slot::new(number).unwrap()))
    }

    #[test]
    fn the_bits_are_as_documented() {
        let all = Incomplete::of(Slot::all());
        for (condition, number) in [
            (Condition::default(), 1),
            (Condition { evicts_too_slowly: true, ..Condition::default() }, 1 << 63 | 1),
            (Condition { starting: true, disk_full: true, ..Condition::default() }, 0b1011),
            (Condition { incomplete: slots(&[1, 3]), ..Condition::default() }, 0x0006_0008_0050_0021),
            (Condition { stalled: true, incomplete: all, ..Condition::default() }, 0x7ffe_0007_fffc_0005),
        ] {
            assert_eq!((condition.encode(), Condition::decode(number)), (number, Some(condition)));
        }
        assert_eq!(Condition::decode(Condition::UNKNOWN), None);
    }

    #[test]
    fn no_incomplete_slot_is_taken_for_complete() {
        let held = |it: Incomplete| -> Vec<u16> {
            Slot::all().filter(|&slot| it.may_hold(slot)).map(Slot::number).collect()
        };
        assert_eq!(held(slots(&[])), [0; 0]);
        assert_eq!(held(slots(&[16_383])), [16_383]);
        assert_eq!(held(slots(&[35]).and(slots(&[])).and(slots(&[3]))), [3, 19, 35]);
    }
}
