//! The spare file, which only takes up space. When another program has filled the disk, pieces of the file are given back for what a server
//! cannot do without: its small records, the first segment of the log at a start, the last frames at a stop. So a server can be stopped and
//! started on a full disk, and its clock reservation can still be renewed.
//!
//! Manifests, and flushes that free the log, may borrow a part of it. Other tables, and segments while the engine runs, wait for space.

use crate::{
    disk::{Disk, DiskFile},
    error::is_full_or_read_only,
    limits::{SPARE_BYTES, SPARE_PIECE_BYTES},
};
use std::{
    io,
    sync::{Mutex, PoisonError},
};

/// The file's name in the data folder.
pub const NAME: &str = "spare";

/// Truncating the file while another thread extends it would leave a hole, which takes up no space.
static RESIZING: Mutex<()> = Mutex::new(());

/// Makes the file as long as it should be, or as long as there is space. This needs no sync: after a power loss the file may be
/// shorter, and the next call extends it again.
pub fn keep(disk: &dyn Disk) -> io::Result<()> {
    let _resizing = RESIZING.lock().unwrap_or_else(PoisonError::into_inner);
    let file = match disk.open(NAME) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(NAME)?,
        other => other?,
    };
    let mut length = file.len()?;
    while length < SPARE_BYTES {
        let piece = noise(length, SPARE_PIECE_BYTES.min(SPARE_BYTES - length));
        file.write_at(&piece, length)?;
        length += piece.len() as u64;
    }
    Ok(())
}

/// Runs something that needs a little space. While the disk has none, a piece of the spare file is given back and `act` runs
/// again. So it must be safe to repeat `act` after it has failed.
pub fn with_room<T>(disk: &dyn Disk, mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match act() {
            Err(error) if is_full_or_read_only(error.kind()) && give_back(disk, SPARE_PIECE_BYTES, 0) => {}
            other => return other,
        }
    }
}

/// Gives up to `bytes` back; false if no more than `floor_bytes` are left.
pub(crate) fn give_back(disk: &dyn Disk, bytes: u64, floor_bytes: u64) -> bool {
    let _resizing = RESIZING.lock().unwrap_or_else(PoisonError::into_inner);
    let shorten = |file: &dyn DiskFile| {
        let length = file.len()?;
        if length > floor_bytes {
            file.set_len(length.saturating_sub(bytes).max(floor_bytes))?;
        }
        Ok::<_, io::Error>(length > floor_bytes)
    };
    disk.open(NAME).and_then(|file| shorten(&*file)).unwrap_or(false)
}

/// Bytes that no file system can compress. Otherwise the file would take up no space.
fn noise(seed: u64, length: u64) -> Vec<u8> {
    let mut state = seed ^ 0x9e37_79b9_7f4a_7c15;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..length.div_ceil(8)).flat_map(|_| next()).take(length as usize).collect()
}

#[cfg(test)]
mod tests {
    use super::{NAME, SPARE_BYTES, keep, with_room};
    use crate::{disk::SimDisk, meta};

    fn length(disk: &SimDisk) -> u64 {
        disk.bytes(NAME).map_or(0, |bytes| bytes.len() as u64)
    }

    #[test]
    fn it_makes_room_for_records_until_it_is_used_up() {
        let disk = SimDisk::new(1);
        disk.set_space(SPARE_BYTES / 2);
        keep(&disk).unwrap_err();
        assert_eq!(length(&disk), SPARE_BYTES / 2, "as much as there is");
        let record = vec![7; 100 << 10];
        meta::save(&disk, "a", &record).unwrap_err();
        with_room(&disk, || meta::save(&disk, "a", &record)).unwrap();
        assert!((SPARE_BYTES / 4..SPARE_BYTES / 2).contains(&length(&disk)));
        with_room(&disk, || meta::save(&disk, "b", &vec![7; SPARE_BYTES as usize])).unwrap_err();
        assert_eq!(length(&disk), 0);
        disk.set_space(SPARE_BYTES * 3);
        keep(&disk).unwrap();
        assert_eq!(length(&disk), SPARE_BYTES);
    }
}
