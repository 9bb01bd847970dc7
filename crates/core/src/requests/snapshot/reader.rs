//! Reads a snapshot in the client: joins the records of a majority, and the open proposals that Paxos would adopt.
//!
//! With the proposals of all pins, every majority has the same decided writes. So another owner can replace one that fails, even in the
//! middle of a slot.

use super::{
    changes::CellChanges,
    query::{LIST_LENGTH, Position, SnapshotQuestion, SnapshotSources, open},
};
use crate::{
    base::ids::{Dot, MemberNumber},
    base::small_map::SmallMap,
    base::varint::{Malformed, Reader},
    changes::flush::FlushMarker,
    limits::{CELLS, SNAPSHOT_PAGE_BYTES},
    records::key::{self, TransactionKey},
    records::slot::Slot,
    records::version::{Record, Write},
    requests::feed::{CellPosition, MomentReport},
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use core::ops::Bound;

/// Asks any server about one snapshot.
pub trait SnapshotRelay {
    /// Waits for the answer. It is empty if the member has refused or failed.
    fn ask(&mut self, question: SnapshotQuestion) -> Bytes;

    /// This question will follow, so the member may read meanwhile. No result depends on that.
    fn expect(&mut self, _question: SnapshotQuestion) {}

    /// The expected questions will not follow after all.
    fn forget_expected(&mut self) {}
}

/// Too few owners of this slot have the snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoMajority(pub Slot);

/// The record of a key in a snapshot.
#[derive(Clone, Default, Debug)]
pub struct JoinedRecord {
    /// The record.
    pub record: Record,
    /// About how many bytes its values lack. Unless this is 0, only [`SnapshotReader::get`] has the values.
    pub omitted_bytes: u64,
}

impl JoinedRecord {
    fn join(&mut self, mut other: JoinedRecord) {
        // A version that both have keeps the value of the first.
        if self.record.is_empty() || other.omitted_bytes < self.omitted_bytes {
            core::mem::swap(self, &mut other);
        }
        if other.record.is_empty() {
            return;
        }
        if other.record.versions.iter().any(|version| !self.record.seen.contains(version.dot)) {
            self.omitted_bytes = self.omitted_bytes.saturating_add(other.omitted_bytes);
        }
        self.record.join(&other.record);
    }
}

/// Why an attempt has ended.
enum Interruption {
    MemberFailed(MemberNumber),
    Lost(NoMajority),
}

/// The dot and the first key of a proposal. Proposals for different keys may have the same dot.
type ProposalName = (Dot, Bytes);

/// One key of a proposal that a member holds.
enum ProposedKey {
    /// There is no write if the key is only read.
    Open { name: ProposalName, write: Option<Write> },
    /// The write of a predecessor in a chain.
    Decided(Write),
}

/// How much of a record is fetched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RecordPart {
    /// Without long values.
    Head,
    Whole,
}

/// How far one member's slots are listed.
struct MemberListing {
    member: MemberNumber,
    part: RecordPart,
    /// Only later records are listed.
    since: Hlc,
    /// Empty after the last page.
    slots: Vec<Slot>,
    /// Each with its omitted bytes, and encoded.
    records: VecDeque<(Position, (u64, Bytes))>,
}

impl MemberListing {
    /// The question for the page after a position.
    fn question(&self, after: Option<&Position>) -> SnapshotQuestion {
        let question = match self.part {
            RecordPart::Head => SnapshotQuestion::List,
            RecordPart::Whole => SnapshotQuestion::ListValues,
        };
        let slots = self.slots.iter().copied().filter(|slot| after.is_none_or(|it| *slot >= it.slot));
        question(self.member, slots.collect(), after.cloned(), self.since)
    }
}

/// Reads slots of one cell.
pub struct SnapshotReader<R> {
    relay: R,
    sources: SnapshotSources,
    /// The sources whose proposals are known, including those that have failed since.
    all_sources: Option<SnapshotSources>,
    /// Ascending.
    slots: Vec<Slot>,
    /// The last key that was listed.
    after: Option<Position>,
    /// Empty until the slots are assigned to members.
    listings: Vec<MemberListing>,
    /// What the first owner of each slot lists. The others list heads.
    first_lists: RecordPart,
    /// Whether the records of all sources are joined, and not only those of a majority.
    joins_all: bool,
    /// The writes of the adopted proposals, and those of their keys that are to be listed.
    adopted: BTreeMap<Bytes, Vec<Write>>,
    adopted_keys: BTreeSet<Position>,
    /// For each slot of the cell, the time after which its records are listed. `None`: none is. Empty: all are.
    since: Vec<Option<Hlc>>,
    /// The flush marker of the last slot in which a key of a namespace was listed.
    flushes: Option<(Slot, Option<FlushMarker>)>,
}

