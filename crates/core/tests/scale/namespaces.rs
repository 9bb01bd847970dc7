//! Moves off full disks, and shrinking beside namespaces. The world checks that one server moves at a time, and that no placement comes back.

use super::{
    disks::Disks,
    world::{Provider, Say, World},
};
use clockwise_core::placement::scale::{Consent, Decision, DiskFills, Order, ReliefGoal, Stay, Trouble};

/// Providers with and without `may-stop`.
const SAYS: [Say; 2] = [|_, _| Some(Consent::Yes), |_, _| Some(Consent::Unknown)];
const ANY_RELIEF: ReliefGoal = ReliefGoal { target_permille: 800, most_above: usize::MAX };

/// The target for disks is 800, and six servers are the maximum.
fn holding(servers: u32, namespaces: &[(u32, u32)]) -> World {
    let mut world = World::of(servers, Provider::Works);
    world.disks = Disks(namespaces.to_vec());
    world
}

fn fullest(world: &World) -> u32 {
    world.disks.fills(&world.numbers()).fullest_permille()
}

#[test]
fn a_move_that_suffices_replaces_growth_even_if_it_ends_between_two_ticks() {
    for move_ms in [20_000, 0] {
        let mut world = holding(3, &[(500, 1), (400, 1)]);
        world.move_ms = move_ms;
        world.run(1_200);
        assert_eq!(world.moves, [(315, 1)]);
        assert_eq!((world.orders.len(), fullest(&world)), (1, 500), "{:?}", world.orders);
        assert!(world.scalers.values().all(|it| it.is_idle()));
    }
}

#[test]
fn the_next_server_moves_if_the_first_does_nothing() {
    let mut world = holding(3, &[(500, 1), (400, 1)]);
    world.stopped.insert(1);
    world.run(900);
    assert_eq!((world.starts(), world.moves), (vec![], vec![(345, 2)]));
}

#[test]
fn one_move_is_made_whenever_the_first_member_dies() {
    for dies_s in [314, 315, 325] {
        let mut world = holding(4, &[(500, 2), (400, 2)]);
        world.run(dies_s);
        world.down.insert(1);
        world.scalers.remove(&1);
        world.run(600);
        assert!(world.orders.iter().all(|(_, who, _)| *who == 1), "nothing begins while it is down");
        world.members.remove(&1);
        world.run(600);
        assert_eq!((world.moves.len(), fullest(&world), world.starts()), (1, 500, vec![]), "{dies_s}");
    }
}

#[test]
fn the_cluster_grows_at_once_if_no_move_helps() {
    let mut world = holding(3, &[(450, 1), (450, 1), (700, 2), (700, 3)]);
    world.run(1_200);
    assert_eq!((world.starts(), fullest(&world), world.moves.len()), (vec![(316, 1)], 700, 0));
}

#[test]
fn no_move_delays_servers_that_the_cpu_needs() {
    let mut world = holding(3, &[(500, 1), (400, 1)]);
    world.demand = 1_600;
    world.run(400);
    assert_eq!((world.starts(), world.moves), (vec![(315, 1)], vec![]));
}

#[test]
fn a_move_that_does_not_suffice_is_made_once_growth_has_failed() {
    let mut world = holding(3, &[(850, 1), (100, 1)]);
    world.provider = Provider::Fails;
    world.run(320);
    assert_eq!((world.starts().len(), world.moves.len()), (1, 0));
    world.run(1_200);
    assert_eq!((fullest(&world), world.moves.len()), (850, 1));
}

#[test]
fn a_namespace_that_fills_any_disk_stays_and_the_servers_plan_in_turn() {
    let mut world = holding(6, &[(900, 1)]);
    world.run(900);
    let plans = Vec::from_iter(world.orders.iter().map(|(at_ms, ..)| at_ms / 1_000));
    assert_eq!((plans, world.moves), (vec![315, 345, 375, 405, 615, 645, 675, 705], vec![]));
}

#[test]
fn moves_go_on_until_every_disk_meets_its_target() {
    for seed in 0..10 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = holding(6, &[(); 8].map(|()| (random.u32(100..400), random.u32(1..=2))));
        (world.demand, world.move_ms) = (2_400, random.u64(0..40_000));
        world.stopped.insert(random.u32(1..=3));
        world.run(3_200);
        assert!(fullest(&world) <= 800, "seed {seed}: {:?}", world.disks);
        assert!(world.moves.windows(2).all(|it| it[1].0 > it[0].0 + 300), "seed {seed}: {:?}", world.moves);
    }
}

#[test]
fn a_disk_that_no_move_helps_does_not_hide_other_gains() {
    let accepts = |after: [u32; 3], copies| {
        ANY_RELIEF.accepts(&[DiskFills::new(vec![990, 880, 100], 3), DiskFills::new(after.into(), copies)])
    };
    assert!(accepts([990, 500, 480], 3), "the second disk gains");
    assert!(accepts([990, 880, 100], 1), "small namespaces leave the full disk");
    assert!(!accepts([980, 870, 120], 3), "the gain is too small");
    assert!(!accepts([1_000, 500, 470], 3), "the fullest disk gets more");
    assert!(!accepts([940, 930, 100], 4), "more namespaces get their writes refused");
}

#[test]
#[should_panic(expected = "two servers act at once")]
fn the_checker_sees_a_second_mover() {
    let mut world = holding(3, &[(500, 1), (400, 1)]);
    world.run(315);
    world.obey(2, Order::Relieve(ANY_RELIEF));
}

#[test]
fn servers_that_an_operator_has_chosen_stay_and_the_others_leave() {
    for say in SAYS {
        let mut world = holding(6, &[]);
        (world.say, world.chosen) = (say, [1, 4, 5, 6].into());
        world.run(1_200);
        assert_eq!((world.numbers(), world.trouble(1)), (vec![1, 4, 5, 6], None));
        assert!(matches!(world.scalers[&1].decision(), Decision::Stay(Stay::AtLeast(_))));
    }
}

#[test]
fn the_next_candidate_leaves_if_a_namespace_fits_nowhere() {
    for say in SAYS {
        let mut world = holding(4, &[(360, 1), (400, 2), (350, 3), (400, 4)]);
        world.say = say;
        world.run(900);
        assert_eq!((world.numbers(), world.starts()), (vec![1, 2, 4], vec![]));
    }
}

#[test]
fn a_lack_of_room_for_shrinking_is_no_failure_and_does_not_delay_growth() {
    for say in SAYS {
        let mut world = holding(4, &[1, 2, 3, 4].map(|owner| (400, owner)));
        world.say = say;
        world.run(3_600);
        assert_eq!((world.members.len(), world.trouble(1)), (4, Some(Trouble::NoRoom)));
        assert_eq!(world.scalers[&1].tally().failures, 0);
        world.demand = 2_400;
        world.run(90);
        assert_eq!((world.members.len(), world.trouble(1)), (6, None));
    }
}
