//! Standard error, written by its own thread, so that no other thread waits for the disk, pipe or terminal behind it.
//!
//! Lines that do not fit into the queue, or cannot be written, are dropped and counted. As soon as writing works again,
//! a line says how many were dropped.

use crate::{limits::STDERR_BYTES, system::sync::Mutex};
use std::{
    io::{self, Write},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

/// Pause between two lines that say how many lines were dropped, in milliseconds.
const NOTICE_EVERY_MS: u64 = 1_000;
/// Pause before the next attempt to write such a line if there is nothing else to write, in milliseconds.
const RETRY_MS: u64 = 5_000;
/// Pause after a write that would have blocked, in milliseconds: another process can make a terminal non-blocking.
const BLOCKED_MS: u64 = 10;
/// Time to write the waiting lines at the end of the process, in milliseconds.
const FLUSH_MS: u64 = 1_000;
/// Memory of a waiting line in addition to its text, in bytes.
const LINE_BYTES: usize = 64;

/// Makes the line that says how many lines were dropped.
pub(crate) type Notice = fn(u64) -> String;

enum StderrItem {
    Text(Vec<u8>),
    /// A flush marker: answered once all earlier lines were written or dropped.
    Mark(SyncSender<()>),
}

struct Queue {
    items: Sender<StderrItem>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    waiting_bytes: AtomicUsize,
    dropped: AtomicU64,
}

static NOTICE: Mutex<Notice> = Mutex::new(|lines| format!("{lines} lines could not be written here\n"));

fn queue() -> &'static Queue {
    static QUEUE: OnceLock<Queue> = OnceLock::new();
    QUEUE.get_or_init(|| {
        let (items, receiver) = channel();
        let counts = Arc::<Counts>::default();
        let of_thread = Arc::clone(&counts);
        let work = move || Writer::new(io::stderr()).run(&receiver, &of_thread);
        // Without the thread every line is counted as dropped, and the process goes on.
        drop(thread::Builder::new().name("stderr".to_owned()).spawn(work));
        Queue { items, counts }
    })
}

/// Queues a line.
pub fn write_line(line: &str) {
    queue().push(format!("{line}\n").into_bytes());
}

/// Sets the function that makes the line about dropped lines.
pub(crate) fn set_notice(notice: Notice) {
    *NOTICE.lock() = notice;
}

/// Lines that were dropped since the start.
pub(crate) fn dropped() -> u64 {
    queue().counts.dropped.load(Relaxed)
}

/// Waits a short time until everything is written. Must be called before the process ends.
pub fn flush() {
    let (written, wait) = sync_channel(1);
    if queue().items.send(StderrItem::Mark(written)).is_ok() {
        // If nobody reads standard error, the rest is lost.
        let _ = wait.recv_timeout(Duration::from_millis(FLUSH_MS));
    }
}

/// Takes whole lines and never fails.
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        queue().push(text.to_vec());
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Queue {
    fn push(&self, text: Vec<u8>) {
        let bytes = text.len() + LINE_BYTES;
        let before = self.counts.waiting_bytes.fetch_add(bytes, Relaxed);
        if before + bytes > STDERR_BYTES || self.items.send(StderrItem::Text(text)).is_err() {
            self.counts.waiting_bytes.fetch_sub(bytes, Relaxed);
            self.counts.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// The state of the thread that writes.
struct Writer<W> {
    out: W,
    /// How many dropped lines were reported.
    reported: u64,
    reported_at: Option<Instant>,
    /// The last write stopped in the middle of a line.
    in_line: bool,
}

impl<W: Write> Writer<W> {
    fn new(out: W) -> Writer<W> {
        Writer { out, reported: 0, reported_at: None, in_line: false }
    }

    fn run(&mut self, items: &Receiver<StderrItem>, counts: &Counts) {
        loop {
            let unreported = counts.dropped.load(Relaxed) > self.reported;
            let wait = if unreported { Duration::from_millis(RETRY_MS) } else { Duration::MAX };
            match items.recv_timeout(wait) {
                Ok(StderrItem::Text(text)) => {
                    self.report_dropped(counts);
                    if self.write(&text).is_err() {
                        counts.dropped.fetch_add(1, Relaxed);
                    }
                    counts.waiting_bytes.fetch_sub(text.len() + LINE_BYTES, Relaxed);
                }
                Ok(StderrItem::Mark(written)) => {
                    self.report_dropped(counts);
                    // The waiting thread may have given up.
                    let _ = written.try_send(());
                }
                Err(RecvTimeoutError::Timeout) => self.report_dropped(counts),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Writes how many lines were dropped since the last report.
    fn report_dropped(&mut self, counts: &Counts) {
        let dropped = counts.dropped.load(Relaxed);
        let every = Duration::from_millis(NOTICE_EVERY_MS);
        if dropped == self.reported || self.reported_at.is_some_and(|at| at.elapsed() < every) {
            return;
        }
        let notice = *NOTICE.lock();
        if self.write(notice(dropped - self.reported).as_bytes()).is_ok() {
            self.reported = dropped;
            self.reported_at = Some(Instant::now());
        }
    }

    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        if self.in_line {
            self.write_some(b"\n")?;
            self.in_line = false;
        }
        self.write_some(text)
    }

    fn write_some(&mut self, mut text: &[u8]) -> io::Result<()> {
        while !text.is_empty() {
            match self.out.write(text) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    text = &text[count..];
                    self.in_line = !text.is_empty();
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    thread::sleep(Duration::from_millis(BLOCKED_MS));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk with room for some bytes, which grows when the test says so.
    #[derive(Clone, Default)]
    struct Disk(Arc<Mutex<(Vec<u8>, usize)>>);

    impl Disk {
        fn grow(&self, bytes: usize) {
            self.0.lock().1 += bytes;
        }

        fn text(&self) -> String {
            String::from_utf8(self.0.lock().0.clone()).unwrap()
        }
    }

    impl Write for Disk {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            let mut disk = self.0.lock();
            let count = text.len().min(disk.1);
            if count == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            disk.0.extend_from_slice(&text[..count]);
            disk.1 -= count;
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_that_a_full_disk_did_not_accept_are_counted_and_reported() {
        let disk = Disk::default();
        let (items, receiver) = channel();
        let queue = Queue { items, counts: Arc::default() };
        let counts = Arc::clone(&queue.counts);
        let out = disk.clone();
        let thread = thread::spawn(move || Writer::new(out).run(&receiver, &counts));
        let written = || {
            let (done, wait) = sync_channel(1);
            queue.items.send(StderrItem::Mark(done)).unwrap();
            wait.recv().unwrap();
        };
        disk.grow(9);
        ["first\n", "second\n", "third\n"].iter().for_each(|line| queue.push(line.as_bytes().to_vec()));
        written();
        assert_eq!(disk.text(), "first\nsec");
        disk.grow(1_000);
        queue.push(b"fourth\n".to_vec());
        written();
        assert_eq!(disk.text(), "first\nsec\n2 lines could not be written here\nfourth\n");
        queue.push(vec![b'x'; STDERR_BYTES]);
        assert_eq!(queue.counts.dropped.load(Relaxed), 3, "it does not fit into the queue");
        drop(queue);
        thread.join().unwrap();
    }
}
