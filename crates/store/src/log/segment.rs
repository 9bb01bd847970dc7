//! One file of the log: its name, and its header, which says what came before it. The header is written twice, so that damage
//! to one half of it does no harm; a disk with sectors of 4 KiB may lose both copies together. It is synced before the first
//! frame. So a segment with neither a valid header nor a valid frame was never begun. The file gets its name only when it is
//! long enough for a header. So a shorter file was cut off and is never taken for one that was not begun.

use crate::{
    checksum,
    disk::{Disk, DiskFile, remove_if_there},
    error::is_full_or_read_only,
};
use clockwise_core::{Knob, base::ids::Lsn, knob};
use std::io;

/// The folder of the segments.
pub(crate) const DIR: &str = "log";
/// Bytes before the first frame.
pub(super) const HEADER_BYTES: u64 = 4096;
/// Where the second copy of the header begins.
const SECOND_COPY: usize = 2048;
/// Bytes of one copy.
const COPY_BYTES: usize = 48;
/// The name of a file that is still too short for a segment. If a crash leaves one, creating the next segment removes
/// it.
const UNNAMED: &str = "log/next.tmp";
/// Version byte of the format.
pub(super) const VERSION: u8 = 2;
/// Zeros are written in pieces of this many bytes.
const ZEROS_BYTES: Knob = knob!(ZEROS_BYTES, 256 * 1024, 512..=4_096);

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// Its number, as in its name.
    pub(super) number: u64,
    /// The segment before it; 0 if it is the first.
    pub(super) previous: u64,
    /// Where the previous segment ends. Everything after that offset is ignored.
    pub(super) previous_end: u64,
    /// Positions that were assigned after this segment was begun are not below this one.
    pub(super) floor: Lsn,
    /// Whether the file was used before, so that the bytes after the last frame need not be zeros.
    pub(super) recycled: bool,
    /// The cells that had a manifest when the segment was begun, one bit each. Their manifests must not be missing.
    pub(super) manifests: u16,
    /// The length that the file durably had before this header was written, in bytes; 0 if that was not noted. A
    /// shorter file was cut off.
    pub(super) length: u64,
}

/// The length is stored in units of this many bytes.
const LENGTH_UNIT: u64 = 8;

/// The file of a segment.
pub(crate) fn path(number: u64) -> String {
    format!("{DIR}/{number:016}.log")
}

pub(super) fn parse_name(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".log")?.parse().ok()?;
    (path(number).strip_prefix(DIR)?.strip_prefix('/')? == name).then_some(number)
}

impl Header {
    /// The first [`HEADER_BYTES`] bytes of the segment.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut copy = vec![VERSION, b'C', b'W', b'L', 0, 0, 0, 0];
        let length = (self.length / LENGTH_UNIT).min(u64::from(u32::MAX));
        let flags = u64::from(self.recycled) | u64::from(self.manifests) << 16 | length << 32;
        for field in [self.number, self.previous, self.previous_end, self.floor.0, flags] {
            copy.extend_from_slice(&field.to_le_bytes());
        }
        assert_eq!(copy.len(), COPY_BYTES);
        let sum = sum(&copy);
        copy[4..8].copy_from_slice(&sum.to_le_bytes());
        let mut bytes = vec![0; HEADER_BYTES as usize];
        bytes[..COPY_BYTES].copy_from_slice(&copy);
        bytes[SECOND_COPY..SECOND_COPY + COPY_BYTES].copy_from_slice(&copy);
        bytes
    }

    /// The header of segment `number`, from either copy. An error contains the version, if that is not supported.
    pub(super) fn parse(bytes: &[u8], number: u64) -> Result<Option<Header>, u8> {
        for start in [0, SECOND_COPY] {
            let Some(copy) = bytes.get(start..start + COPY_BYTES) else { continue };
            let found = u32::from_le_bytes([copy[4], copy[5], copy[6], copy[7]]);
            if copy[1..4] != *b"CWL" || found != sum(copy) {
                continue;
            }
            if copy[0] != VERSION {
                return Err(copy[0]);
            }
            let fields = copy[8..].as_chunks().0;
            let [own, previous, previous_end, floor, flags] =
                std::array::from_fn(|at| u64::from_le_bytes(fields[at]));
            // A reused file has the header of its earlier use until the new one is written.
            if own == number {
                let (recycled, manifests) = (flags & 1 == 1, (flags >> 16) as u16);
                let (floor, length) = (Lsn(floor), (flags >> 32) * LENGTH_UNIT);
                let header = Header { number, previous, previous_end, floor, recycled, manifests, length };
                return Ok(Some(header));
            }
        }
        Ok(None)
    }
}

/// The checksum covers the version and all fields.
fn sum(copy: &[u8]) -> u32 {
    checksum::bound(u64::from(copy[0]), 0, &copy[8..])
}

