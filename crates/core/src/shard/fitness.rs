//! Comes to the verdict on this shard, combines it with that on the other shards, and tells the peers (rule R106).

use super::Shard;
use crate::{
    base::ids::MemberNumber,
    limits::CELLS,
    local::replica::{Context, ShardEnv},
    membership::fitness::{Askers, BacklogWatch, DiskWaits, DiskWatch, Holds, RebuildProgress, WaitWatch},
    protocol::message::{Asker, Body, Fitness, FitnessReport, SelfReport},
    protocol::outbox::Outbox,
    records::slot::Slot,
    records::storage::{Refusal, SpaceUse, Storage},
    repair::rebuild::Rebuilds,
    time::hlc::Now,
};
use alloc::{boxed::Box, vec::Vec};

/// A shard's part in the verdict on its server.
#[derive(Debug, Default)]
pub(super) struct Judge {
    pub(super) waits: WaitWatch,
    backlog: BacklogWatch,
    disk: DiskWatch,
    pub(super) holds: Holds,
    pub(super) askers: Askers,
    /// Since when writes or promises wait for a new incarnation or for a reservation of the clock, in monotonic milliseconds.
    identity_since_ms: Option<u64>,
    of_shard: FitnessReport,
    of_other_shards: FitnessReport,
}

impl Judge {
    /// A tick begins.
    pub(super) fn watch_identity(&mut self, env: &ShardEnv, now: Now) {
        let waits = env.incarnations.is_changing() || env.clock.awaits_reservation(now);
        self.identity_since_ms = waits.then(|| self.identity_since_ms.unwrap_or(now.mono_ms));
    }

    /// What the peers are told.
    pub(super) fn report(&self, cx: &mut Context<'_>) -> Box<SelfReport> {
        let mut verdict = cx.liveness.fitness.report(cx.config.me);
        // A ping may come before the first tick.
        if !cx.replica.backlog.is_known() {
            verdict.fitness = verdict.fitness.max(Fitness::Behind);
        }
        Box::new(SelfReport {
            verdict,
            waits: self.waits.recent_waits(),
            is_delayed: cx.liveness.loss.is_delayed(cx.now.mono_ms),
            is_full: cx.reports_full(),
            is_exhausted: cx.storage().admits_for(SpaceUse::Delete) == Err(Refusal::DiskFull),
        })
    }

    fn count_rebuilds(&mut self, rebuilds: &Rebuilds, env: &ShardEnv, now_ms: u64) {
        let Some(incomplete) = rebuilds.incomplete().filter(|slots| slots.len() > 0) else {
            return self.backlog.clear_rebuilds();
        };
        if !self.backlog.wants_count(now_ms) {
            return;
        }
        let shares = |slot: &Slot| {
            let owners = env.layout_record.layout().owners(*slot);
            owners.len() > 1 && owners.contains(&env.config.me)
        };
        let (slots, stats) = (incomplete.filter(shares).count(), rebuilds.stats());
        let cells = (0..CELLS).filter(|cell| cell % env.config.shards == env.config.shard);
        let are_most = slots > 0 && cells.flat_map(Slot::of_cell).filter(shares).nth(2 * slots).is_none();
        let records = stats.records_fetched + stats.writes_salvaged;
        self.backlog.counted(RebuildProgress { slots, are_most, records }, now_ms);
    }
}

impl Shard {
    /// Says whether storage holds writes back because its flushes or merges are behind. If so, `progress` is any number that changes
    /// when they advance. To be called before each tick.
    pub fn note_write_stall(&mut self, progress: Option<u64>) {
        self.machines.judge.disk.write_stall = progress;
    }

    /// The report on this shard alone, at its last tick.
    pub fn shard_fitness(&self) -> FitnessReport {
        self.machines.judge.of_shard
    }

    /// Sets the [combination](FitnessReport::combine) of the other shards' [`Shard::shard_fitness`]. To be called before each tick.
    pub fn set_fitness_of_other_shards(&mut self, report: FitnessReport) {
        self.machines.judge.of_other_shards = report;
    }

    /// The report on a member [for clients](Fitness::for_clients). The member may be this server. `None`: the peer does not answer, and
    /// has last reported no problem.
    pub fn fitness_of(&self, member: MemberNumber) -> Option<FitnessReport> {
        let liveness = &self.env.liveness;
        let report = liveness.fitness.report(member).for_clients();
        let answers = liveness.is_live(member) && liveness.has_answered(member);
        (member == self.env.config.me || answers || report != FitnessReport::default()).then_some(report)
    }

    /// A link is about to come up or go down.
    pub(super) fn reset_fitness_of(&mut self, peer: MemberNumber) {
        // Without anti-entropy there is no resync.
        if self.env.config.anti_entropy && self.env.liveness.was_met(peer) && !self.env.liveness.is_up(peer) {
            self.env.liveness.fitness.await_report(peer);
        }
    }

