//! What is decided for single situations, and why.

use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{
        BadPolicy, Decision, Direction, GainMeter, More, NamespaceShare, Need, Policy, Resource,
        ResourceLoad, ScaleReport, ScaledServer, Situation, Stay, Targets, Usage, decide,
    },
    records::slot::Slot,
};

const TARGETS: Targets =
    Targets { cpu_percent: 50, memory_percent: 80, disk_percent: 70, operations: Some(10_000) };

fn policy(least: u16, most: u16) -> Policy {
    Policy::new(least, most, TARGETS, 300_000).expect("good values")
}

fn load(cpu_permille: u32) -> ResourceLoad {
    ResourceLoad::new(|resource| match resource {
        Resource::Cpu => Usage { soon: cpu_permille, peak: cpu_permille },
        _ => Usage { soon: 100, peak: 100 },
    })
}

/// Servers from 1 on, each with its data centre and its CPU load. All is quiet.
fn situation(servers: &[(u16, u32)]) -> Situation {
    let server = |(number, &(dc, cpu)): (u32, &(u16, u32))| ScaledServer {
        number: MemberNumber(number),
        dc,
        rack: 0,
        weight: 1,
        up: true,
        is_chosen: false,
        report: ScaleReport { load: Some(load(cpu)), scales: true, ..ScaleReport::default() },
    };
    Situation {
        servers: (1..).zip(servers).map(server).collect(),
        replicas: 3,
        replicas_by_dc: Vec::new(),
        largest_namespaces: Vec::new(),
        changing: false,
        calm_ms: 3_600_000,
        shrink_after_ms: 300_000,
        gains_permille: Default::default(),
    }
}

