//! A namespace's user learns and changes nothing outside. A new command is covered without a change here.

use super::{expect, one_server};
use crate::{
    harness::{Client, PATIENT, TestCluster, add_namespace, namespace_client, run, text, wait_until},
    rights::every_command::example,
};
use clockwise_commands::all_specs;
use clockwise_core::records::slot::Slot;
use serde_json::Value;

/// Part of every name and value outside of the namespace under test.
const MARK: &str = "MARKED";

#[test]
fn channels_and_scripts_reach_other_servers_but_no_other_keyspace() {
    let cluster = TestCluster::ready(2, &PATIENT);
    let names = ["a", "b", "sharded"];
    names[..2].iter().for_each(|name| drop(add_namespace(cluster.plain(0), name)));
    let connect = |server, name| match name {
        "sharded" => Client::connect(cluster.plain(server)),
        _ => namespace_client(cluster.cluster(server), name),
    };
    let mut subscribers = names.map(|name| connect(1, name));
    for (subscriber, name) in subscribers.iter_mut().zip(names) {
        run(subscriber, &format!("SUBSCRIBE c; SUBSCRIBE only-{name}; PSUBSCRIBE p*; SSUBSCRIBE s"));
    }
    for (subscriber, name) in subscribers.iter_mut().zip(names) {
        let mut client = connect(0, name);
        wait_until("both servers answer", || client.text("PUBSUB CHANNELS") == format!("c only-{name}"));
        expect(
            &mut connect(1, name),
            "PUBSUB NUMSUB c => c 1; PUBSUB NUMPAT => 1; PUBSUB SHARDNUMSUB s => s 1",
        );
        let script = "EVAL return(redis.call('publish','c',ARGV[1]))";
        for (command, head) in [
            ("PUBLISH c", "message c"),
            ("PUBLISH p1", "pmessage p* p1"),
            ("SPUBLISH s", "smessage s"),
            (&format!("{script} 0"), "message c"),
            (&format!("{script} 1 k"), "message c"),
        ] {
            client.say(&format!("{command} {name}"));
            assert_eq!(text(&subscriber.reply()), format!("{head} {name}"));
        }
    }
    subscribers.iter_mut().for_each(|subscriber| expect(subscriber, "PING => pong"));

    let digest = connect(0, "a").text("SCRIPT LOAD return(7)");
    let mut remote = connect(1, "a");
    wait_until("the script is shared", || remote.text(&format!("SCRIPT EXISTS {digest}")) == "1");
    for name in &names[1..] {
        expect(&mut connect(1, name), &format!("EVALSHA {digest} 0 => NOSCRIPT; SCRIPT FLUSH => OK"));
    }
    expect(&mut remote, &format!("EVALSHA {digest} 0 => 7"));
}

/// A keyspace with marked keys, clients, channels, scripts and slow commands.
struct Neighbour {
    client: Client,
    subscriber: Client,
    blocked: Client,
    blocked_id: String,
    questions: Vec<String>,
}

impl Neighbour {
    fn new(connect: impl Fn() -> Client, key: &str) -> Neighbour {
        let (mut client, mut subscriber, mut blocked) = (connect(), connect(), connect());
        for database in [1, 0] {
            expect(
                &mut client,
                &format!(
                    "SELECT {database} => OK; MSET {key} {MARK} {key}{MARK} {MARK} => OK; GET {key}{MARK} => {MARK}"
                ),
            );
        }
        run(&mut client, &format!("CLIENT SETNAME {MARK}; EVAL return(redis.error_reply('{MARK}')) 0"));
        run(&mut subscriber, &format!("SUBSCRIBE {MARK}; PSUBSCRIBE *; SSUBSCRIBE 1; SSUBSCRIBE {MARK}"));
        let (blocked_id, digest) = (blocked.text("CLIENT ID"), client.text("SCRIPT LOAD return(1)"));
        blocked.send(&["BLPOP queue 0".to_owned()]);
        let keys = format!("DBSIZE; GET {key}; TTL {key}; GET {key}{MARK}");
        let questions = format!(
            "SELECT 1; {keys}; SELECT 0; {keys}; SCRIPT EXISTS {digest}; ACL LIST; CONFIG GET *; CW.NAMESPACE LIST"
        );
        Neighbour {
            client,
            subscriber,
            blocked,
            blocked_id,
            questions: questions.split("; ").map(str::to_owned).collect(),
        }
    }

