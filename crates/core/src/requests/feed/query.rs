//! The question for the next changes of a cell. `docs/internals/formats/feed.md` has the bytes.

use super::position::CellPosition;
use crate::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    changes::pages::PageId,
    limits::{FEED_DELAY_MS, KEY_BYTES, MEMBERS},
    local::replica::Context,
    records::key::{self, Database, Namespace, StoredKey},
    records::slot::Slot,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The keys that a reader wants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selection {
    /// `None`: the sharded keyspace.
    pub namespace: Option<Namespace>,
    /// The first and the last slot.
    pub slots: (Slot, Slot),
    /// All their names begin with these bytes.
    pub prefix: Bytes,
}

impl Selection {
    pub(super) fn has_slot(&self, slot: Slot) -> bool {
        (self.slots.0..=self.slots.1).contains(&slot)
    }

    /// A page does not name its key, so all pages are wanted.
    pub(super) fn has_key(&self, slot: Slot, key: &[u8]) -> bool {
        match StoredKey::parse(key) {
            StoredKey::Client(database, name) => {
                database.namespace() == self.namespace && name.starts_with(&self.prefix)
            }
            StoredKey::Internal => {
                PageId::parse(slot, key).is_some() || self.namespace.is_some() && key::is_flush_marker(key)
            }
        }
    }
}

/// Asks for the next page of changes in a cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesQuery {
    /// The first slot of the cell.
    pub cell: Slot,
    pub(super) position: CellPosition,
    pub(super) selection: Selection,
    /// The most rows.
    pub(super) rows: usize,
    /// The last stamp of the pass.
    pub(super) until: Hlc,
    /// The members that are asked. Of a slot's owners, the first one sends the values.
    pub(super) asked: Vec<MemberNumber>,
}

impl ChangesQuery {
    /// `wall_ms`: the present. Cells that are asked with the same time keep equal positions, which makes a short token.
    pub fn new(
        cell: Slot,
        position: CellPosition,
        selection: Selection,
        rows: usize,
        wall_ms: u64,
    ) -> ChangesQuery {
        let until = Hlc::from_wall_ms(wall_ms.saturating_sub(FEED_DELAY_MS));
        ChangesQuery { cell, position, selection, rows, until, asked: Vec::new() }
    }

    /// At the server that the reader has asked: fixes the end of a new pass, and who is asked.
    pub(super) fn address(&mut self, asked: Vec<MemberNumber>, cx: &Context<'_>) {
        // Otherwise late arrivals would wait until the clock has reached the stamps of another reader.
        let own = cx.replica.arrivals.cell(self.cell.cell()).map(|it| it.asked()).unwrap_or_default();
        let until = self.until.max(own).max(self.position.least_until());
        (self.until, self.asked) = (self.position.pass.as_ref().map_or(until, |pass| pass.until), asked);
    }

    /// The wanted slots, ascending.
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        Slot::of_cell(self.cell.cell()).filter(|slot| self.selection.has_slot(*slot))
    }

    /// Whether the members read their tables.
    pub(super) fn is_scan(&self) -> bool {
        self.position.pass.as_ref().is_some_and(|pass| pass.is_scan || pass.is_whole)
    }

    /// The time up to which the reader has all changes.
    pub(super) fn floor(&self) -> Hlc {
        self.position.floor.max(self.position.birth)
    }

    /// The slot and the key after which the page begins.
    pub(super) fn after(&self) -> Option<(Slot, &Bytes)> {
        self.position.pass.as_ref()?.after.as_ref().map(|key| (Slot::of(key), key))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.position.encode(out);
        let Selection { namespace, slots: (first, last), prefix } = &self.selection;
        Database::ZERO.within(*namespace).encode(out);
        put_bytes(out, prefix);
        let slots = [self.cell, *first, *last].map(|slot| slot.number().into());
        let numbers = slots.into_iter().chain([self.rows as u64, self.until.0]);
        let asked = self.asked.iter().map(|member| member.0.into());
        numbers.chain(asked).for_each(|number| put_u64(out, number));
    }

    pub(super) fn decode(bytes: Bytes) -> Result<ChangesQuery, Malformed> {
        let input = &mut Reader::new(bytes);
        let slot = |input: &mut Reader| u16::try_from(input.u64()?).ok().and_then(Slot::new).ok_or(Malformed);
        let position = CellPosition::decode(input)?;
        let (namespace, prefix) = (Database::decode(input)?.namespace(), input.bytes()?);
        let (cell, slots) = (slot(input)?, (slot(input)?, slot(input)?));
        let (rows, until, mut asked) = (input.u32()? as usize, Hlc(input.u64()?), Vec::new());
        while input.remaining() > 0 && asked.len() < 2 * MEMBERS {
            asked.push(MemberNumber(input.u32()?));
        }
        if cell.number() != cell.cell() || prefix.len() > KEY_BYTES || until.0 >> 62 != 0 {
            return Err(Malformed);
        }
        Ok(ChangesQuery {
            cell,
            position,
            selection: Selection { namespace, slots, prefix },
            rows,
            until,
            asked,
        })
    }
}
