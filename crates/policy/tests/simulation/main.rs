//! Seeded simulations of five servers that edit and spread the policy under faults.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod checker;
mod world;

use clockwise_policy::{Document, EditError, PolicyRecord};
use world::{Bug, SERVERS, World};

const SEEDS: u64 = 100;

/// Edits through random servers for a while.
fn edit_a_while(world: &mut World) {
    for _ in 0..world.rng.usize(1..5) {
        let server = world.rng.usize(..SERVERS);
        if world.runs(server) {
            world.edit(server);
        }
        let pause_ms = if world.rng.bool() { 0 } else { world.rng.u64(..400) };
        world.run(pause_ms);
    }
}

/// Ends all faults, and waits until every server has had the time to catch up.
fn heal(world: &mut World, for_ms: u64) {
    world.loss = 0;
    for server in 0..SERVERS {
        if world.servers[server].keeper.is_none() {
            world.start(server);
        } else if world.servers[server].is_frozen {
            world.thaw(server);
        }
        if std::mem::take(&mut world.servers[server].side) {
            world.link(server);
        }
    }
    world.run(for_ms);
}

/// Lost messages, partitions, crashes and stalls, all at once.
fn turmoil(world: &mut World) {
    world.loss = world.rng.u8(..40);
    for _ in 0..6 {
        let server = world.rng.usize(..SERVERS);
        match (world.rng.u8(..4), world.runs(server)) {
            (0, true) => world.crash(server),
            (1, true) => world.servers[server].is_frozen = true,
            (2, true) => {
                world.servers[server].side ^= true;
                world.link(server);
            }
            (_, false) if world.servers[server].keeper.is_none() => world.start(server),
            (_, false) => world.thaw(server),
            _ => {}
        }
        edit_a_while(world);
        if world.rng.u8(..10) == 0 {
            // Long enough for edits to give up.
            world.run(3_500);
        }
    }
    // A second after the network has healed, every acknowledged edit counts on all servers.
    world.checker.demand(world.checker.acknowledged());
    heal(world, 1_000);
    world.check_serving(0..SERVERS);
}

/// A server is away during edits. From its return it must never serve without them.
fn absence(world: &mut World) {
    let (server, kind) = (world.rng.usize(..SERVERS), world.rng.u8(..4));
    match kind {
        0 => world.servers[server].is_frozen = true,
        _ => world.crash(server),
    }
    edit_a_while(world);
    world.run(500);
    world.checker.demand(world.checker.acknowledged());
    world.check_serving((0..SERVERS).filter(|other| *other != server));
    match kind {
        2 => world.replace_disk(server, PolicyRecord::Awaited),
        3 => world.replace_disk(server, PolicyRecord::Damaged),
        _ => {}
    }
    // A server without a copy must wait however long it reaches nobody.
    let is_cut_off = kind >= 2 && world.rng.bool();
    world.servers[server].side = is_cut_off;
    if kind == 0 {
        world.thaw(server)
    } else {
        world.start(server)
    }
    for step in 0..if is_cut_off { 300 } else { 50 } {
        world.check_serving([server].into_iter());
        if step == 250 {
            heal(world, 0);
        }
        world.run(10);
    }
    if !world.servers[server].keeper.as_ref().is_some_and(|keeper| keeper.is_current()) {
        world.checker.fail(format!("server {server} does not serve half a second after its return"));
    }
}

/// The key loses its last versions, as after `recover`, and edits go on at once.
fn recovery(world: &mut World) {
    let older = world.key.clone().filter(|_| world.rng.bool());
    edit_a_while(world);
    heal(world, 1_000);
    world.set_key_back(older);
    if world.rng.bool() {
        edit_a_while(world);
    }
}

