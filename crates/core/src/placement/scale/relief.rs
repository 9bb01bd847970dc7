//! Moves namespaces off disks that exceed their target, which needs no new server: who plans that when, and which plan is carried out.
//!
//! Every accepted plan lowers the namespaces on full disks, or keeps their number and lowers the sorted fills in lexicographic order. So
//! while the data stays the same, no placement comes back.

use super::{
    decision::{Decision, Need, Stay},
    indivisible::set_aside,
    load::Resource,
    policy::Policy,
    situation::{ScaledServer, Situation},
    turn::{actors, another_acts},
};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    limits::{SCALE_ACTORS, SCALE_AIM_PERMILLE, SCALE_SURE_MS, SCALE_TURN_MS},
};
use alloc::vec::Vec;
use core::cmp::Reverse;

/// Freeing less of a disk is not worth a move, unless the disk then meets its target.
const LEAST_RELIEF_PERMILLE: u32 = 30;

/// A plan's estimate of how full the members' disks are under one layout.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DiskFills {
    /// The fullest first.
    permille: Vec<u32>,
    copies_on_full_disks: usize,
}

impl DiskFills {
    /// `copies_on_full_disks` counts copies of namespaces.
    pub fn new(mut permille: Vec<u32>, copies_on_full_disks: usize) -> DiskFills {
        permille.small_sort_by_key(|it| Reverse(*it));
        DiskFills { permille, copies_on_full_disks }
    }

    /// How full the fullest disk is.
    pub fn fullest_permille(&self) -> u32 {
        self.permille.first().copied().unwrap_or(0)
    }

    /// Whether the removal of a member may lead to these fills. The decision to shrink assumes that data spreads evenly, but a namespace
    /// goes to one server whole.
    pub fn allow_shrinking(&self, policy: &Policy) -> bool {
        let target = policy.target(Resource::Disk);
        target.is_none_or(|it| self.fullest_permille() <= it * SCALE_AIM_PERMILLE / 1_000)
    }
}

/// What moving namespaces must achieve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReliefGoal {
    /// The target for disks.
    pub target_permille: u32,
    /// How many disks may stay above it.
    pub most_above: usize,
}

impl ReliefGoal {
    /// `None`: no move is to be planned now.
    pub(super) fn of(
        policy: &Policy,
        situation: &Situation,
        decision: &Decision,
        growth_has_failed: bool,
    ) -> Option<ReliefGoal> {
        let grows = match decision {
            Decision::Grow { need: Need::Load { .. }, .. } => !growth_has_failed,
            Decision::Stay(Stay::AtMost(_) | Stay::OneNamespace { .. }) => false,
            _ => return None,
        };
        let target_permille = policy.target(Resource::Disk)?;
        let above = |situation: &Situation| {
            let loads = situation.servers.iter().filter_map(|it| it.report.load);
            loads.filter(|it| it.of(Resource::Disk).soon > target_permille).count()
        };
        // Old owners free their disks only some time after a change.
        if above(situation) == 0 || situation.calm_ms < policy.cool_down_ms() {
            return None;
        }
        if !grows {
            return Some(ReliefGoal { target_permille, most_above: usize::MAX });
        }
        // A move delays growth by a cool-down, so it must achieve all that new servers would.
        let (_, rest) = set_aside(policy, situation);
        let only_disks =
            rest.pressures(policy).iter().all(|it| it.resource == Resource::Disk || it.permille <= 1_000);
        only_disks.then(|| ReliefGoal { target_permille, most_above: above(situation) - above(&rest) })
    }

    /// Whether a plan is carried out, given the fills before and after it.
    pub fn accepts(&self, [before, after]: &[DiskFills; 2]) -> bool {
        let is_above = |fill: u32| fill > self.target_permille;
        let pairs = before.permille.iter().copied().zip(after.permille.iter().copied());
        let frees_a_disk = pairs.take_while(|(old, new)| new <= old).enumerate().any(|(rank, (old, new))| {
            // The fullest disk was measured above the target, whatever the estimate says.
            let gains = (rank == 0 || is_above(old)) && old - new >= LEAST_RELIEF_PERMILLE;
            gains || is_above(old) && !is_above(new)
        });
        let [had, has] = [before, after].map(|it| it.copies_on_full_disks);
        (has < had || has == had && frees_a_disk)
            && after.permille.iter().filter(|it| is_above(**it)).count() <= self.most_above
    }
}

/// The goal, and when this server plans for it. The servers take turns in the same order as for growth, so each plans just before it would
/// order servers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReliefTurn(Option<(ReliefGoal, u64)>);

impl ReliefTurn {
    pub(super) fn see(
        &mut self,
        me: MemberNumber,
        goal: Option<ReliefGoal>,
        servers: &[ScaledServer],
        now_ms: u64,
    ) {
        let due_ms = self.0.take().map(|(_, due_ms)| due_ms);
        if let Some(goal) = goal
            && !another_acts(me, servers)
            && let Some(place) = actors(servers, None).iter().position(|it| *it == me)
        {
            self.0 = Some((goal, due_ms.unwrap_or(now_ms + SCALE_SURE_MS + place as u64 * SCALE_TURN_MS)));
        }
    }

    /// The goal, if this server plans now.
    pub(super) fn take_due(&mut self, policy: &Policy, now_ms: u64) -> Option<ReliefGoal> {
        let (goal, due_ms) = self.0.as_mut()?;
        let late_ms = now_ms.checked_sub(*due_ms)?;
        // Whole rounds keep the turns of the servers apart.
        let round_ms = policy.cool_down_ms().max(SCALE_ACTORS as u64 * SCALE_TURN_MS);
        *due_ms += (late_ms / round_ms + 1) * round_ms;
        Some(*goal)
    }
}
