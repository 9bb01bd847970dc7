//! The properties of a table, beyond its entry in the manifest. They are known without reading a data block, so they can help
//! to decide what is merged or searched. The counts of each slot stay in their stored form, which takes a few bytes for each.

use super::TableInfo;
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    base::varint::{Malformed, Reader, put_u64},
    limits::CELLS,
    records::slot::Slot,
};

/// The positions between which the entries of a table were written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LsnSpan {
    /// No entry was written before this position; 0 if that is not known.
    pub oldest: Lsn,
    /// No entry was written after this position.
    pub newest: Lsn,
}

impl LsnSpan {
    /// The smallest span that includes both.
    pub fn join(self, other: LsnSpan) -> LsnSpan {
        LsnSpan { oldest: self.oldest.min(other.oldest), newest: self.newest.max(other.newest) }
    }
}

/// The smallest range of times that includes both.
pub(crate) fn join_times(own: Option<(u64, u64)>, other: Option<(u64, u64)>) -> Option<(u64, u64)> {
    match (own, other) {
        (Some(own), Some(other)) => Some((own.0.min(other.0), own.1.max(other.1))),
        (own, other) => own.or(other),
    }
}

/// A table's properties.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Properties {
    /// No entry was written before this position; 0 if that is not known.
    pub oldest: Lsn,
    /// The earliest and the latest time of the records, as [`Options::record_time`](crate::Options::record_time)
    /// returns them; `None` if no record has a time.
    pub times: Option<(u64, u64)>,
    /// How many data blocks there are.
    pub blocks: u64,
    /// Length of the data blocks before compression, in bytes.
    pub block_bytes: u64,
    /// Length of the data blocks in the file, in bytes.
    pub stored_bytes: u64,
    /// Partitions of the index; 0 if the whole index is in memory.
    pub partitions: u64,
    /// How blocks and sections are compressed: bit *k* for kind *k* of the format.
    pub kinds: u64,
    /// Entries and bytes of each slot, in their stored form.
    slots: Bytes,
    /// One bit for each slot of the cell, up to the last one with entries. A scan of a slot asks every table.
    slot_bits: Vec<u64>,
}

/// How much of a table belongs to a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCount {
    /// The slot.
    pub slot: Slot,
    /// Its entries, forgotten keys included.
    pub entries: u64,
    /// Its keys and records before compression, in bytes.
    pub raw_bytes: u64,
}

/// How many numbers the stored form has before the counts of the slots.
const FIELDS: usize = 9;

impl Properties {
    /// Counts of each slot that has entries, in order.
    pub fn slots(&self) -> impl Iterator<Item = SlotCount> {
        Slots { reader: Reader::new(self.slots.clone()), next: 0, left: 0 }.map_while(Result::ok)
    }

    /// Whether a slot of the table's cell has entries.
    pub fn has_slot(&self, slot: Slot) -> bool {
        let (word, bit) = slot_bit(slot);
        self.slot_bits.get(word).is_some_and(|word| word & bit != 0)
    }

    fn with_slots(self, slots: Bytes) -> Properties {
        let (mut properties, mut slot_bits) = (Properties { slots, ..self }, Vec::new());
        for (word, bit) in properties.slots().filter(|it| it.entries > 0).map(|it| slot_bit(it.slot)) {
            slot_bits.resize(slot_bits.len().max(word + 1), 0);
            slot_bits[word] |= bit;
        }
        properties.slot_bits = slot_bits;
        properties
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.slots.len() + 8 * self.slot_bits.capacity()
    }

    pub(super) fn encode(&self, info: &TableInfo, out: &mut Vec<u8>) {
        info.encode(out);
        let (earliest, latest) = self.times.unwrap_or_default();
        let timed = u64::from(self.times.is_some());
        let fields: [u64; FIELDS] = [
            self.oldest.0,
            timed,
            earliest,
            latest,
            self.blocks,
            self.block_bytes,
            self.stored_bytes,
            self.partitions,
            self.kinds,
        ];
        fields.into_iter().for_each(|field| put_u64(out, field));
        out.extend_from_slice(&self.slots);
    }

