//! Finds all blocks of a table that cannot be read. The result determines what a check of the folder reports, and which slots
//! must be repaired from other replicas.

use super::{KeyRef, Place, Table};
use crate::damage::SlotRange;
use clockwise_core::{
    limits::CELLS,
    records::{slot::Slot, storage::LoadError},
};

/// A block that cannot be read, as found by [`Table::damage`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Damage {
    /// Where it begins in the file, in bytes; 0 if the table cannot be read at all.
    pub offset: u64,
    /// The lowest slot that it may hold keys of.
    pub first: Slot,
    /// The highest slot that it may hold keys of.
    pub last: Slot,
    /// Why it cannot be read.
    pub error: LoadError,
}

impl Table {
    /// Reads every block. Returns those that cannot be read, in order.
    pub fn damage(&self) -> Vec<Damage> {
        let SlotRange { first, last } = self.slots();
        let Ok(body) = self.body() else {
            return vec![Damage { offset: 0, first, last, error: LoadError::Damaged }];
        };
        let bad = |place: Place, fence: &[u8], next: Option<&[u8]>, error| {
            let SlotRange { first, last } = self.slots_between(fence, next);
            Damage { offset: place.offset, first, last, error }
        };
        let mut damage = Vec::new();
        let mut number = 0;
        while let Some(place) = body.index.place(number) {
            let fence = &body.index.fence(number);
            number += 1;
            let next = body.index.place(number).map(|_| body.index.fence(number));
            let next = next.as_deref();
            if !place.is_partition() {
                damage.extend(self.read_block(place).err().map(|error| bad(place, fence, next, error)));
                continue;
            }
            match self.read_partition(place) {
                Err(error) => damage.push(bad(place, fence, next, error)),
                Ok(blocks) => {
                    for (at, (fence, place)) in blocks.iter().enumerate() {
                        let next = blocks.get(at + 1).map(|(fence, _)| &fence[..]).or(next);
                        damage.extend(
                            self.read_block(*place).err().map(|error| bad(*place, fence, next, error)),
                        );
                    }
                }
            }
        }
        damage
    }

    /// The stored key before which entries may be lost because a block or partition cannot be read. `None` stands for
    /// the whole table.
    pub(super) fn readable_from(&self, bad: Option<Place>) -> Result<Vec<u8>, LoadError> {
        if let (Some(bad), Ok(body)) = (bad, &self.body) {
            let at = body.index.entry_of(bad);
            if let Some(partition) =
                body.index.place(at).filter(|it| it.is_partition() && !bad.is_partition())
            {
                let mut blocks = self.read_partition(partition)?.into_iter();
                if let Some((fence, _)) = blocks.find(|(_, block)| block.number > bad.number) {
                    return Ok(fence);
                }
            }
            if body.index.place(at + 1).is_some() {
                return Ok(body.index.fence(at + 1).to_vec());
            }
        }
        // The lowest key that is greater than the table's last one.
        Ok([&self.info.last[..], &[0]].concat())
    }

    /// The slots whose keys could be in a block or partition. `fence` is the fence before it, and `next` the one after it.
    pub(super) fn slots_between(&self, fence: &[u8], next: Option<&[u8]>) -> SlotRange {
        let all = self.slots();
        SlotRange {
            first: slot(fence).unwrap_or(all.first),
            last: next.and_then(last_slot_before).unwrap_or(all.last),
        }
    }
}

fn slot(stored: &[u8]) -> Option<Slot> {
    KeyRef::parse(stored).map(|key| key.slot)
}

/// The highest slot of a cell that has keys before a fence.
fn last_slot_before(fence: &[u8]) -> Option<Slot> {
    let key = KeyRef::parse(fence)?;
    // If a fence consists of only a slot, all keys of that slot are after it.
    if key.key.is_empty() { Slot::stored(key.slot.number().checked_sub(CELLS)?) } else { Some(key.slot) }
}
