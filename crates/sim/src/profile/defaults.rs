//! The plans of the profiles whose clients are applications at the default levels.

use super::{
    Profile, RunPlan,
    faults::{FaultKind, POWER_CUTS, weights},
};
use crate::{
    apps::{WORKS, Workload},
    network::Style,
    random::{chance, stream},
};
use clockwise_core::shard::Capacity;
use fastrand::Rng;

/// The weight of the keys that get all kinds of writes. They are about half of the work.
const MIXED_WEIGHT: u32 = 48;

/// Turns a plan for applications into one for the default levels.
pub fn plan(base: RunPlan) -> RunPlan {
    let Some(workload) = base.apps else { return base };
    let mut rng = stream(base.seed, "defaults", 0);
    if base.profile == Profile::DefaultsRaces {
        return races(base, workload, &mut rng);
    }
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

/// An owner declines an offer only if the coordinator has missed a write, and its clock is behind. So links are slow again and again.
/// In a fifth of the seeds syncs are slow instead, and servers lose their power. In two further fifths many messages are late, and
/// writes have short deadlines or run in batches.
fn races(base: RunPlan, workload: Workload, rng: &mut Rng) -> RunPlan {
    let (servers, cuts_power) = ([3, 3, 3, 3, 4, 5][rng.usize(..6)], base.seed.is_multiple_of(5));
    let (hurries, shares_slots) = (base.seed % 5 == 1, base.seed % 5 == 2);
    let is_rough = hurries || shares_slots;
    RunPlan {
        apps: Some(Workload { races: true, hurries, shares_slots, ..workload }),
        shards: vec![1; servers],
        replicas: if servers == 5 && rng.bool() { 5 } else { 3 },
        style: Style {
            delay_high_us: if is_rough { 3_000 } else { [500, 3_000][rng.usize(..2)] },
            straggle_per_mille: if is_rough { 200 } else { [10, 50, 150][rng.usize(..3)] },
            budget: 512,
            answer_budget: 256,
            ..base.style
        },
        weights: weights(if cuts_power { POWER_CUTS } else { base.profile.faults() }),
        clients: if cuts_power { 12 } else { 24 },
        operations: 3 * base.operations,
        think_us: if cuts_power { 10_000 } else { [20_000, 40_000, 100_000][rng.usize(..3)] },
        gap_us: if cuts_power { 600_000 } else { [300_000, 600_000][rng.usize(..2)] },
        sync_us: if cuts_power { (4_000, 40_000) } else { base.sync_us },
        skew_us: 250_000,
        capacity: Capacity::default(),
        ..base
    }
}
