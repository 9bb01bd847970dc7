//! The scaling decision, as a pure function of policy and situation.

use super::{
    decision::{Decision, Direction, More, Need, Pressure, Stay},
    indivisible::set_aside,
    load::Resource,
    policy::Policy,
    situation::{DataCentre, ScaledServer, Situation},
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap, small_sort::SmallSort},
    limits::{SCALE_AIM_PERMILLE, SCALE_GROW_PART, SCALE_SETTLE_MS, SCALE_STEP_SERVERS},
};
use alloc::vec::Vec;

/// How much a steady load may vary between reports, in permille of the target.
const NOISE_PERMILLE: u32 = 20;

/// Decides whether the cluster grows, shrinks or stays as it is.
///
/// Nothing changes while a server is down or another change runs.
pub fn decide(policy: &Policy, situation: &Situation) -> Decision {
    let servers = &situation.servers;
    let first = |is: fn(&&ScaledServer) -> bool| servers.iter().find(is).map(|server| server.number);
    if let Some(by) = first(|server| server.up && server.report.paused) {
        return Decision::Stay(Stay::Paused(by));
    }
    if situation.changing {
        return Decision::Stay(Stay::Changing);
    }
    if let Some(down) = first(|server| !server.up) {
        return Decision::Stay(Stay::Down(down));
    }
    let count = servers.len() as u16;
    let least = least(policy, situation);
    if count < least.min(policy.most()) {
        let missing = (least.min(policy.most()) - count).min(SCALE_STEP_SERVERS);
        return Decision::Grow { more: spread(servers, missing), need: Need::TooFew { least } };
    }
    match situation.dcs() {
        Err(member) => Decision::Stay(Stay::Unmeasured(member)),
        Ok(dcs) => by_load(policy, situation, &dcs, least),
    }
}

/// While the decision is to shrink: the members that could each be removed, the chosen one first.
pub(super) fn spare(policy: &Policy, situation: &Situation) -> Vec<MemberNumber> {
    let dcs = situation.dcs().unwrap_or_default();
    let leavers = leavers(policy, situation, &dcs, least(policy, situation)).into_iter();
    leavers.filter(|(_, then)| then.permille < policy.spare_permille()).map(|(server, _)| server).collect()
}

fn least(policy: &Policy, situation: &Situation) -> u16 {
    policy.least().max(u16::from(situation.replicas))
}

