//! Servers that answer, but are behind or have a hung disk.

use super::{agreed, app_port, followers::Followers, sentinels, start, words};
use crate::{
    harness::{Client, PATIENT, TestCluster, add_namespace, has_tools, http::get, wait_until},
    hung_disk::HungDisks,
};

fn health(cluster: &TestCluster, server: usize) -> [u16; 4] {
    ["ready", "ready?complete", "serving", "safe-to-stop"]
        .map(|check| get(cluster.http(server), &format!("/health/{check}"), &[]).status)
}

fn is_in_map(cluster: &TestCluster, asked: usize, server: usize) -> bool {
    let address = format!("127.0.0.1 {} ", cluster.cluster(server).port());
    words(&cluster.call(asked, &["CLUSTER", "SLOTS"])).contains(&address)
}

#[test]
#[ignore = "long: waits until a disk counts as hung, and as well again"]
fn a_master_with_a_hung_disk_loses_its_role_its_slots_and_its_clients() {
    if !has_tools("a_master_with_a_hung_disk", &["cc"]) {
        return;
    }
    let mut cluster = TestCluster::planned(3, 2, &[]);
    let disks = HungDisks::new(cluster.folder.path());
    cluster.environment = (0..3).map(|server| disks.environment(server)).collect();
    (0..3).for_each(|server| start(&mut cluster, server));
    cluster.init();
    add_namespace(cluster.plain(0), "app");
    let sick = agreed(&cluster, &[0, 1, 2]);
    let others = [(sick + 1) % 3, (sick + 2) % 3];
    let followers = Followers::at_half_load(&cluster);
    let [mut idle, mut operator] = [app_port(&cluster, sick), cluster.cluster(sick)].map(Client::connect);

    disks.hang(sick);
    let successor = agreed(&cluster, &others);
    assert_eq!((idle.try_reply(), operator.text("PING")), (None, "PONG".to_owned()));
    wait_until("the health checks know", || {
        health(&cluster, sick) == [200, 503, 503, 200] && health(&cluster, successor) == [200, 200, 200, 503]
    });
    wait_until("no map names it", || (0..3).all(|asked| !is_in_map(&cluster, asked, sick)));
    assert_eq!(cluster.metric_with(sick, "clockwise_fitness", "hung_disk"), 1.0);
    let (check, page) = (cluster.operate(successor, "status --check"), cluster.operate(successor, "status"));
    assert!(check.out.starts_with("degraded") && check.out.contains("has a hung disk"), "{check:?}");
    assert!(page.out.contains("UNFIT, this server has a hung disk"), "{page:?}");
    followers.wait_until_all_are_served();

    disks.release(sick);
    wait_until("it is back", || health(&cluster, sick) == [200; 4] && is_in_map(&cluster, successor, sick));
    assert_eq!(agreed(&cluster, &[0, 1, 2]), successor);
}

#[test]
#[ignore = "long: a server misses 12 MB"]
fn no_server_is_safe_to_stop_until_one_that_returns_has_caught_up() {
    const KEYS: u32 = 3_000;
    let mut cluster = sentinels(3, &PATIENT);
    let mut client = add_namespace(cluster.plain(0), "app");
    cluster.stop(2);
    for first in (0..KEYS).step_by(50) {
        let lines = Vec::from_iter((first..first + 50).map(|key| format!("SET {key} {key:04000}")));
        assert_eq!(client.texts(&lines), ["OK"; 50]);
    }
    start(&mut cluster, 2);
    wait_until("another server may stop, although writes go on", || {
        client.say("INCR n");
        health(&cluster, 1)[3] == 200
    });
    // The gauge is published once a second. Meanwhile nothing more may arrive.
    (0..2).for_each(|server| cluster.kill(server));
    wait_until("it has all keys", || cluster.metric(2, "clockwise_live_keys") >= f64::from(KEYS));
}
