//! The replicas that Sentinels list.

use super::{agreed, app_port, ask, sentinel_port, sentinels, start, words};
use crate::harness::{Client, TestCluster, add_namespace, wait_until};

#[test]
fn replicas_have_their_role_and_fresh_values_and_are_listed_while_they_work() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    let master = agreed(&cluster, &[0, 1, 2]);
    let ports = [0, 1, 2].map(|offset| app_port(&cluster, (master + offset) % 3));
    let listed = |cluster: &TestCluster| {
        let replicas = ask(cluster, master, "SENTINEL replicas mymaster");
        ports.map(|port| replicas.contains(&format!("name {port} ")))
    };
    wait_until("the others are listed", || listed(&cluster) == [false, true, true]);
    let ([mut writer, mut reader, _], replica) = (ports.map(Client::connect), (master + 1) % 3);
    assert_eq!(words(&writer.say("ROLE")), "master 0 ");
    assert_eq!(words(&reader.say("ROLE")), format!("slave 127.0.0.1 {} connected 0", ports[0].port()));
    assert!(words(&reader.say("INFO replication")).contains("role:slave"));
    (0..3).for_each(|server| {
        assert_eq!(words(&Client::connect(cluster.cluster(server)).say("ROLE")), "master 0 ")
    });
    (0..20).for_each(|_| assert_eq!(writer.text("INCR n"), reader.text("GET n")));

    let mut events = Client::connect(sentinel_port(&cluster, master));
    events.say("PSUBSCRIBE +s[dl]*");
    cluster.kill(replica);
    while !words(&events.reply()).contains(&format!("+sdown slave {}", ports[1])) {}
    assert!(!listed(&cluster)[1]);
    start(&mut cluster, replica);
    while !words(&events.reply()).contains(&format!("+slave slave {}", ports[1])) {}
    assert!(listed(&cluster)[1]);
}