fn simulate(seed: u64, bug: Bug) -> World {
    let mut world = World::new(seed, bug);
    world.run(200);
    for _ in 0..5 {
        [turmoil, turmoil, absence, recovery][world.rng.usize(..4)](&mut world);
        heal(&mut world, 6_000);
    }
    heal(&mut world, 6_000);
    let in_key = world.key.as_ref().map(|value| Document::decode(value).unwrap());
    let on_disks = world.servers.iter().map(|server| server.disk.document().cloned());
    let documents: Vec<_> = [in_key].into_iter().chain(on_disks).collect();
    world.checker.on_end(&documents);
    world
}

#[test]
fn no_acknowledged_edit_is_lost_and_no_server_serves_an_outdated_copy() {
    let (mut done, mut rejected) = (0, 0);
    for seed in 0..SEEDS {
        let checker = simulate(seed, Bug::None).checker;
        assert_eq!(checker.failure, None, "seed {seed}");
        done += checker.acknowledged().len();
        rejected += checker.answers.values().filter(|it| matches!(it, Err(EditError::TryAgain(_)))).count();
    }
    assert!(done > 1_000 && rejected > 0, "{done} edits were done and {rejected} rejected");
}

#[test]
fn the_checker_finds_each_injected_bug() {
    for bug in
        [Bug::KeyNotCompared, Bug::StartsCurrent, Bug::StallNotNoticed, Bug::LossNotMarked, Bug::NotStored]
    {
        assert!((0..SEEDS).any(|seed| simulate(seed, bug).checker.failure.is_some()), "{bug:?}");
    }
}

#[test]
fn concurrent_edits_all_take_effect_once_although_outcomes_are_unknown() {
    let mut world = World::new(1, Bug::None);
    world.loss = 20;
    for edit in 0..60 {
        world.edit(edit % SERVERS);
        world.run(20);
    }
    heal(&mut world, 10_000);
    let document = Document::decode(world.key.as_ref().unwrap()).unwrap();
    assert_eq!((world.checker.acknowledged().len(), document.version().number), (60, 60));
    // An edit that was applied again would change nothing, and name the version of another edit.
    for (ticket, result) in &world.checker.answers {
        let number = result.as_ref().unwrap().version.number;
        assert_eq!(document.policy().changes[number as usize - 1].summary, format!("set {ticket} set"));
    }
}

#[test]
fn an_edit_without_a_majority_is_rejected_and_servers_go_on_as_last_known() {
    let mut world = World::new(2, Bug::None);
    world.edit(4);
    world.run(1_000);
    (0..SERVERS).for_each(|server| world.crash(server));
    world.start(4);
    let is_current = |world: &World| world.servers[4].keeper.as_ref().unwrap().is_current();
    world.run(1_900);
    assert!(!is_current(&world));
    world.edit(4);
    world.run(3_200);
    assert!(is_current(&world) && world.servers[4].disk.version().number == 1);
    assert!(matches!(world.checker.answers[&2], Err(EditError::TryAgain(_))));
}

#[test]
fn a_document_travels_once_to_each_server_and_idle_servers_ask_one_peer_a_second() {
    let mut world = World::new(3, Bug::None);
    world.run(1_000);
    world.edit(0);
    world.run(1_000);
    assert_eq!(world.sent.1, SERVERS - 1);
    world.sent = (0, 0);
    world.run(10_000);
    assert!(world.sent.0 <= 2 * SERVERS * 11 && world.sent.1 == 0, "{:?}", world.sent);
}

#[test]
fn damaged_copies_heal_from_the_key_and_never_count_as_unedited() {
    let mut world = World::new(4, Bug::None);
    world.edit(0);
    world.run(1_000);
    let damage_all = |world: &mut World| {
        for server in 0..SERVERS {
            world.crash(server);
            world.replace_disk(server, PolicyRecord::Damaged);
        }
        heal(world, 5_000);
        world.servers.iter().filter(|server| server.keeper.as_ref().unwrap().is_current()).count()
    };
    assert_eq!(damage_all(&mut world), SERVERS);
    assert!(world.servers.iter().all(|server| server.disk.version().number == 1));
    world.set_key_back(None);
    assert_eq!(damage_all(&mut world), 0);
}
