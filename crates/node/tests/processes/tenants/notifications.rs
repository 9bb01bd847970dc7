//! Keyspace notifications (rules R102 and R104).

use super::{expect, four_servers};
use crate::harness::{Client, RedisServer, add_namespace, namespace_client, text, wait_until};
use fastrand::Rng;

/// The messages up to one that `client` publishes now.
fn received(client: &mut Client, subscriber: &mut Client) -> Vec<String> {
    client.say("PUBLISH end end");
    std::iter::repeat_with(|| text(&subscriber.reply()).replace("pmessage * ", ""))
        .take_while(|it| it != "end end")
        .collect()
}

fn random_command(family: &str, rng: &mut Rng) -> String {
    let template = rng.choice(Vec::from_iter(family.split("; "))).unwrap();
    let word = |word: &str| match word {
        "@" => format!("k{}", rng.u8(..3)),
        "%" => rng.u8(..3).to_string(),
        "~" => rng.i8(-2..3).to_string(),
        _ => rng.choice(Vec::from_iter(word.split('|'))).unwrap().to_owned(),
    };
    Vec::from_iter(template.split(' ').map(word)).join(" ")
}

#[test]
fn random_commands_notify_as_in_redis() {
    let Some(redis) = RedisServer::start("random_commands_notify_as_in_redis") else { return };
    let (_cluster, [client, subscriber, ..]) = four_servers(&[]);
    let mut pairs = [(client, subscriber), (Client::connect(redis.address), Client::connect(redis.address))];
    for (client, subscriber) in &mut pairs {
        expect(client, "CONFIG SET notify-keyspace-events KEAn => OK");
        subscriber.say("PSUBSCRIBE *");
    }
    let (families, rng) =
        (Vec::from_iter(include_str!("notified_commands.txt").lines().skip(1)), &mut Rng::with_seed(1));
    for family in families.iter().cycle().take(2 * families.len()) {
        let mut history = vec![vec!["FLUSHALL".to_owned()]];
        for _ in 0..40 {
            let lines = history.last().unwrap();
            let [own, expected] = pairs.each_mut().map(|(client, subscriber)| {
                client.texts(lines);
                received(client, subscriber)
            });
            assert_eq!(own, expected, "after {history:?}");
            let [first, second] =
                [(); 2].map(|()| random_command(if rng.u8(..8) == 0 { families[0] } else { family }, rng));
            history.push(match rng.u8(..4) {
                0 => vec!["MULTI".into(), first, second, "EXEC".into()],
                1 if !first.starts_with('B') => vec![format!("EVAL redis.pcall(unpack(ARGV)) 0 {first}")],
                2 => vec![first, second],
                _ => vec![first],
            });
        }
    }
}

#[test]
fn keys_expire_and_are_evicted_without_a_read_and_only_those_who_may_read_them_are_told() {
    let (cluster, [mut client, mut subscriber, ..]) = four_servers(&[]);
    let (mut admin, mut stranger) =
        (Client::connect(cluster.plain(0)), add_namespace(cluster.plain(0), "other"));
    assert!(admin.text("CONFIG SET notify-keyspace-events KEA").contains("only a namespace"));
    expect(&mut admin, "ACL SETUSER narrow namespace=app on >secret ~own* &* +@all => OK");
    let mut narrow = Client::connect(cluster.plain(0));
    expect(&mut narrow, "AUTH narrow secret => OK");
    expect(
        &mut client,
        "CONFIG SET notify-keyspace-events Q => ERR; CONFIG SET notify-keyspace-events Eex => OK",
    );
    expect(&mut client, "CONFIG GET notify-keyspace-events => notify-keyspace-events xeE");
    [&mut subscriber, &mut narrow, &mut stranger].into_iter().for_each(|it| drop(it.say("PSUBSCRIBE *")));
    expect(&mut client, "SET hidden v PX 1 => OK; SELECT 2 => OK; SET own v PX 20 => OK");
    let mut expired = [(); 2].map(|()| text(&subscriber.reply()));
    expired.sort();
    assert_eq!(
        expired,
        ["pmessage * __keyevent@0__:expired hidden", "pmessage * __keyevent@2__:expired own"]
    );
    assert_eq!(received(&mut client, &mut narrow), ["__keyevent@2__:expired own"]);
    assert_eq!(text(&subscriber.reply()), "pmessage * end end");

    wait_until("INFO counts each expiry once", || client.text("INFO stats").contains("expired_keys:2\r"));

    expect(&mut admin, "CW.NAMESPACE SET app MAXBYTES 100000 EVICTION all => OK");
    (0..30).for_each(|key| expect(&mut client, &format!("SET {key} {} => OK", "v".repeat(10_000))));
    let evicted = received(&mut client, &mut subscriber);
    assert!(
        !evicted.is_empty() && evicted.iter().all(|it| it.starts_with("__keyevent@2__:evicted ")),
        "{evicted:?}"
    );
    expect(&mut client, &format!("DBSIZE => {}", 30 - evicted.len()));
    assert_eq!(received(&mut namespace_client(cluster.plain(1), "other"), &mut stranger), [""; 0]);
}
