//! The sum log of a cell: the sums of its larger slots, as a series of changes. A manifest is replaced as a whole, so with these sums each
//! flush would write in proportion to the data. The format is described in `docs/internals/formats/manifest.md`.
//!
//! The manifest calls these sums unknown. They are taken from the log only if a frame ends exactly at the manifest's position. So after
//! damage, or after an older release has used the folder, they are counted again.

use crate::{
    checksum,
    disk::{Disk, read_all, remove_if_there},
    limits::META_BYTES,
    manifest::{Manifest, SlotInfo},
    table::{DIR, is_media_error},
};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::ids::Lsn,
    base::varint::{Malformed, Reader, put_u64},
    knob,
    records::slot::Slot,
    records::tree::{self, RangeSums, Sum},
};
use std::{collections::BTreeMap, io, sync::Arc};

/// Version byte of a frame.
const VERSION: u8 = 1;
/// Bytes before the contents of a frame: checksum and length.
const HEADER_BYTES: usize = 12;
/// A slot with more sums than this, or with range sums, is in the log.
const INLINE_SUMS: Knob = knob!(INLINE_SUMS, 8, 1..=2);
/// The log begins anew when it has twice the bytes of its first frame, and this many more.
const SLACK_BYTES: Knob<u64> = knob!(SLACK_BYTES, 16 * 1024, 1..=512);

/// The sums of a slot, in words that keep their place when a sum changes.
type Words = Vec<[u8; 8]>;

/// The end of the frames that the cell's manifest on disk relies on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SumLogEnd {
    /// Which of two files has the log. The next log begins in the other one.
    is_second: bool,
    /// 0: there is no log.
    bytes: u64,
    first_bytes: u64,
    position: Lsn,
}

fn path(cell: u16, is_second: bool) -> String {
    format!("{DIR}/{cell:02}-{}.sums", u8::from(is_second))
}

fn is_logged(info: &SlotInfo) -> bool {
    info.sums.as_ref().is_some_and(|sums| sums.len() > INLINE_SUMS.get() || info.ranges.is_some())
}

fn logged(slots: &[SlotInfo]) -> BTreeMap<Slot, &SlotInfo> {
    slots.iter().filter(|info| is_logged(info)).map(|info| (info.slot, info)).collect()
}

fn words_of(info: &SlotInfo) -> Words {
    let mut bytes = vec![u8::from(info.ranges.is_some())];
    info.ranges.iter().for_each(|ranges| ranges.encode(&mut bytes));
    // Range sums end the buffer, so padding in front keeps each in one word.
    bytes.splice(..0, vec![0; bytes.len().next_multiple_of(8) - bytes.len()]);
    for sum in info.sums.iter().flat_map(|sums| sums.iter()) {
        bytes.extend_from_slice(&sum.name.to_le_bytes());
        bytes.extend_from_slice(&sum.value.to_le_bytes());
    }
    bytes.as_chunks().0.to_vec()
}

fn parse_words(words: &Words) -> Result<(Vec<Sum>, Option<RangeSums>), Malformed> {
    let (mut reader, mut sums) = (Reader::new(Bytes::copy_from_slice(words.as_flattened())), Vec::new());
    let ranges = match reader.array()? {
        [0, 0, 0, 0, 0, 0, 1] => Some(RangeSums::decode(&mut reader)?),
        [0, 0, 0, 0, 0, 0, 0] if reader.u8()? == 0 => None,
        _ => return Err(Malformed),
    };
    while reader.remaining() > 0 {
        sums.push(Sum {
            name: u64::from_le_bytes(reader.array()?),
            value: u128::from_le_bytes(reader.array()?),
        });
    }
    Ok((sums, ranges))
}

/// Appends the runs of words that differ.
fn put_changes(slot: Slot, old: &[[u8; 8]], new: &[[u8; 8]], out: &mut Vec<u8>) {
    put_u64(out, slot.number().into());
    put_u64(out, new.len() as u64);
    let (mut at, is_same) = (0, |at: &usize| old.get(*at) == new.get(*at));
    while at < new.len() {
        let start = at + (at..new.len()).take_while(is_same).count();
        let end = start + (start..new.len()).take_while(|at| !is_same(at)).count();
        put_u64(out, (start - at) as u64);
        put_u64(out, (end - start) as u64);
        out.extend_from_slice(new[start..end].as_flattened());
        at = end;
    }
}

fn apply_changes(reader: &mut Reader, slots: &mut BTreeMap<Slot, Words>) -> Result<(), Malformed> {
    let slot = u16::try_from(reader.u64()?).ok().and_then(Slot::stored).ok_or(Malformed)?;
    let (length, old, mut new) =
        (reader.u32()? as usize, slots.remove(&slot).unwrap_or_default(), Words::new());
    while new.len() < length {
        let (same, changed) = (reader.u32()? as usize, reader.u32()?);
        new.extend_from_slice(old.get(new.len()..new.len() + same).ok_or(Malformed)?);
        for _ in 0..changed {
            new.push(reader.array()?);
        }
    }
    slots.extend((length > 0).then_some((slot, new)));
    Ok(())
}