/// The file of a segment that is being prepared. Its full length is allocated once `reserved` or `ready` has reached `length`.
/// It is durable after a sync.
pub(super) struct Blank {
    pub(super) number: u64,
    pub(super) file: Box<dyn DiskFile>,
    /// Its length when it is ready, in bytes.
    pub(super) length: u64,
    /// Up to where space is reserved, in bytes.
    reserved: u64,
    /// Up to where it is filled with zeros, in bytes. A sync of frames there has no blocks to allocate.
    pub(super) ready: u64,
    pub(super) recycled: bool,
    /// Whether it has changes that are not synced.
    changed: bool,
}

impl Blank {
    /// Creates a file with space for its header, and for its full length if the disk can reserve that.
    pub(super) fn create(disk: &dyn Disk, number: u64, length: u64) -> io::Result<Blank> {
        remove_if_there(disk, UNNAMED)?;
        let file = disk.create(UNNAMED)?;
        file.write_at(&[0; HEADER_BYTES as usize], 0)?;
        let reserved = match file.reserve(length) {
            Ok(()) => length,
            // The missing space is added when it is needed, or the segment becomes shorter.
            Err(error)
                if error.kind() == io::ErrorKind::Unsupported || is_full_or_read_only(error.kind()) =>
            {
                HEADER_BYTES
            }
            Err(error) => return Err(error),
        };
        file.sync()?;
        disk.rename(UNNAMED, &path(number))?;
        disk.sync_dir(DIR)?;
        Ok(Blank { number, file, length, reserved, ready: HEADER_BYTES, recycled: false, changed: false })
    }

    /// Reuses the file of a segment that is not needed any more.
    pub(super) fn recycle(disk: &dyn Disk, old: u64, number: u64, length: u64) -> io::Result<Blank> {
        disk.rename(&path(old), &path(number))?;
        disk.sync_dir(DIR)?;
        let file = disk.open(&path(number))?;
        let (reserved, ready) = (length, length);
        Ok(Blank { number, file, length, reserved, ready, recycled: true, changed: false })
    }

    /// Whether it has space for all of its length.
    pub(super) fn is_whole(&self) -> bool {
        self.reserved.max(self.ready) >= self.length
    }

    /// Writes zeros up to `goal`, but not beyond the full length, so that a sync of frames has no blocks to allocate.
    pub(super) fn fill(&mut self, goal: u64) -> io::Result<()> {
        let goal = goal.min(self.length);
        if self.ready >= goal {
            return Ok(());
        }
        let zeros = vec![0; ZEROS_BYTES.get().min((goal - self.ready) as usize)];
        self.changed = true;
        while self.ready < goal {
            let count = zeros.len().min((goal - self.ready) as usize);
            self.file.write_at(&zeros[..count], self.ready)?;
            self.ready += count as u64;
        }
        Ok(())
    }

    /// Syncs the file, if it has changed.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.changed {
            self.file.sync()?;
            // Linux caches the zeros in large folios, and each sync of a short frame would go through a whole one.
            self.file.drop_cached();
            self.changed = false;
        }
        Ok(())
    }

    fn make_whole(&mut self) -> io::Result<()> {
        if self.is_whole() {
            return Ok(());
        }
        self.changed = true;
        match self.file.reserve(self.length) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => self.fill(self.length),
            other => {
                other?;
                self.reserved = self.length;
                Ok(())
            }
        }
    }

    /// Allocates the full length of the file. If the disk lacks the space, the segment is shortened to `least` bytes.
    pub(super) fn complete(&mut self, least: u64) -> io::Result<()> {
        match self.make_whole() {
            Err(error) if is_full_or_read_only(error.kind()) && least < self.length => {
                self.file.set_len(least)?;
                self.length = least;
                self.ready = self.ready.min(least);
                self.make_whole()
            }
            other => other,
        }
    }

    /// Makes a complete file durable, then writes the header and makes that durable too. The order matters: a file with
    /// a header must never be too short after a power loss.
    pub(super) fn begin(&mut self, header: &Header) -> io::Result<()> {
        assert!(self.is_whole());
        self.sync()?;
        self.file.write_at(&header.encode(), 0)?;
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    fn what_a_failed_sync_left_is_synced_again() {
        let disk = SimDisk::new(1);
        disk.create_dir(DIR).expect("it is empty");
        let mut blank = Blank::create(&disk, 1, 64 * 1024).expect("there is room");
        blank.fill(32 * 1024).expect("there is room");
        for _ in 0..2 {
            disk.fail_sync_after(0);
            assert!(blank.sync().is_err(), "it reaches the disk");
        }
        assert!(blank.sync().is_ok() && !blank.changed);
    }
}
