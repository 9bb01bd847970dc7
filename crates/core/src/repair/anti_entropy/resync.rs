//! A resync: the rounds of exchanges after an absence. They run without pauses, and fetch records by their time before they list any
//! keys (rule R108). A slot is in the backlog until an exchange has left nothing to fetch.

use super::{
    absence::{Absence, AbsenceDetector},
    findings::SessionFindings,
    shared_slots::SharedSlotTable,
};
use crate::{base::ids::MemberNumber, local::replica::Context, records::slot::Slot, time::hlc::Hlc};

/// After so many rounds in a row without progress, no live owner can serve the rest of the backlog. Regular exchanges take over.
const STALLED_ROUNDS: u8 = 4;

/// The resync of a shard, if one is under way.
#[derive(Debug, Default)]
pub(super) struct Resync {
    detector: AbsenceDetector,
    /// Stays after a resync that could not finish, so that the next one goes back as far.
    absence: Option<Absence>,
    /// 0: no resync is under way.
    rounds_left: u8,
    /// The smallest backlog at the start of a round. `None`: no round has begun under this layout.
    least_slots: Option<usize>,
}

impl Resync {
    pub(super) fn is_running(&self) -> bool {
        self.rounds_left > 0
    }

    pub(super) fn needs_ticks(&self) -> bool {
        self.is_running() || self.detector.has_pending()
    }

    /// Returns whether a resync begins.
    pub(super) fn tick(&mut self, cx: &Context<'_>) -> bool {
        let Some(absence) = self.detector.tick(cx) else { return false };
        self.absence = Some(absence.join(self.absence));
        (self.rounds_left, self.least_slots) = (STALLED_ROUNDS, None);
        true
    }

    /// The layout has changed, and with it the shared slots.
    pub(super) fn forget(&mut self) {
        self.least_slots = None;
    }

    /// Writes to a cell with a later time may be missing. `None` outside a resync.
    pub(super) fn since(&self, cell: u16, cx: &Context<'_>) -> Option<Hlc> {
        let Absence { since, is_restart } = self.absence.filter(|_| self.is_running())?;
        Some(if is_restart { since.min(cx.recovered_time(Slot::new(cell)?)) } else { since })
    }

    /// Fills the backlog before the first round, and ends the resync after the last.
    pub(super) fn begin_round(&mut self, shared: &SharedSlotTable, cx: &mut Context<'_>) {
        if !self.is_running() {
            return;
        }
        if self.least_slots.is_none() {
            cx.backlog_mut().clear();
            for (peer, cell) in shared.pairs() {
                for slot in shared.get(peer, cell).asked.slots(cell) {
                    if !cx.backlog().has(slot) && !cx.is_partial(slot) {
                        cx.backlog_mut().insert(slot);
                    }
                }
            }
        }
        let slots = cx.backlog().slot_count();
        if slots == 0 {
            (self.rounds_left, self.absence) = (0, None);
        } else if self.least_slots.is_none_or(|least| slots < least) {
            (self.rounds_left, self.least_slots) = (STALLED_ROUNDS, Some(slots));
        } else {
            self.rounds_left -= 1;
        }
        if !self.is_running() {
            cx.backlog_mut().clear();
        }
    }

    /// An exchange has compared these slots with a peer.
    pub(super) fn compared(
        &self,
        peer: MemberNumber,
        slots: impl Iterator<Item = Slot>,
        findings: &SessionFindings,
        cx: &mut Context<'_>,
    ) {
        if !self.is_running() {
            return;
        }
        for slot in slots {
            if !findings.lacking.contains_key(&(peer, slot)) || cx.is_partial(slot) {
                cx.backlog_mut().remove(slot);
            }
        }
    }
}
