//! Reads of a namespace under a lease (rule R115). Each injected bug has a scene in which the holder then reads an old value.

use super::{
    scene::{A, ALL, B, BatchScene, C, Step},
    sizes::namespace,
    slot_checks::{begin, key, read},
};
use crate::{
    cluster::{Cluster, plain},
    layout_changes::{Change, MOVES_MS},
    paxos::change,
};
use clockwise_core::{
    bug::Bug,
    limits::{GRANT_MS, GRANT_PAUSE_MS, LEASE_IDLE_MS, LEASE_MS},
    protocol::request::{Basis, Level, Need, Op, Outcome, Ticket},
    shard::{LeaseObstacle, LinkState},
};

fn scene_of(mut cluster: Cluster, bug: Bug) -> BatchScene {
    cluster.reconfigure(|config| (config.allows_leases, config.bug) = (true, bug));
    cluster.mono_ms += GRANT_MS;
    let mut scene = BatchScene::of(cluster);
    scene.request(&ALL, key('x'), plain("old"));
    scene.pass(50, &ALL, &[]);
    scene.cluster.servers[0].shard.set_local_reads(&[namespace().into()]);
    scene
}

/// All owners have `old` in x, and A has a lease from C.
fn scene(bug: Bug) -> BatchScene {
    let mut scene = scene_of(Cluster::new(3, 3, bug), bug);
    want_lease_from_c(&mut scene);
    scene.talk(&[A, C], &[]);
    assert_eq!(local(&mut scene).as_deref(), Some("old"));
    scene
}

fn want_lease_from_c(scene: &mut BatchScene) {
    assert_eq!(local(scene), None);
    scene.cluster.link(A, B, LinkState::Down);
    scene.tick(&[A]);
}

fn local_at(scene: &mut BatchScene, level: Level) -> Option<String> {
    let read = scene
        .cluster
        .with(A, |shard, now, store, out| shard.read_from_memory(&key('x'), level, now, store, out));
    read.map(|read| crate::values(&read.record).concat())
}

/// What A reads without a message.
fn local(scene: &mut BatchScene) -> Option<String> {
    local_at(scene, Level::SLOPPY)
}

/// Lets these servers work until a request has succeeded. Returns how long that took.
fn await_write(scene: &mut BatchScene, write: Ticket, servers: &[u32]) -> u64 {
    let began_ms = scene.cluster.mono_ms;
    assert_eq!(scene.reply(write, servers), "");
    scene.cluster.mono_ms - began_ms
}

fn write_among(scene: &mut BatchScene, servers: &[u32]) -> u64 {
    let write = begin(scene, servers[0], 'x', plain("new"));
    await_write(scene, write, servers)
}

fn assert_stale_only_with(bug: Bug, steps: impl Fn(Bug) -> BatchScene) {
    assert_eq!([Bug::None, bug].map(|bug| local(&mut steps(bug))), [None, Some("old".to_owned())]);
}

#[test]
fn a_grantor_makes_rivals_wait_for_one_grant() {
    for rivals in [[B, C], [C, B]] {
        assert_stale_only_with(Bug::GrantorVotes, |bug| {
            let mut scene = scene(bug);
            assert!(write_among(&mut scene, &rivals) <= GRANT_MS + 100);
            scene
        });
    }
}

#[test]
fn a_grant_outlasts_its_link_and_its_mode() {
    let mut scene = scene(Bug::None);
    scene.cluster.link(C, A, LinkState::Down);
    scene.cluster.servers[2].shard.set_local_reads(&[]);
    assert!(write_among(&mut scene, &[B, C]) >= LEASE_MS);
}

#[test]
fn a_new_process_keeps_the_grants_that_it_has_forgotten() {
    // All processes of a scene share one monotonic clock, so this one must begin at 0.
    assert_eq!(
        [Bug::None, Bug::RestartForgetsGrant].map(first_write_ms).map(|ms| ms >= GRANT_MS),
        [true, false]
    );
}

