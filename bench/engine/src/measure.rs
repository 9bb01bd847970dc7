//! Measures what a phase costs this process.

use anyhow::{Context, Result};
use harness::process::{field, own_cpu, status_bytes};
use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::Path,
    time::{Duration, Instant},
};

/// The measurements of one row of one engine.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    /// Operations.
    pub operations: u64,
    /// Time until the last operation was answered, in nanoseconds.
    pub wall_ns: u64,
    /// User and system time of the process until all background work was done, in nanoseconds.
    pub cpu_ns: u64,
    /// Bytes that the process passed to write calls in that time.
    pub written_bytes: u64,
    /// Bytes of the keys and values that were put.
    pub user_bytes: u64,
    /// Resident memory before the engine was opened, in bytes.
    pub base_rss_bytes: u64,
    /// The highest resident memory, in bytes.
    pub peak_rss_bytes: u64,
    /// Disk space of the folder after everything was written to tables, in bytes; 0 if it was not measured.
    pub disk_bytes: u64,
}

/// A running measurement.
pub struct Meter {
    began: Instant,
    cpu: Duration,
    written_bytes: u64,
}

impl Meter {
    /// Starts a measurement.
    pub fn start() -> Result<Self> {
        Ok(Self { written_bytes: written_bytes()?, cpu: own_cpu(), began: Instant::now() })
    }

    /// Time since the start, in nanoseconds.
    pub fn wall_ns(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    /// Ends the measurement.
    pub fn stop(&self, operations: u64, wall_ns: u64) -> Result<Figures> {
        Ok(Figures {
            operations,
            wall_ns,
            cpu_ns: (own_cpu() - self.cpu).as_nanos() as u64,
            written_bytes: written_bytes()? - self.written_bytes,
            peak_rss_bytes: status_bytes("self", "VmHWM")?,
            ..Figures::default()
        })
    }
}

/// Bytes that this process has passed to write calls.
pub fn written_bytes() -> Result<u64> {
    field("/proc/self/io", "wchar")
}

/// Resident memory of this process now, in bytes.
pub fn resident_bytes() -> Result<u64> {
    status_bytes("self", "VmRSS")
}

/// Disk space that a folder takes, in bytes.
pub fn disk_bytes(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    each_file(folder, &mut |path| {
        bytes += fs::metadata(path)?.blocks() * 512;
        Ok(())
    })?;
    Ok(bytes)
}

/// Drops a folder's files from the page cache, so that they are read from disk.
pub fn forget_pages(folder: &Path) -> Result<()> {
    each_file(folder, &mut |path| {
        let file = File::open(path)?;
        // Pages that are not on disk yet cannot be dropped.
        file.sync_all()?;
        Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
    })
}

fn each_file(folder: &Path, act: &mut dyn FnMut(&Path) -> Result<()>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() { each_file(&path, act)? } else { act(&path)? }
    }
    Ok(())
}
