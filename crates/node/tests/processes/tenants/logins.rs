//! How a connection gets into a namespace, and that it never drops out into the sharded keyspace.

use super::{expect, one_server};
use crate::harness::{Client, add_namespace, namespace_client, run, text, wait_until};

#[test]
fn a_login_chooses_the_namespace_and_the_connection_stays_there() {
    let (cluster, _) = one_server();
    let connect = || Client::connect(cluster.cluster(0));
    let [mut app, _] = ["app", "other"].map(|name| add_namespace(cluster.cluster(0), name));
    let mut admin = connect();
    expect(&mut admin, "SET k sharded => OK; ACL SETUSER second namespace=app on >chosen ~* +@all => OK");
    expect(
        &mut app,
        "GET k => (nil); SET k own => OK; CLUSTER SLOTS => ERR This instance has cluster support",
    );
    for login in ["AUTH cwns_app", "AUTH default cwns_app", "HELLO 3 AUTH default cwns_app", "AUTH chosen"] {
        assert_eq!(run(&mut connect(), &format!("GET k; {login}; GET k")), "own", "{login}");
    }
    assert!(connect().text("HELLO 2 AUTH app cwns_app").contains("standalone"));
    expect(
        &mut connect(),
        "AUTH any => ERR AUTH <password> called; AUTH default any => OK; GET k => sharded",
    );

    for login in ["AUTH default any", "AUTH cwns_other", "CW.PROVE"] {
        expect(&mut app, &format!("{login} => ERR this connection stays in its namespace; GET k => own"));
    }
    expect(
        &mut app,
        "RESET => RESET; GET k => NOAUTH; RESET => RESET; GET k => NOAUTH; AUTH chosen => OK; GET k => own",
    );
    for failure in ["AUTH cwns_wrong", "AUTH default cwns_wrong", "AUTH app wrong", "WATCH k; AUTH cwns_app"]
    {
        assert!(run(&mut connect(), &format!("{failure}; SET k lost")).starts_with("NOAUTH"), "{failure}");
    }
    assert!(run(&mut connect(), "MULTI; AUTH cwns_app; SET k lost; EXEC").starts_with("EXECABORT"));
    assert!(
        run(&mut connect(), "HELLO 3; SUBSCRIBE c; AUTH cwns_app").contains("cannot change its namespace")
    );

    expect(&mut admin, "ACL SETUSER second reset on >chosen ~* +@all => OK");
    expect(&mut connect(), "AUTH second chosen => OK; GET k => own; CW.NAMESPACE USE => NOPERM");
    expect(&mut admin, "CW.NAMESPACE USE none => ERR the namespace 'none' does not exist");
    expect(
        &mut admin,
        "CW.NAMESPACE USE app => OK; GET k => own; CW.NAMESPACE USE => OK; GET k => sharded; CLUSTER KEYSLOT k => 7629",
    );
}

#[test]
fn a_port_follows_its_namespace_and_a_removal_is_told_to_every_client() {
    let (cluster, port) = one_server();
    let (mut early, mut admin) = (Client::connect(port), Client::connect(cluster.plain(0)));
    expect(&mut Client::connect(port), "SET k lost => ERR the namespace 'app' does not exist");
    let mut idle = add_namespace(cluster.plain(0), "app");
    expect(
        &mut early,
        "SET k own => OK; RESET => RESET; AUTH default any => OK; AUTH cwns_wrong => WRONGPASS; GET k => own",
    );
    expect(&mut idle, "GET k => own");

    let [mut blocked, mut subscribed] = [(); 2].map(|()| namespace_client(cluster.plain(0), "app"));
    expect(&mut subscribed, "SUBSCRIBE c => subscribe");
    blocked.send(&["BLPOP queue 0".to_owned()]);
    wait_until("the client blocks", || idle.text("CLIENT LIST").contains("flags=b"));
    expect(&mut admin, "CW.NAMESPACE REMOVE app => OK; GET k => (nil); ACL GETUSER app => (nil)");
    expect(&mut Client::connect(cluster.plain(0)), "AUTH default cwns_app => WRONGPASS");
    expect(&mut add_namespace(cluster.plain(0), "app"), "GET k => (nil)");
    for reply in [blocked.reply(), subscribed.reply(), idle.say("SET k late"), early.say("SET k late")] {
        assert_eq!(text(&reply), "ERR the namespace 'app' was removed");
    }
    assert!([subscribed, idle, early].iter_mut().all(|client| client.try_reply().is_none()));
    expect(&mut Client::connect(port), "GET k => (nil)");
}
