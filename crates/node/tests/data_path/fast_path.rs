//! Each layer counts why requests leave its fast path.

use super::harness::{Cluster, text, wait_until};
use std::{thread::sleep, time::Duration};

/// The count of a layer's reason on all servers; of all its reasons if `reason` is empty.
pub fn slow(cluster: &Cluster, layer: &str, reason: &str) -> u64 {
    let counts = cluster.servers.iter().flat_map(|server| server.handle().metrics().slow_path);
    counts
        .filter(|(of, why, _)| *of == layer && (reason.is_empty() || *why == reason))
        .map(|(.., count)| count)
        .sum()
}

#[test]
fn the_redis_layer_counts_each_command_once_with_its_reason() {
    let cluster = Cluster::start_with(&[1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    for _ in 0..20 {
        assert_eq!([client.text("SET k v"), client.text("GET k")], ["OK", "v"]);
    }
    assert_eq!(slow(&cluster, "redis", ""), 0);

    for line in ["MULTI", "SET k w", "GET k", "EXEC"] {
        client.say(line);
    }
    assert_eq!(slow(&cluster, "redis", "transaction"), 2);

    // The read waits for the write, and is tried again then.
    client.send(&["SET k x".to_owned(), "GET k".to_owned()]);
    assert_eq!([text(&client.reply()), text(&client.reply())], ["OK", "x"]);
    assert_eq!(slow(&cluster, "redis", "ordering"), 1);

    assert_eq!([client.text("CLIENT PAUSE 60000 WRITE"), client.text("GET k")], ["OK", "x"]);
    assert_eq!(slow(&cluster, "redis", "paused"), 1);
    assert_eq!(slow(&cluster, "redis", ""), 4);
}

#[test]
#[ignore = "long: a slow server makes reads leave the fast path"]
fn timed_plain_commands_take_the_fast_path_and_others_are_counted() {
    let cluster = Cluster::start_with(&[1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    let total = || ["redis", "coordinator", "replica"].map(|layer| slow(&cluster, layer, ""));
    assert_eq!(client.text("CW.SESSION LEVEL SLOPPY"), "OK");
    assert_eq!(client.text("SET k v NX"), "OK");
    wait_until("the change is counted", || total()[1] > 0);

    // The first reads of an idle shard and reads beside a slow server always count. If any command
    // had no fast path, a round would count 100.
    let mut round = 0;
    wait_until("most commands of a round take the fast path", || {
        let before = total();
        round += 1;
        for number in 0..100 {
            let new = format!("SET new:{round}:{number} v");
            let replies = ["SET k v", "GET k", "SET expiring v EX 1000", &new].map(|line| client.text(line));
            assert_eq!(replies, ["OK", "v", "OK", "OK"]);
        }
        // Shards publish these counts once a second.
        sleep(Duration::from_millis(2_500));
        total().into_iter().zip(before).all(|(now, before)| now - before < 50)
    });

    let counts = || {
        [("coordinator", "record"), ("coordinator", "command"), ("replica", "")]
            .map(|(layer, reason)| slow(&cluster, layer, reason))
    };
    let (before, mut number) = (counts(), 0);
    wait_until("siblings, read-modify-writes and deletes are counted", || {
        number += 1;
        (0..2).for_each(|_| drop(client.say(&format!("CW.SET new:{number} sibling"))));
        let replies = ["SET", "APPEND"].map(|command| client.text(&format!("{command} new:{number} v")));
        assert_eq!(replies, ["OK", "2"]);
        assert_eq!(client.text(&format!("DEL new:{number}")), "1");
        counts().into_iter().zip(before).all(|(now, before)| now > before)
    });
}
