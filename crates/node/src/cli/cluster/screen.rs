//! Shows the progress of a change until it ends.

use super::pages::progress_line;
use crate::out::{self, CommandResult};
use clockwise_admin::{
    change::{ChangeProgress, follow},
    members::Members,
};
use clockwise_core::{layout::LayoutSpec, layout_log::Stage};
use std::io::{self, IsTerminal};

/// How progress is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Style {
    /// One line that changes on a terminal; elsewhere a new line for each change.
    Bar,
    /// A JSON object on a line of its own, for each change.
    Json,
    Quiet,
}

/// Waits until the change to `target` is complete, or any change if there is no target.
pub(super) fn watch(members: &mut Members, target: Option<&LayoutSpec>, style: Style) -> CommandResult<()> {
    let mut screen = Screen { style, last: String::new(), saw_change: target.is_some() };
    let result: CommandResult<()> = follow(members, target, |progress| Ok(screen.show(progress)?));
    screen.end();
    result?;
    if style == Style::Bar && target.is_none() && screen.saw_change {
        out::line(format!("the change has ended; epoch {}", members.record.epoch().0))?;
    }
    Ok(())
}

struct Screen {
    style: Style,
    last: String,
    /// The command follows a change, so its end is reported separately.
    saw_change: bool,
}

impl Screen {
    fn show(&mut self, progress: &ChangeProgress) -> io::Result<()> {
        let is_stable = progress.stage == Stage::Stable;
        self.saw_change |= !is_stable;
        let on_terminal = self.style == Style::Bar && io::stdout().is_terminal();
        let line = match self.style {
            Style::Quiet => return Ok(()),
            Style::Json => progress.json().to_string(),
            Style::Bar if is_stable && self.saw_change => String::new(),
            // The line can be replaced only if it fits.
            Style::Bar if on_terminal => {
                let columns = rustix::termios::tcgetwinsize(io::stdout()).map_or(0, |size| size.ws_col);
                progress_line(progress, if columns == 0 { 79 } else { usize::from(columns.max(20)) - 1 })
            }
            Style::Bar => progress_line(progress, usize::MAX),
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
        if self.style == Style::Bar && io::stdout().is_terminal() && !self.last.is_empty() {
            // What comes next reports errors of the terminal.
            let _ = out::raw(b"\n");
        }
    }
}
