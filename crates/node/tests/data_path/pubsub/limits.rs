//! What a client can do to others with publish and subscribe: nothing that lasts.

use super::{connect, converse, next, start, subscriber, total};
use crate::harness::{Client, Cluster, text, wait_until};
use clockwise_wire::resp::Reply;

const MIB: usize = 1024 * 1024;

/// Subscribes to many names with one command. Returns the last reply.
fn subscribe_all(client: &mut Client, command: &str, names: impl Iterator<Item = String>) -> String {
    let names: Vec<String> = names.collect();
    client.send(&[format!("{command} {}", names.join(" "))]);
    let mut replies = names.iter().map(|_| next(client));
    replies.find(|reply| reply.starts_with("ERR") || reply.ends_with(&format!(" {}", names.len()))).unwrap()
}

fn client_bytes(client: &mut Client) -> i64 {
    let Some(&Reply::Integer(bytes)) = client.say("MEMORY STATS").field(b"clients.normal") else { panic!() };
    bytes
}

#[test]
fn a_subscriber_that_does_not_read_is_closed_and_the_others_get_everything() {
    let cluster = start(&[1]);
    let (_deaf, mut reader) =
        (subscriber(&cluster, 0, "SUBSCRIBE c"), subscriber(&cluster, 0, "SUBSCRIBE c"));
    let (mut publisher, message) = (connect(&cluster, 0), vec![b'x'; MIB]);
    let closed_after = (0..200).find(|_| {
        let receivers = publisher.call(&[b"PUBLISH", b"c", &message]);
        assert_eq!(reader.reply().as_elements().unwrap()[2].as_bytes(), Some(&message[..]));
        receivers == Reply::Integer(1)
    });
    assert!(closed_after >= Some(32), "{closed_after:?}");
    assert_eq!(total(&cluster, 0, "pubsub_closed_clients"), 1);
    wait_until("its memory is free", || client_bytes(&mut publisher) < 4 * MIB as i64);
    let too_long = publisher.call(&[b"PUBLISH", b"c", &vec![b'x'; 8 * MIB + 1]]);
    assert_eq!(text(&too_long), "ERR message is too long (at most 8388608 bytes)");
}

#[test]
fn slow_patterns_close_only_their_subscriber_and_many_patterns_cost_nothing() {
    let cluster = start(&[1]);
    let [mut slow, mut many, mut publisher] = [(); 3].map(|()| connect(&cluster, 0));
    subscribe_all(&mut slow, "PSUBSCRIBE", (0..40).map(|number| format!("*{}b{number}", "a".repeat(1_000))));
    subscribe_all(&mut many, "PSUBSCRIBE", (0..5_000).map(|number| format!("a{number}:*a*b")));
    assert!(client_bytes(&mut publisher) > 5_000 * 400, "subscriptions count as client memory");
    let mut plain = subscriber(&cluster, 0, "PSUBSCRIBE a*");
    let channel = format!("a7:{}b", "a".repeat(4_000));
    // Counting has a limit of steps too.
    assert_eq!(publisher.text(&format!("PUBLISH {channel} m")), "1");
    assert_eq!(slow.try_reply(), None);
    assert_eq!(next(&mut many), format!("pmessage a7:*a*b {channel} m"));
    assert_eq!(next(&mut plain), format!("pmessage a* {channel} m"));
    wait_until("the slow patterns end", || publisher.text("PUBSUB NUMPAT") == "5001");
    assert_eq!(publisher.text(&format!("PUBLISH {channel} m")), "2");
    drop(many);
    wait_until("the subscriptions end", || publisher.text("PUBSUB NUMPAT") == "1");
    assert!(
        publisher.text(&format!("PSUBSCRIBE {}", "a".repeat(1_025))).starts_with("ERR pattern is too long")
    );
}

#[test]
fn a_command_with_many_names_lets_others_in_and_ends_at_the_limit() {
    let cluster = Cluster::start_with(&[1], |settings| settings.client_memory_bytes = 96 * MIB);
    let (mut greedy, mut other) = (connect(&cluster, 0), connect(&cluster, 0));
    let names: Vec<String> = (0..12_000).map(|number| format!("{number:04000}")).collect();
    let (first, last) = names.split_at(9_000);
    for some in first.chunks(1_000) {
        greedy.send(&[format!("SUBSCRIBE {}", some.join(" "))]);
        some.iter().for_each(|_| drop(greedy.reply()));
    }
    greedy.send(&[format!("SUBSCRIBE {}", last.join(" "))]);
    assert!(next(&mut greedy).ends_with(" 9001"));
    assert_eq!(other.text("PING"), "PONG");
    let confirmed =
        std::iter::repeat_with(|| greedy.reply()).take_while(|it| !matches!(it, Reply::Error(_))).count()
            + 9_001;
    assert_eq!(confirmed, (48 * MIB).div_ceil(4_400));
    assert!(other.text("PUBSUB CHANNELS").starts_with("TOOLARGE"));
    assert_eq!(other.text("PUBSUB CHANNELS 1*"), "");
    converse(
        &mut greedy,
        &["RESET", &format!("SUBSCRIBE {}", names[confirmed - 1])],
        &["RESET", &format!("subscribe {} 1", names[confirmed - 1])],
    );
    wait_until("the old subscriptions end", || total(&cluster, 0, "pubsub_subscriptions") == 1);
    assert_eq!(other.text(&format!("PUBLISH {} m", names[confirmed - 1])), "1", "the new one stays");
}
