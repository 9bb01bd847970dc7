//! Completes a checkpoint: turns the parts that the shards of a server have put into its folder into a data folder.
//! Identity and layout are not the engine's; they are decided when the checkpoint is restored.

use crate::{
    disk::{Disk, SubDisk, remove_if_there},
    limits::COPY_BYTES,
    log,
    options::Options,
    table,
};
use clockwise_core::{base::ids::Lsn, limits::CELLS};
use std::io;

/// One shard's part of a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Part {
    /// The position up to which each of the shard's cells is contained.
    pub flushed: Vec<(u16, Lsn)>,
    /// Bytes of the linked tables.
    pub bytes: u64,
}

/// Adds an empty commit log to a checkpoint that has all its parts. From then on the folder can be opened.
pub fn seal(disk: &dyn Disk, dir: &str, parts: &[Part], options: &Options) -> io::Result<()> {
    let mut flushed = [Lsn(0); CELLS as usize];
    let mut cells = 0;
    for &(cell, lsn) in parts.iter().flat_map(|part| &part.flushed) {
        flushed[usize::from(cell)] = lsn;
        cells += 1;
    }
    if cells != usize::from(CELLS) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a part of the checkpoint is missing"));
    }
    let folder = SubDisk::new(disk, dir);
    folder.create_dir(log::DIR)?;
    folder.sync_dir("")?;
    log::write_empty(&folder, flushed, options.first_segment_bytes)?;
    disk.sync_dir(dir.rfind('/').map_or("", |at| &dir[..at]))
}

/// Copies the engine's part of a folder that no server uses, a checkpoint or a data folder, into a folder without engine files.
/// The copy is durable when this returns. Returns its size in bytes.
pub fn copy(from: &dyn Disk, to: &dyn Disk) -> io::Result<u64> {
    let mut bytes = 0;
    for dir in [table::DIR, log::DIR] {
        to.create_dir(dir)?;
        // Temporary files were left half written.
        for name in from.list(dir)?.into_iter().filter(|name| !name.ends_with(".tmp")) {
            bytes += copy_file(from, to, &format!("{dir}/{name}"))?;
        }
        to.sync_dir(dir)?;
    }
    to.sync_dir("")?;
    Ok(bytes)
}

fn copy_file(from: &dyn Disk, to: &dyn Disk, path: &str) -> io::Result<u64> {
    let (source, target) = (from.open(path)?, to.create(path)?);
    let mut buffer = vec![0; COPY_BYTES];
    let mut at = 0;
    loop {
        let read = source.read_at(&mut buffer, at)?;
        if read == 0 {
            break;
        }
        target.write_at(&buffer[..read], at)?;
        at += read as u64;
    }
    target.sync()?;
    Ok(at)
}

/// Removes the folder of a checkpoint, finished or not. Does nothing if there is none. Files that are shared with the
/// data folder stay there.
pub fn remove(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    let names = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for name in names {
        let path = format!("{dir}/{name}");
        if name == table::DIR || name == log::DIR {
            remove(disk, &path)?;
        } else {
            remove_if_there(disk, &path)?;
        }
    }
    disk.remove_dir(dir)
}
