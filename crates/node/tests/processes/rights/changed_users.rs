//! Open connections follow the changes of their users. Also the order of errors, and `ACL LOG`.

use super::{Caller, FLAGS, PATIENCE, one_server};
use crate::{
    cluster::done,
    harness::{TestCluster, eventually},
};
use std::{fs, net::SocketAddr};

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn open_connections_follow_their_user() {
    let cluster = one_server(&[]);
    let (address, mut admin) = (cluster.plain(0), Caller::open(cluster.plain(0)));
    limited_users_take_the_fast_path(&cluster, &mut admin);
    waiting_commands_are_checked_again(address, &mut admin);
    transactions_are_checked_again(address, &mut admin);
    refusals_are_logged(address, &mut admin);
    deleted_users_are_disconnected(address, &mut admin);
    a_password_for_default_keeps_its_connections(address, &mut admin);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_server_without_the_policy_refuses_instead_of_using_the_open_default() {
    let mut cluster = TestCluster::ready(2, &FLAGS);
    Caller::open(cluster.plain(0)).expect("ACL SETUSER default >default-password", "OK");
    (0..2).for_each(|server| cluster.stop(server));
    let record = cluster.data(0).join("policy");
    let mut bytes = fs::read(&record).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(record, bytes).unwrap();
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);

    let mut stranger = Caller::open(cluster.plain(0));
    for line in ["GET a", "ACL SETUSER intruder on", "AUTH default any", "CLIENT PAUSE 1"] {
        stranger.expect(line, "LOADING");
    }
    cluster.start(1, &[]);
    eventually("the policy arrives", PATIENCE, || !stranger.call("GET a").starts_with("LOADING"));
    stranger.expect("GET a", "NOAUTH");
    stranger.expect("AUTH default-password", "OK");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn logins_from_before_a_join_count_only_if_the_cluster_accepts_them() {
    let mut cluster = TestCluster::ready(1, &FLAGS);
    Caller::open(cluster.plain(0)).expect("ACL SETUSER default >default-password", "OK");
    let seed = cluster.peer(0).to_string();
    cluster.servers.push(None);
    cluster.start(1, &["--seeds", &seed]);
    cluster.wait_until_it_answers(1);
    let [mut anonymous, mut guesser] = [(); 2].map(|()| Caller::open(cluster.plain(1)));
    anonymous.expect("ACL WHOAMI", "default");
    guesser.expect("AUTH default any", "OK");

    let new = cluster.cluster(1).to_string();
    done(&cluster, 0, &["plan", "--add", &new, "--commit", "--password", "default-password"]);
    eventually("the policy arrives", PATIENCE, || {
        Caller::open(cluster.plain(1)).call("GET a").starts_with("NOAUTH")
    });
    anonymous.expect("ACL WHOAMI", "NOAUTH");
    guesser.expect_closed();
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn local_commands_wait_for_an_edit_of_their_pipeline() {
    let cluster = one_server(&[]);
    let mut admin = Caller::open(cluster.plain(0));
    admin.add_user("shop", "+@all");
    admin.send(&["CONFIG SET slowlog-max-len 7", "CONFIG GET slowlog-max-len"]);
    assert_eq!([admin.receive(), admin.receive()], ["OK", "[slowlog-max-len, 7]"]);
    let mut shop = Caller::log_in(cluster.plain(0), "shop");
    shop.send(&["ACL SETUSER shop -time", "TIME"]);
    let replies = [shop.receive(), shop.receive()];
    assert!(replies[0] == "OK" && replies[1].starts_with("NOPERM"), "{replies:?}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_delayed_transaction_keeps_no_right_to_administer() {
    let cluster = one_server(&[]);
    let mut admin = Caller::open(cluster.plain(0));
    admin.add_user("former", "~* +@all");
    let mut former = Caller::log_in(cluster.plain(0), "former");
    former.expect("MULTI", "OK");
    for line in ["CLIENT SETNAME begun", "SET a v", "ACL SETUSER former +@all"] {
        former.expect(line, "QUEUED");
    }
    // A client can delay its transaction by itself too: it reads no replies.
    admin.expect("CLIENT PAUSE 60000 WRITE", "OK");
    former.send(&["EXEC"]);
    eventually("the transaction has begun", PATIENCE, || admin.call("CLIENT LIST").contains("name=begun"));
    admin.expect("ACL SETUSER former -@admin", "OK");
    admin.expect("CLIENT UNPAUSE", "OK");
    let reply = former.receive();
    assert!(reply.starts_with("[OK, OK, NOPERM"), "{reply}");
    former.expect("ACL LIST", "NOPERM");
}

fn limited_users_take_the_fast_path(cluster: &TestCluster, admin: &mut Caller) {
    admin.add_user("shop", "~cart:* +get +set");
    let slow = || cluster.metric_with(0, "clockwise_slow_path_total", "layer=\"redis\"");
    let (before, mut shop) = (slow(), Caller::log_in(cluster.plain(0), "shop"));
    shop.expect("SET cart:1 v", "OK");
    shop.expect("GET cart:1", "v");
    assert_eq!(slow().to_bits(), before.to_bits());
    admin.expect("ACL SETUSER shop -get", "OK");
    shop.expect("GET cart:1", "NOPERM User shop");
}

fn waiting_commands_are_checked_again(address: SocketAddr, admin: &mut Caller) {
    admin.add_user("shop", "~* +@all");
    for (line, refusal) in
        [("SET held v", "NOPERM User shop"), ("EVAL redis.call('set',KEYS[1],1) 1 held", "ERR ACL")]
    {
        admin.expect("ACL SETUSER shop +set", "OK");
        let mut shop = Caller::log_in(address, "shop");
        let id = shop.call("CLIENT ID");
        // No second copy exists, so the next command waits until `CLIENT UNBLOCK`.
        shop.send(&["WAIT 5 0", line]);
        eventually("WAIT blocks", PATIENCE, || admin.call("INFO clients").contains("blocked_clients:1"));
        admin.expect("ACL SETUSER shop -set", "OK");
        admin.expect(&format!("CLIENT UNBLOCK {id}"), "1");
        let replies = [shop.receive(), shop.receive()];
        assert!(replies[1].starts_with(refusal), "{replies:?}");
        admin.expect("EXISTS held", "0");
    }
    // A right that the pipeline itself grants is in time for its next command.
    let mut shop = Caller::log_in(address, "shop");
    shop.send(&["ACL SETUSER shop +set", "SET held v"]);
    assert_eq!([shop.receive(), shop.receive()], ["OK", "OK"]);
}

fn transactions_are_checked_again(address: SocketAddr, admin: &mut Caller) {
    let mut run = |queued: &[&str], rules: &str| {
        admin.add_user("shop", "~* +@all");
        let mut shop = Caller::log_in(address, "shop");
        shop.expect("MULTI", "OK");
        queued.iter().for_each(|line| shop.expect(line, "QUEUED"));
        admin.expect(&format!("ACL SETUSER shop {rules}"), "OK");
        shop.call("EXEC")
    };
    let reply = run(&["INCR a", "APPEND a 0", "GET a"], "-append");
    assert!(
        reply.starts_with("[1, NOPERM ACLs rules changed") && reply.ends_with("subcommand, 1]"),
        "{reply}"
    );
    let reply = run(&["INCR a", "INCR b"], "resetkeys ~b");
    assert!(reply.ends_with("no permission to touch the specified keys, 1]"), "{reply}");
    assert!(run(&["SELECT 1", "INCR a"], "-select").starts_with("EXECABORT"));
    assert!(run(&["INCR a"], "-exec").starts_with("EXECABORT Transaction discarded because of: NOPERM"));
    admin.expect("GET a", "1");
    admin.expect("INFO keyspace", "# Keyspace\r\ndb0:");
    assert!(!admin.call("INFO keyspace").contains("db1"));
}

fn refusals_are_logged(address: SocketAddr, admin: &mut Caller) {
    admin.add_user("shop", "~cart:* +@all -incr");
    admin.expect("ACL LOG RESET", "OK");
    admin.expect("CONFIG RESETSTAT", "OK");
    let mut shop = Caller::log_in(address, "shop");
    let mut latest = |expected: &str| {
        let entry = admin.call("ACL LOG 1");
        assert!(entry.starts_with(&format!("[[count, {expected}, username, shop, age-seconds, ")), "{entry}");
        assert!(entry.contains(" user=shop ") && entry.contains("timestamp-last-updated"), "{entry}");
    };
    (0..3).for_each(|_| shop.expect("GET price", "NOPERM"));
    latest("3, reason, key, context, toplevel, object, price");
    let caught = "EVAL redis.pcall('incr','cart:1');return(7)";
    shop.expect(&format!("{caught} 1 cart:1"), "7");
    latest("1, reason, command, context, lua, object, incr");
    shop.expect(&format!("{caught} 0"), "7");
    for (line, reply) in
        [("MULTI", "OK"), ("DEL cart:1", "QUEUED"), (&format!("{caught} 1 cart:1"), "QUEUED")]
    {
        shop.expect(line, reply);
    }
    shop.expect("EXEC", "[1, 7]");
    latest("3, reason, command, context, lua, object, incr");
    shop.expect("AUTH shop wrong", "WRONGPASS");
    latest("1, reason, auth, context, toplevel, object, AUTH");
    let info = admin.call("INFO stats");
    for counter in ["auth:1", "cmd:3", "key:3"] {
        assert!(info.contains(&format!("acl_access_denied_{counter}\r")), "{info}");
    }
    admin.expect("CONFIG SET acllog-max-len 2", "OK");
    shop.expect("GET other", "NOPERM");
    assert_eq!(admin.call("ACL LOG").matches("entry-id").count(), 2);
    shop.expect("NOSUCH price", "ERR unknown command");
    shop.expect("GET price more", "ERR wrong number");
    shop.expect("SET price v NOSUCH", "NOPERM");
}

fn deleted_users_are_disconnected(address: SocketAddr, admin: &mut Caller) {
    admin.add_user("leaver", "~* +@all");
    let mut killed = Caller::log_in(address, "leaver");
    admin.expect("CLIENT KILL USER nosuch", "ERR No such user 'nosuch'");
    admin.expect("CLIENT KILL USER leaver", "1");
    killed.expect_closed();
    let [mut idle, mut blocked, mut itself] = [(); 3].map(|()| Caller::log_in(address, "leaver"));
    blocked.send(&["WAIT 5 0"]);
    eventually("WAIT blocks", PATIENCE, || admin.call("INFO clients").contains("blocked_clients:1"));
    itself.send(&["ACL DELUSER leaver", "SET late v"]);
    assert_eq!(itself.receive(), "1");
    [&mut itself, &mut idle, &mut blocked].into_iter().for_each(Caller::expect_closed);
    admin.expect("EXISTS late", "0");
}

fn a_password_for_default_keeps_its_connections(address: SocketAddr, admin: &mut Caller) {
    admin.expect("ACL SETUSER default >default-password", "OK");
    admin.expect("GET a", "1");
    let mut stranger = Caller::open(address);
    stranger.expect("GET", "ERR wrong number");
    stranger.expect("SET a v NOSUCH", "NOAUTH");
    admin.expect("ACL SETUSER default nopass", "OK");
    stranger.expect(&format!("SET large {}", "v".repeat(100_000)), "OK");
    admin.expect("ACL SETUSER default >default-password", "OK");
    stranger.expect("GET a", "NOAUTH");
    admin.expect("RESET", "RESET");
    admin.expect("GET a", "NOAUTH");
}
