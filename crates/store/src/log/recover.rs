//! Reads the log that earlier processes have left: replays the valid frames, reports damage and torn bytes, and makes
//! everything that it accepts durable before the log continues. It changes nothing else, so running it twice gives the same
//! result.

use super::{
    batch::{self, Applied, FRAME_HEADER_BYTES, FrameHeader},
    scan::{self, SegmentContents},
    segment::{self, Header},
};
use crate::{
    disk::{Disk, DiskFile, read_all, remove_if_there},
    error::OpenError,
    spare,
};
use bytes::Bytes;
use clockwise_core::{base::ids::Lsn, limits::CELLS};
use std::{collections::BTreeMap, io};

/// Longest segment that is read, in bytes: the largest setting and one oversized frame.
const SEGMENT_CAP_BYTES: usize = 4 << 30;

/// A segment whose changes may still be needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Kept {
    pub(crate) number: u64,
    /// Its length, in bytes.
    pub(crate) length: u64,
    /// The last position by cell; 0 for cells without a change in it.
    pub(crate) last: [u64; CELLS as usize],
}

/// What recovery found in the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Recovered {
    pub(crate) kept: Vec<Kept>,
    /// The last segment and where it ends; 0 if there is none.
    pub(crate) last: (u64, u64),
    /// As far as the log knows, no position above this one was ever used.
    pub(crate) highest: Lsn,
    /// No file has this number or a higher one.
    pub(crate) next_number: u64,
    pub(crate) frames: u64,
    pub(crate) torn_bytes: u64,
    /// Damaged places that had been synced.
    pub(crate) damage: Vec<DamagedPlace>,
    pub(crate) closed: bool,
    /// The cells that must have a manifest, one bit each.
    pub(crate) manifests: u16,
}

/// A damaged place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DamagedPlace {
    /// The segment that contains it, or that follows a missing one.
    pub(crate) segment: u64,
    /// The offset in bytes; 0 if the damage is not in one place.
    pub(crate) offset: u64,
    /// The cells that may be affected, one bit each.
    pub(crate) cells: u16,
    pub(crate) kind: PlaceKind,
}

/// What is wrong with a place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PlaceKind {
    /// Both copies of the segment's header are damaged.
    Header,
    /// The segment before this one is missing.
    Missing,
    /// The file is shorter than its header says, or too short for a header.
    Cut,
    /// There is no valid frame.
    Frame,
    /// The checksum is right, but the content makes no sense.
    Malformed,
}

/// Receives the changes that are replayed.
pub(crate) trait Replay {
    /// Takes the changes of one `apply`, in the order of each cell's log. Returns false if the cell already has them in
    /// its tables. `follows_gap`: earlier changes may be lost.
    fn replay(&mut self, applied: Applied, follows_gap: bool) -> bool;

    /// Called after each segment, so that memory can be freed. `bytes` is the length of its frames.
    fn segment_done(&mut self, bytes: u64) -> Result<(), OpenError>;
}

/// Reads the whole log. `accept_torn` switches on the injected bug that accepts a torn tail.
pub(crate) fn recover(
    disk: &dyn Disk,
    replay: &mut dyn Replay,
    accept_torn: bool,
) -> Result<Recovered, OpenError> {
    let headers = headers(disk)?;
    let next_number = headers.keys().last().map_or(1, |last| last + 1);
    let mut found = Recovered { next_number, ..Recovered::default() };
    let mut previous: Option<u64> = None;
    for (&number, header) in &headers {
        let next = headers.range(number + 1..).find_map(|(_, next)| *next);
        let sealed = next.filter(|next| next.previous == number).map(|next| next.previous_end);
        let file = disk.open(&segment::path(number))?;
        let bytes = Bytes::from(read_all(&*file, SEGMENT_CAP_BYTES)?);
        let contents = scan::scan(number, &bytes, sealed, header.is_some_and(|header| header.recycled));
        let length = header.map_or(0, |header| header.length).max(segment::HEADER_BYTES);
        let cut = (bytes.len() as u64) < length;
        if header.is_none() && !contents.begun && !cut {
            // The segment was never begun. If its file was reused, the old content was no longer needed.
            remove_if_there(disk, &segment::path(number))?;
            continue;
        }
        if header.is_none() {
            // Both copies of the header are damaged, so nothing says which segment came before.
            found.damage(number, 0, u16::MAX, PlaceKind::Header);
        }
        if cut && sealed.is_none() {
            // A power loss never shortens a segment. Frames that were synced may be missing, and it is unknown which.
            found.damage(number, bytes.len() as u64, u16::MAX, PlaceKind::Cut);
        }
        if let Some(header) = header {
            found.highest = found.highest.max(header.floor);
            found.manifests |= header.manifests;
        }
        // A segment in between may be missing. That is fine if it was freed, but then all segments before it were freed as well.
        let follows_gap = header.zip(previous).is_some_and(|(header, previous)| header.previous != previous);
        if follows_gap && found.kept.iter().any(|kept| kept.last.iter().any(|&last| last > 0)) {
            found.damage(number, 0, u16::MAX, PlaceKind::Missing);
        }
        previous = Some(number);
        found.take(number, &bytes, &contents, replay);
        if accept_torn && sealed.is_none() {
            replay_torn(&bytes, contents.end, replay);
        }
        if sealed.is_none() {
            spare::with_room(disk, || make_durable(&*file, &bytes, &contents))?;
        }
        found.last = (number, contents.end);
        found.closed = contents.closed && !cut;
        replay.segment_done(contents.end - segment::HEADER_BYTES)?;
    }
    disk.sync_dir(segment::DIR)?;
    Ok(found)
}

