//! Reads the next changes of a feed: asks each cell for a page, and reads the keys that a page does not settle.

use super::{
    change::{FeedChange, FeedVersion},
    position::FeedPosition,
    source::{Feed, FeedCluster, FeedError, FeedRequest, get_all},
};
use crate::{
    collection::{PageContent, Root},
    runner::Failure,
};
use alloc::{collections::BTreeMap, format, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    bug::Bug,
    changes::{flush::FlushMarker, pages::PageId},
    knob,
    protocol::request::{Level, Need, Outcome},
    records::key::{Database, StoredKey},
    records::{slot::Slot, version::Record},
    requests::feed::{ChangePage, ChangedKey, ChangesQuery, PageRefusal, PagedPosition, Selection},
};
use clockwise_wire::glob::Pattern;

/// A batch ends when its records have this many bytes, ...
const BATCH_BYTES: Knob = knob!(BATCH_BYTES, 4 << 20, 1..=2_048);
/// ... or this many of its keys must be read one by one.
const BATCH_READS: Knob = knob!(BATCH_READS, 1_024, 1..=8);
/// A cell whose page is empty is asked again, at most this often for one batch.
const ROUNDS: Knob = knob!(ROUNDS, 4, 1..=2);
const START_AGAIN: &str = "Empty the consumer's copy, and read the feed from the start";

/// Some changes, and the position after them.
#[derive(Debug)]
pub struct FeedBatch {
    /// In the order in which they are to be applied.
    pub changes: Vec<FeedChange>,
    /// Where the consumer goes on.
    pub position: FeedPosition,
}

/// One read of a feed.
pub struct FeedRead<'a, C> {
    /// The server that is asked.
    pub cluster: &'a C,
    /// What is read.
    pub feed: &'a Feed,
    /// Whether the user may read a name in a database.
    pub may_read: &'a (dyn Fn(Database, &[u8]) -> bool + Sync),
    /// About how many changes a batch should have at most.
    pub count: usize,
    /// The injected bug.
    pub bug: Bug,
}

/// The part of a page that a batch takes.
struct TakenPage {
    /// Its place among the cells of the position.
    cell: usize,
    keys: Vec<ChangedKey>,
    /// The last key that was taken or passed, if the page has further ones.
    cut: Option<Bytes>,
    position: PagedPosition,
}

/// The key and the root of each generation that a key of the feed has.
type Trees = BTreeMap<(Slot, u64), (Bytes, Root)>;

fn page_of(key: &[u8]) -> Option<(Slot, PageId)> {
    let slot = (StoredKey::parse(key) == StoredKey::Internal).then(|| Slot::of(key))?;
    Some((slot, PageId::parse(slot, key)?))
}

fn needs_read(it: &ChangedKey) -> bool {
    !it.witnesses.is_empty() || it.record.lock().is_some()
}

fn refused(why: PageRefusal) -> FeedError {
    match why {
        PageRefusal::NoMajority => FeedError::Failed(Failure::Refused(
            "TRYAGAIN too few owners of some slots answer. `clockwise status` names them".into(),
        )),
        PageRefusal::Gap => FeedError::Lost(format!(
            "the position is older than the acknowledged one, and deletes since then are forgotten. {START_AGAIN}"
        )),
        PageRefusal::AheadOfClocks => {
            FeedError::Lost(format!("the servers' clocks were set back behind the position. {START_AGAIN}"))
        }
    }
}

