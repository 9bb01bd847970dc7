//! The plans of the profiles whose clients are applications at the default levels.

use super::{Profile, RunPlan, faults::FaultKind};
use crate::{
    apps::{WORKS, Workload},
    network::Style,
    random::{chance, stream},
};
use clockwise_core::shard::Capacity;

/// The weight of the keys that get all kinds of writes. They are about half of the work.
const MIXED_WEIGHT: u32 = 48;

/// Turns a plan for applications into one for the default levels.
pub fn plan(base: RunPlan) -> RunPlan {
    let Some(workload) = base.apps else { return base };
    let mut rng = stream(base.seed, "defaults", 0);
    let servers = [3, 3, 3, 4, 5, 5, 6, 7, 8, 9][rng.usize(..10)];
    let changes_layout = base.profile == Profile::DefaultsLayout;
    let servers = if changes_layout { servers.max(5) } else { servers };
    let spares = if changes_layout && rng.bool() { 2 } else { 0 };
    let mut works = workload.weights;
    works[WORKS - 1] = MIXED_WEIGHT;
    // Small tables of promises have no room for a batch.
    let shares_slots = rng.bool();
    // The rebuild of all slots costs more than the rest of a run. On narrow links it outlasts the run.
    let mut weights = base.weights;
    weights[FaultKind::Lost as usize] *= u32::from(chance(&mut rng, 250));
    let loses_disk = weights[FaultKind::Lost as usize] > 0;
    RunPlan {
        apps: Some(Workload { weights: works, shares_slots, ..workload }),
        shards: (0..servers).map(|_| rng.u16(1..=2)).collect(),
        spares,
        replicas: if servers - spares >= 5 && chance(&mut rng, 250) { 5 } else { 3 },
        weights,
        style: if loses_disk { Style { budget: 512, answer_budget: 256, ..base.style } } else { base.style },
        skew_us: 250_000,
        beyond_per_mille: if base.profile == Profile::DefaultsClocks { 600 } else { 100 },
        anti_entropy: base.anti_entropy || base.profile == Profile::DefaultsStorm,
        capacity: if shares_slots { Capacity::default() } else { base.capacity },
        ..base
    }
}
