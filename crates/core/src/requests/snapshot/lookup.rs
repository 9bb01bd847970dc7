//! Answers questions from a pin. This waits for the disk, so it runs as a job of the storage.

use super::query::{Position, SnapshotQuestion, VERSION};
use crate::{
    Knob,
    base::varint::{put_bytes, put_u64},
    changes::flush::FlushMarker,
    changes::pages::generation_of,
    knob,
    limits::SNAPSHOT_PAGE_BYTES,
    local::replica::proposals::held::Unsettled,
    protocol::message::Batch,
    records::key::{self, Database, Namespace, POLICY, StoredKey, TransactionKey},
    records::slot::Slot,
    records::storage::{LoadError, PinnedCell, PinnedRecords},
    records::version::{Record, Value, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec, vec::Vec};
use bytes::Bytes;

/// A list has the values of records up to this size, which saves a second question.
const LISTED_BYTES: Knob = knob!(LISTED_BYTES, 320, 1..=64);
/// The same for a list with values. A longer value is worth a lookup.
const LISTED_VALUE_BYTES: Knob = knob!(LISTED_VALUE_BYTES, 64 * 1024, 64..=1_024);
/// An answer ends when this much was read for it, ...
const READ_BYTES: Knob = knob!(READ_BYTES, 16 * 1024 * 1024, 1..=512);
/// ... or with this many rows.
const ROWS: Knob = knob!(ROWS, 4_096, 1..=4);

/// What an owner had of a cell at one moment.
pub(super) struct PinnedState {
    pub(super) records: Box<dyn PinnedCell>,
    pub(super) proposals: Vec<Unsettled>,
    /// The proposals that are decided, but that a majority may lack although a later one is held (rule R73).
    pub(super) predecessors: Vec<Arc<Batch>>,
    /// The slots that may have the record of a transaction.
    pub(super) with_internal_keys: Vec<Slot>,
    /// See [`SnapshotQuestion::Arrivals`].
    pub(super) arrivals: Bytes,
}

impl core::fmt::Debug for PinnedState {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("PinnedState(..)")
    }
}

/// An answer that is being written: the version, whether rows are left, and the rows.
struct RowWriter {
    out: Vec<u8>,
    rows: usize,
    read_bytes: usize,
    /// Longer records are listed without their values.
    listed_bytes: usize,
}

impl RowWriter {
    /// False: the answer is full, and does not have this row.
    fn push(&mut self, key: &[u8], number: usize, content: &[u8]) -> bool {
        let is_long = self.out.len() + key.len() + content.len() > SNAPSHOT_PAGE_BYTES.get();
        if self.rows == ROWS.get() || self.rows > 0 && (is_long || self.read_bytes > READ_BYTES.get()) {
            self.out[1] = 1;
            return false;
        }
        self.rows += 1;
        put_bytes(&mut self.out, key);
        put_u64(&mut self.out, number as u64);
        put_bytes(&mut self.out, content);
        true
    }

    /// Adds as many numbered keys with their writes as fit.
    fn push_writes<'a>(&mut self, keys: impl Iterator<Item = (usize, (&'a Bytes, Option<&'a Arc<Write>>))>) {
        for (number, (key, write)) in keys {
            let mut encoded = Vec::new();
            if let Some(write) = write {
                write.encode(&mut encoded);
            }
            if !self.push(key, number, &encoded) {
                return;
            }
        }
    }

    /// Adds a record. Of a long one, only the first byte of each value stays. A root stays whole, because it tells the size, and so does a lock.
    fn push_head(&mut self, key: &[u8], stored: Bytes) -> Result<bool, LoadError> {
        self.read_bytes += stored.len();
        if stored.len() <= self.listed_bytes {
            return Ok(self.push(key, 0, &stored));
        }
        let mut record = Record::decode(stored).map_err(|_| LoadError::Damaged)?;
        record.drop_retry_tokens();
        let (mut omitted_bytes, mut head) = (0, Vec::new());
        for version in &mut record.versions {
            if version.entry().as_ref().and_then(generation_of).is_none()
                && !version.is_lock()
                && let Value::Bytes(value) = &mut version.value
            {
                omitted_bytes += value.len().saturating_sub(1);
                value.truncate(1);
            }
        }
        record.encode(&mut head);
        Ok(self.push(key, omitted_bytes, &head))
    }
}