    fn state(&mut self) -> Vec<String> {
        assert!(self.client.text("SLOWLOG GET -1").contains(MARK));
        self.questions.iter().map(|question| self.client.text(question)).collect()
    }
}

/// Commands that show or change as much as they can. `#` stands for the key.
const FULLEST: &str = "SLOWLOG GET -1; ACL LOG 128; INFO everything; KEYS *; SCAN 0 COUNT 99999; CW.LIST 0; CONFIG GET *; \
    CW.DUMP # DB 1; CW.KEYS SEARCH *; COPY # # DB 1 REPLACE; CLIENT KILL TYPE pubsub; CLIENT KILL TYPE normal; CLIENT KILL USER default; \
    CONFIG SET slowlog-max-len 0; CONFIG SET requirepass x; RPUSH queue own; SORT queue BY nosort GET #*; \
    EVAL redis.call('select',1)return(redis.call('getdel','#')) 0";

#[test]
fn no_command_of_the_table_shows_or_changes_another_keyspace() {
    let (cluster, port) = one_server();
    ["app", MARK].into_iter().for_each(|name| drop(add_namespace(cluster.plain(0), name)));
    let mut admin = Client::connect(cluster.plain(0));
    expect(&mut admin, "CONFIG SET slowlog-log-slower-than 0 => OK");
    // The sharded keys are in the slot of the namespace.
    let listed: Value = serde_json::from_str(&admin.text("CW.NAMESPACE LIST")).unwrap();
    let key = (0..1_000_000)
        .map(|tag| format!("{{{tag}}}"))
        .find(|key| listed[1]["slot"] == Slot::of(key.as_bytes()).number())
        .unwrap();
    let mut neighbours = [
        Neighbour::new(|| Client::connect(cluster.plain(0)), &key),
        Neighbour::new(|| namespace_client(cluster.plain(0), MARK), &key),
    ];
    let before = neighbours.each_mut().map(Neighbour::state);

    let mut commands: Vec<String> = FULLEST.split("; ").map(|line| line.replace('#', &key)).collect();
    for Neighbour { blocked_id, .. } in &neighbours {
        commands
            .extend(["LIST ID", "UNBLOCK", "KILL ID"].map(|words| format!("CLIENT {words} {blocked_id}")));
    }
    for spec in all_specs() {
        let mut words = example(spec, |_| &key);
        words.iter_mut().for_each(|word| *word = word.replace(' ', "\t"));
        if spec.name == "brpoplpush" {
            words[3] = "0.01".to_owned();
        }
        let line = words.join(" ");
        if !spec.works_in_namespaces() && spec.name != "cw.prove" {
            expect(&mut Client::connect(port), &format!("{line} => NOPERM"));
        }
        // Two keys without a common hash tag.
        if line.matches(&key).count() > 1 {
            commands.push(line.replacen(&key, "other", 1));
        }
        commands.push(line);
    }
    let mut failures = Vec::new();
    for line in commands {
        let mut user = namespace_client(cluster.cluster(0), "app");
        let in_script = user.say(&format!("EVAL return(redis.call(unpack(ARGV))) 0 {line}"));
        let replies = format!("{:?}", [in_script, user.say(&line), Client::connect(port).say(&line)]);
        let secrets = [
            MARK,
            "MOVED ",
            "CROSSSLOT",
            cluster.folder.path().to_str().unwrap(),
            &cluster.peer(0).to_string(),
        ];
        failures.extend(
            secrets
                .iter()
                .filter(|secret| replies.contains(**secret))
                .map(|secret| format!("{line}: {secret}")),
        );
    }

    assert_eq!(neighbours.each_mut().map(Neighbour::state), before);
    for Neighbour { client, subscriber, blocked, .. } in &mut neighbours {
        expect(subscriber, "PING => pong");
        expect(client, "RPUSH queue last => 1");
        assert_eq!(text(&blocked.reply()), "queue last");
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
