//! Where plans put namespaces.

use super::{
    ChangePlan, ChangeRequest, NamespaceTarget,
    facts::ClusterFacts,
    tests::{cluster, down, names, new_server, planned},
};
use crate::{fixtures::identified, view::NamespaceUsage};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, LayoutSpec, Placement},
    records::slot::Slot,
};
use std::sync::Arc;

/// Servers in so many racks, with namespaces `n0`, `n1` … of these MiB and commands a second.
fn teams(servers: u32, racks: u32, namespaces: &[[u64; 2]]) -> ClusterFacts {
    let mut facts = cluster(servers, 3);
    for (at, [mib, rate]) in (0..).zip(namespaces) {
        let usage = NamespaceUsage {
            name: format!("n{at}"),
            bytes: mib << 20,
            commands_per_s: *rate,
            mean_commands_per_s: *rate as f64,
            ..NamespaceUsage::default()
        };
        facts.namespaces.insert(Slot::new(at * 1_111).unwrap(), usage);
    }
    let mut spec = facts.record.layout().spec().clone();
    spec.members.iter_mut().for_each(|it| it.rack = format!("rack{}", it.number.0 % racks));
    enter(&mut facts, spec.placed(Placement::Allocated).unwrap());
    facts
}

fn enter(facts: &mut ClusterFacts, spec: LayoutSpec) {
    let (layout, mut state) = (Layout::new(spec).unwrap(), facts.members.pop_first().unwrap().1);
    facts.members.clear();
    facts.new.clear();
    for member in &layout.spec().members {
        let owned =
            facts.namespaces.iter().filter(|(slot, _)| layout.owners(**slot).contains(&member.number));
        state.bytes = owned.map(|(_, it)| it.bytes).sum();
        facts.members.insert(member.number, state.clone());
    }
    facts.record = LayoutRecord::first(Arc::new(layout));
}

