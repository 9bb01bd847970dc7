//! Accepted proposals after a restart, under a new layout, and when their proposer is gone (rule R33).

use super::{Acceptor, FORMAT, batch::held, proposals::Accepted};
use crate::{
    base::ids::Lsn,
    limits::{SETTLE_AWAITED_MS, SETTLE_MS},
    local::replica::Context,
    protocol::task::Step,
    records::storage::{LoadError, Page},
    records::{slot::Slot, version::Write},
};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};

impl Acceptor {
    /// How long the recovery of a key may take, in milliseconds. It has two rounds.
    pub(crate) fn recovery_ms(&self, slot: Slot, key: &[u8]) -> u64 {
        SETTLE_MS + 2 * self.proposals.get(slot, key).map_or(0, |it| it.grace.ms())
    }
}

impl Context<'_> {
    /// Notes the slots that may have stored proposals from before this process started.
    pub(crate) fn begin_loading_proposals(&mut self, slots: &BTreeSet<Slot>) {
        self.replica.acceptor.unread = Some(slots.clone());
        self.replica.acceptor.began_ms = self.now.mono_ms;
        self.replica.acceptor.batches.begin_above(self.config.clock_floor.0);
    }

    /// Loads the stored proposals from a page of a slot for hints, after a restart.
    pub(crate) fn load_proposals(&mut self, page: &Page) {
        if page.result == Err(LoadError::Io) {
            // The same page is read again, and nothing is voted on until then.
            return;
        }
        let slot = page.slot.of_keys();
        for (_, record) in page.records.iter().filter(|(_, record)| record.first() == Some(&FORMAT)) {
            let mut reader = crate::base::varint::Reader::new(record.slice(1..));
            let Ok(write) = Write::decode(&mut reader).map(Arc::new) else {
                self.replica.acceptor.barred.insert(slot);
                continue;
            };
            if !self.replica.acceptor.holds_proposal(slot, &write.key) {
                let name = self.name_of_proposal(slot, &write.key);
                let accepted = Accepted::new(write, name, Lsn(0), self.now.mono_ms);
                self.replica.acceptor.proposals.insert(slot, accepted);
            }
        }
        if !held::restore(page, self) || page.result.is_err() {
            self.replica.acceptor.barred.insert(slot);
        }
    }

    /// All stored proposals of a slot were read.
    pub(crate) fn proposals_loaded(&mut self, slot: Slot) {
        let acceptor = &mut self.replica.acceptor;
        if let Some(unread) = &mut acceptor.unread {
            unread.remove(&slot);
        }
        if acceptor.batches.parts.drop_incomplete() {
            acceptor.barred.insert(slot);
        }
        // The layout that took the slot away may have come before its proposals were read.
        if !acceptor.proposals.of_slot(slot).is_empty() && !self.holds(slot) {
            self.drop_lost_proposals();
        }
    }

    /// A new layout has taken effect.
    pub(crate) fn proposals_follow_layout(&mut self) {
        self.replica.acceptor.barred.clear();
        self.drop_lost_proposals();
        for (_, accepted) in self.replica.acceptor.proposals.iter_mut() {
            accepted.may_predate_layout = true;
        }
    }

    /// Drops the accepted proposals of slots that this server no longer keeps.
    fn drop_lost_proposals(&mut self) {
        held::drop_lost(self);
        let lost = self.replica.acceptor.proposals.iter().filter(|(slot, _)| !self.holds(*slot));
        for (slot, key) in lost.map(|(slot, it)| (slot, it.write.key.clone())).collect::<Vec<_>>() {
            self.drop_proposal(slot, &key);
        }
    }

    /// Time passed: starts the recovery of proposals whose proposer seems to be gone.
    pub(crate) fn votes_tick(&mut self) {
        let now_ms = self.now.mono_ms;
        let mut due = Vec::new();
        let proposals = self.replica.acceptor.proposals.singles_to_check(now_ms);
        for (slot, accepted) in proposals.filter(|(_, it)| it.since_ms + SETTLE_AWAITED_MS <= now_ms) {
            // The owners try one after another, so that they do not compete.
            let (owners, at) = (self.layout.owners(slot), (slot, accepted.write.key.clone()));
            let turn = owners.iter().position(|owner| *owner == self.config.me).unwrap_or(owners.len());
            let patience_ms = if self.replica.awaited.has(&at) { SETTLE_AWAITED_MS } else { SETTLE_MS };
            if accepted.since_ms + accepted.grace.wait_ms(self.liveness) + patience_ms * (turn as u64 + 1)
                <= now_ms
            {
                accepted.since_ms = now_ms;
                due.push(at);
            }
        }
        due.sort_unstable();
        due.into_iter().for_each(|(slot, key)| self.queue_step(Step::Recover(slot, key)));
    }
}