fn first_write_ms(bug: Bug) -> u64 {
    let mut scene = BatchScene { cluster: Cluster::new(3, 3, bug), late: Vec::new() };
    scene.cluster.reconfigure(|config| (config.allows_leases, config.bug) = (true, bug));
    scene.let_all_propose();
    write_among(&mut scene, &ALL);
    scene.cluster.mono_ms
}

#[test]
fn a_lease_counts_from_the_moment_at_which_its_check_was_sent() {
    assert_stale_only_with(Bug::LeaseFromAnswer, |bug| {
        let mut scene = scene_of(Cluster::new(3, 3, bug), bug);
        want_lease_from_c(&mut scene);
        scene.talk(&[A, C], &[Step::Answer]);
        let answers = std::mem::take(&mut scene.late);
        write_among(&mut scene, &[B, C]);
        scene.cluster.queue.extend(answers);
        scene.talk(&[A, C], &[]);
        scene
    });
}

#[test]
fn a_holder_that_votes_for_a_rival_loses_its_lease() {
    assert_stale_only_with(Bug::HolderVoteKeepsLease, |bug| {
        let mut scene = scene(bug);
        scene.cluster.link(A, B, LinkState::Up);
        let write = begin(&mut scene, B, 'x', plain("new"));
        scene.talk(&[A, B], &[Step::Commit]);
        assert!(matches!(scene.cluster.replies[&write], Outcome::Written(_)));
        scene
    });
}

#[test]
fn a_vote_for_a_rival_voids_the_checks_under_way() {
    let mut scene = scene_of(Cluster::new(3, 3, Bug::None), Bug::None);
    want_lease_from_c(&mut scene);
    scene.talk(&[A, C], &[Step::Answer]);
    let answers = std::mem::take(&mut scene.late);
    scene.cluster.link(A, B, LinkState::Up);
    let write = begin(&mut scene, B, 'x', plain("new"));
    scene.talk(&[A, B], &[Step::Commit]);
    assert!(matches!(scene.cluster.replies[&write], Outcome::Written(_)));
    scene.cluster.queue.extend(answers);
    scene.talk(&[A, C], &[]);
    assert_eq!(local(&mut scene), None);
}

#[test]
fn the_holder_reads_during_its_own_writes() {
    let mut scene = scene(Bug::None);
    let write = begin(&mut scene, A, 'x', plain("new"));
    assert_eq!(local(&mut scene).as_deref(), Some("old"));
    assert_eq!(await_write(&mut scene, write, &[A, C]), 0);
    assert_eq!(local(&mut scene).as_deref(), Some("new"));
}

#[test]
fn a_decided_write_that_waits_for_the_disk_ends_the_lease() {
    assert_stale_only_with(Bug::ReadBeforeEntered, |bug| {
        let mut scene = scene(bug);
        scene.cluster.link(A, B, LinkState::Up);
        scene.request(&ALL, key('y'), plain("cold"));
        // B misses a write. So its check of the slot fails, and it asks about the key.
        scene.request(&[A, C], key('z'), plain("missed"));
        scene.cluster.servers[0].store.flush();
        scene.request(&ALL, key('x'), plain("old"));
        let write = begin(&mut scene, A, 'x', plain("new"));
        scene.talk(&ALL, &[Step::Accept]);
        scene.resend(Step::Accept, &[C]);
        scene.talk(&[A, C], &[Step::Answer]);
        // B's question about y waits for the disk of A, and the commit waits behind the question.
        let votes = std::mem::take(&mut scene.late);
        scene.cluster.link(B, C, LinkState::Down);
        begin(&mut scene, B, 'y', read());
        scene.talk(&[A, B], &[]);
        scene.cluster.queue.extend(votes);
        scene.talk(&[A, C], &[]);
        assert!(matches!(scene.cluster.replies[&write], Outcome::Written(_)));
        scene
    });
}

#[test]
fn renewals_go_on_until_a_second_after_the_last_read() {
    let mut scene = scene(Bug::None);
    scene.pass(LEASE_IDLE_MS - 10, &[A, C], &[]);
    assert_eq!(local(&mut scene).as_deref(), Some("old"));
    scene.pass(LEASE_IDLE_MS + LEASE_MS, &[A, C], &[]);
    let checks = |scene: &BatchScene| scene.cluster.servers[0].shard.stats().slot_checks.confirmed;
    let before = checks(&scene);
    scene.pass(1_000, &[A, C], &[]);
    assert_eq!((checks(&scene), local(&mut scene)), (before, None));
}

