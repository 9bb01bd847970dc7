//! The files of a running server. Any of them may vanish at any time.

use rustix::fs::{Advice, fadvise};
use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// The space that a folder takes.
pub fn disk_bytes(folder: &Path) -> u64 {
    let sizes = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => disk_bytes(&entry.path()),
        found => found.map_or(0, |it| it.blocks() * 512),
    });
    sizes.sum()
}

/// Removes all but the first percent of each table from the page cache.
pub fn trim_page_cache(folder: &Path, percent: u64) -> anyhow::Result<()> {
    let paths = fs::read_dir(folder.join("cells")).into_iter().flatten().flatten().map(|entry| entry.path());
    for table in paths.filter(|it| it.extension().is_some_and(|it| it == "sst")).flat_map(fs::File::open) {
        fadvise(&table, table.metadata()?.len() * percent / 100, None, Advice::DontNeed)?;
    }
    Ok(())
}