fn by_load(policy: &Policy, situation: &Situation, dcs: &[DataCentre<'_>], least: u16) -> Decision {
    let highest = |dcs: &[DataCentre<'_>]| {
        let all = dcs.iter().map(|dc| dc.pressure(policy, |it| it.soon));
        all.max_by_key(|it| it.permille).expect("a layout has members")
    };
    let now = highest(dcs);
    if now.permille <= 1_000 {
        return shrink(policy, situation, dcs, least, now);
    }
    let (limiting, rest) = set_aside(policy, situation);
    let dcs = rest.dcs().expect("the same servers are measured");
    match limiting.iter().find(|it| it.resource == now.resource) {
        Some(share) if highest(&dcs).permille <= 1_000 => {
            Decision::Stay(Stay::OneNamespace { slot: share.slot, now })
        }
        _ => grow(policy, situation, &dcs, highest(&dcs)),
    }
}

fn grow(policy: &Policy, situation: &Situation, dcs: &[DataCentre<'_>], now: Pressure) -> Decision {
    let headroom = policy.most().saturating_sub(situation.servers.len() as u16).min(SCALE_STEP_SERVERS);
    if headroom == 0 {
        return Decision::Stay(Stay::AtMost(now));
    }
    // Old owners remove data only some time after a layout change. Until then, the usage does not reflect the change.
    let rest_ms = match now.resource.holds_data() {
        true => policy.cool_down_ms(),
        false => (policy.cool_down_ms() / SCALE_GROW_PART).max(SCALE_SETTLE_MS),
    };
    let left_ms = rest_ms.saturating_sub(situation.calm_ms);
    if left_ms > 0 {
        return Decision::Stay(Stay::Resting { then: Direction::Grow, left_ms, now });
    }
    let mut growing: Vec<Growth> = dcs.iter().filter_map(|dc| Growth::of(dc, policy, situation)).collect();
    for _ in 0..headroom {
        // The next server goes to the data centre with the highest load, counting the servers assigned so far.
        let needy = growing.iter_mut().filter(|growth| growth.needs_another(policy));
        let Some(growth) =
            needy.max_by_key(|it| (it.load_permille(it.gain_permille), u16::MAX - it.expected.dc))
        else {
            break;
        };
        growth.coming += 1;
    }
    let more = growing
        .iter()
        .filter(|it| it.coming > 0)
        .map(|it| More { dc: it.expected.dc, servers: it.coming as u16 });
    Decision::Grow {
        more: more.collect(),
        need: Need::Load { now, gain_permille: gain_permille(situation, now) },
    }
}

/// Data and operations are divided among the servers without a loss.
fn gain_permille(situation: &Situation, pressure: Pressure) -> u32 {
    match situation.gains_permille.get(&pressure.dc) {
        Some(&measured) if pressure.resource == Resource::Cpu => measured,
        _ => 1_000,
    }
}

/// A data centre whose load is above the target, and the servers that it gets.
struct Growth {
    expected: Pressure,
    /// The part of the expected load that is no forecast.
    seen_permille: u64,
    gain_permille: u32,
    servers: u64,
    coming: u64,
}

impl Growth {
    fn of(dc: &DataCentre<'_>, policy: &Policy, situation: &Situation) -> Option<Growth> {
        let expected = dc.pressure(policy, |it| it.soon);
        (expected.permille > 1_000).then(|| Growth {
            expected,
            seen_permille: dc.pressure(policy, |it| it.soon.min(it.peak)).permille.into(),
            gain_permille: gain_permille(situation, expected),
            servers: dc.servers.len() as u64,
            coming: 0,
        })
    }

    /// The expected load with the coming servers, if each has this gain.
    fn load_permille(&self, gain_permille: u32) -> u64 {
        let capacity = 1_000 * self.servers;
        u64::from(self.expected.permille) * capacity / (capacity + self.coming * u64::from(gain_permille))
    }

    fn needs_another(&self, policy: &Policy) -> bool {
        // The gain may be higher this time. It must not order a server that would then be removed again.
        let would_stay = self.seen_permille * self.servers / (self.servers + self.coming)
            > u64::from(policy.spare_permille() + NOISE_PERMILLE);
        self.load_permille(if would_stay { self.gain_permille } else { 1_000 })
            > u64::from(SCALE_AIM_PERMILLE)
    }
}

fn shrink(
    policy: &Policy,
    situation: &Situation,
    dcs: &[DataCentre<'_>],
    least: u16,
    now: Pressure,
) -> Decision {
    let Some(&(server, then)) = leavers(policy, situation, dcs, least).first() else {
        return Decision::Stay(Stay::AtLeast(now));
    };
    if then.permille >= policy.spare_permille() {
        return Decision::Stay(Stay::Fits { now, then });
    }
    let left_ms = situation.shrink_after_ms.saturating_sub(situation.calm_ms);
    if left_ms > 0 {
        return Decision::Stay(Stay::Resting { then: Direction::Shrink, left_ms, now });
    }
    Decision::Shrink { server, then }
}

/// The members whose removal leaves enough servers for the minimum and the replicas, the best to remove first. Each
/// comes with the load of its data centre after the removal.
fn leavers(
    policy: &Policy,
    situation: &Situation,
    dcs: &[DataCentre<'_>],
    least: u16,
) -> Vec<(MemberNumber, Pressure)> {
    // With fewer servers than its share of the replicas, a data centre would push replicas to other data centres.
    let even = usize::from(situation.replicas).div_ceil(dcs.len().max(1));
    let part = |dc: &DataCentre<'_>| {
        let own = situation.replicas_by_dc.iter().find(|(number, _)| *number == dc.dc);
        own.map_or(even, |(_, replicas)| usize::from(*replicas)).max(1)
    };
    let may_go =
        dcs.iter().filter(|dc| dc.servers.len() > part(dc) && situation.servers.len() > usize::from(least));
    let of_dc = |dc: &DataCentre<'_>| {
        let peak = dc.pressure(policy, |it| it.peak);
        dc.cheapest_first().into_iter().map(|server| (server.number, dc.without(server, peak))).collect()
    };
    let mut by_dc: Vec<Vec<(MemberNumber, Pressure)>> = may_go.map(of_dc).collect();
    by_dc.small_sort_by_key(|servers| servers.first().map(|(_, then)| then.permille));
    by_dc.concat()
}

/// Assigns each missing server to the data centre with the fewest servers.
fn spread(servers: &[ScaledServer], missing: u16) -> Vec<More> {
    let mut counts: SmallMap<u16, (u16, u16)> = SmallMap::new();
    servers.iter().for_each(|server| counts.entry(server.dc).or_default().0 += 1);
    for _ in 0..missing {
        let fewest = counts.values_mut().min_by_key(|(has, gets)| *has + *gets);
        fewest.expect("a layout has members").1 += 1;
    }
    let more = counts.into_iter().filter(|(_, (_, gets))| *gets > 0);
    more.map(|(dc, (_, servers))| More { dc, servers }).collect()
}
