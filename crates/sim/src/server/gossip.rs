//! A server's gossip and its timekeeper. As in production, the first shard runs both, and all shards learn their
//! verdicts.

use crate::server::Process;
use clockwise_core::{
    base::ids::MemberNumber,
    limits::{DOWN_AFTER_MS, GOSSIP_INTERVAL_MS},
    membership::gossip::{Gossip, GossipConfig, Membership},
    membership::layout_log::LayoutRecord,
    time::hlc::Now,
};

/// The gossip of a process that starts now.
pub fn new_gossip(me: MemberNumber, starts: u32, record: &LayoutRecord, now: Now, at_us: u64) -> Gossip {
    let addresses = record.member(me).map(|member| member.addresses.clone()).unwrap_or_default();
    let config = GossipConfig {
        me,
        starts,
        interval_ms: GOSSIP_INTERVAL_MS,
        down_after_ms: DOWN_AFTER_MS,
        addresses,
        seed: (at_us << 20) ^ (u64::from(me.0) << 10) ^ u64::from(starts),
    };
    Gossip::new(config, &Membership::of(record), now.mono_ms)
}

impl Process {
    /// Gives gossip what has arrived. With a tick it also lets time pass.
    pub fn host_gossip(&mut self, tick: bool, now: Now) {
        let Some(host) = self.units.first_mut() else { return };
        if !tick && host.out.gossip.is_empty() {
            return;
        }
        let said = host.shard.host_gossip(&mut self.gossip, tick, now, &mut host.store, &mut host.out);
        for &(member, verdict) in &said.verdicts {
            self.units.iter_mut().for_each(|unit| unit.shard.on_verdict(member, verdict));
        }
        self.verdicts.extend(said.verdicts);
    }

    /// Gives the timekeeper the clock samples of other servers. With a tick it also lets time pass. Returns how far the time
    /// that the process uses is ahead of the monotonic clock, if that has changed.
    pub fn judge_clocks(&mut self, tick: bool, now: Now) -> Option<i64> {
        let pongs = std::mem::take(&mut self.units.first_mut()?.out.pongs);
        pongs.into_iter().for_each(|pong| self.timekeeper.on_pong(pong));
        if !tick {
            return None;
        }
        let before_ms = self.timekeeper.ahead_ms();
        let me = self.identity.node;
        let members = self.record.everyone().into_iter();
        let others: Vec<MemberNumber> = members.filter(|it| it.node != me).map(|it| it.number).collect();
        if self.timekeeper.on_tick(Some(&others), now) {
            let judgement = self.timekeeper.judgement();
            self.units.iter_mut().for_each(|unit| unit.shard.on_clocks(judgement.clone()));
        }
        Some(self.timekeeper.ahead_ms()).filter(|ahead_ms| *ahead_ms != before_ms)
    }
}
