//! What a shard passes to the log: its changes since the last batch, encoded, with their positions. Decoding returns
//! them in order. A payload is decoded completely before anything of it is used.
//!
//! In a segment each batch is in a frame, whose header has two checksums. Both include the segment's number and the
//! place in it. So bytes from an earlier use of the file, or from another place, are never taken for a frame.

use crate::{checksum, limits::FRAME_BYTES};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    base::varint::{Malformed, Reader, put_bytes, put_i64, put_u64},
    limits::{CELLS, RECORD_BYTES, STORED_KEY_BYTES},
    records::tree::{self, Deltas, RangeSums, Sum},
    records::{counts::HiddenCounts, key::Database, slot::Slot, storage::Mutation},
};

const PUT: u8 = 0;
const FORGET: u8 = 1;
const SLOT_META: u8 = 2;
const DROP: u8 = 3;
/// Bit of a tag: sums follow. Version 1 does not have it.
const SUMS: u8 = 1 << 4;
/// A tag of its own, only in version 2, like [`DROP`].
const TREE: u8 = 1 << 5;
/// [`TREE`] for a slot with hidden keys. Only in folders of format 2.
const TREE_AND_HIDDEN: u8 = TREE | 1;
/// The range sums of a slot are replaced, or removed. Only in folders of format 5.
const RANGES: u8 = TREE | 2;
const NO_RANGES: u8 = TREE | 3;
/// The size of a namespace changes. Only in folders of format 5.
const RESIZE: u8 = TREE | 4;
/// Bit of the tag of a put: the record is in [pieces](super::deltas). Only in folders of format 6.
const PIECES: u8 = 1 << 6;
/// The most sums that one change updates.
const DELTAS: u64 = 2;

/// Bytes of a frame's header.
pub(super) const FRAME_HEADER_BYTES: usize = 48;
/// Frames begin at multiples of this, in bytes.
pub(super) const FRAME_ALIGN_BYTES: usize = 8;
const FRAME_MAGIC: u32 = 0x4257_4301;
/// The flag of the empty frame that a clean stop leaves behind.
const CLOSED: u16 = 1;

/// Changes of one shard on their way to the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogBatch {
    pub(crate) shard: u16,
    pub(crate) first: Lsn,
    pub(crate) last: Lsn,
    /// The last position of each cell; 0 for cells without a change in the batch.
    pub(crate) cells: [u64; CELLS as usize],
    pub(crate) payload: Vec<u8>,
    /// How many calls of `apply` it holds.
    pub(crate) applied: usize,
    /// Whether it removes a key.
    pub(crate) forgets: bool,
    /// Whether the batch is only the clean-stop marker.
    pub(crate) closes: bool,
}

/// The header of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FrameHeader {
    pub(super) payload_bytes: u32,
    pub(super) payload_sum: u32,
    /// Everything in the segment below this offset had been synced when the frame was written.
    pub(super) synced: u64,
    pub(super) first: Lsn,
    pub(super) last: Lsn,
    /// The cells with a change in the frame, one bit each.
    pub(super) cells: u16,
    pub(super) closed: bool,
}

/// One decoded change, like [`Mutation`] but with its own bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Put { key: Bytes, record: Bytes, is_in_pieces: bool, live: i8, sums: Option<Deltas> },
    Forget { key: Bytes, live: i8, sums: Option<Deltas> },
    Tree { live: u64, hidden: HiddenCounts, sums: Vec<Sum> },
    Ranges(Option<RangeSums>),
    Resize(Database, i64),
    SlotMeta(Bytes),
    DropSlot,
}

/// The changes of one `apply`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Applied {
    pub(crate) lsn: Lsn,
    pub(crate) slot: Slot,
    pub(crate) changes: Vec<Change>,
}

impl LogBatch {
    /// The shard that the batch comes from.
    pub fn shard(&self) -> usize {
        usize::from(self.shard)
    }

    /// The position of the last change. Everything up to it is durable once the log has synced the batch.
    pub fn last(&self) -> Lsn {
        self.last
    }

