//! The commands, logins and limits of the Sentinel port.

use super::{agreed, app_port, named, sentinel_port, sentinels, words};
use crate::harness::{Client, add_namespace, http, namespace_client, wait_until};
use std::io::Write;

/// Sends each command, and looks for a part of its reply. The form is `command => part; …`.
#[track_caller]
fn expect(client: &mut Client, dialogue: &str) {
    for (command, part) in dialogue.split("; ").map(|step| step.split_once(" => ").unwrap()) {
        let reply = words(&client.say(command));
        assert!(reply.contains(part), "{command}: {reply}");
    }
}

#[test]
fn the_port_names_masters_and_serves_nothing_else() {
    let cluster = sentinels(1, &[]);
    let (port, mut app) = (sentinel_port(&cluster, 0), add_namespace(cluster.plain(0), "app"));
    agreed(&cluster, &[0]);
    let added = cluster.operate(0, "namespace add jobs").out;
    assert!(added.contains(&format!("{port} (no login)")) && added.contains("master name: jobs"), "{added}");
    wait_until("the new namespace is named", || named(&cluster, 0, "jobs") == Some(cluster.plain(0)));
    assert_eq!(
        ["mymaster", "default", "other"].map(|name| named(&cluster, 0, name)),
        [Some(app_port(&cluster, 0)), Some(cluster.plain(0)), None]
    );
    let mut client = Client::connect(port);
    for login in ["PING => PONG", "AUTH app cwns_app => OK", "RESET => RESET"] {
        expect(&mut client, login);
        for command in
            ["GET k", "SET k v", "PUBLISH +switch-master x", "MULTI", "CLIENT LIST", "CW.STATUS", "CW.PROVE"]
        {
            expect(&mut client, &format!("{command} => on the Sentinel port"));
        }
    }
    expect(
        &mut client,
        "ROLE => sentinel app default jobs mymaster; INFO => redis_mode:sentinel; SENTINEL masters => name jobs ip 127.0.0.1; \
         SENTINEL => wrong number; SENTINEL master => wrong number; SENTINEL master x => No such master; SENTINEL x => unknown subcommand; \
         SENTINEL failover app => changes nothing; SENTINEL ckquorum app => OK 1; HELLO 3 => mode=sentinel; PSUBSCRIBE * => psubscribe",
    );
    expect(&mut app, "PUBLISH +switch-master x => 0");
    expect(
        &mut Client::connect(cluster.plain(0)),
        "PUBLISH +switch-master x => 0; SENTINEL masters => unknown command",
    );
    expect(&mut client, "CLIENT TRACKING ON OPTIN => OK; SENTINEL master app => flags=master");
}

#[test]
fn strangers_get_answers_within_small_limits() {
    let cluster = sentinels(1, &[]);
    expect(&mut Client::connect(cluster.plain(0)), "ACL SETUSER default >secret resetchannels => OK");
    let connect = || Client::connect(sentinel_port(&cluster, 0));
    for input in ["*65\r\n", "*1\r\n$100000\r\n", "*1\r\n:1\r\n", "*x\r\n"] {
        let mut client = connect();
        client.pipe.stream.write_all(input.as_bytes()).unwrap();
        assert!(words(&client.reply()).starts_with("ERR Protocol error"), "{input}");
        assert_eq!(client.try_reply(), None);
    }
    let mut client = connect();
    expect(
        &mut client,
        "HELLO 2 => sentinel; CLIENT SETINFO lib-name x => OK; ROLE => sentinel; SUBSCRIBE a b c d e f g h i j k l m => a 1",
    );
    assert_eq!((0..12).map(|_| words(&client.reply())).collect::<Vec<_>>()[11], "subscribe m 13");
    expect(&mut client, "PING => pong; SENTINEL masters => Can't execute");
    assert!((0..100).any(|at| words(&client.say(&format!("SUBSCRIBE {at:01000}"))).contains("too many subscriptions")));
}