fn grown(decision: Decision) -> Vec<(u16, u16)> {
    match decision {
        Decision::Grow { more, .. } => more.into_iter().map(|More { dc, servers }| (dc, servers)).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn servers_are_added_until_the_load_is_below_the_target() {
    let at = |cpu| decide(&policy(1, 20), &situation(&[(0, cpu); 3]));
    assert!(matches!(at(500), Decision::Stay(Stay::AtLeast(now)) if now.permille == 1_000));
    assert_eq!(grown(at(505)), [(0, 1)]);
    assert_eq!(grown(at(1_000)), [(0, 4)], "seven servers have 430 each");
    // The mean counts, so that one hot key adds no servers.
    let hot = decide(&policy(1, 20), &situation(&[(0, 900), (0, 200), (0, 200)]));
    assert!(matches!(hot, Decision::Stay(_)), "{hot:?}");
}

#[test]
fn a_low_gain_adds_more_servers_but_none_that_could_be_spare() {
    let added = |resource, used, gain| {
        let mut twelve = Situation { gains_permille: [(0, gain)].into(), ..situation(&[(0, 0); 12]) };
        let load = ResourceLoad::new(|it| {
            if it == resource { Usage { soon: used, peak: used } } else { Usage::default() }
        });
        twelve.servers.iter_mut().for_each(|server| server.report.load = Some(load));
        grown(decide(&policy(1, 99), &twelve))[0].1
    };
    assert_eq!([1_000, 750, 500].map(|gain| added(Resource::Cpu, 560, gain)), [3, 4, 6]);
    assert_eq!([1_000, 500].map(|gain| added(Resource::Disk, 784, gain)), [3, 3]);
    for cpu in (505..=1_000).step_by(5) {
        let servers = 12 + added(Resource::Cpu, cpu, 500);
        let linear = situation(&vec![(0, cpu * 12 / u32::from(servers)); servers.into()]);
        assert!(matches!(decide(&policy(1, 99), &linear), Decision::Stay(Stay::Fits { .. })), "{cpu}");
    }
}

#[test]
fn the_gain_is_measured_when_the_cluster_has_grown_and_settled() {
    let serving = |servers, cpu, operations| {
        let mut cluster = situation(&vec![(0, 0); servers]);
        let load = ResourceLoad::new(|it| Usage {
            soon: if it == Resource::Cpu { cpu } else { operations },
            peak: 0,
        });
        cluster.servers.iter_mut().for_each(|server| server.report.load = Some(load));
        cluster
    };
    let gain = |later: &[Situation]| {
        let mut meter = GainMeter::default();
        meter.see(&serving(10, 800, 1_200));
        later.iter().fold(None, |_, situation| meter.see(situation).get(&0).copied())
    };
    assert_eq!(
        [300, 400, 500, 900].map(|cpu| gain(&[serving(20, cpu, 600)])),
        [1_000, 1_000, 600, 500].map(Some)
    );
    assert_eq!(gain(&[serving(20, 1_000, 1_200)]), Some(600), "the load has doubled meanwhile");
    assert_eq!(gain(&[serving(11, 790, 1_090), serving(12, 700, 1_000)]), Some(714), "small steps add up");
    let mut one_down = serving(20, 500, 600);
    one_down.servers[3].up = false;
    let unsettled = Situation { calm_ms: 59_000, ..serving(20, 500, 600) };
    for unclear in [
        one_down,
        unsettled,
        serving(11, 790, 1_090),
        serving(20, 200, 100),
        serving(20, 0, 600),
        serving(9, 900, 1_300),
    ] {
        assert_eq!(gain(&[unclear]), None);
    }
}

#[test]
fn how_much_room_a_server_leaves_behind_is_policy() {
    // Without one of five, the others have 250 of 500 each.
    let quiet = situation(&[(0, 200); 5]);
    let with_spare = |percent| decide(&policy(1, 20).with_spare(percent).expect("a good value"), &quiet);
    assert!(matches!(with_spare(70), Decision::Shrink { .. }));
    assert!(matches!(with_spare(40), Decision::Stay(Stay::Fits { .. })));
    assert!([9, 71].map(|percent| policy(1, 20).with_spare(percent)).iter().all(Result::is_err));
}

#[test]
fn the_resource_nearest_to_its_target_decides() {
    let mut full = situation(&[(0, 100); 4]);
    full.servers[2].report.load = Some(ResourceLoad::new(|resource| match resource {
        Resource::Disk => Usage { soon: 750, peak: 750 },
        _ => Usage { soon: 10, peak: 10 },
    }));
    let Decision::Grow { need: Need::Load { now: pressure, .. }, .. } = decide(&policy(1, 20), &full) else {
        panic!()
    };
    assert_eq!((pressure.resource, pressure.permille), (Resource::Disk, 1_071), "the fullest disk counts");
    full.calm_ms = 200_000;
    let resting = decide(&policy(1, 20), &full);
    assert!(matches!(resting, Decision::Stay(Stay::Resting { then: Direction::Grow, left_ms: 100_000, .. })));

    let busy = ResourceLoad::new(|resource| match resource {
        Resource::Operations => Usage { soon: 15_000, peak: 15_000 },
        _ => Usage::default(),
    });
    let mut many = situation(&[(0, 0); 3]);
    many.servers.iter_mut().for_each(|server| server.report.load = Some(busy));
    assert_eq!(grown(decide(&policy(1, 20), &many)), [(0, 2)]);
    let without = Targets { operations: None, ..TARGETS };
    let all_the_same = decide(&Policy::new(3, 20, without, 300_000).unwrap(), &many);
    assert!(matches!(all_the_same, Decision::Stay(Stay::AtLeast(_))), "{all_the_same:?}");
}

#[test]
fn the_load_of_each_resource_is_told_against_its_target() {
    let mut two = situation(&[(0, 900), (0, 200), (1, 250)]);
    let told = |situation: &Situation, policy| {
        let pressures = situation.pressures(&policy).into_iter();
        pressures.map(|it| (it.dc, it.resource, it.permille)).collect::<Vec<_>>()
    };
    let expected = |dc, cpu| {
        [(Resource::Cpu, cpu), (Resource::Memory, 125), (Resource::Disk, 142), (Resource::Operations, 10)]
            .map(|(resource, permille)| (dc, resource, permille))
    };
    assert_eq!(told(&two, policy(1, 20)), [expected(0, 1_100), expected(1, 500)].concat());
    let without = Policy::new(1, 20, Targets { operations: None, ..TARGETS }, 300_000).unwrap();
    assert_eq!(told(&two, without).len(), 6, "what has no target is left out");
    two.servers[2].report.load = None;
    assert_eq!(told(&two, policy(1, 20)), []);
}

#[test]
fn each_data_centre_gets_what_it_needs() {
    let two = situation(&[(0, 900), (0, 900), (1, 300), (1, 300)]);
    assert_eq!(grown(decide(&policy(1, 20), &two)), [(0, 2)]);
    let both = situation(&[(0, 900), (0, 900), (1, 700), (1, 700)]);
    assert_eq!(grown(decide(&policy(1, 20), &both)), [(0, 2), (1, 2)]);
    assert_eq!(grown(decide(&policy(1, 6), &both)), [(0, 1), (1, 1)], "the busiest first, up to the maximum");
    assert!(matches!(decide(&policy(1, 4), &both), Decision::Stay(Stay::AtMost(now)) if now.dc == 0));
}

#[test]
fn a_server_goes_if_the_others_stay_well_below_the_target() {
    let at = |cpu| decide(&policy(1, 20), &situation(&[(0, cpu); 5]));
    // Four of five servers would have 350 of 500.
    assert!(matches!(at(280), Decision::Stay(Stay::Fits { then, .. }) if then.permille == 700));
    assert!(matches!(at(275), Decision::Shrink { server: MemberNumber(5), then } if then.permille < 700));
    let mut peak = situation(&[(0, 100); 5]);
    peak.servers[0].report.load = Some(ResourceLoad::new(|_| Usage { soon: 100, peak: 2_000 }));
    let decision = decide(&policy(1, 20), &peak);
    assert!(matches!(decision, Decision::Stay(Stay::Fits { .. })), "the load was high lately: {decision:?}");
}

#[test]
fn the_server_that_goes_is_the_cheapest_one() {
    let leaves = |situation: &Situation| match decide(&policy(1, 20), situation) {
        Decision::Shrink { server, .. } => server.0,
        other => panic!("{other:?}"),
    };
    let mut cluster = situation(&[(0, 50); 5]);
    cluster.servers.iter_mut().for_each(|server| server.weight = 2);
    cluster.servers[1].weight = 1;
    assert_eq!(leaves(&cluster), 2, "it has the least data");
    (0..5).for_each(|at| cluster.servers[at].rack = u16::from(at > 1));
    assert_eq!(leaves(&cluster), 5, "its rack has the most servers");
    // The data centre with the lower load, unless it needs all of its servers for its part of the replicas.
    let shares = [(0, 50), (0, 50), (0, 50), (1, 100), (1, 100), (1, 100)];
    assert_eq!(leaves(&situation(&shares)), 3);
    assert_eq!(leaves(&situation(&[(0, 50), (0, 50), (1, 100), (1, 100), (1, 100)])), 5);
}

#[test]
fn there_are_never_too_few_servers() {
    let idle = |servers: &[(u16, u32)], least| decide(&policy(least, 20), &situation(servers));
    assert!(matches!(idle(&[(0, 0); 3], 1), Decision::Stay(Stay::AtLeast(_))), "three replicas");
    assert!(matches!(idle(&[(0, 0); 4], 4), Decision::Stay(Stay::AtLeast(_))), "the policy");
    let dcs = [(0, 0), (0, 0), (1, 0), (1, 0)];
    assert!(matches!(idle(&dcs, 1), Decision::Stay(Stay::AtLeast(_))), "two data centres with two replicas");
    let dcs = [(0, 0), (1, 0), (2, 0), (3, 0)];
    assert!(matches!(idle(&dcs, 1), Decision::Stay(Stay::AtLeast(_))), "a data centre is not given up");
    assert_eq!(grown(idle(&[(0, 0); 2], 1)), [(0, 1)]);
    assert_eq!(grown(idle(&[(0, 0), (0, 0), (1, 0)], 6)), [(0, 1), (1, 2)], "evenly");
    let decision = decide(&policy(1, 2), &situation(&[(0, 0); 2]));
    assert!(matches!(decision, Decision::Stay(Stay::AtLeast(_))), "not above the maximum: {decision:?}");
}

#[test]
fn nothing_changes_at_a_bad_moment() {
    let over = || situation(&[(0, 990); 4]);
    let stays = |change: fn(&mut Situation)| {
        let mut situation = over();
        change(&mut situation);
        match decide(&policy(6, 20), &situation) {
            Decision::Stay(why) => why,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(stays(|it| it.changing = true), Stay::Changing);
    assert_eq!(stays(|it| it.servers[2].up = false), Stay::Down(MemberNumber(3)));
    assert_eq!(stays(|it| it.servers[1].report.paused = true), Stay::Paused(MemberNumber(2)));
    let mut unknown = over();
    unknown.servers[0].report = ScaleReport::default();
    let decision = decide(&policy(1, 20), &unknown);
    assert_eq!(decision, Decision::Stay(Stay::Unmeasured(MemberNumber(1))));
    let mut recent = over();
    recent.calm_ms = 59_000;
    let decision = decide(&policy(1, 20), &recent);
    assert!(matches!(decision, Decision::Stay(Stay::Resting { then: Direction::Grow, left_ms: 1_000, .. })));
    let mut recent = situation(&[(0, 10); 4]);
    recent.calm_ms = 299_000;
    let decision = decide(&policy(1, 20), &recent);
    assert!(
        matches!(decision, Decision::Stay(Stay::Resting { then: Direction::Shrink, .. })),
        "{decision:?}"
    );
}

#[test]
fn bad_policies_are_refused() {
    let refused = |least, most, targets, cool_down_ms| Policy::new(least, most, targets, cool_down_ms).err();
    assert_eq!(refused(0, 5, TARGETS, 300_000), Some(BadPolicy::NoServers));
    assert_eq!(refused(6, 5, TARGETS, 300_000), Some(BadPolicy::LeastAboveMost));
    assert_eq!(refused(6, u16::MAX, TARGETS, 300_000), Some(BadPolicy::TooManyServers));
    assert_eq!(refused(1, 5, TARGETS, 1_000), Some(BadPolicy::CoolDown));
    let cpu = Targets { cpu_percent: 100, ..TARGETS };
    assert_eq!(refused(1, 5, cpu, 300_000), Some(BadPolicy::Target(Resource::Cpu)));
    let none = Targets { operations: Some(0), ..TARGETS };
    assert_eq!(refused(1, 5, none, 300_000), Some(BadPolicy::Target(Resource::Operations)));
    assert!(BadPolicy::Target(Resource::Cpu).to_string().contains("5 to 95 percent"));
}

#[test]
fn no_server_is_added_where_one_namespace_alone_is_the_limit() {
    let is_limit = |cpu: [u32; 4], permille| {
        let share = |it| NamespaceShare {
            server: MemberNumber(it),
            resource: Resource::Cpu,
            slot: Slot::LAST,
            permille,
        };
        let four = Situation {
            largest_namespaces: [1, 2, 3].map(share).into(),
            ..situation(&cpu.map(|it| (0, it)))
        };
        match decide(&policy(1, 20), &four) {
            Decision::Stay(Stay::OneNamespace { slot: Slot::LAST, .. }) => true,
            other => grown(other).is_empty(),
        }
    };
    assert!(is_limit([1_000, 600, 600, 100], 900));
    assert!(!is_limit([1_000, 600, 600, 100], 600), "other keyspaces can move away");
    assert!(!is_limit([1_000, 600, 600, 700], 900), "another server needs help");
    assert!(!is_limit([520, 520, 520, 500], 800), "alone it would fit");
}
