//! The plans of the profiles whose clients send Redis commands.

use super::{FAULTS, Profile, RunPlan, faults::FaultKind};
use crate::{
    network::Style,
    random::{chance, stream},
};
use clockwise_commands::{Change, ChangeResult};
use clockwise_core::{
    limits::{OPERATIONS, SLOTS},
    local::eviction::{Eviction, Quota, UseOrder},
    local::hints::HintBudget,
    placement::layout::Placement,
    records::key::Namespace,
    shard::Capacity,
};
use fastrand::Rng;

/// Turns a plan for applications into one for commands.
pub fn plan(base: RunPlan) -> RunPlan {
    let mut rng = stream(base.seed, "commands", 0);
    let (servers, spares) = match base.profile {
        Profile::CommandsThree | Profile::NamespacesThree => (3, 0),
        Profile::CommandsFive | Profile::NamespacesFive => (5, 0),
        Profile::CommandsMembers | Profile::NamespacesMembers => (5, 2),
        Profile::NamespacesMoves | Profile::NamespacesCalmMoves => (7, 0),
        Profile::NamespacesLeases if rng.u8(..3) == 0 => (5, 0),
        Profile::NamespacesLeases | Profile::NamespacesFrozen => (3, 0),
        Profile::CommandsAcross | Profile::NamespacesStorm => (rng.usize(3..=5), 0),
        _ => (base.shards.len(), 0),
    };
    let has_failures = matches!(
        base.profile,
        Profile::CommandsThree
            | Profile::CommandsFive
            | Profile::CommandsAcross
            | Profile::NamespacesThree
            | Profile::NamespacesFive
    );
    // A full table refuses requests in the middle of a command.
    let operations = if has_failures && chance(&mut rng, 300) { rng.usize(4..=8) } else { OPERATIONS };
    let plan = RunPlan {
        apps: None,
        shards: (0..servers).map(|_| rng.u16(1..=2)).collect(),
        spares,
        placement: if base.profile.moves_namespaces() { Placement::Allocated } else { base.placement },
        faults: if spares > 0 || base.profile.moves_namespaces() { FAULTS } else { base.faults },
        style: match has_failures {
            true => base.style,
            false => Style { straggle_per_mille: 0, budget: 512, answer_budget: OPERATIONS, ..base.style },
        },
        clients: rng.usize(4..=10),
        think_us: if matches!(base.profile, Profile::CommandsHealthy | Profile::NamespacesHealthy) {
            base.think_us / 4
        } else {
            2 * base.think_us
        },
        anti_entropy: chance(&mut rng, 100),
        capacity: Capacity { operations, ..Capacity::default() },
        hints: HintBudget::default(),
        quota: base.profile.has_namespaces().then(|| quota(&mut rng)),
        ..base
    };
    match plan.profile {
        Profile::NamespacesStorm => storm(plan, &mut rng),
        Profile::NamespacesLeases | Profile::NamespacesFrozen => for_leases(plan),
        _ => plan,
    }
}

/// A lease needs calm to begin, so faults are rarer and shorter. Further ones are aimed at its holder.
fn for_leases(mut plan: RunPlan) -> RunPlan {
    plan.weights[FaultKind::Operators as usize] *= u32::from(plan.shards.len() > 3);
    // With cold lookups, commits wait behind the questions of other owners.
    RunPlan {
        cold: plan.seed % 4 == 3,
        gap_us: 5 * plan.gap_us,
        lasts_us: plan.lasts_us / 2,
        faults: FAULTS,
        ..plan
    }
}

/// A run has only a few dozen faults, so those of disks get more weight.
fn storm(mut plan: RunPlan, rng: &mut Rng) -> RunPlan {
    for kind in [FaultKind::Full, FaultKind::Rot, FaultKind::Unsynced] {
        plan.weights[kind as usize] *= 3;
    }
    // The rebuild of all slots costs more than the rest of a run.
    plan.weights[FaultKind::Lost as usize] *= if chance(rng, 250) { 6 } else { 0 };
    RunPlan { anti_entropy: true, gap_us: plan.gap_us * rng.u64(1..=3), ..plan }
}

/// Room for about a dozen keys, in the last slot, which no other namespace has.
fn quota(rng: &mut Rng) -> Quota {
    let max_bytes = rng.u64(1_000..2_500);
    let order = [UseOrder::Recency, UseOrder::Frequency].get(max_bytes as usize % 3).copied();
    let (volatile, all) = (
        order.map_or(Eviction::Volatile, Eviction::VolatileBy),
        order.map_or(Eviction::All, Eviction::AllBy),
    );
    Quota {
        namespace: Namespace::new(3, SLOTS - 1).expect("it is a slot"),
        max_bytes,
        eviction: [Eviction::None, volatile, all][rng.usize(..3)],
        refusal: ChangeResult::error("OOM".to_owned()).encode(),
        is_exempt: Change::is_exempt_from_oom,
    }
}
