//! Imports JSON lines, a table or an RDB file. All input is checked before a key is written, except plain JSON lines in a pipe: each stands for itself.

use super::{Import, skipped::SkipReport, summary};
use crate::{
    cli::transfer_flags::{INCOMPLETE, exit_code},
    out::{self, CommandResult},
};
use clockwise_admin::amounts::size;
use clockwise_core::records::key::Database;
use clockwise_transfer::{
    Entry, Progress, Writer, entry::now_ms, flush_watch::FlushWatch, import_file, lines::TargetDatabase,
    rdb::FileRecord, spooled::SpooledInput, writer::Written,
};
use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek, SeekFrom},
    os::fd::AsFd,
    path::Path,
    process::ExitCode,
    time::Instant,
};

/// Most texts in the JSON field `left_out`. Further ones are only counted.
const LISTED_OMISSIONS: usize = 10_000;

/// Where the bytes of an import are.
enum ImportInput {
    File {
        file: File,
        start: u64,
        bytes: u64,
    },
    Spooled(SpooledInput),
    /// It can be read once. `head` was taken from it already.
    Pipe {
        head: Vec<u8>,
        rest: File,
    },
}

impl ImportInput {
    fn new(mut file: File, flags: &Import, progress: &Progress) -> CommandResult<ImportInput> {
        let metadata = file.metadata()?;
        if metadata.is_file() {
            return Ok(ImportInput::File { start: file.stream_position()?, bytes: metadata.len(), file });
        }
        let head = import_file::read_head(&mut file)?;
        if flags.check || !(import_file::has_checksum(&head) || flags.table.is_given()) {
            return Ok(ImportInput::Pipe { head, rest: file });
        }
        progress.begin("reading");
        Ok(ImportInput::Spooled(SpooledInput::read(head.chain(file), |count| progress.add(0, count))?))
    }

    fn reader<'a>(&'a self, progress: &'a Progress) -> io::Result<MeasuredFile<'a>> {
        let (file, length): (Box<dyn Read>, _) = match self {
            ImportInput::File { file, start, bytes } => {
                (&*file).seek(SeekFrom::Start(*start))?;
                (Box::new(file), Some(*bytes))
            }
            ImportInput::Spooled(all) => (Box::new(all.reader()), Some(all.bytes)),
            ImportInput::Pipe { head, rest } => (Box::new(head.chain(rest)), None),
        };
        Ok(MeasuredFile { file, progress, read_bytes: 0, length })
    }
}

/// A file that reports how much of it has been read.
struct MeasuredFile<'a> {
    file: Box<dyn Read + 'a>,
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
            return Err(
                "name an RDB or CSV file or one with JSON lines, pipe it in, or give --from redis://HOST:PORT"
                    .into(),
            );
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
        return Err(format!("{name} is a folder. {}", import_file::advice_for_folder(path)).into());
    }
    Ok((file, name))
}

/// Names all that is not imported: keys, and the rest of an RDB file.
struct FileReport {
    keys: SkipReport,
    omissions: usize,
    listed: Vec<String>,
}

