//! Damage that lookups, scans and merges meet. A job then reads the whole table once (a *survey*), and the slots of all
//! its damaged blocks are reported. Damage that was reported is not reported again as long as the table exists.
//!
//! Merges leave a damaged table out, because an entry that cannot be read must not be taken for absent. Once all slots of the damaged
//! blocks have been dropped durably, no live data is lost with these blocks. The table is then rewritten without them, or deleted. A broken
//! table, of which nothing can be read, is deleted when all slots of its range have been dropped.

use super::Engine;
use crate::{
    damage::SlotRange,
    drops::Drops,
    engine::job::{Job, Work},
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
        let (shards, shard) = (self.settings.shards, self.shard);
        let own = |range: &&SlotRange| usize::from(range.first.cell()) % shards == shard;
        let own_of = |ranges: &[SlotRange]| ranges.iter().filter(own).copied().collect::<Vec<_>>();
        let found = own_of(ranges);
        self.distrust(&found);
        self.damages.found.extend(found);
        self.damages.lost.extend(own_of(lost));
    }

    /// Marks the sums of damaged slots as unknown, because they include records that can no longer be read.
    fn distrust(&mut self, ranges: &[SlotRange]) {
        for range in ranges {
            let place = self.place(range.first);
            self.cells[place].distrust_all(*range);
        }
    }

    /// Notes that a lookup or a page in this slot has met damage in a table.
    pub(super) fn note_damaged(&mut self, place: usize, owner: u64, slot: Slot) {
        let known = self.damages.known.get(&owner);
        let reported =
            |known: &TableDamage| known.looking || known.ranges.iter().any(|range| range.contains(slot));
        if !known.is_some_and(reported) {
            self.start_survey(place, owner, false);
        }
    }

    /// Notes that a merge, which applied these drops, has met damage in a table.
    pub(super) fn note_unmergeable(&mut self, place: usize, table: &Table, drops: &Drops) {
        // If the table is not mergeable, known damage explains the failure and no survey is needed.
        if self.damages.is_mergeable(table, drops) {
            self.start_survey(place, table.owner(), true);
        }
    }

    fn start_survey(&mut self, place: usize, owner: u64, by_merge: bool) {
        let table = self.cells[place].tables.iter().find(|table| table.owner() == owner);
        // Recovery has already reported all slots of a broken table.
        let Some(table) = table.filter(|table| !table.is_broken()) else { return };
        let known = self.damages.known.entry(owner).or_default();
        (known.looking, known.by_merge) = (true, by_merge);
        self.damages.due.push(Arc::clone(table));
        self.work_due = true;
    }

    pub(super) fn plan_surveys(&mut self, jobs: &mut Vec<Job>) {
        jobs.extend(self.damages.due.drain(..).map(|table| Job::of(self.shard, Work::Survey(table))));
    }

    /// Takes the result of a survey.
    pub(super) fn survey_done(&mut self, owner: u64, damage: &[Damage]) {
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
        let Some(known) = self.damages.known.get_mut(&owner) else { return };
        let new: Vec<SlotRange> =
            ranges.iter().filter(|range| !known.ranges.contains(range)).copied().collect();
        known.looking = false;
        known.given_up |= std::mem::take(&mut known.by_merge) && new.is_empty();
        known.ranges = ranges;
        if known.ranges.is_empty() && !known.given_up {
            // The survey did not see the damage again. The next lookup that meets it starts another survey.
            self.damages.known.remove(&owner);
        }
        self.distrust(&new);
        self.damages.found.extend(new);
    }

    /// How many tables are damaged, as far as is known.
    pub(super) fn damaged_tables(&self) -> u64 {
        let tables = self.cells.iter().flat_map(|cell| &cell.tables);
        tables.filter(|table| self.damages.is_damaged(table)).count() as u64
    }
}
