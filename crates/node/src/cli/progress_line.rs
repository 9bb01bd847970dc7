//! Shows the progress of a transfer on standard error: one line that is rewritten on a terminal, else a line now and then.

use crate::out;
use clockwise_admin::amounts::{size, span};
use clockwise_transfer::{Progress, progress::ProgressView};
use std::{
    collections::HashSet,
    io::{self, IsTerminal, Write},
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, PoisonError,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const TICK: Duration = Duration::from_millis(200);
/// Without a terminal: the time until the first line, and between later ones.
const FIRST_LINE: Duration = Duration::from_secs(1);
const NEXT_LINE: Duration = Duration::from_secs(10);
const NEXT_LAG_LINE: Duration = Duration::from_secs(1);
/// The line stays below the width of a usual terminal, because a wrapped line cannot be rewritten.
const COLUMNS: usize = 79;
/// The widths of the bar, without its brackets.
const BAR_COLUMNS: RangeInclusive<usize> = 5..=20;
/// Returns to the start of the line, and clears it.
const CLEAR: &str = "\r\x1b[K";

/// Shows progress until it is dropped. Then it prints the transfer's warnings.
pub struct ProgressLine {
    progress: Progress,
    /// Whether a line is on the terminal.
    is_drawn: Arc<Mutex<bool>>,
    /// The warnings that are printed already.
    printed: Mutex<HashSet<String>>,
    /// Dropping the sender ends the thread.
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl ProgressLine {
    /// Starts the thread that shows the progress, if `is_shown`.
    pub fn start(is_shown: bool) -> ProgressLine {
        let (progress, is_drawn) = (Progress::default(), Arc::<Mutex<bool>>::default());
        let (stop, stopped) = mpsc::channel();
        let shared = (progress.clone(), Arc::clone(&is_drawn));
        let spawn = || thread::Builder::new().spawn(move || show(&shared.0, &shared.1, &stopped)).ok();
        let thread = is_shown.then(spawn).flatten().map(|thread| (stop, thread));
        ProgressLine { progress, is_drawn, printed: Mutex::default(), thread }
    }

    /// The counts that the line shows.
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Prints the warnings that are new.
    pub fn print_warnings(&self) {
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        for warning in self.progress.warnings().into_iter().filter(|it| printed.insert(it.clone())) {
            self.suspend(|| out::complain(&warning));
        }
    }

    /// Clears the line while `print` writes something else to the terminal.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        let mut is_drawn = self.is_drawn.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::take(&mut *is_drawn) {
            write(CLEAR);
        }
        print()
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
        self.suspend(|| ());
        self.print_warnings();
    }
}

fn show(progress: &Progress, is_drawn: &Mutex<bool>, stopped: &mpsc::Receiver<()>) {
    let rewrites = io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
    let (mut stage, mut due) = (("", Instant::now()), Instant::now() + FIRST_LINE);
    while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
        let (view, now) = (progress.view(), Instant::now());
        if view.stage != stage.0 {
            if view.current_at.is_some() {
                due = now;
            }
            stage = (view.stage, now.checked_sub(TICK).unwrap_or(now));
        }
        if view.stage.is_empty() {
            continue;
        }
        if rewrites {
            let width =
                rustix::termios::tcgetwinsize(io::stderr()).map_or(0, |size| usize::from(size.ws_col));
            let columns = width.checked_sub(1).map_or(COLUMNS, |columns| columns.min(COLUMNS));
            let mut is_drawn = is_drawn.lock().unwrap_or_else(PoisonError::into_inner);
            let text = line(&view, now - stage.1, columns);
            let room = width.checked_sub(1).unwrap_or(COLUMNS) - text.len();
            write(&format!("{CLEAR}{text}{}", bar(view.share, room)));
            *is_drawn = true;
        } else if now >= due {
            write(&format!("{}\n", line(&view, now - stage.1, COLUMNS)));
            due = now + if view.current_at.is_some() { NEXT_LAG_LINE } else { NEXT_LINE };
        }
    }
}

/// A closed standard error does not stop a transfer.
fn write(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}

/// The line for a stage that has run for `elapsed`. It is ASCII, so each character takes one column.
fn line(view: &ProgressView, elapsed: Duration, columns: usize) -> String {
    let elapsed_ms = elapsed.as_millis().max(1);
    let share =
        view.share.filter(|(_, whole)| *whole > 0).map(|(done, whole)| (u128::from(done), u128::from(whole)));
    let mut text = format!("{}: ", view.stage);
    if let Some(current_at) = view.current_at {
        text += &format!("lag {:.1}s, ", current_at.elapsed().as_secs_f32());
    }
    if let Some((done, whole)) = share {
        text += &format!("{}%, ", done * 100 / whole);
    }
    if let Some(obstacle) = &view.obstacle {
        text += &format!("waiting: {obstacle}");
    } else if view.current_at.is_some() {
        text += &format!("{} keys written", view.keys);
        if view.is_reading_back {
            text += ", reading back";
        }
    } else {
        let rate = u128::from(view.keys) * 1_000 / elapsed_ms;
        text += &format!("{} keys, {}, {rate} keys/s", view.keys, size(view.bytes));
        if let Some((done, whole)) = share.filter(|(done, _)| *done > 0) {
            text += &format!(
                ", {} left",
                span(u64::try_from(elapsed_ms * (whole - done) / done).unwrap_or(u64::MAX))
            );
        }
    }
    text.chars().map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' }).take(columns).collect()
}

/// A bar for the end of the line, if it fits into `room` columns.
fn bar(share: Option<(u64, u64)>, room: usize) -> String {
    let width = room.saturating_sub(" []".len()).min(*BAR_COLUMNS.end());
    match share {
        Some((done, whole @ 1..)) if BAR_COLUMNS.contains(&width) => {
            let filled = u128::from(done) * width as u128 / u128::from(whole);
            format!(" [{:-<width$}]", "#".repeat(filled as usize))
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_fits_and_has_no_control_characters() {
        let view = ProgressView {
            stage: "copying",
            keys: 250_000,
            bytes: 30 << 20,
            share: Some((1, 4)),
            ..ProgressView::default()
        };
        let shown = line(&view, Duration::from_secs(25), COLUMNS);
        assert_eq!(shown, "copying: 25%, 250000 keys, 30 MiB, 10000 keys/s, 1m15s left");
        assert_eq!([bar(view.share, 11), bar(view.share, 7), bar(Some((0, 0)), 11)], [" [##------]", "", ""]);
        let waiting = ProgressView { obstacle: Some("\x1b[2J\n".repeat(40)), share: Some((0, 0)), ..view };
        let shown = line(&waiting, Duration::ZERO, COLUMNS);
        assert!(shown.starts_with("copying: waiting: ?[2J?") && shown.len() == COLUMNS, "{shown}");
    }
}
