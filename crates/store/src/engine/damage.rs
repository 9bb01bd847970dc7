//! Damage that lookups, scans and merges meet. A job then reads the whole table once (a *survey*), and the slots of all
//! its damaged blocks are reported. Damage that was reported is not reported again as long as the table exists.
//!
//! Merges leave a damaged table out, because an entry that cannot be read must not be taken for absent. Once all slots of the damaged
//! blocks have been dropped durably, no live data is lost with these blocks. The table is then rewritten without them, or deleted. A broken
//! table, of which nothing can be read, is deleted when all slots of its range have been dropped.

use super::{Engine, cell::Cell};
use crate::{
    damage::SlotRange,
    drops::Drops,
    engine::job::Work,
    table::{Damage, Table},
};
use clockwise_core::records::{slot::Slot, storage::LoadError};
use std::{collections::BTreeMap, sync::Arc};

/// What an engine knows about damage.
#[derive(Default)]
pub(super) struct Damages {
    /// What is known of damaged tables, by [`Table::owner`].
    known: BTreeMap<u64, TableDamage>,
    /// Tables that need a survey.
    due: Vec<Arc<Table>>,
    /// Damaged slots that [`Engine::take_damaged`] has not returned yet.
    found: Vec<SlotRange>,
    /// Slots that may lack changes from a damaged part of the log, until [`Engine::take_lost`] returns them.
    lost: Vec<SlotRange>,
}

/// What is known of a table in which damage was met.
#[derive(Default)]
struct TableDamage {
    /// The slots of its damaged blocks, as of the last survey.
    ranges: Vec<SlotRange>,
    /// A survey is due or under way.
    looking: bool,
    /// The survey was started because a merge failed.
    by_merge: bool,
    /// A merge failed, and the survey found no new damage. So another merge would fail again.
    given_up: bool,
}

impl Damages {
    /// Forgets the damage of a table that has been replaced.
    pub(super) fn forget(&mut self, owner: u64) {
        self.known.remove(&owner);
    }

    /// Whether no damage is known, apart from broken tables.
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Whether a table is known to be damaged: it is broken, has damaged blocks, or makes merges fail.
    pub(super) fn is_damaged(&self, table: &Table) -> bool {
        let damaged = |known: &TableDamage| known.given_up || !known.ranges.is_empty();
        table.is_broken() || self.known.get(&table.owner()).is_some_and(damaged)
    }

    /// The slots whose drops matter for a table: those with keys there, and all that an unreadable part spans. Such a part is skipped only if
    /// all of its slots are dropped, also those without keys.
    pub(super) fn slots_of<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = Slot> + 'a {
        let with_keys = table.properties().into_iter().flat_map(|it| it.slots().map(|count| count.slot));
        let blocks =
            self.known.get(&table.owner()).into_iter().flat_map(|known| known.ranges.iter().copied());
        let unreadable = blocks.chain(table.properties().is_none().then(|| table.slots()));
        with_keys.chain(unreadable.flat_map(|range| range.slots()))
    }

    /// Whether a merge that applies these drops can read all that it needs of a table, judging by the known damage.
    pub(super) fn is_mergeable(&self, table: &Table, drops: &Drops) -> bool {
        let newest = table.info().newest;
        let sound = |known: &TableDamage| {
            let dropped = |range: &SlotRange| drops.hide_all(*range, newest);
            !known.looking && !known.given_up && known.ranges.iter().all(dropped)
        };
        !table.is_broken() && self.known.get(&table.owner()).is_none_or(sound)
    }

    /// Notes that a lookup or a page in this slot has met damage in a table.
    pub(super) fn note(&mut self, cell: &Cell, owner: u64, slot: Slot) {
        let known = self.known.get(&owner);
        let reported =
            |known: &TableDamage| known.looking || known.ranges.iter().any(|range| range.contains(slot));
        if !known.is_some_and(reported) {
            self.start_survey(cell, owner, false);
        }
    }

    /// Notes that a merge, which applied these drops, has met damage in a table.
    pub(super) fn note_unmergeable(&mut self, cell: &Cell, table: &Table, drops: &Drops) {
        // If the table is not mergeable, known damage explains the failure and no survey is needed.
        if self.is_mergeable(table, drops) {
            self.start_survey(cell, table.owner(), true);
        }
    }

    fn start_survey(&mut self, cell: &Cell, owner: u64, by_merge: bool) {
        let table = cell.tables.iter().find(|table| table.owner() == owner);
        // Recovery has already reported all slots of a broken table.
        let Some(table) = table.filter(|table| !table.is_broken()) else { return };
        let known = self.known.entry(owner).or_default();
        (known.looking, known.by_merge) = (true, by_merge);
        self.due.push(Arc::clone(table));
    }

    /// Takes the result of a survey.
    pub(super) fn survey_done(&mut self, owner: u64, damage: &[Damage], cells: &mut [Cell]) {
        // If the disk failed to read a block, the block may still be undamaged.
        let damaged = damage.iter().filter(|block| block.error == LoadError::Damaged);
        let mut ranges: Vec<SlotRange> = Vec::new();
        for range in damaged.map(|block| SlotRange { first: block.first, last: block.last }) {
            match ranges.last_mut().filter(|last| range.first <= last.last) {
                Some(last) => last.last = last.last.max(range.last),
                None => ranges.push(range),
            }
        }
        // The table may have been replaced meanwhile.
        let Some(known) = self.known.get_mut(&owner) else { return };
        let new: Vec<SlotRange> =
            ranges.iter().filter(|range| !known.ranges.contains(range)).copied().collect();
        known.looking = false;
        known.given_up |= std::mem::take(&mut known.by_merge) && new.is_empty();
        known.ranges = ranges;
        if known.ranges.is_empty() && !known.given_up {
            // The survey did not see the damage again. The next lookup that meets it starts another survey.
            self.known.remove(&owner);
        }
        self.report(new.into_iter(), cells);
    }

    pub(super) fn needs_surveys(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn take_surveys(&mut self) -> impl Iterator<Item = Work> {
        self.due.drain(..).map(Work::Survey)
    }

    /// Reports those of the damaged slots that are in these cells. Their sums become unknown, because they include records that can no
    /// longer be read.
    fn report(&mut self, ranges: impl Iterator<Item = SlotRange>, cells: &mut [Cell]) {
        for range in ranges {
            if let Some(cell) = cells.iter_mut().find(|cell| cell.number == range.first.cell()) {
                cell.distrust_all(range);
                self.found.push(range);
            }
        }
    }
}

impl Engine {
    /// Returns slots that damage may affect and that no earlier call has returned: first what recovery found, later
    /// what lookups, scans and merges met. These slots must be repaired from other replicas.
    pub fn take_damaged(&mut self, ranges: &mut Vec<SlotRange>) {
        ranges.append(&mut self.damages.found);
    }

    /// Returns slots that may lack changes, because recovery could not read a part of the log. Lookups do not notice
    /// missing changes, although they notice a damaged table. [`Engine::take_damaged`] returns these slots too.
    pub fn take_lost(&mut self, ranges: &mut Vec<SlotRange>) {
        ranges.append(&mut self.damages.lost);
    }

    /// Takes over the damage that recovery has found in this engine's cells. `lost` is the part that was found in the
    /// log.
    pub(crate) fn begin_damaged(&mut self, ranges: &[SlotRange], lost: &[SlotRange]) {
        self.damages.report(ranges.iter().copied(), &mut self.cells);
        let is_own = |range: &&SlotRange| self.places[usize::from(range.first.cell())].is_some();
        self.damages.lost.extend(lost.iter().filter(is_own));
    }
}
