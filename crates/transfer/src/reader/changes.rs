//! Narrows the snapshots of a backup to what has changed since those of an earlier one (rule R153).

use super::relay::{SnapshotSession, lost};
use crate::{Result, entry::Namespace};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{CELLS, SLOTS},
    records::slot::Slot,
    requests::{
        feed::CellPosition,
        snapshot::{CellChanges, SnapshotReader},
    },
    time::hlc::Hlc,
};
use std::collections::{BTreeMap, BTreeSet};

/// What the next backup must know of this one, to read only the changes. The default has no earlier backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadMark {
    /// The feed that holds GC back for it. 0: none.
    pub(crate) feed: u64,
    /// One for each cell, or none.
    pub(crate) cells: Vec<CellPosition>,
    /// By slot: the id of the namespace, and the number of its last flush.
    namespaces: BTreeMap<u16, (u32, u64)>,
    /// Stored keys that were locked or had an open proposal. Their values may change although their records do not.
    pub(super) doubtful: BTreeSet<Bytes>,
}

/// The one moment of the snapshots of all cells.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadMoment {
    /// By this machine's clock. The snapshots have all writes that were acknowledged before, and none that began later.
    pub(crate) time_ms: u64,
    /// The slots of which all keys are read. Of the others, only the changed and the deleted keys are.
    pub(crate) whole: BTreeSet<u16>,
    /// About how many keys each keyspace has in those others.
    pub(crate) other_keys: BTreeMap<Option<Namespace>, u64>,
}

impl ReadMoment {
    pub(crate) fn is_whole(&self) -> bool {
        self.whole.len() == usize::from(SLOTS)
    }
}

impl ReadMark {
    /// The same mark for a reader with this feed.
    pub(crate) fn held_by(mut self, feed: u64) -> ReadMark {
        if feed == 0 || feed != self.feed {
            self.cells = self.cells.into_iter().map(CellPosition::without_floor).collect();
        }
        ReadMark { feed, ..self }
    }

    pub(super) fn position(&self, cell: u16) -> CellPosition {
        self.cells.get(usize::from(cell)).cloned().unwrap_or_default()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        [self.feed, self.namespaces.len() as u64].into_iter().for_each(|it| put_u64(&mut out, it));
        self.cells.iter().for_each(|cell| cell.encode(&mut out));
        let numbers =
            self.namespaces.iter().flat_map(|(slot, (id, flush))| [(*slot).into(), (*id).into(), *flush]);
        numbers.for_each(|it| put_u64(&mut out, it));
        self.doubtful.iter().for_each(|key| put_bytes(&mut out, key));
        out
    }

    pub(crate) fn decode(bytes: Vec<u8>) -> Result<ReadMark, Malformed> {
        let input = &mut Reader::new(bytes.into());
        let (feed, count) = (input.u64()?, input.u64()?);
        let cells = (0..CELLS).map(|_| CellPosition::decode(input)).collect::<Result<_, _>>()?;
        let namespace =
            |_| Ok((u16::try_from(input.u64()?).or(Err(Malformed))?, (input.u32()?, input.u64()?)));
        let namespaces = (0..count).map(namespace).collect::<Result<_, _>>()?;
        let doubtful = std::iter::from_fn(|| (input.remaining() > 0).then(|| input.bytes()))
            .collect::<Result<_, _>>()?;
        Ok(ReadMark { feed, cells, namespaces, doubtful })
    }
}

/// Compares the snapshots of one moment with a mark, cell by cell.
pub(super) struct ChangePlan<'a> {
    earlier: &'a ReadMark,
    /// All keys are wanted, and only the next mark is of interest.
    is_full: bool,
    namespaces: BTreeMap<u16, Namespace>,
    pub(super) next: ReadMark,
    pub(super) moment: ReadMoment,
}

impl<'a> ChangePlan<'a> {
    pub(super) fn new(
        (earlier, is_full): &'a (ReadMark, bool),
        namespaces: impl Iterator<Item = Namespace>,
        time_ms: u64,
    ) -> Self {
        ChangePlan {
            earlier,
            is_full: *is_full,
            namespaces: namespaces.map(|it| (it.slot_number(), it)).collect(),
            next: ReadMark { feed: earlier.feed, ..ReadMark::default() },
            moment: ReadMoment { time_ms, ..ReadMoment::default() },
        }
    }

    /// Takes the next cell.
    pub(super) fn narrow(
        &mut self,
        cell: u16,
        mut changes: CellChanges,
        snapshot: &mut SnapshotReader<SnapshotSession>,
    ) -> Result<()> {
        for ((slot, since), keys) in Slot::of_cell(cell).zip(&mut changes.since).zip(changes.keys) {
            let (number, namespace) = (slot.number(), self.namespaces.get(&slot.number()).copied());
            let known = self.earlier.namespaces.get(&number).copied();
            let present = match (namespace, known) {
                (Some(it), Some((id, _))) if id == it.id() && since.is_none() => known,
                (Some(it), _) => {
                    Some((it.id(), snapshot.last_flush(slot).map_err(lost)?.map_or(0, |dot| dot.counter)))
                }
                (None, _) => None,
            };
            self.next.namespaces.extend(present.map(|it| (number, it)));
            // The keys of a flush or of a removed namespace have no tombstones.
            if self.is_full || present != known || *since == Some(Hlc::ZERO) {
                *since = Some(Hlc::ZERO);
                self.moment.whole.insert(number);
            } else {
                *self.moment.other_keys.entry(None).or_default() += keys[0];
                self.moment.other_keys.extend(namespace.map(|it| (Some(it), keys[1])));
            }
        }
        self.next.cells.push(changes.position);
        self.next.doubtful.extend(snapshot.adopted().keys().cloned());
        if changes.since.iter().any(|it| *it != Some(Hlc::ZERO)) {
            snapshot.list_only(changes.since, &self.earlier.doubtful);
        }
        Ok(())
    }
}