fn grow(facts: &mut ClusterFacts, by: u32, racks: u32) -> ChangePlan {
    facts.new.clear();
    let add = (0..by).map(|at| new_server(facts, 20 + at)).collect();
    for (at, (_, server)) in (0..).zip(&mut facts.new) {
        server.rack = format!("rack{}", at % racks);
    }
    planned(facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap()
}

fn move_to(facts: &ClusterFacts, name: &str, servers: &[&str]) -> Result<ChangePlan, String> {
    let namespace = Some(NamespaceTarget { name: name.to_owned(), servers: names(servers) });
    planned(facts, ChangeRequest { namespace, ..ChangeRequest::default() })
}

#[test]
fn twelve_unequal_namespaces_spread_over_six_servers_and_then_stay() {
    for seed in 0..4 {
        let (mut rng, racks) = (fastrand::Rng::with_seed(seed), [1, 3][seed as usize % 2]);
        // The largest is a sixth of the whole.
        let sizes = [10, 20, 30, 40, 50, 60, 60, 70, 80, 90, 90, 120];
        let mut rates = sizes;
        rng.shuffle(&mut rates);
        let mut facts = teams(3, racks, &Vec::from_iter((0..12).map(|at| [sizes[at], rates[at]])));
        let plan = grow(&mut facts, 3, racks);
        assert!(plan.total()[2] <= (3 * 400) << 20, "little more than half is copied");
        enter(&mut facts, plan.target.spec);
        for (member, state) in &facts.members {
            let rate = |owners: usize| -> u64 {
                let own = facts
                    .namespaces
                    .iter()
                    .filter(|(slot, _)| facts.record.layout().owners(**slot)[..owners].contains(member));
                own.map(|(_, it)| it.commands_per_s).sum()
            };
            let loads = [state.bytes >> 20, rate(3), 3 * rate(1)];
            assert!(loads.iter().all(|it| *it <= 360 * 13 / 10), "{seed} {member} {loads:?}");
        }
        let again = planned(&facts, ChangeRequest { balance: true, ..ChangeRequest::default() });
        assert!(again.unwrap_err().contains("changes nothing"));
    }
}

/// The highest sum of `of` at any member, over the mean. A namespace counts at its first `owners`.
fn imbalance(facts: &ClusterFacts, owners: usize, of: fn(&NamespaceUsage) -> f64) -> f64 {
    let sums = Vec::from_iter(facts.members.keys().map(|member| {
        let owns = |slot: Slot| facts.record.layout().owners(slot)[..owners].contains(member);
        facts.namespaces.iter().filter(|(slot, _)| owns(**slot)).map(|(_, it)| of(it)).sum::<f64>()
    }));
    sums.iter().copied().fold(0.0, f64::max) * sums.len() as f64 / sums.iter().sum::<f64>()
}

/// Twelve uniform, skewed or bimodal numbers, none above a sixth of their sum.
fn twelve_parts(rng: &mut fastrand::Rng) -> [u64; 12] {
    let kind = rng.u8(..3);
    loop {
        let parts = [(); 12].map(|()| match kind {
            0 => rng.u64(1..400),
            1 => rng.u64(1..20).pow(2),
            _ => rng.u64(1..50) + 350 * u64::from(rng.bool()),
        });
        if parts.iter().all(|it| 6 * it <= parts.iter().sum::<u64>()) {
            return parts;
        }
    }
}

fn check_balance_after_growth(seed: u64) {
    let (mut rng, racks) = (fastrand::Rng::with_seed(seed), [1, 3][seed as usize % 2]);
    let (sizes, mut rates) = (twelve_parts(&mut rng), twelve_parts(&mut rng));
    let mut facts = teams(3, racks, &Vec::from_iter((0..12).map(|at| [sizes[at], rates[at]])));
    let plan = grow(&mut facts, 3, racks);
    enter(&mut facts, plan.target.spec);
    // Two of seven busy namespaces must share a proposer. So proposers are compared with longest-processing-time scheduling.
    let mut scheduled = [0_u64; 6];
    rates.sort_unstable();
    for rate in rates.iter().rev() {
        scheduled[0] += rate;
        scheduled.sort_unstable();
    }
    let reference = 6.0 * scheduled[5] as f64 / rates.iter().sum::<u64>() as f64;
    let bytes = imbalance(&facts, 3, |it| it.bytes as f64);
    let [owned, proposed] = [3, 1].map(|owners| imbalance(&facts, owners, |it| it.commands_per_s as f64));
    assert!(bytes <= 1.3 && owned <= 1.3, "seed {seed}: {bytes} of the bytes, {owned} of the load");
    assert!(proposed <= (reference + 0.05).max(1.3), "seed {seed}: {proposed} against {reference}");
}

#[test]
fn random_namespaces_spread_evenly() {
    (0..6).for_each(check_balance_after_growth);
}

#[test]
#[ignore = "long: a hundred plans"]
fn random_namespaces_spread_evenly_with_more_seeds() {
    (6..106).for_each(check_balance_after_growth);
}

#[test]
fn commands_and_cpu_time_are_each_evened_out() {
    // The mean of the two shares is the same for all namespaces.
    let mut facts = teams(3, 1, &[[10, 100], [10, 300]].repeat(6));
    facts.namespaces.values_mut().for_each(|it| it.cpu_cores = (400 - it.commands_per_s) as f64 / 1e3);
    let plan = grow(&mut facts, 3, 1);
    enter(&mut facts, plan.target.spec);
    for owners in [1, 3] {
        assert!(imbalance(&facts, owners, |it| it.commands_per_s as f64) <= 1.3);
        assert!(imbalance(&facts, owners, |it| it.cpu_cores) <= 1.3);
    }
}

#[test]
fn a_low_target_for_disks_moves_a_namespace_earlier() {
    let mut facts = teams(6, 1, &[[100, 0]]);
    let owner = facts.record.layout().owners(Slot::FIRST)[0];
    facts.members.get_mut(&owner).unwrap().free_bytes = Some(100 << 20);
    for (target, after) in [(700, 500), (400, 1)] {
        let request =
            ChangeRequest { balance: true, disk_target_permille: Some(target), ..ChangeRequest::default() };
        assert_eq!(planned(&facts, request).unwrap().disks.map(|it| it.fullest_permille()), [500, after]);
    }
}

#[test]
fn a_namespace_leaves_full_disks_or_the_plan_names_it() {
    let mut facts = teams(3, 1, &[[900, 0], [1, 500], [1, 500]]);
    facts.members.values_mut().for_each(|it| it.free_bytes = Some(0));
    let plan = grow(&mut facts, 3, 1);
    assert_eq!(
        (&plan.namespaces[0].owners[1][..], &plan.warnings[..]),
        (&[4, 5, 6].map(MemberNumber)[..], &[][..])
    );
    let plan = grow(&mut facts, 1, 1);
    assert_eq!(plan.warnings.len(), 2);
    assert!(plan.warnings.iter().all(|it| it.contains("largest namespace is n0")), "{:?}", plan.warnings);
}

#[test]
fn idle_namespaces_leave_a_neighbour_that_fills_any_disk() {
    let mut facts = teams(3, 1, &[[900, 0], [0, 0], [1, 0], [0, 0], [1, 0]]);
    facts.members.values_mut().for_each(|it| it.free_bytes = Some(0));
    facts.new_free_bytes = (20..23).map(|it| (identified(it).node, 902 << 20)).collect();
    let mut pins = grow(&mut facts, 3, 1).target.spec.pins();
    let (_, large) = pins.pop_first().unwrap();
    let apart = pins.values().filter(|pin| pin.owners.iter().all(|it| !large.owners.contains(it)));
    assert_eq!(apart.count(), 4);
}

#[test]
fn an_operators_choice_lasts_until_one_of_its_servers_leaves() {
    let mut facts = teams(6, 1, &[[100, 900], [100, 900]]);
    for name in ["n0", "n1"] {
        let plan = move_to(&facts, name, &["s6", "s1", "s2"]).unwrap();
        assert!(plan.total()[0] <= 3, "no other slot moves");
        enter(&mut facts, plan.target.spec);
    }
    assert_eq!(grow(&mut facts, 2, 1).namespaces, []);
    assert_eq!(move_to(&facts, "n1", &[]).unwrap().namespaces[0].owners[1], [3, 4, 5].map(MemberNumber));
    let replace = vec![("s6".to_owned(), facts.new[0].0.clone())];
    let plan = planned(&facts, ChangeRequest { replace, balance: true, ..ChangeRequest::default() }).unwrap();
    assert_eq!(plan.namespaces[1].proposer, Some(MemberNumber(7)));
    let plan = planned(&facts, ChangeRequest { remove: names(&["s6"]), ..ChangeRequest::default() }).unwrap();
    assert!(plan.warnings[0].contains("n0 was placed by hand"), "{:?}", plan.warnings);
    assert_ne!(plan.namespaces[0].proposer, plan.namespaces[1].proposer);
}

#[test]
fn an_impossible_move_is_refused_with_its_reason() {
    let mut facts = teams(9, 3, &[[100, 0]]);
    let plan = move_to(&facts, "n0", &["s1", "s2", "s3"]).unwrap();
    enter(&mut facts, plan.target.spec);
    down(&mut facts, 8);
    facts.members.get_mut(&MemberNumber(9)).unwrap().free_bytes = Some(1 << 20);
    for (name, servers, reason) in [
        ("other", &["s1"][..], "no namespace other"),
        ("n0", &["s10"], "no member s10"),
        ("n0", &["s4", "S4"], "s4 twice"),
        ("n0", &["s1", "s2", "s3", "s4"], "has 3 copies"),
        ("n0", &["s4", "s7"], "s7 (rack rack1 in dc1)"),
        ("n0", &["s8"], "s8 is down"),
        ("n0", &["s9"], "s9 has no room"),
        ("n0", &["s1"], "changes nothing"),
    ] {
        let refusal = move_to(&facts, name, servers).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert!(move_to(&cluster(6, 3), "n0", &["s1"]).unwrap_err().contains("--placement allocated"));
}