#[test]
fn a_stranger_learns_no_name_and_a_namespace_only_its_own() {
    let cluster = sentinels(1, &[]);
    let mut admin = Client::connect(cluster.plain(0));
    for name in ["app", "jobs"] {
        add_namespace(cluster.plain(0), name);
        wait_until("the namespace is named", || named(&cluster, 0, name).is_some());
    }
    expect(&mut admin, "ACL SETUSER default >secret => OK");
    for (first, names) in [
        ("PING", "default"),
        ("SENTINEL get-master-addr-by-name jobs", "default jobs"),
        ("AUTH app cwns_app", "app default mymaster"),
        ("AUTH secret", "app default jobs mymaster"),
    ] {
        let mut client = Client::connect(sentinel_port(&cluster, 0));
        client.say(first);
        for command in ["SENTINEL masters", "ROLE", "INFO"] {
            let reply = words(&client.say(command));
            let told = ["app", "default", "jobs", "mymaster"].into_iter().filter(|name| reply.contains(name));
            assert_eq!(Vec::from_iter(told).join(" "), names, "{first}; {command}: {reply}");
        }
    }
    assert_eq!(named(&cluster, 0, "app"), Some(app_port(&cluster, 0)));
    let metrics = |headers| http::get(cluster.http(0), "/metrics", headers).body;
    expect(&mut namespace_client(cluster.plain(0), "jobs"), "SET k v => OK");
    wait_until("a login shows the name", || metrics(&["Authorization: Bearer secret"]).contains("\"jobs\""));
    expect(&mut namespace_client(cluster.plain(0), "app"), "SET k v => OK");
    wait_until("a namespace with a port without a login is no secret", || metrics(&[]).contains("\"app\""));
    let public = metrics(&[]);
    assert!(public.contains("clockwise_commands") && !public.contains("\"jobs\""), "{public}");
}

#[test]
#[ignore = "long: waits for a failover"]
fn events_name_a_namespace_only_to_those_who_may_know_it() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    let master = agreed(&cluster, &[0, 1, 2]);
    let other = (master + 1) % 3;
    expect(&mut Client::connect(cluster.plain(other)), "ACL SETUSER default >secret => OK");
    let subscribers = ["PING", "SENTINEL get-master-addr-by-name app", "AUTH app cwns_app"].map(|first| {
        let mut client = Client::connect(sentinel_port(&cluster, other));
        client.say(first);
        expect(&mut client, "SUBSCRIBE +switch-master => subscribe");
        expect(&mut client, "PSUBSCRIBE +sd* => psubscribe");
        client
    });
    let old = app_port(&cluster, master).port().to_string();
    cluster.kill(master);
    for (mut client, names) in
        subscribers.into_iter().zip(["(redacted) (redacted)", "app (redacted)", "app mymaster"])
    {
        // A switch and its `+sdown`, for the namespace and then for its alias.
        let events = std::iter::repeat_with(|| words(&client.reply())).filter(|event| event.contains(&old));
        let events: Vec<String> = events.take(4).collect();
        for (pair, name) in events.chunks(2).zip(names.split(' ')) {
            assert!(pair[0].starts_with(&format!("message +switch-master {name} 127")), "{events:?}");
            assert!(pair[1].contains(&format!(" @ {name} 127")), "{events:?}");
        }
    }
}

#[test]
fn a_login_can_be_demanded_and_a_failed_one_is_logged() {
    let cluster = sentinels(1, &["--sentinel-login", "true"]);
    add_namespace(cluster.plain(0), "app");
    let mut client = Client::connect(sentinel_port(&cluster, 0));
    expect(
        &mut client,
        "SENTINEL masters => NOAUTH; INFO => NOAUTH; SUBSCRIBE a => NOAUTH; HELLO 3 => NOAUTH; AUTH app wrong => WRONGPASS; \
         AUTH cwns_app => OK; ROLE => sentinel; RESET => RESET; ROLE => NOAUTH; HELLO 3 AUTH app cwns_app => mode=sentinel",
    );
    expect(&mut Client::connect(cluster.plain(0)), "ACL LOG => username app; CW.NAMESPACE REMOVE app => OK");
    assert_eq!(client.try_reply(), None, "its user is gone");
}

#[test]
fn a_chosen_password_works_at_the_port_that_the_sentinel_names() {
    let cluster = sentinels(1, &[]);
    expect(
        &mut Client::connect(cluster.plain(0)),
        "CW.NAMESPACE ADD app PASSWORD chosen-for-the-app => OK; CW.NAMESPACE ADD jobs PASSWORD chosen-for-the-jobs => OK",
    );
    expect(
        &mut Client::connect(app_port(&cluster, agreed(&cluster, &[0]))),
        "AUTH wrong => without any password; AUTH chosen-for-the-jobs => without any password; SET k v => OK; \
         AUTH chosen-for-the-app => OK; ACL WHOAMI => app; GET k => v",
    );
    expect(&mut Client::connect(cluster.plain(0)), "ACL LOG => reason auth");
}
