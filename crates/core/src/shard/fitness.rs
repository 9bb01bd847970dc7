//! Comes to the verdict on this shard, combines it with that on the other shards, and tells the peers (rule R106).

use super::Shard;
use crate::{
    base::ids::MemberNumber,
    limits::CELLS,
    local::replica::{Context, ShardEnv},
    membership::fitness::{Askers, BacklogWatch, DiskWaits, DiskWatch, RebuildProgress},
    protocol::message::{Body, Fitness, FitnessReport, Message, StragglerMessage},
    protocol::outbox::Outbox,
    records::slot::Slot,
    records::storage::{Refusal, Storage},
    repair::rebuild::Rebuilds,
    time::hlc::Now,
};

/// A shard's part in the verdict on its server.
#[derive(Debug, Default)]
pub(super) struct OwnFitness {
    backlog: BacklogWatch,
    disk: DiskWatch,
    askers: Askers,
    /// Since when writes or promises wait for a new incarnation or for a reservation of the clock, in monotonic milliseconds.
    pub(super) identity_since_ms: Option<u64>,
    of_shard: FitnessReport,
    of_other_shards: FitnessReport,
    /// Both together, at the last tick.
    of_server: FitnessReport,
}

impl OwnFitness {
    /// Sends the verdict ahead of the answer to a ping, unless there is nothing to tell.
    pub(super) fn pinged(&mut self, from: MemberNumber, ping: &Message, cx: &mut Context<'_>) {
        self.askers.note(from, ping.slot, cx.now.mono_ms);
        if self.report(cx) != FitnessReport::default() || cx.liveness.loss.is_delayed(cx.now.mono_ms) {
            self.tell(from, ping.slot, cx);
        }
    }

    /// Time passed. Call this before anything in the tick reads [`OwnFitness::identity_since_ms`]: the last tick may be long ago.
    pub(super) fn watch_identity(&mut self, env: &ShardEnv, now: Now) {
        let waits = env.incarnations.is_changing() || env.clock.awaits_reservation(now);
        self.identity_since_ms = waits.then(|| self.identity_since_ms.unwrap_or(now.mono_ms));
    }

    /// A ping may come before the first tick.
    fn report(&self, cx: &Context<'_>) -> FitnessReport {
        let fitness = if cx.backlog().is_known() { Fitness::Fit } else { Fitness::Behind };
        self.of_server.combine(FitnessReport { fitness, backlog_slots: 0 })
    }

    fn tell(&self, to: MemberNumber, slot: Option<Slot>, cx: &mut Context<'_>) {
        let (report, is_delayed) = (self.report(cx), cx.liveness.loss.is_delayed(cx.now.mono_ms));
        cx.send(to, slot, 0, Body::Straggler(StragglerMessage::Verdict { report, is_delayed }));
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
        self.machines.fitness.disk.write_stall = progress;
    }

    /// The report on this shard alone, at its last tick.
    pub fn shard_fitness(&self) -> FitnessReport {
        self.machines.fitness.of_shard
    }

    /// Sets the [combination](FitnessReport::combine) of the other shards' [`Shard::shard_fitness`]. To be called before each tick.
    pub fn set_fitness_of_other_shards(&mut self, report: FitnessReport) {
        self.machines.fitness.of_other_shards = report;
    }

    /// The report on a member, which may be this server. `None`: the peer does not answer, and has last reported no problem.
    pub fn fitness_of(&self, member: MemberNumber) -> Option<FitnessReport> {
        if member == self.env.config.me {
            return Some(self.machines.fitness.of_server);
        }
        let liveness = &self.env.liveness;
        let answers = liveness.is_live(member) && liveness.has_answered(member);
        liveness.fitness.report(member).or(answers.then(FitnessReport::default))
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
        let of_shard = self.judge_fitness(now, store);
        let own = &mut self.machines.fitness;
        let (before, report) = (own.of_server, of_shard.combine(own.of_other_shards));
        (own.of_shard, own.of_server) = (of_shard, report);
        if report != before {
            self.env.liveness.fitness.reported(self.env.config.me, report);
        }
        if report.fitness != before.fitness {
            self.input(now, store, out, |machines, cx| {
                let own = &machines.fitness;
                own.askers.recent(now.mono_ms).for_each(|(peer, slot)| own.tell(peer, slot, cx));
            });
        }
    }

    fn judge_fitness(&mut self, now: Now, store: &dyn Storage) -> FitnessReport {
        let (now_ms, is_serving) = (now.mono_ms, self.is_serving(now));
        let awaits_resync = self.awaits_resync();
        let (env, own) = (&mut self.env, &mut self.machines.fitness);
        let layout_since_ms = self.machines.layouts.waits_since_ms(env.layout_record.epoch(), now_ms);
        let waits = DiskWaits {
            log_since_ms: env.replica.awaits_log_since_ms(),
            read_since_ms: env.replica.awaits_record_since_ms(),
            metadata_since_ms: own.identity_since_ms.or(layout_since_ms),
            peers_ms: self.machines.detector.peers_disk_ms(),
            has_large_change: env.replica.acceptor.expects_delays(now_ms),
        };
        let is_hung = own.disk.tick(waits, || store.admits() == Err(Refusal::DiskFull), now_ms);
        self.machines.detector.note_disk_wait(own.disk.stalled_since_ms(), now_ms);
        own.count_rebuilds(&self.machines.rebuilds, env, now_ms);
        let resync_slots = env.replica.backlog.slot_count() + env.replica.backlog.stalled.len();
        let has_returned = |ms| env.liveness.has_new_peer(ms, now);
        let is_behind =
            own.backlog.tick(awaits_resync, has_returned, now_ms) || !env.replica.backlog.is_known();
        let fitness = match (is_hung, env.liveness.loss.tick(is_serving, now_ms), is_behind) {
            (true, ..) => Fitness::HungDisk,
            (_, true, _) => Fitness::PacketLoss,
            (.., true) => Fitness::Behind,
            _ => Fitness::Fit,
        };
        FitnessReport { fitness, backlog_slots: (resync_slots + own.backlog.rebuilding_slots()) as u32 }
    }
}
