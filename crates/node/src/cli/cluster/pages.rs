//! Formats the plan and the progress of a layout change for people.

use crate::out::{self, CommandResult, columns};
use clockwise_admin::{
    amounts::{size, span},
    change::{ChangePlan, ChangeProgress, Move, follow},
    members::Members,
    replicas::shown,
};
use clockwise_core::{membership::layout_log::Stage, placement::layout::LayoutSpec};
use std::io::{self, IsTerminal};

/// The width of the progress bar in characters, normally and on narrow terminals.
const BAR: u64 = 30;
const SHORT_BAR: u64 = 10;

/// The members, the moves and the warnings of a plan.
pub(super) fn plan_page(plan: &ChangePlan) -> String {
    let changed = |[before, after]: [String; 2]| {
        if before == after { before } else { format!("{before} → {after}") }
    };
    let percent = |share: u32| format!("{}.{} %", share / 10, share % 10);
    let mut text = format!(
        "plan on epoch {}: {} copies of every key\n\n",
        plan.target.spec.epoch.0,
        changed([0, 1].map(|at| shown(plan.replicas[at], &plan.by_dc[at])))
    );
    // With replica counts per data centre, shares are comparable only within a data centre, so show that column.
    let with_dc = plan.by_dc.iter().any(|by_dc| !by_dc.is_empty());
    let mut rows =
        vec![["server", "", "cluster port", "weight", "slots held", "share"].map(str::to_owned).to_vec()];
    rows.extend(plan.shares.iter().map(|share| {
        vec![
            share.member.to_string(),
            share.part.to_owned(),
            share.address.clone(),
            changed(share.weight.map(|number| number.to_string())),
            changed(share.slots.map(|number| number.to_string())),
            changed(share.share.map(percent)),
        ]
    }));
    if with_dc {
        rows[0].insert(3, "dc".to_owned());
        rows[1..].iter_mut().zip(&plan.shares).for_each(|(row, share)| row.insert(3, share.dc.clone()));
    }
    text.push_str(&columns(&rows));
    if plan.moves.is_empty() {
        text.push_str("\nno data moves\n");
    } else {
        let rows = plan.moves.iter().map(|Move { from, to, slots, keys, bytes }| {
            vec![from.to_string(), to.to_string(), slots.to_string(), keys.to_string(), size(*bytes)]
        });
        let [slots, keys, bytes] = plan.total();
        let measured =
            plan.copy_rate.map_or(String::new(), |rate| format!(" (the last copy ran at {}/s)", size(rate)));
        text.push_str(&format!("\n{}", out::table(&["from", "to", "slots", "keys", "data"], rows)));
        text.push_str(&format!(
            "\ncopies {slots} slots with about {keys} keys and {}; expected time about {}{measured}\n",
            size(bytes),
            span(plan.takes_ms.max(1_000))
        ));
    }
    text.push_str(&namespace_table(plan));
    text.push_str(&match &plan.tolerance {
        [before, after] if before == after => format!("\nbefore and after: {after}\n"),
        [before, after] => format!("\nbefore: {before}\nafter: {after}\n"),
    });
    text.extend(plan.warnings.iter().map(|warning| format!("\nWARNING: {warning}")));
    text.trim_end().to_owned() + "\n"
}

/// The namespaces that move. Empty if none does.
fn namespace_table(plan: &ChangePlan) -> String {
    let (headings, mut rows) = (["namespace", "size", "commands/s", "from", "to", "proposer"], Vec::new());
    for it in &plan.namespaces {
        let [from, to] = it
            .owners
            .each_ref()
            .map(|owners| Vec::from_iter(owners.iter().map(ToString::to_string)).join(" "));
        let proposer = it.proposer.map_or("any".to_owned(), |it| it.to_string());
        rows.push(vec![it.name.clone(), size(it.bytes), it.commands_per_s.to_string(), from, to, proposer]);
    }
    if rows.is_empty() { String::new() } else { format!("\n{}", out::table(&headings, rows)) }
}

/// The progress in one line of at most `width` characters. The amounts are left out first, so that the time and the reason stay.
pub(super) fn progress_line(progress: &ChangeProgress, width: usize) -> String {
    let forms = [(BAR, true, true), (SHORT_BAR, true, true), (SHORT_BAR, false, true)];
    let mut lines = forms.into_iter().map(|(bar, slots, bytes)| form(progress, bar, slots, bytes));
    let line = lines.find(|line| line.chars().count() <= width);
    line.unwrap_or_else(|| form(progress, SHORT_BAR, false, false).chars().take(width).collect())
}