#[test]
fn an_owner_that_has_refused_a_rival_grants_nothing_for_a_while() {
    let mut scene = scene(Bug::None);
    let write = begin(&mut scene, C, 'x', plain("new"));
    assert!(await_write(&mut scene, write, &[A, C]) <= GRANT_MS + 100);
    scene.pass(GRANT_PAUSE_MS / 2, &[A, C], &[]);
    assert_eq!(local(&mut scene), None);
    scene.pass(GRANT_PAUSE_MS / 2 + 100, &[A, C], &[]);
    assert_eq!(local(&mut scene).as_deref(), Some("new"));
}

#[test]
fn strict_levels_expired_values_and_the_default_mode_need_another_owner() {
    let mut scene = scene_of(Cluster::new(3, 3, Bug::None), Bug::None);
    assert_eq!(local(&mut scene), None);
    scene.pass(10, &ALL, &[]);
    assert_eq!(local_at(&mut scene, Level::MAJORITY), None);
    assert_eq!(local_at(&mut scene, Level { need: Need::All, strict: false }), None);
    let expires_ms = Some(1_000_000 + scene.cluster.mono_ms + 30);
    scene.request(&ALL, key('x'), Op::Set { basis: Basis::Plain, value: "brief".into(), expires_ms });
    assert_eq!(local(&mut scene).as_deref(), Some("brief"));
    let found = scene
        .cluster
        .with(A, |shard, now, store, out| shard.read_from_memory(&key('x'), Level::SLOPPY, now, store, out));
    assert!(found.unwrap().record.plain(u64::MAX).is_some(), "a late reply shows no expiry");
    scene.cluster.mono_ms += 30;
    assert_eq!(local(&mut scene), None);
    scene.request(&ALL, key('x'), plain("new"));
    assert_eq!(local(&mut scene).as_deref(), Some("new"));
    scene.cluster.servers[0].shard.set_local_reads(&[]);
    assert_eq!(local(&mut scene), None);
}

#[test]
fn only_a_change_that_declares_itself_a_read_is_local() {
    let mut scene = scene(Bug::None);
    let answered = [read(), change("")].map(|op| {
        let ticket = begin(&mut scene, A, 'x', op);
        scene.cluster.replies.contains_key(&ticket)
    });
    assert_eq!(answered, [true, false]);
}

#[test]
fn an_obstacle_is_named() {
    let mut scene = scene_of(Cluster::new(3, 3, Bug::None), Bug::None);
    let obstacle = |scene: &mut BatchScene| {
        scene
            .cluster
            .with(A, |shard, now, store, out| shard.lease_obstacle(namespace().into(), now, store, out))
    };
    assert_eq!(obstacle(&mut scene), None);
    let mut scene = scene_of(Cluster::new(5, 5, Bug::None), Bug::None);
    local(&mut scene);
    scene.pass(100, &ALL, &[]);
    assert_eq!((obstacle(&mut scene), local(&mut scene)), (Some(LeaseObstacle::Owners), None));
}

#[test]
fn new_owners_wait_for_the_leases_of_the_old_ones() {
    let [waiting_ms, hasty_ms] = [Bug::None, Bug::NewOwnersDoNotWait].map(|bug| {
        let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), bug);
        change.cluster.reconfigure(|config| (config.allows_leases, config.bug) = (true, bug));
        change.cluster.pass(2_000);
        change.copy();
        change.join();
        let began_ms = change.cluster.mono_ms;
        while !change.is_ready() {
            assert!(change.cluster.mono_ms < began_ms + MOVES_MS);
            change.cluster.pass_with_disks(10);
        }
        change.cluster.mono_ms - began_ms
    });
    assert!(waiting_ms >= hasty_ms + GRANT_MS, "{waiting_ms} {hasty_ms}");
}
