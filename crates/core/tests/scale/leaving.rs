//! The provider's say in who leaves. The world checks every removal against what the provider has said.

use super::world::{Provider, Say, TIMEOUT_MS, World};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{Consent, Order, Trouble},
};

/// Four idle servers in the racks a, b, a and c. By rack, s3 would leave.
fn idle(say: Say) -> World {
    let mut world = World::of(4, Provider::Works);
    world.places = [(2, (1, 1)), (4, (2, 1))].into();
    (world.demand, world.say) = (100, say);
    world
}

fn only(allowed: &str, name: &str, otherwise: Consent) -> Option<Consent> {
    Some(if name == allowed { Consent::Yes } else { otherwise })
}

#[test]
fn the_best_server_that_the_provider_agrees_to_leaves() {
    let cases: [(Say, [u32; 3]); 6] = [
        (|_, _| Some(Consent::Yes), [1, 2, 4]),
        // It does not know the question.
        (|_, _| Some(Consent::Unknown), [1, 2, 4]),
        (|name, _| only("host4:7001", name, Consent::No), [1, 2, 3]),
        (|name, _| only("host4:7001", name, Consent::Unknown), [1, 2, 3]),
        // The server that acts first must leave it to the next.
        (|name, _| only("host1:7001", name, Consent::No), [2, 3, 4]),
        (|name, _| only("host1:7001", name, Consent::Unknown), [2, 3, 4]),
    ];
    for (say, stay) in cases {
        let mut world = idle(say);
        world.run(600);
        assert_eq!(world.numbers(), stay, "{:?}", world.orders);
        assert_eq!(world.running.len(), 3, "{:?}", world.orders);
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_pods_leave_from_the_last_whatever_their_racks_and_weights() {
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = World::of(6, Provider::Works);
        world.places = (1..=6).map(|number| (number, (random.u16(0..3), random.u16(1..4)))).collect();
        world.demand = 100;
        world.say = |name, members| only(members[members.len() - 1], name, Consent::No);
        world.run(1_200);
        assert_eq!((world.numbers(), world.running.len()), (vec![1, 2, 3], 3), "seed {seed}");
    }
}

#[test]
fn a_server_that_the_others_cannot_replace_stays_though_the_provider_would_stop_it() {
    let mut world = idle(|name, _| only("host4:7001", name, Consent::No));
    world.places.insert(4, (2, 9));
    world.demand = 800;
    world.run(900);
    assert_eq!((world.members.len(), world.trouble(1)), (4, Some(Trouble::Vetoed)));
}

#[test]
fn a_veto_is_no_failure_and_does_not_delay_growth() {
    let mut world = idle(|_, _| Some(Consent::No));
    world.run(7_200);
    assert_eq!((world.members.len(), world.trouble(1)), (4, Some(Trouble::Vetoed)));
    assert_eq!(world.scalers[&1].tally().failures, 0);
    assert!(world.orders.len() < 150, "it is asked less and less often: {}", world.orders.len());
    world.demand = 2_400;
    world.run(90);
    assert_eq!((world.members.len(), world.trouble(1)), (6, None));
}

#[test]
fn the_failure_of_a_provider_that_has_answered_before_is_no_consent() {
    let mut world = idle(|_, _| Some(Consent::No));
    world.run(600);
    world.say = |_, _| Some(Consent::Unknown);
    world.run(3_600);
    assert_eq!(world.members.len(), 4);
}

#[test]
fn nobody_leaves_while_the_provider_hangs() {
    let mut world = idle(|_, _| None);
    world.run(320 + TIMEOUT_MS / 1_000);
    assert_eq!((world.members.len(), world.trouble(1)), (4, Some(Trouble::NoAnswer)));
}

#[test]
fn nobody_leaves_if_the_provider_cannot_be_run() {
    let mut world = idle(|_, _| None);
    world.run(320);
    let Some((_, 1, Order::Ask { order, .. })) = world.orders.last().cloned() else { panic!() };
    world.scalers.get_mut(&1).expect("it runs").not_asked(order, world.now_ms);
    world.run(30);
    assert_eq!((world.members.len(), world.trouble(1)), (4, Some(Trouble::NotAsked)));
}

#[test]
fn consent_that_comes_after_the_load_has_risen_removes_nobody() {
    let mut world = idle(|_, _| None);
    world.run(320);
    let Some((_, 1, Order::Ask { order, .. })) = world.orders.last().cloned() else { panic!() };
    world.demand = 1_800;
    world.scalers.get_mut(&1).expect("it runs").answered(order, Consent::Yes);
    world.run(60);
    assert_eq!(world.members.len(), 4);
    assert!(!world.scalers[&1].acts());
}

#[test]
#[should_panic(expected = "s3 leaves without consent")]
fn the_checker_sees_a_removal_without_consent() {
    let mut world = idle(|_, _| Some(Consent::No));
    world.run(330);
    world.obey(1, Order::Remove(MemberNumber(3)));
}