impl<R: SnapshotRelay> SnapshotReader<R> {
    /// Prepares to list these ascending slots, after a position in the first one.
    pub fn new(
        relay: R,
        sources: SnapshotSources,
        slots: Vec<Slot>,
        after: Option<Position>,
    ) -> Result<SnapshotReader<R>, NoMajority> {
        let (all_sources, listings, adopted, adopted_keys) = Default::default();
        let mut reader = SnapshotReader {
            relay,
            sources,
            all_sources,
            slots,
            after,
            listings,
            first_lists: RecordPart::Head,
            joins_all: false,
            adopted,
            adopted_keys,
            since: Vec::new(),
            flushes: None,
        };
        reader.adopted = reader.with_failover(Self::adopt)?;
        reader.adopted_keys = reader.adopted.keys().filter_map(Position::of).collect();
        reader.all_sources = Some(reader.sources.clone());
        Ok(reader)
    }

    /// Also finds a write that only one owner has, because the stand-in that acknowledged it too is down. Call it before reading.
    pub fn join_all_owners(&mut self) {
        self.joins_all = true;
    }

    /// The position of this snapshot, if `earlier` was given to [`SnapshotQuestion::Hold`], and what has changed since.
    pub fn changes(&mut self, earlier: &CellPosition) -> Result<CellChanges, NoMajority> {
        let cell = self.slots[0].cell();
        let reports = self.with_failover(|reader| {
            let mut reports = Vec::new();
            for member in reader.sources.members() {
                reader.rows(SnapshotQuestion::Arrivals(member), |_, _, report| {
                    MomentReport::decode(member, cell, &mut Reader::new(report)).map(|it| reports.push(it))
                })?;
            }
            reader.slots.iter().try_for_each(|slot| reader.majority(*slot).map(drop))?;
            Ok(reports)
        })?;
        Ok(CellChanges::of(earlier, reports, &mut self.sources))
    }

    /// From now on only the records after these times are listed, and these stored keys. Call it before reading.
    pub fn list_only(&mut self, since: Vec<Option<Hlc>>, keys: &BTreeSet<Bytes>) {
        let named =
            keys.iter().filter_map(Position::of).filter(|it| self.slots.binary_search(&it.slot).is_ok());
        self.adopted_keys.extend(named);
        (self.since, self.joins_all) = (since, true);
    }

    /// Whether all keys of the slot are listed.
    pub fn lists_all(&self, slot: Slot) -> bool {
        self.since_of(slot) == Some(Hlc::ZERO)
    }

    fn since_of(&self, slot: Slot) -> Option<Hlc> {
        self.since.get(usize::from(slot.number() / CELLS)).copied().unwrap_or(Some(Hlc::ZERO))
    }

    /// The stored keys with a write that was proposed, and that the cluster may yet drop.
    pub fn adopted(&self) -> &BTreeMap<Bytes, Vec<Write>> {
        &self.adopted
    }

    /// The last flush of the namespace in a slot.
    pub fn last_flush(&mut self, slot: Slot) -> Result<Option<Dot>, NoMajority> {
        Ok(self.marker(slot)?.and_then(FlushMarker::last_cutoff))
    }

    /// The time of the snapshot.
    pub fn wall_ms(&self) -> u64 {
        self.sources.wall_ms
    }

    /// Whether further keys should come with their values. That is one sequential read, where [`Self::get`] needs two lookups for each key.
    pub fn list_values(&mut self, is_wanted: bool) {
        let part = if is_wanted { RecordPart::Whole } else { RecordPart::Head };
        if core::mem::replace(&mut self.first_lists, part) != part {
            self.listings.clear();
        }
    }

    /// The next key of a client. It may be deleted or have expired.
    pub fn next_key(&mut self) -> Result<Option<(Position, JoinedRecord)>, NoMajority> {
        let Some((first, mut joined)) = self.with_failover(Self::join_next)? else { return Ok(None) };
        self.after = Some(first.clone());
        if first.database.namespace().is_some() && self.is_flushed(&first.key(), &joined.record)? {
            joined = JoinedRecord::default();
        }
        Ok(Some((first, joined)))
    }

    /// Whether a flush has deleted the record of a stored key.
    pub fn is_flushed(&mut self, key: &[u8], record: &Record) -> Result<bool, NoMajority> {
        Ok(key::is_namespaced(key) && self.marker(Slot::of(key))?.is_some_and(|it| it.deletes(key, record)))
    }

