//! The manifest of a cell: its tables, the log position up to which they contain everything, and the state of each slot at that
//! position, such as slot metadata and the number of live keys. It is one meta record per cell, which is replaced as a whole.
//! The format is described in `docs/internals/formats/manifest.md`.

use crate::{
    disk::Disk,
    error::{MetaError, OpenError},
    limits::TABLES,
    log::batch::{get_sums, put_sums},
    meta,
    table::{DIR, TableInfo},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    base::varint::{Malformed, Reader, put_bytes, put_i64, put_u64},
    records::tree::{RangeSums, Sum},
    records::{counts::HiddenCounts, slot::Slot},
};
use std::sync::Arc;

/// Version byte of the format.
pub const VERSION: u8 = 3;
/// Bits of the byte that follows a slot's live count.
const HAS_SLOT_META: u8 = 1;
const HAS_DROP: u8 = 2;
const HAS_SUMS: u8 = 4;
const SUMS_UNKNOWN: u8 = 8;
/// Only in folders of format 2.
const HAS_HIDDEN: u8 = 16;
/// Only in folders of format 5.
const HAS_RANGES: u8 = 32;

/// The manifest of a cell.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Manifest {
    /// Every change of the cell up to here is in the tables and slots below.
    pub flushed: Lsn,
    /// No table number from this one on was ever in a manifest.
    pub next_number: u64,
    /// The tables, newest first.
    pub tables: Vec<TableInfo>,
    /// The slots that have any state, in order.
    pub slots: Vec<SlotInfo>,
}

/// The state of a slot in the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotInfo {
    /// The slot.
    pub slot: Slot,
    /// The sum of the live counts of its changes. It is below zero only if damage has lost changes.
    pub live: i64,
    /// The hidden keys among the live ones.
    pub hidden: HiddenCounts,
    /// Its slot metadata.
    pub slot_meta: Option<Bytes>,
    /// Entries that were written before this position are dropped; 0 if none are.
    pub dropped: Lsn,
    /// Its sums; `None` if they are not known.
    pub sums: Option<Arc<[Sum]>>,
    /// The range sums of a large slot.
    pub ranges: Option<Arc<RangeSums>>,
}

/// The name of the meta record with a cell's manifest.
pub fn name(cell: u16) -> String {
    format!("{DIR}/{cell:02}.manifest")
}

/// Reads a cell's manifest; an empty one if the cell was never flushed.
pub fn load(disk: &dyn Disk, cell: u16) -> Result<Manifest, OpenError> {
    read(cell, meta::load(disk, &name(cell)))
}

/// Decodes a manifest from its meta record.
pub(crate) fn read(cell: u16, record: Result<Option<Bytes>, MetaError>) -> Result<Manifest, OpenError> {
    let path = name(cell);
    match record {
        Ok(None) => Ok(Manifest { next_number: 1, ..Manifest::default() }),
        Ok(Some(bytes)) if bytes.first().is_some_and(|&version| version != VERSION) => {
            Err(OpenError::Unsupported { path, version: bytes[0] })
        }
        Ok(Some(bytes)) => Manifest::decode(bytes).map_err(|Malformed| OpenError::Damaged { path }),
        Err(MetaError::Damaged) => Err(OpenError::Damaged { path }),
        Err(MetaError::Io(error)) => Err(error.into()),
    }
}

impl Manifest {
    /// The bytes of the meta record.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_u64(&mut out, self.flushed.0);
        put_u64(&mut out, self.next_number);
        put_u64(&mut out, self.tables.len() as u64);
        for table in &self.tables {
            table.encode(&mut out);
        }
        put_u64(&mut out, self.slots.len() as u64);
        for info in &self.slots {
            put_u64(&mut out, u64::from(info.slot.number()));
            put_i64(&mut out, info.live);
            let has_hidden = if info.hidden.is_empty() { 0 } else { HAS_HIDDEN };
            let has_ranges = if info.ranges.is_some() { HAS_RANGES } else { 0 };
            let has_drop = if info.dropped.0 > 0 { HAS_DROP } else { 0 };
            let has_sums = match &info.sums {
                None => SUMS_UNKNOWN,
                Some(sums) if sums.is_empty() => 0,
                Some(_) => HAS_SUMS,
            };
            out.push(
                has_ranges
                    | has_hidden
                    | has_drop
                    | has_sums
                    | if info.slot_meta.is_some() { HAS_SLOT_META } else { 0 },
            );
            if let Some(slot_meta) = &info.slot_meta {
                put_bytes(&mut out, slot_meta);
            }
            if info.dropped.0 > 0 {
                put_u64(&mut out, info.dropped.0);
            }
            if let Some(sums) = info.sums.as_ref().filter(|sums| !sums.is_empty()) {
                put_sums(&mut out, sums);
            }
            if !info.hidden.is_empty() {
                info.hidden.encode(&mut out);
            }
            if let Some(ranges) = &info.ranges {
                ranges.encode(&mut out);
            }
        }
        out
    }

    fn decode(bytes: Bytes) -> Result<Manifest, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let mut manifest =
            Manifest { flushed: Lsn(reader.u64()?), next_number: reader.u64()?, ..Manifest::default() };
        let tables = reader.u64()?;
        if tables > TABLES as u64 {
            return Err(Malformed);
        }
        for _ in 0..tables {
            manifest.tables.push(TableInfo::decode(&mut reader)?);
        }
        for _ in 0..reader.u64()? {
            let slot = u16::try_from(reader.u64()?).ok().and_then(Slot::stored).ok_or(Malformed)?;
            let live = reader.i64()?;
            let has = reader.u8()?;
            if has & !(HAS_SLOT_META | HAS_DROP | HAS_SUMS | SUMS_UNKNOWN | HAS_HIDDEN | HAS_RANGES) != 0
                || has & HAS_SUMS != 0 && has & SUMS_UNKNOWN != 0
            {
                return Err(Malformed);
            }
            let slot_meta = match has & HAS_SLOT_META {
                0 => None,
                _ => Some(Bytes::copy_from_slice(&reader.bytes()?)),
            };
            let dropped = Lsn(if has & HAS_DROP == 0 { 0 } else { reader.u64()? });
            let sums = match has & (HAS_SUMS | SUMS_UNKNOWN) {
                0 => Some(Arc::default()),
                // If a damaged log has lost the split of a tree, its replay leaves sums of two depths. They are counted again.
                HAS_SUMS => get_sums(&mut reader)?.map(Arc::from),
                _ => None,
            };
            let hidden = match has & HAS_HIDDEN {
                0 => HiddenCounts::default(),
                _ => HiddenCounts::decode(&mut reader)?,
            };
            let ranges =
                (has & HAS_RANGES != 0).then(|| RangeSums::decode(&mut reader).map(Arc::new)).transpose()?;
            manifest.slots.push(SlotInfo { slot, live, hidden, slot_meta, dropped, sums, ranges });
        }
        reader.end()?;
        Ok(manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_of_two_depths_are_read_as_unknown() {
        let with_sums = |sums| {
            let (slot, hidden, dropped) = (Slot::FIRST, HiddenCounts::default(), Lsn(0));
            let info = SlotInfo { slot, live: 2, hidden, slot_meta: None, dropped, sums, ranges: None };
            Manifest { slots: vec![info], ..Manifest::default() }
        };
        let mixed = with_sums(Some([4, 16].map(|name| Sum { name, value: 1 }).into()));
        assert_eq!(Manifest::decode(mixed.encode().into()), Ok(with_sums(None)));
    }
}
