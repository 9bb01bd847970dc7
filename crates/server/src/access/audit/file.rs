//! The file of `--audit-log`: one JSON line for each event, written by a thread of its own.
//!
//! Commands, failed logins and refusals each have their own part of the queue, so a flood of one kind loses no line of another.
//! Failed logins and refusals also have a rate limit, so that they cannot fill the disk quickly. Lines that the disk does not
//! accept are kept and written again. A line that finds no room is lost: it is counted, and the file gets a line with the count.

use super::{Actor, AuditEvent, AuditOutcome, text};
use crate::system::logging;
use crate::system::sync::Mutex;
use serde::Serialize;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Condvar, OnceLock, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// The field `event` of each kind of line.
const KINDS: [&str; 3] = ["command", "login", "refusal"];
const COMMANDS: usize = 0;
/// The most bytes of one kind that wait for the thread. The thread holds as many again.
const QUEUE_BYTES: usize = 1024 * 1024;
/// The most failed logins, and the most refusals, in one period.
const PERIOD_LINES: u32 = 1_000;
/// The period of the rate limit, and the least time between two warnings about lost lines.
const PERIOD: Duration = Duration::from_secs(10);
/// The time between two attempts to write.
const RETRY: Duration = Duration::from_millis(250);
/// How long a server that stops waits for the disk.
const STOP: Duration = Duration::from_secs(2);

/// The audit log of a server. Without [`AuditFile::open`] it records nothing.
#[derive(Debug, Default)]
pub(crate) struct AuditFile(OnceLock<Arc<LineQueue>>);

#[derive(Debug, Default)]
struct LineQueue {
    lines: Mutex<WaitingLines>,
    changed: Condvar,
}

/// The arrays have one element for each of [`KINDS`].
#[derive(Debug, Default)]
struct WaitingLines {
    text: Vec<u8>,
    bytes: [usize; 3],
    period_began: Option<Instant>,
    period_lines: [u32; 3],
    warned: bool,
    lost: [u64; 3],
    /// Lost lines that the file does not mention yet.
    unreported: u64,
    closed: bool,
    ended: bool,
}

#[derive(Serialize, Default)]
struct AuditLine<'a> {
    time: String,
    event: &'static str,
    user: Option<&'a str>,
    address: String,
    protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<&'a str>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    arguments: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    channel: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'static str>,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl AuditFile {
    /// Opens the file and starts its thread.
    pub(crate) fn open(&self, path: &Path) -> io::Result<()> {
        let named = |error| io::Error::other(format!("audit log {}: {error}", path.display()));
        let mut output = RotatedFile { path: path.to_owned(), file: append_to(path).map_err(named)? };
        let queue = Arc::clone(self.0.get_or_init(Arc::default));
        thread::Builder::new().name("audit".to_owned()).spawn(move || queue.write_to(&mut output))?;
        Ok(())
    }

    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        self.0.get().is_some()
    }

    pub(super) fn add(&self, actor: &Actor, event: &AuditEvent) {
        let Some(queue) = self.0.get() else { return };
        let (kind, line) = line(actor, event);
        let warns = queue.lines.lock().push(kind, &line, Instant::now());
        queue.changed.notify_all();
        if warns {
            tracing::warn!(
                event = KINDS[kind],
                "the audit log loses lines: too many events, or a slow or full disk"
            );
        }
    }

    /// The lost lines of commands, failed logins and refusals.
    pub(super) fn lost(&self) -> [u64; 3] {
        self.0.get().map_or([0; 3], |queue| queue.lines.lock().lost)
    }

    /// Ends the thread, and waits a moment for its last lines.
    pub(crate) fn close(&self) {
        let Some(queue) = self.0.get() else { return };
        let mut lines = queue.lines.lock();
        lines.closed = true;
        queue.changed.notify_all();
        let waited = queue.changed.wait_timeout_while(lines, STOP, |lines| !lines.ended);
        if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
            tracing::warn!("the audit log loses its last lines: the disk does not accept them");
        }
    }
}

/// The kind of an event, and its line.
fn line(actor: &Actor, event: &AuditEvent) -> (usize, Vec<u8>) {
    let (address, protocol) = (actor.address.to_string(), actor.protocol);
    let mut line = AuditLine { time: logging::now(), address, protocol, ..AuditLine::default() };
    (line.user, line.outcome) = (Some(actor.user.as_str()), "denied");
    let kind = match event {
        AuditEvent::Command { command, arguments, outcome } => {
            (line.command, line.arguments) = (Some(*command), &arguments[..]);
            (line.outcome, line.error) = match outcome {
                AuditOutcome::Done => ("ok", None),
                AuditOutcome::Failed(code) => ("error", Some(code.as_str())),
                AuditOutcome::Unknown => ("unknown", None),
            };
            COMMANDS
        }
        AuditEvent::FailedLogin { user_exists } => {
            if !user_exists {
                line.user = None;
            }
            1
        }
        AuditEvent::Refusal { command, key, context } => {
            (line.command, line.context) = (Some(command.as_str()), Some(context.name()));
            *(if super::names_channels(command) { &mut line.channel } else { &mut line.key }) =
                key.as_deref().map(text);
            2
        }
    };
    line.event = KINDS[kind];
    let mut bytes = serde_json::to_vec(&line).expect("a line has only strings");
    bytes.push(b'\n');
    (kind, bytes)
}