    fn join_next(&mut self) -> Result<Option<(Position, JoinedRecord)>, Interruption> {
        self.fill_listings()?;
        let later = (self.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let adopted = self.adopted_keys.range::<Position, _>(later).next();
        let heads = self.listings.iter().filter_map(|listing| Some(&listing.records.front()?.0));
        let Some(first) = heads.chain(adopted).min().cloned() else { return Ok(None) };
        let (mut joined, mut last) = (JoinedRecord::default(), None);
        let mut unlisted = if self.lists_all(first.slot) { 0 } else { self.majority(first.slot)?.len() };
        for MemberListing { member, records, .. } in &mut self.listings {
            let Some((_, listed)) = records.pop_front_if(|(position, _)| *position == first) else {
                continue;
            };
            unlisted = unlisted.saturating_sub(usize::from(!listed.1.is_empty()));
            // Most owners have the same bytes, which need no second decoding.
            if last.as_ref() != Some(&listed) {
                let record =
                    Record::decode(listed.1.clone()).map_err(|_| Interruption::MemberFailed(*member))?;
                joined.join(JoinedRecord { record, omitted_bytes: listed.0 });
                last = Some(listed);
            }
        }
        // An owner's older record may have a sibling, or be the only one.
        joined.omitted_bytes = joined.omitted_bytes.max((unlisted > 0).into());
        if let Some(writes) = adopted.filter(|it| **it == first).and_then(|it| self.adopted.get(&it.key())) {
            writes.iter().for_each(|write| joined.record.join_write(write));
        }
        Ok(Some((first, joined)))
    }

    fn marker(&mut self, slot: Slot) -> Result<Option<&FlushMarker>, NoMajority> {
        if self.flushes.as_ref().is_none_or(|(known, _)| *known != slot) {
            let record = self.get(&[key::flush_marker(slot.number())])?.remove(0).unwrap_or_default();
            self.flushes = Some((slot, FlushMarker::of(&record).map_err(|_| NoMajority(slot))?));
        }
        Ok(self.flushes.as_ref().and_then(|(_, marker)| marker.as_ref()))
    }

    /// The whole records of stored keys. `None`: the answer had no room for the record. Within a slot, those are the last keys, and
    /// the very first key always has its record.
    pub fn get(&mut self, keys: &[Bytes]) -> Result<Vec<Option<Record>>, NoMajority> {
        self.with_failover(|reader| {
            let (mut records, mut read) = (vec![JoinedRecord::default(); keys.len()], Vec::new());
            for (member, asked) in reader.assign(keys, 0..keys.len(), |owners| &owners[..1])? {
                let count = reader.fetch(member, keys, &asked, RecordPart::Whole, &mut records)?;
                read.extend_from_slice(&asked[..count]);
            }
            let others = reader.assign(keys, read.iter().copied(), |owners| &owners[1..])?;
            reader.fetch_all(others, keys, RecordPart::Head, &mut records)?;
            // The first owner lacks a value of these keys.
            let lagging: Vec<usize> =
                read.iter().copied().filter(|at| records[*at].omitted_bytes > 0).collect();
            lagging.iter().for_each(|at| records[*at] = JoinedRecord::default());
            let mut bytes = 0;
            for at in lagging {
                if bytes > SNAPSHOT_PAGE_BYTES.get() && at > 0 {
                    read.retain(|other| *other < at);
                    continue;
                }
                reader.fetch_all(
                    reader.assign(keys, at..=at, |owners| owners)?,
                    keys,
                    RecordPart::Whole,
                    &mut records,
                )?;
                bytes += records[at]
                    .record
                    .versions
                    .iter()
                    .filter_map(|it| Some(it.entry()?.bytes.len()))
                    .sum::<usize>();
            }
            let mut found = vec![None; keys.len()];
            for at in read {
                let record = found[at].insert(core::mem::take(&mut records[at].record));
                reader
                    .adopted
                    .get(&keys[at])
                    .into_iter()
                    .flatten()
                    .for_each(|write| record.join_write(write));
            }
            Ok(found)
        })
    }

    /// The keys of the records of transactions that may have a value, and of the intents that older releases have left.
    pub fn transaction_keys(&mut self) -> Result<BTreeSet<Bytes>, NoMajority> {
        self.with_failover(|reader| {
            let mut members = BTreeSet::<MemberNumber>::new();
            for slot in &reader.slots {
                members.extend(reader.majority(*slot)?);
            }
            let mut keys = BTreeSet::from_iter(
                reader.adopted.keys().filter(|key| TransactionKey::needs_finishing(key)).cloned(),
            );
            for member in members {
                let mut count = 0;
                while reader.rows(SnapshotQuestion::Transactions(member, count), |key, _, _| {
                    count += 1;
                    keys.insert(key);
                    Ok(())
                })? {}
            }
            Ok(keys)
        })
    }

    fn with_failover<T>(
        &mut self,
        attempt: impl Fn(&mut Self) -> Result<T, Interruption>,
    ) -> Result<T, NoMajority> {
        let mut has_retried = false;
        loop {
            match attempt(self) {
                Ok(result) => return Ok(result),
                Err(Interruption::Lost(lost)) if has_retried => return Err(lost),
                // A member that has failed long ago may answer again.
                Err(Interruption::Lost(lost)) => {
                    self.sources = self.all_sources.clone().ok_or(lost)?;
                    has_retried = true;
                }
                Err(Interruption::MemberFailed(member)) => {
                    self.sources.slots.iter_mut().for_each(|(_, owners)| owners.retain(|it| *it != member));
                    self.listings.clear();
                }
            }
        }
    }

    fn majority(&self, slot: Slot) -> Result<&[MemberNumber], Interruption> {
        let (majority, owners) = &self.sources.slots[usize::from(slot.number() / CELLS)];
        let joined = if self.joins_all { owners.len().max(*majority) } else { *majority };
        owners.get(..joined).ok_or(Interruption::Lost(NoMajority(slot)))
    }

    /// Settles the open proposals as rule R53 does: one is adopted whole, unless a key has a higher proposal or a later decision.
    fn adopt(&mut self) -> Result<BTreeMap<Bytes, Vec<Write>>, Interruption> {
        let (mut highest, mut superseded) = (BTreeMap::<Bytes, (ProposalName, _)>::new(), BTreeSet::new());
        let mut adopted = BTreeMap::<Bytes, Vec<Write>>::new();
        for member in self.sources.members() {
            for (key, proposed) in self.proposals(member)? {
                let slot = Slot::of(&key);
                let (_, owners) = &self.sources.slots[usize::from(slot.number() / CELLS)];
                if !owners.contains(&member) || self.slots.binary_search(&slot).is_err() {
                    continue;
                }
                let mut proposed = match proposed {
                    ProposedKey::Open { name, write } => (name, write),
                    ProposedKey::Decided(write) => {
                        adopted.entry(key).or_default().push(write);
                        continue;
                    }
                };
                let known = highest.entry(key).or_insert_with(|| proposed.clone());
                if proposed.0 > known.0 {
                    core::mem::swap(known, &mut proposed);
                }
                if proposed.0 < known.0 {
                    superseded.insert(proposed.0);
                }
            }
        }
        let keys: Vec<Bytes> = highest.keys().cloned().collect();
        for keys in keys.chunks(LIST_LENGTH) {
            let mut records = vec![JoinedRecord::default(); keys.len()];
            self.fetch_all(
                self.assign(keys, 0..keys.len(), |owners| owners)?,
                keys,
                RecordPart::Head,
                &mut records,
            )?;
            let names = keys.iter().map(|key| &highest[key].0).zip(records);
            superseded.extend(
                names.filter(|(name, it)| it.record.last_decided() > Some(name.0)).map(|it| it.0.clone()),
            );
        }
        highest.retain(|_, (name, _)| !superseded.contains(name));
        for write in highest.into_values().filter_map(|(_, write)| write) {
            adopted.entry(write.key.clone()).or_default().push(write);
        }
        Ok(adopted)
    }

    fn proposals(&mut self, member: MemberNumber) -> Result<Vec<(Bytes, ProposedKey)>, Interruption> {
        let mut keys: Vec<(Bytes, ProposedKey)> = Vec::new();
        while self.rows(SnapshotQuestion::Proposals(member, keys.len() as u64), |key, number, write| {
            let write = (!write.is_empty()).then(|| Write::decode(&mut Reader::new(write))).transpose()?;
            let name = match (number, keys.last()) {
                (0, _) => (write.as_ref().ok_or(Malformed)?.dot, key.clone()),
                (_, Some((_, ProposedKey::Open { name, .. }))) => name.clone(),
                _ => return Err(Malformed),
            };
            keys.push((key, ProposedKey::Open { name, write }));
            Ok(())
        })? {}
        let open = keys.len();
        while self.sources.is_chained
            && self.rows(
                SnapshotQuestion::Predecessors(member, (keys.len() - open) as u64),
                |key, _, write| {
                    keys.push((key, ProposedKey::Decided(Write::decode(&mut Reader::new(write))?)));
                    Ok(())
                },
            )?
        {}
        Ok(keys)
    }

    /// Gives each listing a next record, unless it has ended.
    fn fill_listings(&mut self) -> Result<(), Interruption> {
        if self.listings.is_empty() {
            self.relay.forget_expected();
            let first = self.after.as_ref().map_or(Slot::FIRST, |after| after.slot);
            let mut assigned: BTreeMap<_, Vec<Slot>> = BTreeMap::new();
            for &slot in self.slots.iter().filter(|slot| **slot >= first) {
                let Some(since) = self.since_of(slot) else { continue };
                let parts = core::iter::once(self.first_lists).chain(core::iter::repeat(RecordPart::Head));
                for source in self.majority(slot)?.iter().copied().zip(parts) {
                    assigned.entry((source, since)).or_default().push(slot);
                }
            }
            let listing = |(((member, part), since), slots)| MemberListing {
                member,
                part,
                since,
                slots,
                records: VecDeque::new(),
            };
            self.listings.extend(assigned.into_iter().map(listing));
        }
        while let Some(at) = self.listings.iter().position(|it| it.records.is_empty() && !it.slots.is_empty())
        {
            let (question, mut records) = (self.listings[at].question(self.after.as_ref()), VecDeque::new());
            let has_more = self.rows(question, |key, omitted_bytes, record| {
                records.push_back((Position::of(&key).ok_or(Malformed)?, (omitted_bytes, record)));
                Ok(())
            })?;
            let listing = &mut self.listings[at];
            match records.back().filter(|_| has_more) {
                Some((last, _)) => self.relay.expect(listing.question(Some(last))),
                None => listing.slots.clear(),
            }
            listing.records = records;
        }
        Ok(())
    }

    /// Which of the `wanted` keys each member is asked for. `choose` gets the majority of a key.
    fn assign(
        &self,
        keys: &[Bytes],
        wanted: impl Iterator<Item = usize>,
        choose: fn(&[MemberNumber]) -> &[MemberNumber],
    ) -> Result<SmallMap<MemberNumber, Vec<usize>>, Interruption> {
        let mut assigned: SmallMap<_, Vec<_>> = SmallMap::new();
        for at in wanted {
            for owner in choose(self.majority(Slot::of(&keys[at]))?) {
                assigned.entry(*owner).or_default().push(at);
            }
        }
        Ok(assigned)
    }

    fn fetch_all(
        &mut self,
        assigned: SmallMap<MemberNumber, Vec<usize>>,
        keys: &[Bytes],
        part: RecordPart,
        records: &mut [JoinedRecord],
    ) -> Result<(), Interruption> {
        for (member, asked) in assigned {
            let mut done = 0;
            while done < asked.len() {
                done += self.fetch(member, keys, &asked[done..], part, records)?;
            }
        }
        Ok(())
    }

    /// Joins a member's records of the first `asked` keys into `records`, and returns their number.
    fn fetch(
        &mut self,
        member: MemberNumber,
        keys: &[Bytes],
        asked: &[usize],
        part: RecordPart,
        records: &mut [JoinedRecord],
    ) -> Result<usize, Interruption> {
        let (mut bytes, mut count) = (0, 0);
        let fitting = asked.iter().take(LIST_LENGTH).map(|at| keys[*at].clone()).take_while(|key| {
            bytes += key.len();
            bytes <= (SNAPSHOT_PAGE_BYTES.get() / 8).max(key.len())
        });
        let question = match part {
            RecordPart::Head => SnapshotQuestion::Heads,
            RecordPart::Whole => SnapshotQuestion::Records,
        };
        self.rows(question(member, fitting.collect()), |_, omitted_bytes, record| {
            let at = *asked.get(count).ok_or(Malformed)?;
            records[at].join(JoinedRecord { record: Record::decode(record)?, omitted_bytes });
            count += 1;
            Ok(())
        })?;
        if count == 0 { Err(Interruption::MemberFailed(member)) } else { Ok(count) }
    }

    /// Visits the rows of an answer, and returns whether more are left.
    fn rows(
        &mut self,
        question: SnapshotQuestion,
        mut visit: impl FnMut(Bytes, u64, Bytes) -> Result<(), Malformed>,
    ) -> Result<bool, Interruption> {
        let member = question.member().expect("only a member answers with rows");
        let read = open(self.relay.ask(question)).and_then(|mut input| {
            let has_more = input.u8()? != 0;
            if has_more && input.remaining() == 0 {
                return Err(Malformed);
            }
            while input.remaining() > 0 {
                visit(input.bytes()?, input.u64()?, input.bytes()?)?;
            }
            Ok(has_more)
        });
        read.map_err(|Malformed| Interruption::MemberFailed(member))
    }
}
