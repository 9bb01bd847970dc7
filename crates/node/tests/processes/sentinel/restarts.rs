//! Orderly stops and rolling restarts, as Sentinel clients see them.

use super::{agreed, followers::Followers, sentinels, start};
use crate::harness::{Client, add_namespace, wait_until};
use clockwise_wire::resp::Reply;

#[test]
fn a_stop_closes_the_plain_port_without_an_error() {
    let mut cluster = sentinels(1, &[]);
    let mut clients = [cluster.plain(0), cluster.cluster(0)].map(Client::connect);
    clients.iter_mut().for_each(|client| client.send(&["BRPOP jobs 0".to_owned()]));
    wait_until("both wait", || cluster.metric(0, "clockwise_blocked_clients") == 2.0);
    cluster.stop(0);
    let replies = clients.map(|mut client| client.try_reply());
    assert!(matches!(replies, [None, Some(Reply::Error(_))]), "{replies:?}");
}

#[test]
#[ignore = "long: restarts every server twice under load"]
fn soak_a_rolling_restart_under_half_of_the_top_load_gives_no_error_reply() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    agreed(&cluster, &[0, 1, 2]);
    let followers = Followers::at_half_load(&cluster);
    for server in [0, 1, 2, 0, 1, 2] {
        cluster.operate(server, "wait --for safe-to-stop --timeout 60s").assert_ok();
        cluster.stop(server);
        followers.wait_until_all_are_served();
        assert_eq!(followers.take_errors(), [""; 0], "at the stop of {server}");
        start(&mut cluster, server);
        cluster.operate(server, "wait --for healthy --timeout 60s").assert_ok();
        followers.wait_until_all_are_served();
        assert_eq!(followers.take_errors(), [""; 0], "at the return of {server}");
    }
}