impl WaitingLines {
    /// Queues a line, or counts it as lost. Returns whether it is the first loss of the period.
    fn push(&mut self, kind: usize, line: &[u8], now: Instant) -> bool {
        if self.period_began.is_none_or(|began| now.duration_since(began) >= PERIOD) {
            (self.period_began, self.period_lines, self.warned) = (Some(now), [0; 3], false);
        }
        let is_too_frequent = kind != COMMANDS && self.period_lines[kind] >= PERIOD_LINES;
        if is_too_frequent || self.bytes[kind] + line.len() > QUEUE_BYTES {
            self.lost[kind] += 1;
            self.unreported += 1;
            return !std::mem::replace(&mut self.warned, true);
        }
        self.period_lines[kind] += 1;
        self.bytes[kind] += line.len();
        self.text.extend_from_slice(line);
        false
    }

    /// Removes all lines, and adds one about those that were lost meanwhile.
    fn take(&mut self) -> Vec<u8> {
        self.bytes = [0; 3];
        let mut text = std::mem::take(&mut self.text);
        if let lines @ 1.. = std::mem::take(&mut self.unreported) {
            let line = format!("{{\"time\":\"{}\",\"event\":\"lost\",\"lines\":{lines}}}\n", logging::now());
            text.extend_from_slice(line.as_bytes());
        }
        text
    }
}

impl LineQueue {
    /// The loop of the thread.
    fn write_to(&self, output: &mut RotatedFile) {
        loop {
            let is_idle = |lines: &mut WaitingLines| lines.text.is_empty() && !lines.closed;
            // Losses alone are reported once in a period, or the reports would replace the flood.
            let waited = self.changed.wait_timeout_while(self.lines.lock(), PERIOD, is_idle);
            let (mut lines, _) = waited.unwrap_or_else(PoisonError::into_inner);
            let text = lines.take();
            if text.is_empty() && lines.closed {
                lines.ended = true;
                return self.changed.notify_all();
            }
            drop(lines);
            let (mut written, mut has_failed) = (0, false);
            while let Err(error) = output.write(&text, &mut written) {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::error!(%error, path = %output.path.display(), "the audit log cannot be written");
                }
                thread::sleep(RETRY);
            }
            if has_failed {
                tracing::info!("the audit log is written again");
            }
        }
    }
}

/// A file that is opened again when its path names another file or none, as after `logrotate`.
struct RotatedFile {
    path: PathBuf,
    file: File,
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

impl RotatedFile {
    /// Writes `text` from the offset `written` on, and advances the offset.
    fn write(&mut self, text: &[u8], written: &mut usize) -> io::Result<()> {
        if text.is_empty() {
            return Ok(());
        }
        let identity = |file: io::Result<fs::Metadata>| file.ok().map(|file| (file.dev(), file.ino()));
        if identity(fs::metadata(&self.path)) != identity(self.file.metadata()) {
            self.file = append_to(&self.path)?;
            // The new file begins with a whole line.
            *written = text[..*written].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        }
        while *written < text.len() {
            match self.file.write(&text[*written..])? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => *written += bytes,
            }
        }
        match self.file.sync_data() {
            // A pipe or a terminal cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            result => result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_one_kind_loses_no_line_of_another() {
        let (mut lines, now) = (WaitingLines::default(), Instant::now());
        let warnings = (0..PERIOD_LINES + 5).filter(|_| lines.push(2, b"refusal\n", now)).count();
        lines.push(1, b"login\n", now);
        (0..PERIOD_LINES + 5).for_each(|_| _ = lines.push(COMMANDS, b"command\n", now));
        assert_eq!((warnings, lines.lost), (1, [0, 0, 5]));
        assert!(lines.take().ends_with(b"\"event\":\"lost\",\"lines\":5}\n"));

        // The disk accepts nothing, so nobody takes the lines.
        let long = vec![b'x'; QUEUE_BYTES / 2];
        (0..3).for_each(|_| _ = lines.push(2, &long, now + PERIOD));
        lines.push(COMMANDS, &long, now + PERIOD);
        assert_eq!(lines.lost, [0, 0, 6]);
    }

    #[test]
    #[ignore = "long: waits for the retry of a write"]
    fn lines_wait_while_the_file_cannot_be_written() {
        let folder = tempfile::tempdir().unwrap();
        let (logs, audit) = (folder.path().join("logs"), AuditFile::default());
        let path = logs.join("audit.log");
        assert!(audit.open(&path).unwrap_err().to_string().contains("audit.log"));
        fs::create_dir(&logs).unwrap();
        audit.open(&path).unwrap();
        fs::remove_dir_all(&logs).unwrap();
        let actor = Actor::http(b"line\nbreak", ([127, 0, 0, 1], 5).into());
        audit.add(&actor, &AuditEvent::FailedLogin { user_exists: true });
        thread::sleep(RETRY / 5);
        fs::create_dir(&logs).unwrap();
        let began = Instant::now();
        while fs::read(&path).unwrap_or_default().is_empty() && began.elapsed() < 6 * PERIOD {
            thread::sleep(RETRY / 5);
        }
        audit.close();
        let line: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert_eq!((&line["user"], &line["event"]), (&"line\nbreak".into(), &"login".into()));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
    }
}
