//! New layouts with the same owners, on servers that go on serving.

use super::harness::{Cluster, wait_until};
use clockwise_core::{base::ids::Epoch, placement::layout::Layout};
use std::sync::Arc;

fn layout(cluster: &Cluster, server: usize) -> Arc<Layout> {
    cluster.servers[server].handle().layout().unwrap()
}

fn all_are_at(cluster: &Cluster, epoch: u64) -> bool {
    (0..3).all(|server| layout(cluster, server).epoch() == Epoch(epoch))
}

/// A layout that moves no slot: the first member gets another address.
fn with_address(cluster: &Cluster, server: usize, address: &str) -> Layout {
    let mut wanted = layout(cluster, server).spec().clone();
    wanted.members[0].addresses.http = address.to_owned();
    Layout::new(wanted).unwrap()
}

#[test]
fn members_decide_each_step_and_a_server_that_was_away_enters_them_all() {
    let mut cluster = Cluster::with_default_deadline(&[1, 2, 1], |_| {});
    let mut client = cluster.servers[0].client();
    assert_eq!(client.text("SET a 1"), "OK");
    let wanted = with_address(&cluster, 0, "new:80");
    cluster.servers[0].handle().change_layout(Epoch(1), &wanted).unwrap();
    assert_eq!(client.text("GET a"), "1");

    // No slot moves, so the change goes on by itself.
    cluster.servers[2].stop();
    wait_until("it is completed", || (0..2).all(|server| layout(&cluster, server).epoch() == Epoch(4)));
    wait_until("a majority goes on serving", || client.text("SET a 2") == "OK");
    assert_eq!(layout(&cluster, 0).spec().members[0].addresses.http, "new:80");

    cluster.servers[2].start();
    wait_until("it has caught up", || all_are_at(&cluster, 4));
    cluster.wait_ready();
    assert_eq!(cluster.servers[2].client().text("GET a"), "2");
    let folder = &cluster.servers[2].settings.data_dir;
    assert!((1..=4).all(|epoch| folder.join(format!("layout-{epoch}")).exists()));
    // The layout is still there after a restart of all servers.
    for server in &mut cluster.servers {
        server.stop();
    }
    for server in &mut cluster.servers {
        server.start();
    }
    cluster.wait_ready();
    assert!(all_are_at(&cluster, 4));
    assert_eq!(cluster.servers[1].client().text("GET a"), "2");
}

#[test]
#[ignore = "long: layout changes take some seconds"]
fn of_two_operators_one_wins_and_the_other_plans_again() {
    let cluster = Cluster::with_default_deadline(&[1, 1, 1], |_| {});
    for round in 0..5 {
        let on = layout(&cluster, 0).epoch();
        let wanted =
            [0, 1].map(|server| with_address(&cluster, server, &format!("operator-{server}-{round}:80")));
        let propose = |server: usize| {
            cluster.servers[server].handle().change_layout(wanted[server].epoch(), &wanted[server])
        };
        // A server refuses proposals until its shards have applied the last record durably.
        wait_until("one is proposed", || [0, 1].map(propose).iter().any(Result::is_ok));
        wait_until("one is completed", || all_are_at(&cluster, on.0 + 3));
        let late = cluster.servers[2].handle().change_layout(on, &wanted[1]).unwrap_err();
        assert!(late.contains("plan again"), "{late}");
    }
}

#[test]
#[ignore = "long: waits three seconds for a decision that must not come"]
fn a_minority_changes_nothing() {
    let mut cluster = Cluster::with_default_deadline(&[1, 1, 1], |_| {});
    cluster.servers[1].stop();
    cluster.servers[2].stop();
    let wanted = with_address(&cluster, 0, "alone:80");
    cluster.servers[0].handle().change_layout(Epoch(1), &wanted).unwrap();
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(layout(&cluster, 0).epoch(), Epoch(1));
    cluster.servers[1].start();
    // The proposal is still wanted, and now there is a majority.
    wait_until("it is decided", || (0..2).all(|server| layout(&cluster, server).epoch() == Epoch(4)));
}
