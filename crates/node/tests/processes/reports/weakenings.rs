//! Commands that are weaker than in Redis appear in the metrics, the log, `status` and the report of the console.

use super::{FLAGS, access::add_user, column, report, send};
use crate::harness::{TestCluster, eventually, finish};
use clockwise_policy::Role;
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};

fn send_transaction_across_slots(cluster: &TestCluster, server: usize, name: &str) {
    let mut client = cluster.pipe(server);
    let set_name = format!("CLIENT SETNAME {name}");
    for line in [&set_name, "CLIENT SETINFO LIB-NAME redis-py", "MULTI", "SET a 1", "SET b 1", "EXEC"] {
        let reply = client.say(line).unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn non_atomic_transactions_are_named_with_their_clients() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let address = cluster.cluster(0).to_string();
    let status = |flags: &[&str]| finish([&["status", "--server", &address], flags].concat());
    assert!(!status(&[]).out.contains("weaker"));
    for (server, name) in [(0, "shop"), (0, "shop"), (1, "mailer")] {
        send_transaction_across_slots(&cluster, server, name);
    }
    assert_eq!(cluster.metric(0, "clockwise_non_atomic_transactions_total"), 2.0);

    let page = status(&[]).out;
    for part in ["see in part: 3\n", "name=shop lib-name=redis-py user=default", "name=mailer", "hash tag"] {
        assert_eq!(page.matches(part).count(), 1, "{part}: {page}");
    }
    eventually("health is not affected", super::LIMIT, || status(&["--check"]).code == Some(0));
    let printed = status(&["--json"]).json();
    for all in [printed, report(&cluster, "/v1/cluster", |all| all["weakenings"][0]["count"] == 3)] {
        assert_eq!(column(&all["weakenings"], "kind"), json!(["non_atomic_transaction"]));
        assert_eq!(column(&all["weakenings"][0]["clients"], "command"), json!(["EXEC", "EXEC"]));
    }

    eventually("the log line", super::LIMIT, || cluster.log(0).contains("weaker than Redis"));
    let log = cluster.log(0);
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("weaker than Redis")));
    assert!(matches!(lines[..], [line] if line.contains("shop") && line.contains("hash tag")), "{log}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn only_a_user_who_may_list_clients_sees_them() {
    let cluster = TestCluster::ready(1, &FLAGS);
    send_transaction_across_slots(&cluster, 0, "shop");
    for (role, names) in [(Role::Monitor, json!([])), (Role::Admin, json!(["shop"]))] {
        let check = |all: Value| {
            assert_eq!(all["weakenings"][0]["count"], 1);
            assert_eq!(column(&all["weakenings"][0]["clients"], "name"), names, "{role:?}");
        };
        let login = add_user(&cluster, role.name(), &role.rules(&["*"]));
        check(send(cluster.http(0), "GET /v1/cluster", &[&login]).json);
        let (mut client, name) = (cluster.pipe(0), role.name());
        client.call(&[b"AUTH", name.as_bytes(), format!("{name}-password").as_bytes()]).unwrap();
        check(serde_json::from_slice(client.call(&[b"CW.STATUS"]).unwrap().as_bytes().unwrap()).unwrap());
    }
}
