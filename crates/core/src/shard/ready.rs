//! When this shard has done its part under the newest record, so that the change of the layout can go on (rule R21).

use super::Machines;
use crate::{ids::Epoch, layout_log::Stage, outbox::Action, replica::Context};

impl Machines {
    /// Time passed: reports once for each epoch that the part of this shard is done.
    pub(super) fn report_ready(&mut self, cx: &mut Context<'_>) {
        let epoch = cx.layout.epoch();
        if self.ready != epoch && self.is_ready(cx) {
            self.ready = epoch;
            cx.out.actions.push(Action::Ready(epoch));
        }
    }

    fn is_ready(&self, cx: &Context<'_>) -> bool {
        match cx.record.stage() {
            Stage::Copy => self.rebuilds.has_copied(cx) && self.hints.are_handed_over(cx),
            Stage::Joint => self.catch_up.is_over(cx),
            Stage::Stable => self.hints.are_in_place(cx),
        }
    }
}

/// The epoch before the first one, for which nothing was reported.
pub(super) const NONE: Epoch = Epoch(0);
