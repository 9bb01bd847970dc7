//! Shows the progress of a transfer on standard error: one line that is rewritten on a terminal, else a line now and then.

use crate::out;
use clockwise_admin::amounts::{size, span};
use clockwise_transfer::{Progress, progress::ProgressView};
use indicatif::{ProgressBar, ProgressStyle};
use std::{
    collections::HashSet,
    io::{self, Write},
    sync::{
        Mutex, PoisonError,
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

/// Shows progress until it is dropped. Then it prints the transfer's warnings.
pub struct ProgressLine {
    progress: Progress,
    /// Hidden without a terminal.
    bar: ProgressBar,
    /// The warnings that are printed already.
    printed: Mutex<HashSet<String>>,
    /// Dropping the sender ends the thread.
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl ProgressLine {
    /// Starts the thread that shows the progress, if `is_shown`.
    pub fn start(is_shown: bool) -> ProgressLine {
        let bar = if is_shown { ProgressBar::no_length() } else { ProgressBar::hidden() };
        bar.set_style(style(false));
        let (progress, (stop, stopped)) = (Progress::default(), mpsc::channel());
        let shared = (progress.clone(), bar.clone());
        let spawn = || thread::Builder::new().spawn(move || show(&shared.0, &shared.1, &stopped)).ok();
        let thread = is_shown.then(spawn).flatten().map(|thread| (stop, thread));
        ProgressLine { progress, bar, printed: Mutex::default(), thread }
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
        self.bar.suspend(print)
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
        self.bar.finish_and_clear();
        self.print_warnings();
    }
}

fn style(has_share: bool) -> ProgressStyle {
    let template = if has_share { "[{bar:10}] {wide_msg}" } else { "{wide_msg}" };
    ProgressStyle::with_template(template).expect("the template is valid").progress_chars("#-")
}

fn show(progress: &Progress, bar: &ProgressBar, stopped: &mpsc::Receiver<()>) {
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
        if !bar.is_hidden() {
            let (done, whole) = view.share.unwrap_or_default();
            bar.set_style(style(whole > 0));
            bar.set_length(whole);
            bar.set_position(done);
            bar.set_message(line(&view, now - stage.1));
        } else if now >= due {
            // A closed standard error does not stop a transfer.
            let _ = io::stderr().write_all((line(&view, now - stage.1) + "\n").as_bytes());
            due = now + if view.current_at.is_some() { NEXT_LAG_LINE } else { NEXT_LINE };
        }
    }
}

/// The line for a stage that has run for `elapsed`. An obstacle may quote a server, so control characters are replaced.
fn line(view: &ProgressView, elapsed: Duration) -> String {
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
    text.replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_no_control_characters() {
        let view = ProgressView {
            stage: "copying",
            keys: 250_000,
            bytes: 30 << 20,
            share: Some((1, 4)),
            ..ProgressView::default()
        };
        let shown = line(&view, Duration::from_secs(25));
        assert_eq!(shown, "copying: 25%, 250000 keys, 30 MiB, 10000 keys/s, 1m15s left");
        let waiting = ProgressView { obstacle: Some("\x1b[2J\n".repeat(40)), share: Some((0, 0)), ..view };
        let shown = line(&waiting, Duration::ZERO);
        assert!(shown.starts_with("copying: waiting: ?[2J?"), "{shown}");
    }
}