/// A process that died leaves frames that no sync has covered, and recovery is about to rely on them. After a failed sync the
/// system shows such frames although it will never write them, and another sync would not change that. So the frames are
/// written again.
fn make_durable(file: &dyn DiskFile, bytes: &[u8], contents: &SegmentContents) -> io::Result<()> {
    let end = bytes.len().min(contents.end as usize);
    let start = end.min(contents.synced as usize);
    file.write_at(&bytes[start..end], start as u64)?;
    file.sync()
}

/// The headers of all segment files, by number; `None` where there is no valid header.
fn headers(disk: &dyn Disk) -> Result<BTreeMap<u64, Option<Header>>, OpenError> {
    let mut headers = BTreeMap::new();
    for name in disk.list(segment::DIR)? {
        let Some(number) = segment::parse_name(&name) else { continue };
        let path = segment::path(number);
        let file = disk.open(&path)?;
        let mut bytes = vec![0; segment::HEADER_BYTES as usize];
        // A file that was cut off may still contain the first copy.
        let read = file.read_at(&mut bytes, 0)?;
        let header = Header::parse(&bytes[..read], number);
        headers.insert(number, header.map_err(|version| OpenError::Unsupported { path, version })?);
    }
    Ok(headers)
}

impl Recovered {
    fn damage(&mut self, segment: u64, offset: u64, cells: u16, kind: PlaceKind) {
        self.damage.push(DamagedPlace { segment, offset, cells, kind });
    }

    fn take(&mut self, number: u64, bytes: &Bytes, contents: &SegmentContents, replay: &mut dyn Replay) {
        self.torn_bytes += contents.torn_bytes;
        for &(offset, cells) in &contents.gaps {
            self.damage(number, offset, cells, PlaceKind::Frame);
        }
        let mut kept = Kept { number, length: bytes.len() as u64, last: [0; CELLS as usize] };
        for frame in &contents.frames {
            self.frames += 1;
            self.highest = self.highest.max(frame.header.last);
            let (applied, sound) = batch::decode(bytes.slice(frame.payload()), frame.header.first);
            if sound.is_err() {
                // The checksum is right, but the content makes no sense. That counts as damage, and nothing of it is
                // used.
                self.damage(number, frame.offset as u64, frame.header.cells, PlaceKind::Malformed);
                continue;
            }
            for one in applied {
                let (cell, lsn) = (usize::from(one.slot.cell()), one.lsn.0);
                if replay.replay(one, !self.damage.is_empty()) {
                    kept.last[cell] = lsn;
                }
            }
        }
        self.kept.push(kept);
    }
}

/// The injected bug: accepts what can be parsed of the frame after the end, whatever its checksums say.
fn replay_torn(bytes: &Bytes, end: u64, replay: &mut dyn Replay) {
    let end = end as usize;
    if let Some(header) = FrameHeader::parse_unchecked(bytes, end) {
        let start = end + FRAME_HEADER_BYTES;
        let length = (header.payload_bytes as usize).min(bytes.len() - start);
        let (applied, _) = batch::decode(bytes.slice(start..start + length), header.first);
        for one in applied {
            replay.replay(one, false);
        }
    }
}