impl PinnedState {
    pub(super) fn answer(&self, question: &SnapshotQuestion) -> Result<Bytes, LoadError> {
        let listed_bytes = match question {
            SnapshotQuestion::ListValues(..) => LISTED_VALUE_BYTES.get(),
            _ => LISTED_BYTES.get(),
        };
        let mut rows = RowWriter { out: vec![VERSION, 0], rows: 0, read_bytes: 0, listed_bytes };
        match question {
            SnapshotQuestion::Arrivals(_) => _ = rows.push(&[], 0, &self.arrivals),
            SnapshotQuestion::Proposals(_, skipped) => self.list_proposals(*skipped as usize, &mut rows),
            SnapshotQuestion::Predecessors(_, skipped) => {
                let writes = self
                    .predecessors
                    .iter()
                    .flat_map(|batch| &batch.writes)
                    .filter(|write| write.key != POLICY);
                rows.push_writes(writes.map(|write| (0, (&write.key, Some(write)))).skip(*skipped as usize));
            }
            SnapshotQuestion::Transactions(_, skipped) => self.list_transactions(*skipped, &mut rows)?,
            SnapshotQuestion::List(_, slots, after, since)
            | SnapshotQuestion::ListValues(_, slots, after, since) => {
                for &slot in slots {
                    if !self.list(
                        slot,
                        after.as_ref().filter(|after| after.slot == slot),
                        *since,
                        &mut rows,
                    )? {
                        break;
                    }
                }
            }
            SnapshotQuestion::Heads(_, keys) | SnapshotQuestion::Records(_, keys) => {
                let is_whole = matches!(question, SnapshotQuestion::Records(..));
                for key in keys {
                    let stored = self.records.get(Slot::of(key), key)?.unwrap_or_default();
                    // The policy has the hashes of passwords, which need another right than keys.
                    let stored = if key == POLICY { Bytes::new() } else { stored };
                    let fits =
                        if is_whole { rows.push(&[], 0, &stored) } else { rows.push_head(&[], stored)? };
                    if !fits {
                        break;
                    }
                }
            }
            _ => {}
        }
        Ok(rows.out.into())
    }