impl FileReport {
    fn omit(&mut self, what: String) -> io::Result<()> {
        self.omissions += 1;
        if !self.keys.json {
            return out::line(format!("Left out {what}"));
        }
        if self.listed.len() < LISTED_OMISSIONS {
            self.listed.push(what);
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.keys.count == 0 && self.omissions == 0
    }

    fn print(mut self, mut json: serde_json::Value, mut text: String) -> io::Result<()> {
        if self.keys.json {
            if let more @ 1.. = self.omissions - self.listed.len() {
                self.listed.push(format!("and {more} more"));
            }
            json["left_out"] = self.listed.into();
            return self.keys.close_json(json);
        }
        if self.keys.count > 0 {
            text += &format!(" Skipped {}, named above.", out::counted(self.keys.count, "key"));
        }
        if self.omissions > 0 {
            text += &format!(
                " Left out {} of the file, named above.",
                out::counted(self.omissions as u64, "other part")
            );
        }
        out::line(text)
    }
}

fn target(flags: &Import) -> TargetDatabase {
    match (flags.db.and_then(Database::new), flags.keyspace.server().database.and_then(Database::new)) {
        (Some(to), _) => TargetDatabase::Moved { from: None, to },
        (None, Some(only)) => TargetDatabase::Only(only),
        (None, None) => TargetDatabase::AsNamed,
    }
}

/// Counts an entry as a writer would.
fn count(mut entry: Entry, counts: &mut Written, progress: &Progress) {
    entry.siblings.retain(|sibling| sibling.expires_ms.is_none_or(|at_ms| at_ms > now_ms()));
    if entry.siblings.is_empty() {
        counts.expired += 1;
        return;
    }
    if let excess @ 1.. = entry.excess_siblings() {
        progress.warn(format!("the oldest {excess} siblings of key {} would be left out", entry.key));
        counts.trimmed += 1;
    }
    counts.keys += 1;
    counts.bytes += entry.bytes() as u64;
    progress.add(1, entry.bytes() as u64);
}

pub(super) fn import(flags: &Import) -> CommandResult {
    let began = Instant::now();
    let (file, name) = open(flags.file.as_deref())?;
    let cluster = (!flags.check).then(|| flags.transfer.cluster(&flags.keyspace.server())).transpose()?;
    let line = flags.transfer.show_progress();
    let progress = line.progress();
    let input = ImportInput::new(file, flags, &progress).map_err(|error| format!("{name}: {error}"))?;
    let string_bytes =
        cluster.as_ref().map_or(flags.checked_string_bytes(), |cluster| cluster.string_bytes());
    let records = |is_validated| {
        let bytes = input.reader(&progress).map_err(|error| format!("{name}: {error}"))?;
        let table = flags.table.options(cluster.as_ref(), is_validated);
        import_file::records(bytes, target(flags), flags.pattern(), string_bytes, table)
            .map_err(|error| format!("{name}: {error}"))
    };
    progress.begin("checking");
    if !matches!(input, ImportInput::Pipe { .. }) && !flags.check {
        for record in records(false)? {
            let record = record.map_err(|error| format!("{name}, {error}. Nothing was imported"))?;
            if let FileRecord::Entry(entry) = record {
                progress.add(1, entry.bytes() as u64);
            }
        }
    }
    progress.begin(if flags.check { "checking" } else { "importing" });
    let begin = |cluster| flags.writer(cluster, &progress).map(|it| (it, FlushWatch::begin(cluster)));
    let mut writer = cluster.as_ref().map(begin).transpose()?;
    let keys = SkipReport { json: flags.json, count: 0 };
    let (mut report, mut counts) =
        (FileReport { keys, omissions: 0, listed: Vec::new() }, Written::default());
    let read = records(!flags.check)?.try_for_each(|record| -> CommandResult<()> {
        match record {
            Ok(FileRecord::Entry(entry)) => match &mut writer {
                Some((writer, flushes)) => {
                    flushes.note(&entry);
                    writer.write(entry)?
                }
                None => count(entry, &mut counts, &progress),
            },
            Ok(FileRecord::Skipped(key)) => line.suspend(|| report.keys.add(&key))?,
            Ok(FileRecord::Omission(what)) => line.suspend(|| report.omit(what))?,
            Ok(FileRecord::Warning(warning)) => progress.warn(warning),
            Err(error) => return Err(stop(writer.take().map(|it| it.0), format!("{name}, {error}"))?.into()),
        }
        Ok(())
    });
    let written = read.and_then(|()| {
        let Some((writer, flushes)) = writer else { return Ok((counts, false)) };
        let written = writer.finish()?;
        Ok((written, flushes.finish(&progress, flags.only_missing, written.has_evicted)?))
    });
    if report.is_empty()
        && flags.pattern.is_none()
        && written.as_ref().is_ok_and(|it| it.0 == Written::default())
    {
        progress.warn(format!("{name} has no keys: check that the command that made it has succeeded"));
    }
    drop(line);
    if let Err(error) = &written
        && flags.json
        && report.keys.count > 0
    {
        report.keys.close_json(serde_json::json!({ "error": error.to_string() }))?;
    }
    let (written, is_flushed) = written?;
    let is_whole = report.is_empty() && !is_flushed;
    let (json, text) = summary(written, &progress, began);
    report.print(json, if flags.check { checked(&written) } else { text })?;
    Ok(if is_whole { exit_code(&written, flags.allow_eviction) } else { ExitCode::from(INCOMPLETE) })
}

/// Completes the writes before a fault in the input, and adds them to its message.
fn stop(writer: Option<Writer>, message: String) -> CommandResult<String> {
    let Some(writer) = writer else { return Ok(message) };
    Ok(format!("{message}. What came before it was imported: {}", out::counted(writer.finish()?.keys, "key")))
}

fn checked(counts: &Written) -> String {
    let (keys, bytes) = (out::counted(counts.keys, "key"), size(counts.bytes));
    let expired = match counts.expired {
        0 => String::new(),
        count => format!(", and leave out {} that had expired", out::counted(count, "key")),
    };
    format!("Nothing was written. An import would write {keys} ({bytes}){expired}.")
}