    /// Time passed.
    pub(super) fn tick_fitness(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.machines.judge.holds.tick(now.mono_ms);
        self.judge_waits(now, out);
        self.judge_disk(now.mono_ms, store);
        self.judge_links(now);
        let backlog_slots = self.judge_backlog(now);
        let (env, judge) = (&mut self.env, &mut self.machines.judge);
        let least = if env.replica.backlog.is_known() { Fitness::Fit } else { Fitness::Behind };
        judge.of_shard = FitnessReport { fitness: judge.holds.worst().max(least), backlog_slots };
        let before = env.liveness.fitness.report(env.config.me);
        let verdict = judge.of_shard.combine(judge.of_other_shards);
        env.liveness.fitness.reported(env.config.me, verdict);
        if verdict.fitness != before.fitness {
            self.input(now, store, out, |machines, cx| {
                let report = machines.judge.report(cx);
                for (peer, slot) in machines.judge.askers.recent(now.mono_ms) {
                    cx.send(peer, slot, 0, Body::Report(report.clone()));
                }
            });
        }
    }

    fn judge_waits(&mut self, now: Now, out: &mut Outbox) {
        let (env, now_ms, is_serving) = (&self.env, now.mono_ms, self.is_serving(now));
        let Judge { waits, disk, holds, .. } = &mut self.machines.judge;
        waits.note_run(self.machines.coordinator.proposer().take_longest_run_ms());
        waits.note_disk_wait(env.replica.awaits_log_since_ms(), now_ms);
        waits.note_disk_wait(env.replica.awaits_record_since_ms(), now_ms);
        waits.note_disk_wait(disk.stalled_since_ms(), now_ms);
        // A slow shard may get no requests, but keeps its ticks.
        let is_held = holds.has(Fitness::Slow);
        if !waits.tick(is_serving || is_held, now_ms) {
            return;
        }
        if let Some(evidence) = waits.judge(is_held) {
            holds.renew(Fitness::Slow);
            out.events.extend((!is_held).then_some(evidence));
        }
        let dc = |member| env.layout_record.member(member).map(|it| &it.dc);
        let near = env.liveness.round_trips().filter(|(peer, _)| dc(*peer) == dc(env.config.me));
        waits.close_window(&near.collect::<Vec<_>>(), now_ms);
    }

    fn judge_disk(&mut self, now_ms: u64, store: &dyn Storage) {
        let (env, judge) = (&self.env, &mut self.machines.judge);
        let waits = DiskWaits {
            log_since_ms: env.replica.awaits_log_since_ms(),
            read_since_ms: env.replica.awaits_record_since_ms(),
            identity_since_ms: judge.identity_since_ms,
            layout_since_ms: self.machines.layouts.waits_since_ms(env.layout_record.epoch(), now_ms),
            peers_ms: judge.waits.peers_disk_ms,
            has_large_change: env.replica.acceptor.expects_delays(now_ms),
        };
        if waits.is_blocked(now_ms) || self.machines.drain.has_begun() {
            judge.holds.renew(Fitness::Blocked);
        }
        // A full disk stands still too, but has rules of its own (rule R42).
        let hangs = judge.disk.tick(waits, judge.holds.has(Fitness::HungDisk), now_ms);
        if hangs && store.admits() != Err(Refusal::DiskFull) {
            judge.holds.renew(Fitness::HungDisk);
        }
    }

    fn judge_links(&mut self, now: Now) {
        let (is_serving, holds) = (self.is_serving(now), &mut self.machines.judge.holds);
        if self.env.replica.questions.awaited_bytes(Asker::Rebuild) > 0 {
            self.env.liveness.loss.note_busy(now.mono_ms);
        }
        if self.env.liveness.loss.tick(is_serving, holds.has(Fitness::PacketLoss), now.mono_ms) {
            holds.renew(Fitness::PacketLoss);
        }
    }

    /// Returns the slots of the backlog.
    fn judge_backlog(&mut self, now: Now) -> u32 {
        let (awaits_resync, env, judge) = (self.awaits_resync(), &self.env, &mut self.machines.judge);
        judge.count_rebuilds(&self.machines.rebuilds, env, now.mono_ms);
        let has_returned = |ms| env.liveness.has_new_peer(ms, now);
        if judge.backlog.tick(awaits_resync, judge.holds.has(Fitness::Behind), has_returned, now.mono_ms) {
            judge.holds.renew(Fitness::Behind);
        }
        let resync_slots = env.replica.backlog.slot_count() + env.replica.backlog.stalled.len();
        (resync_slots + judge.backlog.rebuilding_slots()) as u32
    }
}
