//! Who carries out a decision, and what happens when the provider does not do its part.

use super::world::{Provider, TIMEOUT_MS, World};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{Decision, Order, Stay, Tally, Trouble},
};

/// A cluster that has been quiet for ten minutes, and then gets 1.6 times what three servers should bear.
pub fn loaded(provider: Provider) -> World {
    let mut world = World::new(provider);
    world.run(600);
    assert!(world.orders.is_empty(), "{:?}", world.orders);
    world.demand = 2_400;
    world
}

#[test]
fn one_server_adds_what_is_needed_and_removes_it_later() {
    let mut world = loaded(Provider::Works);
    world.run(90);
    assert_eq!(world.starts(), [(616, 1)], "{:?}", world.orders);
    assert_eq!(world.members.len(), 6);
    assert_eq!(world.trouble(1), None);
    world.demand = 900;
    world.run(3_600);
    assert_eq!(world.members.keys().copied().collect::<Vec<_>>(), [1, 2, 3], "the newest left again");
    assert_eq!(world.running.len(), 3, "the provider has stopped them: {:?}", world.running);
    assert!(world.orders.iter().all(|(_, who, _)| *who == 1), "{:?}", world.orders);
    assert!(world.scalers.values().all(|scaler| !scaler.acts()));
    assert_eq!(world.scalers[&1].tally(), Tally { added: 3, removed: 3, failures: 0 });
    assert_eq!(world.scalers[&2].tally(), Tally::default(), "each counts what it has done itself");
}

#[test]
fn the_next_server_acts_if_the_first_does_nothing() {
    let mut world = loaded(Provider::Works);
    world.stopped.insert(1);
    world.run(120);
    assert_eq!(world.starts(), [(646, 2)]);
    assert_eq!(world.members.len(), 6);
}

#[test]
fn two_that_act_at_once_do_no_harm() {
    let mut world = loaded(Provider::Works);
    // The second one has not heard of the first: both act at the same moment.
    let second = world.scalers[&1].clone();
    world.scalers.insert(2, second);
    world.run(120);
    assert_eq!(world.starts(), [(616, 1), (616, 2)]);
    assert_eq!(world.members.len(), 6, "one of them won");
    world.run(120);
    assert_eq!(world.running.len(), 6, "the other one gave its servers back: {:?}", world.orders);
    assert!(world.waiting.is_empty());
}

#[test]
fn servers_that_came_too_late_are_given_back() {
    let mut world = loaded(Provider::Works);
    world.run(17);
    assert_eq!(world.starts().len(), 1);
    world.demand = 900;
    world.run(120);
    assert_eq!((world.members.len(), world.running.len()), (3, 3), "{:?}", world.orders);
}

#[test]
fn a_provider_that_fails_is_asked_less_and_less_often() {
    let mut world = loaded(Provider::Fails);
    // Only one server scales, so that its pauses show.
    world.scalers.retain(|number, _| *number == 1);
    world.run(3_600);
    assert_eq!(world.trouble(1), Some(Trouble::Failed));
    assert_eq!(world.scalers[&1].tally().failures, world.starts().len() as u64);
    let starts: Vec<u64> = world.starts().into_iter().map(|(at, _)| at).collect();
    let pauses: Vec<u64> = starts.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses.len() >= 4 && pauses.windows(2).all(|pair| pair[1] > pair[0] * 3 / 2), "{pauses:?}");
    world.provider = Provider::Works;
    world.run(3_600);
    assert_eq!((world.members.len(), world.trouble(1)), (6, None), "it goes on when the provider works");
}

#[test]
fn servers_that_have_failed_let_the_others_go_first() {
    let mut world = loaded(Provider::Works);
    world.broken = [1, 2].into();
    world.run(240);
    let who: Vec<u32> = world.starts().into_iter().map(|(_, who)| who).collect();
    assert_eq!(who, [1, 2, 3], "{:?}", world.starts());
    assert_eq!(world.members.len(), 6);
    assert_eq!(world.trouble(1), None, "what failed does not matter any more");
}

#[test]
fn a_provider_that_hangs_or_lies_is_given_up_after_its_time() {
    for (provider, trouble) in [
        (Provider::Hangs, Trouble::NoAnswer),
        (Provider::Lies, Trouble::NeverCame((1..=3).map(|number| format!("new{number}:7001")).collect())),
    ] {
        let mut world = loaded(provider);
        world.run(17 + TIMEOUT_MS / 1_000 - 3);
        assert_eq!(world.trouble(1), None, "{provider:?}");
        world.run(3);
        assert_eq!(world.trouble(1), Some(trouble), "{provider:?}");
        assert_eq!(world.starts().len(), 1, "nobody else asked in the meantime");
        world.run(3_600);
        assert_eq!(world.members.len(), 3);
    }
}

#[test]
fn an_answer_after_the_time_is_not_forgotten() {
    let mut world = loaded(Provider::Hangs);
    world.run(17 + TIMEOUT_MS / 1_000);
    let Some((_, 1, Order::GiveUp { order })) = world.orders.last().cloned() else { panic!() };
    world.running.insert("late:7001".into());
    let now_ms = world.now_ms;
    world.scalers.get_mut(&1).unwrap().started(order, Ok(vec!["late:7001".into()]), now_ms);
    world.run(5);
    assert!(!world.running.contains("late:7001"), "{:?}", world.orders.last());
}

#[test]
fn a_change_that_waits_for_dead_servers_is_given_up() {
    let mut world = loaded(Provider::Breaks);
    world.scalers.retain(|number, _| *number == 1);
    world.run(30 + TIMEOUT_MS / 1_000);
    assert!(matches!(world.trouble(1), Some(Trouble::Died(names)) if names.len() == 3), "{:?}", world.orders);
    assert!(world.orders.iter().any(|(.., order)| *order == Order::Abort));
    world.run(5);
    assert_eq!((world.members.len(), world.running.len()), (3, 3));
}

#[test]
fn servers_that_the_provider_does_not_stop_are_named() {
    let mut world = loaded(Provider::Works);
    world.run(90);
    world.demand = 1_350;
    world.keeps_servers = true;
    world.run(3_000);
    assert_eq!(world.members.len(), 4, "{:?}", world.orders);
    let stops = world.orders.iter().filter(|(.., order)| matches!(order, Order::Stop { .. })).count();
    assert!((5..=15).contains(&stops), "{stops}");
    assert!(matches!(world.trouble(1), Some(Trouble::NotStopped(_))), "{:?}", world.trouble(1));
}

#[test]
fn a_server_without_a_provider_only_watches() {
    let mut world = loaded(Provider::Works);
    let policy = super::model::policy(3, 6);
    let watcher = clockwise_core::placement::scale::Scaler::new(MemberNumber(1), policy, None, 0);
    world.scalers = [(1, watcher)].into();
    world.run(600);
    assert!(world.orders.is_empty());
    assert!(matches!(world.scalers[&1].decision(), Decision::Grow { .. }), "but it can say what is needed");
    world.demand = 900;
    world.run(1);
    assert!(matches!(world.scalers[&1].decision(), Decision::Stay(Stay::AtLeast(_))));
}
