//! A resync: the rounds of exchanges after an absence. They run without pauses, and fetch records by their time before they list any
//! keys. A slot is in the backlog until an exchange has left nothing to fetch.

use super::{
    absence::{ABSENCE_MS, Absence, AbsenceDetector},
    findings::SessionFindings,
    shared_slots::SharedSlotTable,
};
use crate::{
    base::ids::MemberNumber, limits::ANSWER_PATIENCE_MS, local::replica::Context, protocol::task::Members,
    records::slot::Slot, time::hlc::Hlc,
};
use alloc::collections::BTreeSet;

/// After so many rounds in a row without progress, no live owner can serve the rest of the backlog. Regular exchanges take over.
const STALLED_ROUNDS: u8 = 4;
/// After so long, regular exchanges have done the work of a resync that stalled, in milliseconds.
const STALLED_KEPT_MS: u64 = 300_000;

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
    /// When that round began.
    shrunk_ms: u64,
    is_first_round: bool,
    /// The peers and cells whose exchange has finished.
    compared: BTreeSet<(MemberNumber, u16)>,
}

impl Resync {
    pub(super) fn is_running(&self) -> bool {
        self.rounds_left > 0
    }

    pub(super) fn needs_ticks(&self) -> bool {
        self.is_running() || self.detector.has_pending()
    }

    /// Returns whether a resync begins.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.needs_ticks() && self.detector.was_present_since(self.shrunk_ms + STALLED_KEPT_MS) {
            self.absence = None;
        }
        let Some(absence) = self.detector.tick(cx) else {
            cx.replica.backlog.is_unknown |= self.detector.has_pending();
            return false;
        };
        self.begin(absence);
        true
    }

    /// Begins without an absence. The margin is for writes that were in flight, and for clocks that differ.
    pub(super) fn begin_since(&mut self, since: Hlc) {
        let since = Hlc::from_wall_ms(since.wall_ms().saturating_sub(ABSENCE_MS));
        self.begin(Absence { since, is_restart: false });
    }

    fn begin(&mut self, absence: Absence) {
        self.absence = Some(absence.join(self.absence));
        (self.rounds_left, self.least_slots) = (STALLED_ROUNDS, None);
    }

    /// A peer has answered, or is sending. Only the first round holds back other searches, or two servers that return together would wait for each other.
    pub(super) fn note_answer(&self, cx: &mut Context<'_>) {
        if self.is_first_round {
            cx.replica.backlog.advances_until_ms = cx.now.mono_ms + ANSWER_PATIENCE_MS;
        }
    }

    /// The layout has changed, and with it the shared slots.
    pub(super) fn forget(&mut self) {
        self.least_slots = None;
        self.compared.clear();
    }

    /// Writes to a cell with a later time may be missing. `None` outside a resync.
    pub(super) fn since(&self, cell: u16, cx: &Context<'_>) -> Option<Hlc> {
        let Absence { since, is_restart } = self.absence.filter(|_| self.is_running())?;
        Some(if is_restart { since.min(cx.storage().recovered_time(Slot::new(cell)?)) } else { since })
    }

    /// Fills the backlog before the first round, and ends the resync after the last.
    pub(super) fn begin_round(&mut self, shared: &SharedSlotTable, cx: &mut Context<'_>) {
        if !self.is_running() {
            // A layout change may have taken slots away, or their other owners.
            let is_shared = |slot: &Slot| {
                shared
                    .pairs()
                    .any(|(peer, cell)| cell == slot.cell() && shared.get(peer, cell).asked.contains(*slot))
            };
            return cx.replica.backlog.stalled.retain(is_shared);
        }
        self.is_first_round = self.least_slots.is_none();
        cx.replica.backlog.advances_until_ms = 0;
        if self.is_first_round {
            self.compared.clear();
            cx.replica.backlog.clear();
            for (peer, cell) in shared.pairs() {
                for slot in shared.get(peer, cell).asked.slots(cell) {
                    if !cx.replica.backlog.has(slot) && !cx.is_partial(slot) {
                        cx.replica.backlog.insert(slot);
                    }
                }
            }
        }
        let slots = cx.replica.backlog.slot_count();
        if slots == 0 {
            (self.rounds_left, self.absence) = (0, None);
        } else if self.least_slots.is_none_or(|least| slots < least) {
            (self.rounds_left, self.least_slots) = (STALLED_ROUNDS, Some(slots));
            self.shrunk_ms = cx.now.mono_ms;
        } else if self.rounds_left > 1 || cx.now.mono_ms > self.shrunk_ms + ABSENCE_MS {
            // Rounds without a live peer take no time. Links that stay down for longer make a new absence.
            self.rounds_left -= 1;
        }
        if !self.is_running() {
            cx.replica.backlog.end_resync();
        }
    }

    /// An exchange has compared a cell with a peer.
    pub(super) fn note_compared(
        &mut self,
        (peer, cell): (MemberNumber, u16),
        shared: &SharedSlotTable,
        findings: &SessionFindings,
        cx: &mut Context<'_>,
    ) {
        if !self.is_running() && cx.replica.backlog.stalled.is_empty() {
            return;
        }
        self.compared.insert((peer, cell));
        for slot in shared.get(peer, cell).asked.slots(cell) {
            let may_lack = cx.replica.backlog.has(slot) || cx.replica.backlog.stalled.contains(&slot);
            if may_lack && (self.is_current(slot, findings, cx) || cx.is_partial(slot)) {
                cx.replica.backlog.remove(slot);
            }
        }
    }

    /// Whether this server has all that the live owners have, or all of enough owners for every quorum and data centre. An owner in
    /// the own data centre may have been cut off too.
    fn is_current(&self, slot: Slot, findings: &SessionFindings, cx: &Context<'_>) -> bool {
        let others = cx.other_owners(slot);
        let is_fetched = |&owner: &MemberNumber| {
            self.compared.contains(&(owner, slot.cell())) && !findings.lacking.contains_key(&(owner, slot))
        };
        let mut fetched: Members = others.iter().copied().filter(is_fetched).collect();
        if fetched.is_empty() {
            return false;
        }
        let mut left =
            others.iter().filter(|owner| !fetched.contains(owner) && cx.is_live(**owner)).peekable();
        if left.peek().is_none() {
            return true;
        }
        let covers_dcs =
            left.all(|&owner| fetched.iter().any(|&other| cx.layout.dc(other) == cx.layout.dc(owner)));
        fetched.push(cx.config.me);
        covers_dcs && cx.cover_quorums(slot, &fetched)
    }
}
