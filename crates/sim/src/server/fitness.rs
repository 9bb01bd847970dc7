//! What a server tells its shards for the verdict on its fitness.

use super::{SimServer, storage::DiskWork};
use clockwise_core::{base::ids::MemberNumber, protocol::message::FitnessReport};
use clockwise_store::Lane;

/// From this pressure on, a real server holds writes back.
const WRITE_PRESSURE: u32 = 800;

impl SimServer {
    /// Tells each shard of its stalled writes, and of the other shards' reports.
    pub(crate) fn share_fitness(&mut self) {
        let Some(process) = &mut self.process else { return };
        for at in 0..process.units.len() {
            let others = process.units.iter().enumerate().filter(|(other, _)| *other != at);
            let others = others.map(|(_, unit)| unit.shard.shard_fitness()).reduce(FitnessReport::combine);
            let unit = &mut process.units[at];
            unit.shard.set_fitness_of_other_shards(others.unwrap_or_default());
            let stalled = (unit.store.engine.pressure() >= WRITE_PRESSURE).then(|| unit.store.engine.stats());
            unit.shard.note_write_stall(stalled.map(|stats| stats.flushes + stats.compactions));
        }
    }

    /// What each running shard knows of a member's fitness.
    pub fn fitness_of(&self, member: MemberNumber) -> impl Iterator<Item = Option<FitnessReport>> + '_ {
        self.process.iter().flat_map(|process| &process.units).map(move |unit| unit.shard.fitness_of(member))
    }

    /// Whether a job runs in the lane of flushes or in that of merges.
    pub(crate) fn writes_tables(&self, job: u64) -> bool {
        let work = self.process.as_ref().and_then(|process| process.jobs.get(&job));
        matches!(work, Some((_, DiskWork::Job(job))) if matches!(job.kind().lane(), Lane::Flush | Lane::Merge))
    }
}
