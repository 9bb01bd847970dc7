//! Keeps the tables of a system out of the page cache, so that lookups read from the disk even if the machine's memory could hold them.

use super::{System, observe::files};
use anyhow::Result;
use rustix::fs::{Advice, fadvise};
use std::{
    fs::File,
    path::Path,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

/// In this time, lookups read a few percent of the blocks of 4 million keys.
const INTERVAL: Duration = Duration::from_millis(500);

impl System {
    /// Removes the tables from the page cache.
    pub fn uncache(&self) -> Result<()> {
        uncache(&self.folder)
    }

    /// Removes the tables from the page cache again and again, until the returned function is called or dropped.
    pub fn keep_uncached(&self) -> impl FnOnce() -> Result<()> + use<> {
        let (folder, (running, ended)) = (self.folder.clone(), channel::<()>());
        let thread = thread::spawn(move || {
            loop {
                uncache(&folder)?;
                if ended.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return Ok(());
                }
            }
        });
        move || {
            drop(running);
            thread.join().expect("the thread does not panic")
        }
    }
}

fn uncache(folder: &Path) -> Result<()> {
    let paths = files(folder)?.into_values().map(|(path, _)| path);
    let tables = paths.filter(|path| path.extension().is_some_and(|it| it == "sst"));
    // A merge may have removed a file meanwhile.
    for table in tables.flat_map(File::open) {
        fadvise(table, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}
