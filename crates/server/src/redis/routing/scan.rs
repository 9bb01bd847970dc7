//! The slots and the keys that a scan of a connection goes through.
//!
//! The plain port has all keys, the cluster port those in its [part](super::part) of the slots. If the routing map has changed since
//! the scan began, the scan goes on over all slots: cluster clients then get some keys twice, but miss none that this
//! server would have listed.

use super::{client_map::RoutedClient, part::KeylessCommand};
use crate::{driver::Driver, state::cluster::map_history::Ranges};
use clockwise_commands::{Cursor, ScanGoal};
use clockwise_core::records::slot::Slot;

/// A digest of ranges of slots for the cursor.
fn part_of(ranges: &[(Slot, Slot)]) -> u16 {
    let mix = |hash: u64, slot: &Slot| (hash ^ u64::from(slot.number())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Cursor::part_of(ranges.iter().fold(1, |hash, (first, last)| mix(mix(hash, first).rotate_left(29), last)))
}

/// The slots to go through, with the digest for the cursor.
pub(crate) fn slots_of(
    mut client: RoutedClient<'_>,
    driver: &Driver,
    goal: ScanGoal,
    from: Cursor,
) -> Result<(Ranges, u16), String> {
    let all = || (vec![(Slot::FIRST, Slot::LAST)], from.part);
    if client.map.is_none() || matches!(goal, ScanGoal::List(..)) {
        return Ok(all());
    }
    let begins = from == Cursor::START || goal == ScanGoal::Random;
    let lists = begins && matches!(goal, ScanGoal::Some(..) | ScanGoal::All);
    let command = if lists { KeylessCommand::List } else { KeylessCommand::Other };
    let choices = client.slot_part(driver, command, !matches!(goal, ScanGoal::All | ScanGoal::Random))?;
    let mut choices = choices.into_iter().map(|ranges| (part_of(&ranges), ranges));
    let found = choices.find(|(digest, _)| begins || *digest == from.part);
    Ok(found.map_or_else(all, |(digest, ranges)| (ranges, digest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_part_of_the_slots_has_another_digest() {
        let slot = |number| Slot::new(number).expect("a slot");
        let parts = [vec![], vec![(slot(0), slot(9))], vec![(slot(0), slot(8))], vec![(slot(1), slot(9))]];
        let digests: std::collections::BTreeSet<u16> = parts.iter().map(|part| part_of(part)).collect();
        assert_eq!(digests.len(), parts.len());
    }
}