    /// Reads the section. The counts of all slots together must be those of the whole table.
    pub(super) fn decode(section: Bytes) -> Result<(TableInfo, Properties), Malformed> {
        let mut reader = Reader::new(section);
        let info = TableInfo::decode(&mut reader)?;
        let mut fields = [0; FIELDS];
        for field in &mut fields {
            *field = reader.u64()?;
        }
        let [oldest, timed, earliest, latest, blocks, block_bytes, stored_bytes, partitions, kinds] = fields;
        let times = match timed {
            0 if earliest == 0 && latest == 0 => None,
            1 if earliest <= latest => Some((earliest, latest)),
            _ => return Err(Malformed),
        };
        let slots = Bytes::copy_from_slice(&reader.take(reader.remaining())?);
        let oldest = Lsn(oldest);
        let properties = Properties {
            oldest,
            times,
            blocks,
            block_bytes,
            stored_bytes,
            partitions,
            kinds,
            ..Properties::default()
        };
        let (mut entries, mut raw_bytes) = (0u64, 0u64);
        for count in (Slots { reader: Reader::new(slots.clone()), next: 0, left: 0 }) {
            let count = count?;
            entries = entries.saturating_add(count.entries);
            raw_bytes = raw_bytes.saturating_add(count.raw_bytes);
        }
        if (entries, raw_bytes) == (info.entries, info.raw_bytes) {
            Ok((info, properties.with_slots(slots)))
        } else {
            Err(Malformed)
        }
    }
}

/// The word and the bit of a slot in `slot_bits`.
fn slot_bit(slot: Slot) -> (usize, u64) {
    let place = usize::from(slot.number() / CELLS);
    (place / 64, 1 << (place % 64))
}

/// Reads the counts of the slots. They are stored in runs of neighbouring slots of a cell: the first slot, how many
/// there are, and then entries and bytes of each.
struct Slots {
    reader: Reader,
    next: u64,
    /// How many slots the run still has.
    left: u64,
}

impl Iterator for Slots {
    type Item = Result<SlotCount, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.left > 0 || self.reader.remaining() > 0).then(|| {
            if self.left == 0 {
                let first = self.reader.u64()?;
                if first < self.next {
                    return Err(Malformed);
                }
                (self.next, self.left) = (first, self.reader.u64()?);
            }
            let slot = u16::try_from(self.next).ok().and_then(Slot::stored).ok_or(Malformed)?;
            self.next += u64::from(CELLS);
            self.left = self.left.checked_sub(1).ok_or(Malformed)?;
            Ok(SlotCount { slot, entries: self.reader.u64()?, raw_bytes: self.reader.u64()? })
        })
    }
}

/// Counts entries by slot while a table is written.
#[derive(Default)]
pub(super) struct SlotCounter {
    counts: Vec<SlotCount>,
}

impl SlotCounter {
    pub(super) fn add(&mut self, slot: Slot, raw_bytes: u64) {
        match self.counts.last_mut() {
            Some(last) if last.slot == slot => {
                last.entries += 1;
                last.raw_bytes += raw_bytes;
            }
            _ => self.counts.push(SlotCount { slot, entries: 1, raw_bytes }),
        }
    }

    /// The properties with these counts.
    pub(super) fn finish(self, properties: Properties) -> Properties {
        let mut out = Vec::new();
        let follows = |pair: [&SlotCount; 2]| pair[0].slot.number() + CELLS == pair[1].slot.number();
        for run in self.counts.chunk_by(|left, right| follows([left, right])) {
            put_u64(&mut out, u64::from(run[0].slot.number()));
            put_u64(&mut out, run.len() as u64);
            for count in run {
                put_u64(&mut out, count.entries);
                put_u64(&mut out, count.raw_bytes);
            }
        }
        properties.with_slots(out.into())
    }
}