    fn list_transactions(&self, skipped: u64, rows: &mut RowWriter) -> Result<(), LoadError> {
        let mut found = 0;
        for &slot in &self.with_internal_keys {
            for record in self.records.scan(slot, &TransactionKey::RenameIntent.key(slot.number(), 0)) {
                let (key, stored) = record?;
                if !TransactionKey::needs_finishing(&key) {
                    break;
                }
                if Record::decode(stored).map_err(|_| LoadError::Damaged)?.versions.is_empty() {
                    continue;
                }
                found += 1;
                if found > skipped && !rows.push(&key, 0, &[]) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// A row has the position of its key in the proposal, and the write unless the key is only read.
    fn list_proposals(&self, skipped: usize, rows: &mut RowWriter) {
        let keys = self.proposals.iter().flat_map(|proposal| {
            let (writes, reads) = (&proposal.0.writes, &proposal.0.reads);
            let writes = writes.iter().map(|write| (&write.key, Some(write)));
            writes.chain(reads.iter().map(|key| (key, None))).filter(|(key, _)| *key != POLICY).enumerate()
        });
        rows.push_writes(keys.skip(skipped));
    }

    /// A flushed key is shown as deleted.
    fn flushes(&self, slot: Slot) -> Result<Option<FlushMarker>, LoadError> {
        let stored = self.records.get(slot, &key::flush_marker(slot.number()))?.unwrap_or_default();
        Record::decode(stored).and_then(|it| FlushMarker::of(&it)).map_err(|_| LoadError::Damaged)
    }

    /// Merges the databases of a slot, also those of a namespace, by name. False: the answer is full.
    fn list(
        &self,
        slot: Slot,
        after: Option<&Position>,
        since: Hlc,
        rows: &mut RowWriter,
    ) -> Result<bool, LoadError> {
        let name = after.map_or(&[][..], |after| &after.name);
        let open = |from: &[u8], form| KeyRange::new(self.records.newer(slot, from, since), form);
        // Plain keys lie before and after the hidden ones, among which may be millions of pages.
        let mut ranges = vec![open(name, KeyForm::Plain)?];
        let (first_hidden, after_hidden) = key::hidden_range();
        if name < &after_hidden[..]
            && ranges[0].next.as_ref().is_some_and(|(key, _)| key[..] < after_hidden[..])
        {
            ranges[0].end = Some(first_hidden);
            ranges.push(open(&after_hidden, KeyForm::Plain)?);
        }
        // Between the databases of the sharded keyspace and those of namespaces lie the pages.
        for first in [None, Namespace::new(1, slot.number())] {
            let mut database = Some(Database::ZERO.within(first));
            while let Some(current) = database {
                let range = open(&key::hidden(current, name), KeyForm::Hidden(current))?;
                let found = range.next.as_ref().filter(|(key, _)| key::is_hidden(key));
                database = found
                    .and_then(|(key, _)| StoredKey::parse(key).database())
                    .filter(|found| found.namespace().is_some() == first.is_some())
                    .and_then(|found| Some(found.max(successor(current)?)));
                ranges.push(range);
            }
        }
        let has_namespace = ranges.iter().filter_map(KeyRange::head).any(|(_, it)| it.namespace().is_some());
        let marker = if has_namespace { self.flushes(slot)? } else { None };
        loop {
            let heads = ranges.iter().enumerate().filter_map(|(at, range)| Some((range.head()?, at)));
            let Some((head, at)) = heads.min() else { return Ok(true) };
            let is_new = after.is_none_or(|after| head > (&after.name[..], after.database));
            let (key, mut stored) = ranges[at].advance()?.expect("the range has a head");
            if since > Hlc::ZERO && Record::time_of(&stored) <= Some(since) {
                rows.read_bytes += key.len() + stored.len();
                // The next answer must begin further on. A skipped table may have a later record, so the reader gets none.
                if is_new && rows.read_bytes > READ_BYTES.get() {
                    rows.push(&key, 0, &[]);
                    rows.out[1] = 1;
                    return Ok(false);
                }
                continue;
            }
            if let Some(marker) = &marker
                && let Ok(record) = Record::decode(stored.clone())
                && marker.deletes(&key, &record)
            {
                let mut tombstone = Vec::new();
                Record { versions: Vec::new(), ..record }.encode(&mut tombstone);
                rows.read_bytes += core::mem::replace(&mut stored, tombstone.into()).len();
            }
            if is_new && !rows.push_head(&key, stored)? {
                return Ok(false);
            }
        }
    }
}

/// The next database. The last one of a namespace is followed by the first of the next id, because a removed namespace may have left keys.
fn successor(database: Database) -> Option<Database> {
    if let Some(next) = Database::new(database.number() + 1) {
        return Some(next.within(database.namespace()));
    }
    let namespace = database.namespace()?;
    Some(Database::ZERO.within(Namespace::new(namespace.id().checked_add(1)?, namespace.slot_number())))
}

#[derive(PartialEq, Eq)]
enum KeyForm {
    Plain,
    /// With the prefix of this database.
    Hidden(Database),
}

/// The stored keys of one form. They are in the order of their names.
struct KeyRange<'a> {
    records: PinnedRecords<'a>,
    form: KeyForm,
    end: Option<[u8; 8]>,
    next: Option<(Bytes, Bytes)>,
}

impl<'a> KeyRange<'a> {
    fn new(mut records: PinnedRecords<'a>, form: KeyForm) -> Result<KeyRange<'a>, LoadError> {
        Ok(KeyRange { next: records.next().transpose()?, records, form, end: None })
    }

    /// The name and the database of the next key. `None` at the end of the range.
    fn head(&self) -> Option<(&[u8], Database)> {
        let (key, _) = self.next.as_ref().filter(|(key, _)| self.end.is_none_or(|end| key[..] < end[..]))?;
        let StoredKey::Client(database, name) = StoredKey::parse(key) else { return None };
        let form = if key::is_hidden(key) { KeyForm::Hidden(database) } else { KeyForm::Plain };
        (form == self.form).then_some((name, database))
    }

    fn advance(&mut self) -> Result<Option<(Bytes, Bytes)>, LoadError> {
        Ok(core::mem::replace(&mut self.next, self.records.next().transpose()?))
    }
}
