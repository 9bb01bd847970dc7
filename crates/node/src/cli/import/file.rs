//! Imports JSON lines. A file is checked completely before a key is written; a pipe can be read only once.

use super::{Import, summary};
use crate::{
    cli::transfer_flags::exit_code,
    out::{self, CommandResult},
};
use clockwise_core::key::Database;
use clockwise_transfer::{
    Progress,
    lines::{LineReader, TargetDatabase},
};
use clockwise_wire::glob::Pattern;
use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek, SeekFrom},
    os::fd::AsFd,
    path::Path,
    time::Instant,
};

/// A file that reports how much of it has been read.
struct MeasuredFile<'a> {
    file: &'a File,
    progress: &'a Progress,
    read_bytes: u64,
    /// `None` for a pipe.
    length: Option<u64>,
}

impl Read for MeasuredFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read_bytes += count as u64;
        if let Some(length) = self.length {
            self.progress.set_share(self.read_bytes, length);
        }
        Ok(count)
    }
}

/// The input, and its name for messages.
fn open(path: Option<&Path>) -> CommandResult<(File, String)> {
    let Some(path) = path.filter(|path| *path != Path::new("-")) else {
        if path.is_none() && io::stdin().is_terminal() {
            return Err("name a file with JSON lines, pipe them in, or give --from redis://HOST:PORT".into());
        }
        return Ok((io::stdin().as_fd().try_clone_to_owned()?.into(), "standard input".to_owned()));
    };
    let name = path.display().to_string();
    if name.contains("://") {
        // The text is not shown: it may have a password.
        return Err("this is a URL, not a file: to copy a Redis, write --from before it".into());
    }
    let file = File::open(path).map_err(|error| format!("{name}: {error}"))?;
    if file.metadata()?.is_dir() {
        return Err(format!("{name} is a folder. For a backup, use `clockwise restore --from`").into());
    }
    Ok((file, name))
}

pub(super) fn import(flags: &Import) -> CommandResult {
    let began = Instant::now();
    let (file, name) = open(flags.file.as_deref())?;
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    let database =
        match (flags.db.and_then(Database::new), flags.keyspace.server().database.and_then(Database::new)) {
            (Some(to), _) => TargetDatabase::Moved { from: None, to },
            (None, Some(only)) => TargetDatabase::Only(only),
            (None, None) => TargetDatabase::AsNamed,
        };
    let line = flags.transfer.show_progress();
    let progress = line.progress();
    let metadata = file.metadata()?;
    let length = metadata.is_file().then_some(metadata.len());
    let entries = || {
        LineReader::new(MeasuredFile { file: &file, progress: &progress, read_bytes: 0, length }, database)
    };
    if length.is_some() {
        progress.begin("checking");
        let start = (&file).stream_position()?;
        for entry in entries() {
            let entry = entry.map_err(|error| format!("{name}, {error}. Nothing was imported"))?;
            progress.add(1, entry.bytes() as u64);
        }
        (&file).seek(SeekFrom::Start(start))?;
    }
    progress.begin("importing");
    let mut writer = flags.writer(&cluster, &progress)?;
    let pattern = flags.pattern().map(Pattern::new);
    for entry in entries() {
        match entry {
            Ok(entry) if pattern.as_ref().is_none_or(|it| it.matches(entry.key.name())) => {
                writer.write(entry)?
            }
            Ok(_) => {}
            Err(error) => {
                let keys = out::counted(writer.finish()?.keys, "key");
                return Err(format!("{name}, {error}. The lines before it were imported: {keys}").into());
            }
        }
    }
    let written = writer.finish()?;
    drop(line);
    let (json, text) = summary(written, &progress, began);
    out::line(if flags.json { json.to_string() } else { text })?;
    Ok(exit_code(&written))
}