/// The frame at the end of a log that leads from `old` to the sums of a manifest.
fn frame(cell: u16, end: SumLogEnd, old: &[SlotInfo], manifest: &Manifest) -> Vec<u8> {
    let (mut old, mut out) = (logged(old), vec![0; HEADER_BYTES]);
    out.push(VERSION);
    put_u64(&mut out, end.position.0);
    put_u64(&mut out, manifest.flushed.0);
    for (slot, new) in logged(&manifest.slots) {
        match old.remove(&slot) {
            Some(old) if (&old.sums, &old.ranges) == (&new.sums, &new.ranges) => {}
            old => put_changes(slot, &old.map(words_of).unwrap_or_default(), &words_of(new), &mut out),
        }
    }
    old.into_keys().for_each(|slot| put_changes(slot, &[], &[], &mut out));
    let length = (out.len() - HEADER_BYTES) as u64;
    out[4..HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
    let sum = checksum::bound(cell.into(), end.bytes, &out[4..]);
    out[..4].copy_from_slice(&sum.to_le_bytes());
    out
}

impl SumLogEnd {
    /// Makes the sums of the next manifest durable. `old` returns the slots of the manifest on disk, whose frames stay as they are.
    pub(crate) fn save(
        self,
        disk: &dyn Disk,
        cell: u16,
        old: impl FnOnce() -> Vec<SlotInfo>,
        manifest: &Manifest,
    ) -> io::Result<SumLogEnd> {
        if !manifest.slots.iter().any(is_logged) {
            return Ok(SumLogEnd::default());
        }
        if self.bytes > 0 && self.position == manifest.flushed {
            return Ok(self);
        }
        let (append, begin_anew) =
            (|| self.append(disk, cell, &old(), manifest), || self.begin_anew(disk, cell, manifest));
        match self.bytes {
            0 => begin_anew(),
            // A full disk may still have room for the changes.
            bytes if bytes > 2 * self.first_bytes + SLACK_BYTES.get() => begin_anew().or_else(|_| append()),
            _ => append().or_else(|_| begin_anew()),
        }
    }

    fn append(
        self,
        disk: &dyn Disk,
        cell: u16,
        old: &[SlotInfo],
        manifest: &Manifest,
    ) -> io::Result<SumLogEnd> {
        let (frame, file) = (frame(cell, self, old, manifest), disk.open(&path(cell, self.is_second))?);
        file.write_at(&frame, self.bytes)?;
        file.sync()?;
        Ok(SumLogEnd { bytes: self.bytes + frame.len() as u64, position: manifest.flushed, ..self })
    }

    fn begin_anew(self, disk: &dyn Disk, cell: u16, manifest: &Manifest) -> io::Result<SumLogEnd> {
        let (is_second, frame) = (!self.is_second, frame(cell, SumLogEnd::default(), &[], manifest));
        let path = path(cell, is_second);
        remove_if_there(disk, &path)?;
        let write = || {
            let file = disk.create(&path)?;
            file.write_at(&frame, 0)?;
            file.sync()?;
            disk.sync_dir(DIR)
        };
        write().inspect_err(|_| drop(remove_if_there(disk, &path)))?;
        let bytes = frame.len() as u64;
        Ok(SumLogEnd { is_second, bytes, first_bytes: bytes, position: manifest.flushed })
    }

    /// The files of a cell's sum log that its manifest does not rely on.
    pub(crate) fn unused_paths(self, cell: u16) -> impl Iterator<Item = String> {
        let unused = [false, true]
            .into_iter()
            .filter(move |is_second| self.bytes == 0 || *is_second != self.is_second);
        unused.map(move |is_second| path(cell, is_second))
    }

    /// Whether a file is no longer needed after a step from `earlier` to this end.
    pub(crate) fn frees_file_of(self, earlier: SumLogEnd) -> bool {
        earlier.bytes > 0 && (self.bytes == 0 || self.is_second != earlier.is_second)
    }

    /// Applies the frame at this end of a file.
    fn read_frame(
        self,
        cell: u16,
        file: &Bytes,
        slots: &mut BTreeMap<Slot, Words>,
    ) -> Result<SumLogEnd, Malformed> {
        let mut rest = Reader::new(file.slice(self.bytes as usize..));
        let (sum, length) = (u32::from_le_bytes(rest.array()?), u64::from_le_bytes(rest.array()?));
        let mut reader = Reader::new(rest.take(usize::try_from(length).map_err(|_| Malformed)?)?);
        let bytes = self.bytes + HEADER_BYTES as u64 + length;
        let is_sound =
            sum == checksum::bound(cell.into(), self.bytes, &file[self.bytes as usize + 4..bytes as usize]);
        if !is_sound || reader.u8()? != VERSION || reader.u64()? != self.position.0 {
            return Err(Malformed);
        }
        let position = Lsn(reader.u64()?);
        while reader.remaining() > 0 {
            apply_changes(&mut reader, slots)?;
        }
        Ok(SumLogEnd {
            bytes,
            first_bytes: if self.bytes == 0 { bytes } else { self.first_bytes },
            position,
            ..self
        })
    }
}

/// Takes the sums that are in the log out of a manifest.
pub(crate) fn strip(manifest: &mut Manifest) {
    for info in manifest.slots.iter_mut().filter(|info| is_logged(info)) {
        (info.sums, info.ranges) = (None, None);
    }
}

/// Puts the sums of the log into a manifest that was read, as far as the log has them.
pub(crate) fn load(disk: &dyn Disk, cell: u16, manifest: &mut Manifest) -> io::Result<SumLogEnd> {
    for is_second in [false, true].into_iter().filter(|_| manifest.flushed.0 > 0) {
        let file = match disk.open(&path(cell, is_second)).and_then(|file| read_all(&*file, 4 * META_BYTES)) {
            Ok(file) => Bytes::from(file),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::FileTooLarge)
                    || is_media_error(&error) =>
            {
                continue;
            }
            Err(error) => return Err(error),
        };
        let (mut end, mut slots) = (SumLogEnd { is_second, ..SumLogEnd::default() }, BTreeMap::new());
        while end.position < manifest.flushed
            && let Ok(next) = end.read_frame(cell, &file, &mut slots)
        {
            end = next;
        }
        if end.position == manifest.flushed {
            return Ok(if fill(&slots, &mut manifest.slots) { end } else { SumLogEnd::default() });
        }
    }
    Ok(SumLogEnd::default())
}