impl<C: FeedCluster> FeedRead<'_, C> {
    /// The changes after a position. There may be none although the position has moved.
    pub async fn after(&self, position: FeedPosition) -> Result<FeedBatch, FeedError> {
        let pattern = self.feed.pattern.clone().map(Pattern::new);
        let prefix = pattern.as_ref().map_or_default(|it| it.literals().0);
        let selection = Selection { namespace: self.feed.namespace, slots: position.slots, prefix };
        let is_selected = |key: &[u8]| match StoredKey::parse(key) {
            StoredKey::Client(database, name)
                if database.namespace() == self.feed.namespace
                    && pattern.as_ref().is_none_or(|it| it.matches(name)) =>
            {
                if (self.may_read)(database, name) { Ok(true) } else { Err(FeedError::Forbidden) }
            }
            _ => Ok(false),
        };
        let mut due = Vec::from_iter(0..position.cells.len());
        // The cell that is furthest behind goes first, so that large values in the others do not starve it.
        due.sort_by_key(|cell| position.cells[*cell].reached());
        let mut batch = FeedBatch { changes: Vec::new(), position };
        for _ in 0..ROUNDS.get() {
            let mut pages = self.take_pages(&batch.position, &due, &selection, is_selected).await?;
            let trees = self.trees(&pages, is_selected).await?;
            for page in &mut pages {
                let is_wanted =
                    |(slot, id): (Slot, PageId)| id.number == 0 || trees.contains_key(&(slot, id.generation));
                page.keys.retain(|it| page_of(&it.key).is_none_or(is_wanted));
            }
            self.settle(&mut pages).await?;
            due = pages.iter().map(|page| page.cell).collect();
            pages.into_iter().try_for_each(|page| self.deliver(page, &trees, &mut batch))?;
            due.retain(|cell| batch.position.cells[*cell].is_in_pass());
            if due.is_empty() || !batch.changes.is_empty() {
                break;
            }
        }
        Ok(batch)
    }

    /// Asks cells for their next pages, and keeps the selected keys that fit into a batch.
    async fn take_pages(
        &self,
        position: &FeedPosition,
        cells: &[usize],
        selection: &Selection,
        is_selected: impl Fn(&[u8]) -> Result<bool, FeedError>,
    ) -> Result<Vec<TakenPage>, FeedError> {
        let (wall_ms, rows) = (self.cluster.wall_ms(), self.count.div_ceil(position.cells.len()));
        let query = |cell: &usize| {
            let number = self.feed.namespace.map_or(*cell as u16, |it| Slot::from(it).cell());
            let first = Slot::new(number).expect("a cell has the number of its first slot");
            FeedRequest::Changes(ChangesQuery::new(
                first,
                position.cells[*cell].clone(),
                selection.clone(),
                rows,
                wall_ms,
            ))
        };
        let outcomes = self.cluster.send(cells.iter().map(query).collect()).await;
        let (mut pages, mut bytes, mut reads) = (Vec::new(), 0, 0);
        for (&cell, outcome) in cells.iter().zip(outcomes) {
            let Outcome::Changed(answer) = outcome else { return Err(FeedError::of(&outcome)) };
            let ChangePage { keys, position } = ChangePage::decode(answer.reply).map_err(refused)?;
            let (mut taken, mut passed, mut is_cut) = (Vec::with_capacity(keys.len()), None, false);
            for changed in keys {
                is_cut = bytes >= BATCH_BYTES.get() || reads >= BATCH_READS.get();
                if is_cut {
                    break;
                }
                passed = Some(changed.key.clone());
                if StoredKey::parse(&changed.key) == StoredKey::Internal || is_selected(&changed.key)? {
                    bytes += changed.key.len() + changed.bytes;
                    reads += usize::from(needs_read(&changed));
                    taken.push(changed);
                }
            }
            if !is_cut || passed.is_some() {
                pages.push(TakenPage { cell, keys: taken, cut: passed.filter(|_| is_cut), position });
            }
        }
        Ok(pages)
    }

    /// A page does not name its key. Its header does.
    async fn trees(
        &self,
        pages: &[TakenPage],
        is_selected: impl Fn(&[u8]) -> Result<bool, FeedError>,
    ) -> Result<Trees, FeedError> {
        let paged = pages.iter().flat_map(|page| &page.keys).filter_map(|it| page_of(&it.key));
        let mut names = Vec::from_iter(paged.map(|(slot, page)| (slot, page.generation)));
        names.dedup();
        let headers = names.iter().map(|(slot, generation)| PageId::header(*generation).key(*slot)).collect();
        let mut owned = Vec::new();
        for (name, header) in names.into_iter().zip(get_all(self.cluster, headers, Level::MAJORITY).await) {
            if let Some(owner) = header?.value(0)
                && is_selected(&owner.bytes)?
            {
                owned.push((name, owner.bytes));
            }
        }
        let (keys, mut trees) = (owned.iter().map(|(_, key)| key.clone()).collect(), Trees::new());
        for ((name, key), record) in owned.into_iter().zip(get_all(self.cluster, keys, Level::MAJORITY).await)
        {
            let mut roots = record?.versions.into_iter().filter_map(|version| Root::of(&version.entry()?));
            trees.extend(roots.find(|root| root.generation() == name.1).map(|root| (name, (key, root))));
        }
        Ok(trees)
    }

    /// Reads the keys on which the owners disagree, or that are locked. A strict read leaves its result at a majority (rule R152).
    async fn settle(&self, pages: &mut [TakenPage]) -> Result<(), FeedError> {
        let places = pages.iter().enumerate().flat_map(|(at, page)| {
            page.keys.iter().enumerate().filter(|(_, it)| needs_read(it)).map(move |(row, _)| (at, row))
        });
        let places = Vec::from_iter(places);
        let keys = |places: &[(usize, usize)], pages: &[TakenPage]| {
            Vec::from_iter(places.iter().map(|(at, row)| pages[*at].keys[*row].key.clone()))
        };
        let mut unheard = Vec::new();
        for (&(at, row), record) in
            places.iter().zip(get_all(self.cluster, keys(&places, pages), Level::MAJORITY).await)
        {
            let changed = &mut pages[at].keys[row];
            let listed = core::mem::replace(&mut changed.record, record?);
            unheard.extend(
                (!changed.witnesses.is_empty() && !listed.is_known_to(&changed.record)).then_some((at, row)),
            );
        }
        // An owner outside that majority has a write that may yet spread.
        let all = Level { need: Need::All, strict: true };
        for (&(at, row), record) in
            unheard.iter().zip(get_all(self.cluster, keys(&unheard, pages), all).await)
        {
            let TakenPage { keys, position, .. } = &mut pages[at];
            match record {
                Ok(record) => keys[row].record = record,
                Err(_) => keys[row].witnesses.iter().for_each(|member| position.distrust(*member)),
            }
        }
        Ok(())
    }

    fn deliver(&self, page: TakenPage, trees: &Trees, batch: &mut FeedBatch) -> Result<(), FeedError> {
        let TakenPage { cell, keys, cut, position } = page;
        let (is_at_start, wall_ms) = (batch.position.cells[cell].is_at_start(), self.cluster.wall_ms());
        for (at, ChangedKey { key, record, .. }) in keys.iter().enumerate() {
            let version = FeedVersion::of(record, self.feed.namespace.is_some());
            if StoredKey::parse(key) != StoredKey::Internal {
                // The consumer hides expired values by its own clock, so a wrong clock here loses none.
                let values =
                    Vec::from_iter(record.siblings(0).iter().filter_map(|it| Some((it.entry()?, it.kind))));
                if !record.is_empty() && (!is_at_start || record.plain(wall_ms).is_some()) {
                    batch.changes.push(FeedChange::Key(key.clone(), version, values));
                }
                continue;
            }
            let Some((slot, id)) = page_of(key) else {
                self.deliver_flushes(record, batch)?;
                continue;
            };
            match trees.get(&(slot, id.generation)) {
                None if is_at_start => {}
                None => batch.changes.push(FeedChange::TreeGone(slot, id.generation)),
                // A new header means a new key for the collection, whose old pages the consumer may lack.
                Some((_, root)) if id.number == 0 => {
                    let listed = keys[at + 1..]
                        .iter()
                        .take_while(|it| page_of(&it.key).is_some_and(|it| it.1.generation == id.generation));
                    let is_listed = |it: &&ChangedKey| {
                        it.record.has_value() && it.key != PageId::free_list(id.generation).key(slot)
                    };
                    let is_whole =
                        position.has_all_pages() || listed.filter(is_listed).count() >= root.pages();
                    if !is_whole && !self.bug.is(Bug::FeedIgnoresRenames) {
                        batch.position.cells[cell] = position.before_pages(key);
                        return Ok(());
                    }
                }
                Some((owner, root)) => {
                    let content = record.value(0).map(|page| PageContent::of(root.kind(), &page.bytes));
                    if !matches!((&content, is_at_start), (Some(None), _) | (None, true)) {
                        batch.changes.push(FeedChange::Page(
                            owner.clone(),
                            root.kind(),
                            id,
                            version,
                            content.flatten(),
                        ));
                    }
                }
            }
        }
        batch.position.cells[cell] = match cut {
            Some(key) => position.after(&key),
            None => position.after_all(),
        };
        Ok(())
    }

    /// The marker has the last flush of each database, and is written again until their space has returned.
    fn deliver_flushes(&self, marker: &Record, batch: &mut FeedBatch) -> Result<(), FeedError> {
        let marker = FlushMarker::of(marker).or(Err(FeedError::Failed(Failure::mismatch())))?;
        let FeedPosition { flushed, skips_past, cells, .. } = &mut batch.position;
        let (delivered, birth) = (*flushed, cells[0].birth());
        let own = marker
            .iter()
            .flat_map(FlushMarker::cutoffs)
            .filter(|(it, _)| it.namespace() == self.feed.namespace);
        for (database, cutoff) in own.filter(|_| !self.bug.is(Bug::FeedWithoutFlushes)) {
            // The number of a proposal is a time.
            let (version, is_past) = (FeedVersion::of_dot(cutoff), *skips_past && cutoff.counter < birth.0);
            if version > delivered && !is_past && !cells[0].is_at_start() {
                batch.changes.push(FeedChange::Flush(database, version));
            }
            *flushed = version.max(*flushed);
        }
        Ok(())
    }
}
