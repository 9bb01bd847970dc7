//! The slots and the keys that a scan of a connection goes through.
//!
//! The plain port has all keys, the cluster port those in its [part](super::routing) of the slots. If the routing map has changed since
//! the scan began, the scan goes on over all slots: cluster clients then get some keys twice, but miss none that this
//! server would have listed.

use super::{connection::Connection, login::KeyRights, routing::KeylessCommand};
use crate::{
    driver::Driver,
    shared::{Port, map_history::Ranges},
};
use clockwise_commands::{Cursor, KeyFilter, ScanGoal};
use clockwise_core::{key::Database, point::Point, slot::Slot};

impl KeyFilter for KeyRights {
    fn allows(&self, name: &[u8], deletes: bool) -> bool {
        if deletes { self.may_write(name) } else { self.may_read(name) }
    }

    fn allows_database(&self, database: Database) -> bool {
        self.may_select(database)
    }
}

/// A digest of ranges of slots for the cursor.
fn part_of(ranges: &[(Slot, Slot)]) -> u16 {
    let mix = |hash: u64, slot: &Slot| (hash ^ u64::from(slot.number())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Cursor::part_of(ranges.iter().fold(1, |hash, (first, last)| mix(mix(hash, first).rotate_left(29), last)))
}

/// Without a source of random numbers the choice is always the same, which is allowed.
pub(super) fn random() -> u64 {
    getrandom::u64().unwrap_or(0)
}

/// Where `RANDOMKEY` begins.
pub(super) fn random_cursor() -> Cursor {
    let slot = Slot::new((random() % u64::from(Slot::LAST.number() + 1)) as u16)
        .expect("it is at most the last slot");
    Cursor { point: Point::first(slot), part: 0 }
}

/// The slots to go through, with the digest for the cursor.
pub(super) fn slots_of(
    client: &mut Connection,
    driver: &Driver,
    goal: ScanGoal,
    from: Cursor,
) -> Result<(Ranges, u16), String> {
    let all = || (vec![(Slot::FIRST, Slot::LAST)], from.part);
    if client.port == Port::Plain || matches!(goal, ScanGoal::List(_)) {
        return Ok(all());
    }
    let begins = from == Cursor::START || goal == ScanGoal::Random;
    let lists = begins && matches!(goal, ScanGoal::Some(..) | ScanGoal::All);
    let part = client.slot_part(driver, if lists { KeylessCommand::List } else { KeylessCommand::Other })?;
    let choices = part.covering.into_iter().chain([part.own]);
    let mut choices = choices.map(|ranges| (part_of(&ranges), ranges));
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
