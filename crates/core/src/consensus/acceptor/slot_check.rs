//! An owner's part in a slot check: its root, and the proposals that are in the way (rule R114).

use super::reports::{Answered, REFUSED};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    local::replica::proposals::Acceptor,
    local::replica::proposals::decision::may_answer_early,
    local::replica::{Context, Leases},
    protocol::message::{BatchAnswer, BatchId, SlotCheck, SlotVerdict},
    protocol::request::Level,
    records::slot::Slot,
};

impl SlotCheck {
    /// Whether a check can prove this server's copy complete.
    pub(crate) fn may_be_sent(slot: Slot, undecided: Option<BatchId>, cx: &Context<'_>) -> bool {
        Acceptor::may_vote(slot, cx)
            && may_answer_early(slot, Level::MAJORITY, cx)
            && cx.replica.acceptor.inbox.is_idle(slot)
            && (!holds_obstacle(slot, undecided, cx) || cx.config.bug.is(Bug::OwnHeldBatchIgnored))
    }

    /// The answer needs no sync. The records of a namespace have only decided writes, and no crash undoes a decision.
    pub(super) fn answer(&self, from: MemberNumber, slot: Slot, cx: &mut Context<'_>) -> Answered {
        if !Acceptor::may_vote(slot, cx) {
            return REFUSED;
        }
        cx.raise_watermarks(slot, self.watermarks);
        let (stamp, bug) = (cx.stamp(slot), cx.config.bug);
        let is_comparable = stamp.watermark == self.watermarks.watermark
            && may_answer_early(slot, Level::MAJORITY, cx)
            && (!holds_obstacle(slot, self.undecided, cx) || bug.is(Bug::HeldBatchConfirmed));
        let verdict = match cx.known_root(slot).filter(|_| is_comparable) {
            Some(root) if root == self.root || bug.is(Bug::RootNotCompared) => {
                match self.wants_lease && Leases::grant(from, slot, cx) {
                    true => SlotVerdict::Granted,
                    false => SlotVerdict::Same,
                }
            }
            Some(_) => SlotVerdict::Differs,
            None => SlotVerdict::Unclear,
        };
        Ok((Lsn(0), BatchAnswer::Compared { stamp, verdict }))
    }
}

/// Whether this owner holds a proposal that may be decided and is missing from its records.
fn holds_obstacle(slot: Slot, undecided: Option<BatchId>, cx: &Context<'_>) -> bool {
    let acceptor = &cx.replica.acceptor;
    let entries = acceptor.proposals.of_slot(slot);
    !entries.is_empty()
        && acceptor.held.of_slot(slot).any(|held| {
            let (origin, dot) = (held.batch.origin, held.batch.dot());
            // Any owner may have decided the batch under a later number.
            !(held.is_entered || undecided == Some(origin) && dot == origin.dot)
        })
}
