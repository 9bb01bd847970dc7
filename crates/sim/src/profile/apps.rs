//! The plans of the profiles whose clients are applications.

use super::{
    Maps, Profile, RunPlan,
    faults::{APPS_LINKS_STAY, weights},
};
use crate::{
    apps::{WORKS, Workload, history::Health},
    network::Style,
    random::{chance, stream},
};
use clockwise_core::{limits::OPERATIONS, local::hints::HintBudget, shard::Capacity};
use fastrand::Rng;
use std::ops::RangeInclusive;

/// How many servers a rolling restart stops at least.
const RESTARTS: u64 = 3;

/// Turns a plan into one for applications.
pub fn plan(base: RunPlan) -> RunPlan {
    let (profile, seed) = (base.profile, base.seed);
    let mut rng = stream(seed, "applications", 0);
    let health = profile.health();
    let servers = match profile {
        Profile::AppsThree => 3,
        Profile::AppsFive => [4, 5, 5, 5, 6][rng.usize(0..5)],
        _ => [3, 5][rng.usize(0..2)],
    };
    // A server takes no fast path for three seconds after it has lost a link. So in some seeds no link is lost.
    let links_stay = profile.has_apps() && health == Health::Faults && seed.is_multiple_of(3);
    // Without a fault no frame takes long, and a link always has capacity for answers.
    let (stragglers, answer_budget) = match health {
        Health::Faults => (base.style.straggle_per_mille, base.style.budget / 2),
        _ => (0, OPERATIONS),
    };
    RunPlan {
        apps: Some(Workload {
            shares_slots: false,
            races: false,
            hurries: false,
            health,
            weights: works(&mut rng),
        }),
        shards: (0..servers).map(|_| rng.u16(1..=2)).collect(),
        replicas: 3,
        style: Style {
            straggle_per_mille: stragglers,
            answer_budget,
            lingers: health == Health::Restarts || rng.bool(),
            ..base.style
        },
        faults: match health {
            Health::Healthy => 0,
            Health::Restarts => RESTARTS,
            Health::Faults => base.faults,
        },
        weights: if links_stay { weights(APPS_LINKS_STAY) } else { base.weights },
        // Virtual time costs more CPU time than operations do. So a run has many clients, and only some dozens of faults.
        operations: base.operations / 2,
        anti_entropy: chance(&mut rng, 250),
        clients: 2 * base.clients,
        think_us: if health == Health::Restarts { 2 * base.think_us } else { base.think_us },
        gap_us: 2 * base.gap_us,
        maps: match rng.u32(0..3) {
            0 => Maps::None,
            1 if health == Health::Faults => Maps::Different,
            _ => Maps::Same,
        },
        capacity: capacity(&mut rng),
        hints: if chance(&mut rng, 150) {
            HintBudget { target_bytes: 2_000, total_bytes: 4_000 }
        } else {
            base.hints
        },
        ..base
    }
}

/// In three of four seeds, some in-memory tables of the shards are so small that they fill.
fn capacity(rng: &mut Rng) -> Capacity {
    let defaults = Capacity::default();
    let shrunk_per_mille = if chance(rng, 750) { 500 } else { 0 };
    let mut size = |small: RangeInclusive<usize>, defaults| {
        if chance(rng, shrunk_per_mille) { rng.usize(small) } else { defaults }
    };
    Capacity {
        operations: size(4..=32, defaults.operations),
        promises: size(1..=24, defaults.promises),
        proposals: size(1..=12, defaults.proposals),
        rmw_batch: size(1..=4, defaults.rmw_batch),
        ..defaults
    }
}

/// Half of the seeds leave out some kinds of work, so that the remaining kinds interact more often.
fn works(rng: &mut Rng) -> [u32; WORKS] {
    const DEFAULT_WEIGHTS: [u32; WORKS] = [16, 8, 1, 3, 8, 5, 24];
    let (all, kept) = (rng.bool(), rng.usize(0..WORKS));
    std::array::from_fn(
        |work| if all || work == kept || chance(rng, 300) { DEFAULT_WEIGHTS[work] } else { 0 },
    )
}
