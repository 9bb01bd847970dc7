//! Follows a change until it ends, and shows how far it has come.

use crate::cli::out;
use clockwise_admin::{
    change::{Obstacle, Progress, propose::leads_to},
    members::{Answers, Members},
    view::ChangeView,
};
use clockwise_core::{ids::MemberNumber, layout::LayoutSpec, layout_log::Stage};
use std::{
    collections::VecDeque,
    io::{self, IsTerminal},
    thread::sleep,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(500);
/// A change may stand still for this long while a member does not answer, ...
const PATIENCE: Duration = Duration::from_secs(60);
/// ... and for this long if all answer: a disk may be full, or the machine very slow.
const STILL: Duration = Duration::from_secs(600);
/// Time over which the speed is measured.
const MEASURED: Duration = Duration::from_secs(20);

/// How progress is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shown {
    /// One line that changes on a terminal; elsewhere a new line for each change.
    Bar,
    /// A JSON object on a line of its own, for each change.
    Json,
    Nothing,
}

/// Waits until the change to `wanted` is complete, or any change if none is named. The error says why it does not end.
pub(super) fn wait(members: &mut Members, wanted: Option<&LayoutSpec>, shown: Shown) -> Result<(), String> {
    let mut screen = Screen { shown, last: String::new(), saw_change: wanted.is_some() };
    let mut speed = Speed::default();
    // When something was last done, and what was left then.
    let mut moved = (Instant::now(), (0, 0, 0));
    loop {
        let views = members.look();
        let mut progress = Progress::of(&members.record, &views);
        speed.measure(&mut progress);
        screen.show(&progress).map_err(|error| error.to_string())?;
        if let Some(wanted) = wanted.filter(|wanted| !leads_to(&members.record, wanted)) {
            screen.end();
            let by = if members.record.stage() == Stage::Stable {
                "was given up"
            } else {
                "was replaced by another one"
            };
            return Err(format!("the change to {} members {by}", wanted.members.len()));
        }
        if progress.stage == Stage::Stable {
            // Members that answer must know it, too: the next command may go to any of them.
            let epoch = members.record.epoch().0;
            if views.values().flatten().all(|view| view.epoch >= epoch) || moved.0.elapsed() > PATIENCE {
                screen.end();
                if shown == Shown::Bar && wanted.is_none() && screen.saw_change {
                    out::line(format!("the change has ended; epoch {epoch}"))
                        .map_err(|error| error.to_string())?;
                }
                return Ok(());
            }
        }
        let now = (progress.epoch, progress.work_left(), progress.bytes().0);
        if now != moved.1 || progress.pace == Some(0) {
            moved = (Instant::now(), now);
        }
        if let Some(why) = silent(members, &views).filter(|_| moved.0.elapsed() > PATIENCE) {
            screen.end();
            return Err(why);
        }
        if moved.0.elapsed() > STILL {
            screen.end();
            let reasons: String = progress.reasons().iter().map(|why| format!("\n{why}")).collect();
            return Err(format!(
                "nothing has moved for {} minutes{}. `clockwise status` shows other trouble; `clockwise cluster abort` gives \
                 the change up{reasons}",
                STILL.as_secs() / 60,
                progress.whom()
            ));
        }
        sleep(POLL);
    }
}

/// Why the change may stand still: a member does not answer that must copy, or that others may have to copy from.
fn silent(members: &Members, views: &Answers<ChangeView>) -> Option<String> {
    let next = members.record.next()?;
    let silent = |(member, view): (&MemberNumber, &Result<ChangeView, String>)| {
        let why = view.as_ref().err().filter(|_| !next.dead.contains(member))?;
        Some(format!("the change stands still, and {}", Obstacle::Silent(why.clone()).sentence(*member)))
    };
    views.iter().find_map(silent)
}

/// The speed of the copying, from what was seen lately.
#[derive(Default)]
struct Speed(VecDeque<(Instant, u64, u64)>);

impl Speed {
    /// Replaces the expected time by one from the measured speed, once there is one.
    fn measure(&mut self, progress: &mut Progress) {
        let (done, all) = progress.slots();
        if self.0.back().is_some_and(|(_, epoch, last)| *epoch != progress.epoch || *last > done) {
            self.0.clear();
        }
        self.0.push_back((Instant::now(), progress.epoch, done));
        while self.0.front().is_some_and(|(at, ..)| at.elapsed() > MEASURED) {
            self.0.pop_front();
        }
        let Some((began, _, first)) = self.0.front() else { return };
        if done > *first && progress.left_ms.is_some() {
            let took_ms = began.elapsed().as_millis() * u128::from(all - done) / u128::from(done - first);
            progress.left_ms = Some(u64::try_from(took_ms).unwrap_or(u64::MAX));
        }
    }
}

struct Screen {
    shown: Shown,
    last: String,
    /// The command follows a change, so the caller says how it has ended.
    saw_change: bool,
}

impl Screen {
    fn show(&mut self, progress: &Progress) -> io::Result<()> {
        let is_stable = progress.stage == Stage::Stable;
        self.saw_change |= !is_stable;
        let on_terminal = self.shown == Shown::Bar && io::stdout().is_terminal();
        let line = match self.shown {
            Shown::Nothing => return Ok(()),
            Shown::Json => progress.json().to_string(),
            Shown::Bar if is_stable && self.saw_change => String::new(),
            // The line can be replaced only if it fits.
            Shown::Bar if on_terminal => {
                let columns = rustix::termios::tcgetwinsize(io::stdout()).map_or(0, |size| size.ws_col);
                progress.line_within(if columns == 0 { 79 } else { usize::from(columns.max(20)) - 1 })
            }
            Shown::Bar => progress.line(),
        };
        if line == self.last {
            return Ok(());
        }
        self.last.clone_from(&line);
        match on_terminal {
            // Back to the beginning of the line, and delete what is there.
            true => out::raw(format!("\r\u{1b}[K{line}").as_bytes()),
            false if line.is_empty() => Ok(()),
            false => out::line(line),
        }
    }

    /// Leaves the last line as it is.
    fn end(&self) {
        if self.shown == Shown::Bar && io::stdout().is_terminal() && !self.last.is_empty() {
            // What comes next reports errors of the terminal.
            let _ = out::raw(b"\n");
        }
    }
}
