//! The messages of a namespace have one order, true counts, and no silent gap (rules R98 to R101).

use super::{expect, four_servers};
use crate::harness::{Client, TestCluster, namespace_client, wait_until};
use clockwise_wire::resp::Reply;
use std::thread;

const NUMBERED: &str = "EVAL return(redis.call('publish','c',redis.call('incr','n'))) 1 n";

fn subscribe(cluster: &TestCluster, server: usize, command: &str) -> Client {
    let mut client = namespace_client(cluster.plain(server), "app");
    assert_eq!(client.say(command).as_elements().unwrap()[2], Reply::Integer(1));
    client
}

fn proposer(cluster: &TestCluster) -> usize {
    let mut found = None;
    wait_until("a proposer is named", || {
        let list = cluster.operate(0, "namespace list --json").json();
        found = (0..4).find(|server| list[0]["proposer"] == format!("s{}", server + 1));
        found.is_some()
    });
    found.unwrap()
}

/// Fewer if the connection ends.
fn receive(client: &mut Client, count: usize) -> Vec<String> {
    let text = |reply: Reply| {
        String::from_utf8_lossy(reply.as_elements().unwrap().last().unwrap().as_bytes().unwrap()).into()
    };
    (0..count).map_while(|_| client.try_reply()).map(text).collect()
}

#[test]
fn subscribers_at_all_servers_are_counted_and_see_the_order_of_the_writes() {
    let (cluster, mut clients) = four_servers(&[]);
    let mut subscribers =
        [0, 1, 2, 3].map(|at| subscribe(&cluster, at, ["SUBSCRIBE c", "PSUBSCRIBE c*"][at % 2]));
    thread::scope(|scope| {
        for (server, client) in clients.iter_mut().enumerate() {
            scope.spawn(move || {
                for first in (0..60).step_by(3).map(|it| 100 * server + it) {
                    let (second, third) = (first + 1, first + 2);
                    let pipeline = format!(
                        "PUBLISH c p{first}; MULTI; RPUSH log t{second}; PUBLISH c t{second}; EXEC; EVAL return(redis.call('publish','c','s{third}')) 0; {NUMBERED}"
                    );
                    client.send(&Vec::from_iter(pipeline.split("; ").map(str::to_owned)));
                    let replies = [(); 7].map(|()| client.reply());
                    assert_eq!([&replies[0], &replies[4].as_elements().unwrap()[1], &replies[5], &replies[6]], [&Reply::Integer(4); 4]);
                }
            });
        }
    });
    let [order, others @ ..] = subscribers.each_mut().map(|it| receive(it, 320));
    assert!(others.iter().all(|other| *other == order));
    assert!(order.iter().filter_map(|it| it.parse::<usize>().ok()).eq(1..=80), "{order:?}");
    let logged = order.iter().filter(|it| it.starts_with('t')).map(|it| Reply::Bulk(it.clone().into()));
    assert_eq!(clients[0].say("LRANGE log 0 -1"), Reply::Array(logged.collect()));
    let mut by_client =
        Vec::from_iter(order.iter().filter_map(|it| it.strip_prefix(['p', 't', 's'])?.parse::<usize>().ok()));
    by_client.sort_by_key(|number| number / 100);
    assert!(by_client.is_sorted(), "{by_client:?}");

    subscribers[2].say("UNSUBSCRIBE");
    expect(
        &mut clients[1],
        "WATCH n => OK; INCR n => 81; MULTI => OK; INCR n => QUEUED; PUBLISH c refused => QUEUED",
    );
    assert!(clients[1].say("EXEC").as_elements().is_none());
    expect(&mut clients[1], "SPUBLISH c x => 0; PUBLISH c last => 3");
    assert_eq!(receive(&mut subscribers[0], 1), ["last"]);
}

#[test]
#[ignore = "long: restarts servers eight times"]
fn an_orderly_stop_has_no_gap_and_a_killed_sequencer_disconnects_subscribers() {
    let (mut cluster, _) = four_servers(&["--close-when-cut-off", "true"]);
    let (mut next, mut gaps) = (1, 0);
    for (is_killed, offset) in [false, true].into_iter().flat_map(|it| (0..4).map(move |at| (it, at))) {
        // Restarts move the proposer, so a fixed order of servers could miss it each time.
        let failing = (proposer(&cluster) + offset) % 4;
        let mut subscribers = [1, 3].map(|step| subscribe(&cluster, (failing + step) % 4, "SUBSCRIBE c"));
        let mut publisher = namespace_client(cluster.plain((failing + 2) % 4), "app");
        let mut publish =
            move |count| (0..count).all(|_| matches!(publisher.say(NUMBERED), Reply::Integer(_)));
        // The last message follows the failure, however fast the others are.
        let (has_failed, failure) = std::sync::mpsc::channel();
        let publishing = thread::spawn(move || publish(599) && failure.recv().is_ok() && publish(1));
        let mut received = subscribers.each_mut().map(|it| receive(it, 20));
        if is_killed {
            cluster.kill(failing)
        } else {
            cluster.stop(failing)
        }
        assert!(has_failed.send(()).is_ok() && publishing.join().unwrap());
        for (received, subscriber) in received.iter_mut().zip(&mut subscribers) {
            received.extend(receive(subscriber, 580));
            // A proposer that is replaced can learn of its last decision after the next one has published.
            let mut numbers = Vec::from_iter(received.iter().map(|it| it.parse::<usize>().unwrap()));
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(next..next + received.len()), "{received:?}");
            assert!(is_killed || received.len() == 600, "server {failing}: {}", received.len());
        }
        let [one, other] = &received;
        assert!(one.iter().zip(other).all(|(one, other)| one == other), "{received:?}");
        gaps += usize::from(one.len() < 600);
        next += 600;
        cluster.start(failing, &[]);
        cluster.wait_until_ready();
        cluster.wait_until_all_meet();
    }
    assert!((1..4).contains(&gaps), "{gaps}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn messages_need_no_majority() {
    let (mut cluster, mut clients) = four_servers(&[]);
    (1..4).for_each(|server| cluster.kill(server));
    // Each crash closes the subscribers, because messages may be lost with it.
    wait_until("both messages arrive", || {
        let mut subscriber = subscribe(&cluster, 0, "SUBSCRIBE c");
        let replies =
            ["PUBLISH c one", "EVAL return(redis.call('publish','c','two')) 0"].map(|it| clients[0].text(it));
        replies == ["1", "1"] && receive(&mut subscriber, 2) == ["one", "two"]
    });
}