fn form(progress: &ChangeProgress, bar: u64, with_slots: bool, with_bytes: bool) -> String {
    match progress.stage {
        Stage::Stable => return format!("epoch {}: no change is under way", progress.epoch),
        Stage::Joint => {
            let behind: u64 = progress.members.iter().map(|part| part.left.slots_behind).sum();
            let waits_for = progress.waits_for();
            let left = if with_slots { format!(": {behind} slots are left") } else { String::new() };
            return format!("copied; the new owners catch up{left}{waits_for}");
        }
        Stage::Copy => {}
    }
    let ((done, all), (copied, bytes)) = (progress.slots(), progress.bytes());
    if all == 0 {
        return format!("no data is copied{}", progress.waits_for());
    }
    let part = |of: u64| done * of / all;
    let bar: String = (0..bar).map(|at| if at < part(bar) { '#' } else { '-' }).collect();
    let time = match (progress.pace, progress.left_ms) {
        (Some(0), _) => ", PAUSED".to_owned(),
        (_, Some(left_ms)) if done < all => format!(", about {} left", span(left_ms.max(1_000))),
        _ => String::new(),
    };
    let slots = if with_slots { format!(", {done} of {all} slots") } else { String::new() };
    let data = if with_bytes && bytes > 0 {
        format!(", {} of {}", size(copied), size(bytes))
    } else {
        String::new()
    };
    format!("[{bar}] {} %{slots}{data}{time}{}", part(100), progress.waits_for())
}

/// How progress is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Style {
    /// On a terminal, one line that is redrawn; elsewhere a new line for each update.
    Bar,
    /// One line of JSON for each update.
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
    /// A layout change was seen or is expected, so `watch` reports its end separately.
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
            // Return to the start of the line, and erase it.
            true => out::raw(format!("\r\u{1b}[K{line}").as_bytes()),
            false if line.is_empty() => Ok(()),
            false => out::line(line),
        }
    }

    /// Ends the progress line on a terminal, so that later output does not overwrite it.
    fn end(&self) {
        if self.style == Style::Bar && io::stdout().is_terminal() && !self.last.is_empty() {
            // If the terminal has failed, the next output reports the error.
            let _ = out::raw(b"\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::fixtures::spec, *};
    use clockwise_admin::{
        change::{MemberProgress, Obstacle, Share, TargetLayout},
        tolerance::FaultTolerance,
        view::WorkView,
    };
    use clockwise_core::{base::ids::MemberNumber, placement::layout::Layout};

    #[test]
    fn a_plan_shows_what_changes() {
        let (member, address, dc) = (MemberNumber(4), "127.0.0.1:7008".to_owned(), "east".to_owned());
        let plan = ChangePlan {
            disks: Default::default(),
            namespaces: Vec::new(),
            target: TargetLayout { spec: spec(), dead: Vec::new() },
            moves: vec![Move { from: MemberNumber(1), to: member, slots: 9, keys: 90, bytes: 900 }],
            shares: vec![Share {
                member,
                address,
                part: "joins",
                dc,
                weight: [0, 1],
                slots: [0, 9],
                share: [0, 250],
            }],
            replicas: [3, 4],
            by_dc: [[].into(), [("west".to_owned(), 2), ("east".to_owned(), 2)].into()],
            tolerance: [(); 2].map(|()| FaultTolerance::of(&Layout::new(spec()).unwrap())),
            takes_ms: 0,
            copy_rate: None,
            warnings: Vec::new(),
        };
        let (page, copies) = (plan_page(&plan), "3 → 4 (east=2,west=2) copies of every key");
        for text in
            ["s4", "joins", "127.0.0.1:7008", "0 → 1", "expected time", copies, " dc ", "data survives"]
        {
            assert!(page.contains(text), "{text} is not in\n{page}");
        }
    }

    #[test]
    fn a_narrow_line_keeps_the_time_and_the_reason() {
        let left = WorkView { slots_to_copy: 50, left_bytes: Some(3 << 20), ..WorkView::default() };
        let part = |number| MemberProgress {
            member: MemberNumber(number),
            silent: None,
            awaited: true,
            leaves: false,
            slots: 100,
            left,
        };
        let progress = ChangeProgress {
            epoch: 2,
            stage: Stage::Copy,
            members: (1..=3).map(part).collect(),
            obstacles: [].into(),
            pace: None,
            left_ms: Some(5_000),
            new_servers: [].into(),
        };
        let has = |progress: &ChangeProgress, width, text| {
            let line = progress_line(progress, width);
            assert!(line.len() <= width && line.contains(text), "{text} is not in {line}");
        };
        has(&progress, usize::MAX, "50 %, 150 of 300 slots");
        has(&progress, 79, " left; waits for s1");
        has(&ChangeProgress { pace: Some(0), ..progress.clone() }, usize::MAX, "PAUSED");
        let obstacles = [(MemberNumber(3), Obstacle::Uninformed)].into();
        has(
            &ChangeProgress { obstacles, left_ms: None, ..progress },
            79,
            "50 %; waits for s3 (has not heard of this step)",
        );
    }
}
