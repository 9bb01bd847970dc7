//! Follows a change until it ends or stalls.

use super::{
    progress::{ChangeProgress, Obstacle},
    propose::leads_to,
};
use crate::{
    error::{Error, bail},
    members::Members,
};
use clockwise_core::{membership::layout_log::Stage, placement::layout::LayoutSpec};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(500);
/// The pause between polls while the end is near.
const FAST_POLL: Duration = Duration::from_millis(100);
/// The end is near if the copying needs less than this time, and the change has moved within it.
const NEAR: Duration = Duration::from_secs(3);
/// How long a change may make no progress while a member does not answer.
const STALL_WITH_SILENT: Duration = Duration::from_secs(60);
/// How long a change may make no progress while all members answer: a disk may be full, or the machine very slow.
const STALL: Duration = Duration::from_secs(600);

/// Waits until the change to `target` is complete, or any change if there is no target. Calls `on_progress` twice a second,
/// and at each new stage.
pub fn follow<E: From<Error>>(
    members: &mut Members,
    target: Option<&LayoutSpec>,
    mut on_progress: impl FnMut(&ChangeProgress) -> Result<(), E>,
) -> Result<(), E> {
    let (mut last_step, mut last_state) = (Instant::now(), [0; 4]);
    let mut reported: Option<(Instant, u64)> = None;
    loop {
        let views = members.refresh();
        let progress = ChangeProgress::of(&members.record, &views);
        if reported.is_none_or(|(at, epoch)| epoch != progress.epoch || at.elapsed() >= POLL) {
            reported = Some((Instant::now(), progress.epoch));
            on_progress(&progress)?;
        }
        let is_stable = progress.stage == Stage::Stable;
        if let Some(target) = target.filter(|target| !leads_to(&members.record, target)) {
            let fate = if is_stable { "was given up" } else { "was replaced by another one" };
            bail!(Conflict, "the change to {} members {fate}", target.members.len());
        }
        // Every member that answers must have the record, because the next command may go to any of them.
        let all_know = views.values().flatten().all(|view| view.epoch >= progress.epoch);
        if is_stable && (all_know || last_step.elapsed() > STALL_WITH_SILENT) {
            return Ok(());
        }
        let state = progress.counters();
        if state != last_state || progress.pace == Some(0) {
            (last_step, last_state) = (Instant::now(), state);
        }
        if let Some(why) = silent(&progress)
            && last_step.elapsed() > STALL_WITH_SILENT
        {
            bail!(Unavailable, "the change stands still, and {why}");
        }
        if last_step.elapsed() > STALL {
            let (minutes, members) = (STALL.as_secs() / 60, progress.waits_for());
            let reasons: String = progress.reasons().iter().map(|why| format!("\n{why}")).collect();
            bail!(
                TimedOut,
                "nothing has moved for {minutes} minutes{members}. `clockwise status` shows other trouble; `clockwise cluster \
                 abort` gives the change up{reasons}"
            );
        }
        let ends_soon = progress.stage != Stage::Copy
            || progress.left_ms.is_none_or(|ms| Duration::from_millis(ms) < NEAR);
        sleep(if ends_soon && last_step.elapsed() < NEAR { FAST_POLL } else { POLL });
    }
}

/// A member that does not answer, although it must copy or others may have to copy from it.
fn silent(progress: &ChangeProgress) -> Option<String> {
    let mut obstacles = progress.obstacles.iter();
    obstacles.find(|(_, why)| matches!(why, Obstacle::Silent(_))).map(|(member, why)| why.sentence(*member))
}