/// The files of a cell's log, if its manifest lacks sums and no file has them.
pub(crate) fn unusable(disk: &dyn Disk, cell: u16, manifest: &Manifest) -> io::Result<Vec<String>> {
    let unknown = |manifest: &Manifest| manifest.slots.iter().filter(|info| info.sums.is_none()).count();
    let mut filled = manifest.clone();
    let end = load(disk, cell, &mut filled)?;
    let is_lost = end.bytes == 0 && unknown(manifest) > 0 && unknown(&filled) == unknown(manifest);
    Ok(end.unused_paths(cell).filter(|path| is_lost && disk.open(path).is_ok()).collect())
}

/// Returns whether later frames can build on the log: it has exactly the slots that this process would have put there.
fn fill(logged_slots: &BTreeMap<Slot, Words>, slots: &mut [SlotInfo]) -> bool {
    for info in slots.iter_mut().filter(|info| info.sums.is_none()) {
        if let Some(Ok((sums, ranges))) = logged_slots.get(&info.slot).map(parse_words)
            && tree::is_sound(&sums)
        {
            (info.sums, info.ranges) = (Some(sums.into()), ranges.map(Arc::new));
        }
    }
    logged(slots).keys().eq(logged_slots.keys())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::records::version::DigestKey;

    fn manifest(flushed: u64, value: u128, ranges: Option<RangeSums>) -> Manifest {
        let (slot, sums, ranges) = (Slot::FIRST, Some([Sum { name: 4, value }].into()), ranges.map(Arc::new));
        let info = SlotInfo {
            slot,
            live: 1,
            hidden: Default::default(),
            slot_meta: None,
            dropped: Lsn(0),
            sums,
            ranges,
        };
        Manifest { flushed: Lsn(flushed), slots: vec![info], ..Manifest::default() }
    }

    #[test]
    fn golden_bytes() {
        let ranges = || Some(RangeSums::new(DigestKey([9; 16]), 0));
        let (first, second) = (manifest(5, 2, ranges()), manifest(7, 3, ranges()));
        let word = |first: u8| [first, 0, 0, 0, 0, 0, 0, 0];
        let words =
            [&[0, 0, 0, 0, 0, 0, 1, 0][..], &[9; 16], &word(0), &word(4), &word(2), &word(0)].concat();
        assert_eq!(
            frame(0, SumLogEnd::default(), &[], &first)[4..],
            [&word(63)[..], &[1, 0, 5, 0, 7, 0, 7], &words].concat()
        );
        let end = SumLogEnd { bytes: 75, position: Lsn(5), ..SumLogEnd::default() };
        assert_eq!(
            frame(0, end, &first.slots, &second)[4..],
            [&word(17)[..], &[1, 5, 7, 0, 7, 5, 1], &word(3), &[1, 0]].concat()
        );
    }

    #[test]
    fn words_read_back() {
        for ranges in [None, Some(RangeSums::new(DigestKey([9; 16]), 3))] {
            let words = words_of(&manifest(1, 2, ranges.clone()).slots[0]);
            assert_eq!(parse_words(&words), Ok((vec![Sum { name: 4, value: 2 }], ranges)));
        }
    }
}
