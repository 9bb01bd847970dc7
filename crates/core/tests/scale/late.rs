//! Servers that come although their order has failed, and servers of an operator, which only look like them.

use super::{acting::loaded, world::Provider};
use clockwise_core::limits::{SCALE_LATE_KEEP_MS, SCALE_LATE_MS};

#[test]
fn late_servers_that_are_needed_are_added_without_another_order() {
    let mut world = loaded(Provider::Late(10));
    world.run(90);
    assert_eq!((world.members.len(), world.running.len()), (6, 6), "{:?}", world.orders);
    assert_eq!((world.starts().len(), world.trouble(1)), (1, None));
}

#[test]
fn late_servers_that_are_not_needed_are_named_and_then_given_back() {
    let mut world = loaded(Provider::Late(200));
    world.run(20);
    world.provider = Provider::Works;
    world.run(200);
    assert_eq!((world.members.len(), world.running.len()), (6, 9), "{:?}", world.orders);
    assert_eq!(world.scalers[&1].late().collect::<Vec<_>>(), ["new1:7001", "new2:7001", "new3:7001"]);
    world.run(SCALE_LATE_KEEP_MS / 1_000);
    assert_eq!((world.members.len(), world.running.len()), (6, 6), "{:?}", world.orders);
}

#[test]
fn servers_of_a_provider_that_hung_or_was_too_slow_are_added() {
    for provider in [Provider::Hangs, Provider::Lies] {
        let mut world = loaded(provider);
        world.scalers.retain(|number, _| *number == 1);
        world.run(150);
        world.waiting.insert("new1:7001".to_owned());
        world.run(60);
        assert_eq!((world.members.len(), world.starts().len()), (4, 1), "{provider:?}");
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_every_machine_ends_as_a_member_or_is_given_back() {
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = loaded(Provider::Works);
        for _ in 0..6 {
            world.provider = if random.bool() { Provider::Works } else { Provider::Late(random.u64(1..600)) };
            world.demand = random.u32(600..3_000);
            world.run(random.u64(20..400));
        }
        (world.provider, world.demand) = (Provider::Works, 2_400);
        world.run(2_000);
        assert!(world.members.len() <= 6, "seed {seed}");
        assert_eq!(
            world.running,
            world.members.values().cloned().collect(),
            "seed {seed}: {:?}",
            world.orders
        );
    }
}

#[test]
fn servers_of_an_operator_are_left_alone() {
    let mut world = loaded(Provider::Fails);
    world.start_by_hand("before:7001");
    world.run(200);
    assert!(!world.starts().is_empty());
    world.demand = 900;
    world.run(SCALE_LATE_MS / 1_000);
    world.start_by_hand("after:7001");
    world.run(900);
    assert_eq!((world.members.len(), world.waiting.len()), (3, 2));
}

#[test]
fn a_server_is_added_under_the_name_that_it_advertises() {
    let mut world = loaded(Provider::Lies);
    world.run(25);
    for number in 1..=3 {
        let advertised = format!("new{number}.example.org:7001");
        world.waiting.insert(advertised.clone());
        world.scalers.get_mut(&1).expect("it runs").rename(&format!("new{number}:7001"), advertised);
    }
    world.run(45);
    assert_eq!((world.members.len(), world.trouble(1)), (6, None));
}
