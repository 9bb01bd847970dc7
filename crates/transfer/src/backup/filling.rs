//! Writes the entries of one keyspace. A keyspace that was found empty may have clients, whose keys must not be overwritten.

use super::present::{RestoreMode, are_among, is_live};
use crate::{
    Cluster, Entry, Kind, Reader, Result, Writer,
    reader::ReadOptions,
    writer::{WriteOptions, Written},
};
use std::{
    collections::BTreeSet,
    mem::take,
    time::{Duration, Instant},
};

/// The limits of the entries whose keys are read together.
const HELD_KEYS: usize = 2_048;
const HELD_BYTES: usize = 4 * 1024 * 1024;
const HELD_TIME: Duration = Duration::from_millis(200);

pub(super) struct KeyspaceWriter {
    writer: Writer,
    checking: Option<CheckingWriter>,
    /// The bytes of all live entries, if those that an interrupted restore has written count too.
    filled_bytes: Option<u64>,
}

impl KeyspaceWriter {
    pub(super) fn new(
        cluster: &Cluster,
        mode: RestoreMode,
        options: &WriteOptions,
    ) -> Result<KeyspaceWriter> {
        let (writer, fills) = (|| Writer::new(cluster, options.clone()), mode == RestoreMode::Fill);
        let checking = |writer| CheckingWriter {
            reader: Reader::new(cluster, ReadOptions::default()),
            writer,
            held: Vec::new(),
            held_bytes: 0,
            flushed_at: Instant::now(),
            kept: 0,
        };
        Ok(KeyspaceWriter {
            writer: writer()?.only_missing(fills || mode == RestoreMode::OnlyMissing),
            checking: (fills && cluster.namespace().is_none()).then(writer).transpose()?.map(checking),
            filled_bytes: fills.then_some(0),
        })
    }

    pub(super) fn write(&mut self, entry: Entry) -> Result<()> {
        if let Some(bytes) = self.filled_bytes.as_mut().filter(|_| is_live(&entry)) {
            *bytes += entry.bytes() as u64;
        }
        match self.checking.as_mut().filter(|it| it.takes(&entry)) {
            Some(checking) => checking.write(entry, &mut self.writer),
            None => self.writer.write(entry),
        }
    }

    pub(super) fn finish(mut self) -> Result<Written> {
        let mut written = Written::default();
        if let Some(mut checking) = self.checking {
            checking.flush(&mut self.writer)?;
            written = Written { kept: checking.kept, ..checking.writer.finish()? };
        }
        written += self.writer.finish()?;
        Ok(Written {
            bytes: self.filled_bytes.filter(|_| written.kept > 0).unwrap_or(written.bytes),
            ..written
        })
    }
}

/// Reads sharded keys just before it writes them. No conditional write makes a causal value, and after `SET NX` a string could be
/// deleted only with a majority.
struct CheckingWriter {
    reader: Reader,
    writer: Writer,
    /// In the order of their keys.
    held: Vec<Entry>,
    held_bytes: usize,
    flushed_at: Instant,
    kept: u64,
}

impl CheckingWriter {
    /// Once clients are known to write, strings are written conditionally too.
    fn takes(&self, entry: &Entry) -> bool {
        !matches!(&entry.siblings[..], [only] if only.kind == Kind::Register && (self.kept > 0 || only.value.is_collection()))
    }

    fn write(&mut self, entry: Entry, conditional: &mut Writer) -> Result<()> {
        self.held_bytes += entry.bytes();
        self.held.push(entry);
        let is_due = self.held.len() >= HELD_KEYS
            || self.held_bytes >= HELD_BYTES
            || self.flushed_at.elapsed() > HELD_TIME;
        if is_due { self.flush(conditional) } else { Ok(()) }
    }

    fn flush(&mut self, conditional: &mut Writer) -> Result<()> {
        let (held, mut newer) = (take(&mut self.held), BTreeSet::new());
        for found in self.reader.entries_of(held.iter().map(|it| it.key.clone()).collect()) {
            let found = found?;
            let saved = &held[held.partition_point(|it| it.key < found.key)];
            if !are_among(&found.siblings, &saved.siblings)? {
                newer.insert(found.key);
            }
        }
        self.kept += newer.len() as u64;
        for entry in held.into_iter().filter(|it| !newer.contains(&it.key)) {
            if self.takes(&entry) { self.writer.write(entry)? } else { conditional.write(entry)? }
        }
        self.writer.flush()?;
        (self.held_bytes, self.flushed_at) = (0, Instant::now());
        Ok(())
    }
}