    /// How many bytes the log will write, without the frame's header.
    pub fn bytes(&self) -> usize {
        self.payload.len()
    }

    /// How many calls of `apply` the batch holds.
    pub fn applied(&self) -> usize {
        self.applied
    }

    /// Whether the batch removes a key. The log's earlier records of that key should then be erased from the disk.
    pub fn forgets(&self) -> bool {
        self.forgets
    }

    /// The batch without its changes, so that no value that is deleted later stays in memory. `None`: its buffer is too large to keep.
    pub(super) fn wiped(mut self) -> Option<LogBatch> {
        (self.payload.capacity() <= crate::limits::REUSED_BATCH_BYTES.get()).then(|| {
            self.payload.fill(0);
            self.payload.clear();
            self
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.payload.is_empty()
    }

    /// Adds the changes of one `apply`. Positions must increase. `encode` may put the [pieces](super::deltas) of a record into a buffer.
    /// All records share that buffer: another copy of a large change would hold up the shard with page faults.
    pub(crate) fn push(
        &mut self,
        lsn: Lsn,
        slot: Slot,
        mutations: &[Mutation<'_>],
        mut encode: impl FnMut(usize, &[u8], &mut Vec<u8>) -> bool,
    ) {
        let mut pieces = Vec::new();
        self.applied += 1;
        if self.payload.is_empty() {
            self.first = lsn;
            self.last = lsn;
        }
        put_u64(&mut self.payload, lsn.0 - self.last.0);
        self.last = lsn;
        self.cells[usize::from(slot.cell())] = lsn.0;
        self.payload.extend_from_slice(&slot.number().to_le_bytes());
        put_u64(&mut self.payload, mutations.len() as u64);
        for (at, mutation) in mutations.iter().enumerate() {
            match *mutation {
                Mutation::Put { key, record, live, sums } => {
                    let (form, record) =
                        if encode(at, record, &mut pieces) { (PIECES, &pieces[..]) } else { (0, record) };
                    self.payload.push(tag(PUT, live) | form);
                    put_deltas(&mut self.payload, sums);
                    put_bytes(&mut self.payload, key);
                    put_bytes(&mut self.payload, record);
                }
                Mutation::Forget { key, live, sums } => {
                    self.forgets = true;
                    self.payload.push(tag(FORGET, live));
                    put_deltas(&mut self.payload, sums);
                    put_bytes(&mut self.payload, key);
                }
                Mutation::SlotMeta(slot_meta) => {
                    self.payload.push(tag(SLOT_META, 0));
                    put_bytes(&mut self.payload, slot_meta);
                }
                Mutation::Tree { live, hidden, sums } => {
                    self.payload.push(if hidden.is_empty() { TREE } else { TREE_AND_HIDDEN });
                    put_u64(&mut self.payload, live);
                    put_sums(&mut self.payload, sums);
                    if !hidden.is_empty() {
                        hidden.encode(&mut self.payload);
                    }
                }
                Mutation::Resize(database, bytes) => {
                    self.payload.push(RESIZE);
                    database.encode(&mut self.payload);
                    put_i64(&mut self.payload, bytes);
                }
                Mutation::Ranges(None) => self.payload.push(NO_RANGES),
                Mutation::Ranges(Some(ranges)) => {
                    self.payload.push(RANGES);
                    ranges.encode(&mut self.payload);
                }
                Mutation::DropSlot => self.payload.push(DROP | 1 << 2),
            }
        }
    }

    /// How many bytes its frame takes.
    pub(super) fn frame_bytes(&self) -> u64 {
        frame_bytes(self.payload.len())
    }

    /// Appends its frame, which will be written at `offset` of `segment`. Everything in the segment below `synced` is
    /// synced.
    pub(super) fn frame(&self, segment: u64, offset: u64, synced: u64, out: &mut Vec<u8>) {
        let changed = |bits, (cell, &last)| bits | u16::from(last > 0) << cell;
        let cells = self.cells.iter().enumerate().fold(0, changed);
        let start = out.len();
        out.extend_from_slice(&FRAME_MAGIC.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&(self.payload.len() as u32).to_le_bytes());
        out.extend_from_slice(&checksum::bound(segment, offset, &self.payload).to_le_bytes());
        out.extend_from_slice(&synced.to_le_bytes());
        out.extend_from_slice(&self.first.0.to_le_bytes());
        out.extend_from_slice(&self.last.0.to_le_bytes());
        out.extend_from_slice(&cells.to_le_bytes());
        out.extend_from_slice(&(if self.closes { CLOSED } else { 0 }).to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        let sum = checksum::bound(segment, offset, &out[start + 8..]);
        out[start + 4..start + 8].copy_from_slice(&sum.to_le_bytes());
        out.extend_from_slice(&self.payload);
        out.resize(start + self.frame_bytes() as usize, 0);
    }
}

/// How many bytes a frame with this payload takes.
pub(super) fn frame_bytes(payload_bytes: usize) -> u64 {
    ((FRAME_HEADER_BYTES + payload_bytes).next_multiple_of(FRAME_ALIGN_BYTES)) as u64
}

impl FrameHeader {
    /// The header at `offset` of a segment's bytes, if its checksum is right and its payload ends within the bytes.
    pub(super) fn parse(segment: u64, bytes: &[u8], offset: usize) -> Option<FrameHeader> {
        let header = FrameHeader::parse_unchecked(bytes, offset)?;
        let raw = &bytes[offset..offset + FRAME_HEADER_BYTES];
        if raw[4..8] != checksum::bound(segment, offset as u64, &raw[8..]).to_le_bytes() {
            return None;
        }
        let length = header.payload_bytes as usize;
        (length <= FRAME_BYTES && length <= bytes.len() - offset - FRAME_HEADER_BYTES).then_some(header)
    }

    /// Whether the payload after a valid header is what was written.
    pub(super) fn payload_is_sound(&self, segment: u64, offset: usize, payload: &[u8]) -> bool {
        self.payload_sum == checksum::bound(segment, offset as u64, payload)
    }

    /// The header at `offset`, checked for nothing but the magic number. Only the injected bug that accepts a torn
    /// tail relies on that.
    pub(super) fn parse_unchecked(bytes: &[u8], offset: usize) -> Option<FrameHeader> {
        let raw: &[u8; FRAME_HEADER_BYTES] = bytes.get(offset..)?.first_chunk()?;
        let word = |at: usize| u32::from_le_bytes([raw[at], raw[at + 1], raw[at + 2], raw[at + 3]]);
        let long = |at: usize| u64::from(word(at)) | u64::from(word(at + 4)) << 32;
        (word(0) == FRAME_MAGIC).then(|| FrameHeader {
            payload_bytes: word(8),
            payload_sum: word(12),
            synced: long(16),
            first: Lsn(long(24)),
            last: Lsn(long(32)),
            cells: word(40) as u16,
            closed: (word(40) >> 16) as u16 & CLOSED != 0,
        })
    }
}

/// The kind is in the low two bits, `live + 1` in the next two, then a bit that says whether sums follow.
fn tag(kind: u8, live: i8) -> u8 {
    let sums = if kind == SLOT_META { 0 } else { SUMS };
    kind | ((live + 1) as u8) << 2 | sums
}

fn put_deltas(out: &mut Vec<u8>, sums: &[Sum]) {
    assert!(sums.len() as u64 <= DELTAS, "a record is in one sum, and in one after a change");
    put_u64(out, sums.len() as u64);
    for sum in sums {
        put_u64(out, sum.name);
        out.extend_from_slice(&sum.value.to_le_bytes());
    }
}

/// The sums of a change, if it has any.
fn get_deltas(reader: &mut Reader, tag: u8) -> Result<Option<Deltas>, Malformed> {
    if tag & SUMS == 0 {
        return Ok(None);
    }
    let mut deltas = Deltas::new();
    let count = reader.u64()?;
    if count > DELTAS {
        return Err(Malformed);
    }
    for _ in 0..count {
        deltas.push(Sum { name: reader.u64()?, value: u128::from_le_bytes(reader.array()?) });
    }
    Ok(Some(deltas))
}

/// Appends a slot's sums: their number, then each name as the difference to the one before, with its value.
pub(crate) fn put_sums(out: &mut Vec<u8>, sums: &[Sum]) {
    put_u64(out, sums.len() as u64);
    let mut last = 0;
    for sum in sums {
        put_u64(out, sum.name - last);
        out.extend_from_slice(&sum.value.to_le_bytes());
        last = sum.name;
    }
}

/// Reads a slot's sums. `None`: they form no tree.
pub(crate) fn get_sums(reader: &mut Reader) -> Result<Option<Vec<Sum>>, Malformed> {
    let mut sums = Vec::new();
    let mut last = 0u64;
    for _ in 0..reader.u64()? {
        last = last.checked_add(reader.u64()?).ok_or(Malformed)?;
        sums.push(Sum { name: last, value: u128::from_le_bytes(reader.array()?) });
    }
    if tree::is_sound(&sums) { Ok(Some(sums)) } else { Ok(None) }
}

/// Decodes a payload whose first position is `first`. After an error it also returns what was decoded before the first
/// malformed byte, for the one injected bug that uses that.
pub(crate) fn decode(payload: Bytes, first: Lsn) -> (Vec<Applied>, Result<(), Malformed>) {
    let mut reader = Reader::new(payload);
    let (mut applied, mut last) = (Vec::new(), first);
    while reader.remaining() > 0 {
        match decode_one(&mut reader, last) {
            Ok(one) => {
                last = one.lsn;
                applied.push(one);
            }
            Err(malformed) => return (applied, Err(malformed)),
        }
    }
    (applied, Ok(()))
}

fn decode_one(reader: &mut Reader, last: Lsn) -> Result<Applied, Malformed> {
    let lsn = Lsn(last.0.checked_add(reader.u64()?).ok_or(Malformed)?);
    let slot = Slot::stored(u16::from_le_bytes(reader.array()?)).ok_or(Malformed)?;
    let count = reader.u64()?;
    let mut changes = Vec::new();
    for _ in 0..count {
        let tag = reader.u8()?;
        changes.push(decode_change(reader, tag)?);
    }
    Ok(Applied { lsn, slot, changes })
}

fn decode_change(reader: &mut Reader, tag: u8) -> Result<Change, Malformed> {
    if tag == TREE || tag == TREE_AND_HIDDEN {
        let (live, sums) = (reader.u64()?, get_sums(reader)?.ok_or(Malformed)?);
        let hidden = if tag == TREE { HiddenCounts::default() } else { HiddenCounts::decode(reader)? };
        return Ok(Change::Tree { live, hidden, sums });
    }
    if tag == RESIZE {
        return Ok(Change::Resize(Database::decode(reader)?, reader.i64()?));
    }
    if tag == RANGES || tag == NO_RANGES {
        return (tag == RANGES).then(|| RangeSums::decode(reader)).transpose().map(Change::Ranges);
    }
    let (kind, count) = (tag & 3, tag >> 2 & 3);
    let is_in_pieces = kind == PUT && tag >> 5 == PIECES >> 5;
    if tag >> 5 > 0 && !is_in_pieces || count > 2 || tag & SUMS > 0 && kind != PUT && kind != FORGET {
        return Err(Malformed);
    }
    let live = count as i8 - 1;
    let sums = get_deltas(reader, tag)?;
    Ok(match kind {
        PUT => Change::Put {
            key: within(reader.bytes()?, STORED_KEY_BYTES)?,
            record: within(reader.bytes()?, RECORD_BYTES)?,
            is_in_pieces,
            live,
            sums,
        },
        FORGET => Change::Forget { key: within(reader.bytes()?, STORED_KEY_BYTES)?, live, sums },
        SLOT_META => Change::SlotMeta(reader.bytes()?),
        _ => Change::DropSlot,
    })
}

fn within(bytes: Bytes, cap: usize) -> Result<Bytes, Malformed> {
    if bytes.len() <= cap { Ok(bytes) } else { Err(Malformed) }
}
