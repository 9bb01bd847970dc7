//! A server's part in the layout log: joins a cluster, and enters each new layout record.

use super::{MemberState, SimServer, Unit};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Epoch,
    bug::Bug,
    membership::layout_log::{LayoutLog, LayoutLogOut, LayoutRecord},
    membership::{gossip::Membership, identity::Identity},
};
use std::sync::Arc;

impl SimServer {
    /// Gives an input to the server's layout log.
    pub(crate) fn on_layout_log(
        &mut self,
        at_us: u64,
        input: impl FnOnce(&mut LayoutLog, u64, &dyn Fn(Epoch) -> Option<Bytes>) -> LayoutLogOut,
    ) -> LayoutLogOut {
        let now_ms = self.clock.now(at_us).mono_ms;
        let (disk, Some(process)) = (&self.disk, &mut self.process) else { return LayoutLogOut::default() };
        // A new member takes part when it has entered its first record.
        if self.member_state == MemberState::Joins {
            return LayoutLogOut::default();
        }
        input(&mut process.layout_log, now_ms, &|epoch| disk.layout_record(epoch))
    }

    /// Makes a record durable. The caller must then pass it to all shards.
    pub(crate) fn begin_entering(&mut self, record: &Arc<LayoutRecord>) -> Result<(), String> {
        let Some(process) = &mut self.process else { return Ok(()) };
        if self.bug != Bug::RecordNotKept {
            self.disk.save_layout_record(record)?;
        }
        (process.record, process.entering) = (Arc::clone(record), Some(record.epoch()));
        Ok(())
    }

    /// Marks a record as entered once all shards have applied it durably. Returns whether that has just happened.
    pub(crate) fn finish_entering(&mut self, at_us: u64) -> Result<bool, String> {
        let now = self.clock.now(at_us);
        let Some(process) = &mut self.process else { return Ok(false) };
        let Some(epoch) = process.entering else { return Ok(false) };
        if !process.units.iter().all(|unit| unit.shard.has_entered(&unit.store)) {
            return Ok(false);
        }
        (process.entering, process.identity.epoch) = (None, epoch);
        self.disk.save_identity(&process.identity)?;
        if process.record.member(self.number).is_some() {
            process.gossip.on_layout(&Membership::of(&process.record), now.mono_ms);
        }
        self.member_state = MemberState::Member;
        Ok(true)
    }

    /// Starts as a new member, with `record` as its first record.
    pub(crate) fn join(&mut self, record: &Arc<LayoutRecord>, at_us: u64) -> Result<(), String> {
        let minted = Identity::mint(self.node);
        let identity =
            Identity { epoch: record.epoch(), clean: true, starts: self.starts.max(minted.starts), ..minted };
        self.disk.save_layout_record(record)?;
        self.disk.save_identity(&identity)?;
        self.start(at_us)?;
        self.member_state = MemberState::Joins;
        let now = self.clock.now(at_us);
        if let Some(process) = &mut self.process {
            process.entering = Some(record.epoch());
            for Unit { shard, store, out } in &mut process.units {
                shard.begin_empty(now, store, out);
            }
        }
        Ok(())
    }
}
