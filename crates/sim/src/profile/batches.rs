//! The plans of the profiles whose clients use batches.

use super::{Profile, RunPlan, faults::FaultKind};
use crate::{
    batches::{BatchWork, history::GroupKind},
    network::Style,
    random::{chance, stream},
};
use clockwise_core::shard::Capacity;

/// A promise table of this size holds a few batches of pages.
const LEAST_PROMISES: usize = 200;
/// How many servers can join during a run of `batches-members`.
const SPARES: usize = 2;

/// Turns a plan for applications into one for batches.
pub fn plan(base: RunPlan) -> RunPlan {
    use GroupKind::{Accounts, Hashes, Jobs, Lists, Mixed, Registers, SortedSets};
    let Some(workload) = base.apps else { return base };
    let mut rng = stream(base.seed, "batches", 0);
    let (servers, replicas) = match base.profile {
        Profile::BatchesThree => (3, 3),
        Profile::BatchesFive => (rng.usize(5..=6), 5),
        Profile::BatchesLayout | Profile::BatchesStorm => (rng.usize(4..=5), 3),
        Profile::BatchesMembers => (rng.usize(3..=4) + SPARES, 3),
        _ => (rng.usize(3..=4), 3),
    };
    // With few groups, calls meet on the same keys more often.
    let mut kinds: Vec<GroupKind> =
        (0..rng.usize(1..=2)).map(|_| [Accounts, Registers, Mixed][rng.usize(0..3)]).collect();
    if rng.bool() {
        kinds.push([Jobs, Jobs, Lists, Hashes, SortedSets][rng.usize(0..5)]);
    }
    let deletes = base.profile == Profile::BatchesDeletes;
    // The rebuild of all slots costs more than the rest of a run. On slow disks or narrow links it outlasts the run.
    let mut weights = base.weights;
    weights[FaultKind::Lost as usize] *= u32::from(chance(&mut rng, 250));
    let loses_disk = weights[FaultKind::Lost as usize] > 0;
    RunPlan {
        weights,
        style: if loses_disk { Style { budget: 512, answer_budget: 256, ..base.style } } else { base.style },
        gap_us: base.gap_us * rng.u64(1..=3),
        apps: None,
        batches: Some(BatchWork { health: workload.health, kinds, tags: rng.usize(1..=2) }),
        shards: (0..servers).map(|_| rng.u16(1..=2)).collect(),
        spares: if base.profile == Profile::BatchesMembers { SPARES } else { 0 },
        replicas,
        clients: rng.usize(4..=12),
        think_us: if deletes { 1_000 * rng.u64(1_000..=2_000) } else { base.think_us },
        cold: !loses_disk && chance(&mut rng, 150),
        anti_entropy: base.anti_entropy || deletes || base.profile == Profile::BatchesStorm,
        capacity: Capacity {
            promises: base.capacity.promises.max(LEAST_PROMISES),
            // So that ordinary calls are large changes, or need a prepare.
            small_batch_keys: if chance(&mut rng, 300) {
                rng.usize(2..=6)
            } else {
                base.capacity.small_batch_keys
            },
            attached_keys: if chance(&mut rng, 300) { rng.usize(0..=3) } else { base.capacity.attached_keys },
            ..base.capacity
        },
        ..base
    }
}
