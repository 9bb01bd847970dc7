//! How a slot becomes complete again: when all records are fetched and the buffer is joined, or by an operator's
//! command.
//!
//! A GC round could make a slot complete too, since it gives each owner what any other owner has. But a round needs all
//! owners, and when all are up, the rebuild soon finishes anyway. So a round for an incomplete slot is void (rule R7).

use super::{
    Rebuilds,
    work::{Next, Phase},
};
use crate::{replica::Context, slot::Slot, version::SlotState};
use alloc::vec::Vec;

impl Rebuilds {
    /// Notes in the slot metadata that the slot is complete. From then on it is served.
    pub(super) fn slot_complete(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        if !cx.admits_cleanup() {
            return Next::BacksOff;
        }
        let mut meta = cx.stored_meta(slot);
        meta.state = SlotState::Complete;
        self.changed = cx.mark_slot(slot, &meta, false);
        self.counts.slots_rebuilt += 1;
        // Anti-entropy fetches the writes that the other owners have accepted since they sent their records.
        self.leave(slot, cx);
        Next::Ended
    }

    /// An operator declares slots complete as they are. A damaged slot keeps its readable records. A slot that is being
    /// rebuilt keeps the fetched records and the buffer. Returns how many slots were not complete.
    ///
    /// This is only for slots that no other server can restore. Acknowledged writes that can neither be read nor
    /// fetched are lost, and deleted values may come back. Until the buffer is joined, reads at any level may miss
    /// writes.
    pub(crate) fn force_complete(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        cx: &mut Context<'_>,
    ) -> usize {
        self.load_states(cx);
        let slots: Vec<Slot> = slots.filter(|&slot| self.holds(slot)).collect();
        for &slot in &slots {
            self.counts.slots_forced += 1;
            match self.work(slot).map(|work| &work.phase) {
                Some(Phase::Rebuilding(_)) => {
                    self.begin_absorbing(slot, cx);
                    self.rebuild_step(slot, cx);
                }
                Some(Phase::Marking | Phase::Salvaging(_) | Phase::Keeping(_) | Phase::Dropping { .. }) => {
                    self.slot_complete(slot, cx);
                }
                Some(Phase::Absorbing(_)) | None => {}
            }
        }
        slots.len()
    }
}
