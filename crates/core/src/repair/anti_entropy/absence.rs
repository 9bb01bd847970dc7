//! Notices that this server has been away: stopped, paused, cut off from the majority, or unable to store writes.

use crate::{
    limits::{LONG_STEP_MS, SILENT_MS},
    local::replica::Context,
    time::hlc::Hlc,
};

/// A shorter absence is left to the regular exchanges, in milliseconds. Mere load can stall a shard for a second.
pub(super) const ABSENCE_MS: u64 = 2_000;
/// How long a resync waits for the remaining links, in milliseconds.
const LINKS_MS: u64 = 1_000;

/// When an absence began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    /// No later than this time.
    pub(super) since: Hlc,
    /// The process has ended, so the stored records show when.
    pub(super) is_restart: bool,
}

impl Absence {
    /// The absence that includes both.
    pub(super) fn join(self, other: Option<Absence>) -> Absence {
        let other = other.unwrap_or(self);
        Absence { since: self.since.min(other.since), is_restart: self.is_restart || other.is_restart }
    }
}

/// Watches for absences.
#[derive(Debug, Default)]
pub(super) struct AbsenceDetector {
    /// The last tick at which this server was present: its monotonic time, and the clock.
    present: Option<(u64, Hlc)>,
    /// An absence that is over, and when it ended.
    ended: Option<(Absence, u64)>,
    ticked_ms: u64,
    /// The longest step that a large change may have taken since this server was present.
    long_step_ms: u64,
}

impl AbsenceDetector {
    /// Whether an absence will be reported soon.
    pub(super) fn has_pending(&self) -> bool {
        self.ended.is_some()
    }

    /// Whether this server was present at a tick since this time.
    pub(super) fn was_present_since(&self, since_ms: u64) -> bool {
        self.present.is_some_and(|(present_ms, _)| present_ms >= since_ms)
    }

    /// A large change excuses a gap between two ticks, but no time without links.
    fn note_tick(&mut self, has_large_change: bool, now_ms: u64) {
        let step_ms = now_ms.saturating_sub(core::mem::replace(&mut self.ticked_ms, now_ms));
        if has_large_change {
            self.long_step_ms = self.long_step_ms.max(step_ms.min(LONG_STEP_MS));
        }
    }

    /// If this ends an absence, returns the clock at the last tick before it.
    fn note_present(&mut self, time: Hlc, now_ms: u64) -> Option<Hlc> {
        let limit_ms = ABSENCE_MS + core::mem::take(&mut self.long_step_ms);
        let (last_ms, last_time) = self.present.replace((now_ms, time))?;
        (now_ms >= last_ms + limit_ms).then_some(last_time)
    }

    /// Returns an absence when its resync should begin. Writes are missed until the last link is up, so the resync waits a little.
    pub(super) fn tick(&mut self, cx: &Context<'_>) -> Option<Absence> {
        let (members, now_ms) = (&cx.layout.spec().members, cx.now.mono_ms);
        let live = members.iter().filter(|member| cx.is_live(member.number)).count();
        if !cx.replica.backlog.is_known() && self.present.is_none() && live >= members.len().min(2) {
            self.ended = Some((Absence { since: cx.config.clock_floor, is_restart: true }, now_ms));
            self.present = Some((now_ms, cx.config.clock_floor));
        }
        self.note_tick(cx.acceptor().expects_delays(self.ticked_ms), now_ms);
        if 2 * live > members.len()
            && cx.storage().admits().is_ok()
            && let Some(time) = self.note_present(cx.clock.present(cx.now), now_ms)
        {
            // A peer counts as live until it has been silent for a while.
            let since = Hlc::from_wall_ms(time.wall_ms().saturating_sub(2 * SILENT_MS));
            let absence = Absence { since, is_restart: false };
            self.ended = Some((absence.join(self.ended.map(|(earlier, _)| earlier)), now_ms));
        }
        let is_linked = live == members.len();
        self.ended
            .take_if(|(_, ended_ms)| is_linked || now_ms >= *ended_ms + LINKS_MS)
            .map(|(absence, _)| absence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_long_step_of_a_large_change_is_no_absence() {
        let (mut detector, mut now_ms) = (AbsenceDetector::default(), 0);
        detector.note_present(Hlc::ZERO, now_ms);
        for (has_large_change, steps, step_ms, is_absence) in [
            (true, 1, LONG_STEP_MS, false),
            (false, 1, ABSENCE_MS, true),
            (true, 1, LONG_STEP_MS + ABSENCE_MS, true),
            (true, 100, LONG_STEP_MS / 100, true),
        ] {
            for _ in 0..steps {
                now_ms += step_ms;
                detector.note_tick(has_large_change, now_ms);
            }
            assert_eq!(detector.note_present(Hlc::ZERO, now_ms).is_some(), is_absence, "at {now_ms}");
        }
    }
}
