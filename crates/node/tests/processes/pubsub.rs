//! Publish and subscribe while servers fail.

use crate::harness::{Pipe, TestCluster, eventually};
use clockwise_wire::resp::Reply;
use std::{io::ErrorKind, time::Duration};

const PATIENCE: Duration = Duration::from_secs(60);

fn connect(cluster: &TestCluster, server: usize) -> Pipe {
    Pipe::with_patience(cluster.plain(server), PATIENCE).unwrap()
}

/// A connection that receives numbers.
struct Listener {
    pipe: Pipe,
    received: Vec<usize>,
}

impl Listener {
    fn new(cluster: &TestCluster, server: usize) -> Listener {
        let mut pipe = connect(cluster, server);
        assert!(pipe.call(&[b"SUBSCRIBE", b"c"]).unwrap().as_elements().is_some());
        Listener { pipe, received: Vec::new() }
    }

    fn read_up_to(&mut self, last: usize) -> &[usize] {
        while self.received.last() < Some(&last) {
            let message = self.pipe.receive().unwrap();
            let text = String::from_utf8_lossy(message.as_elements().unwrap()[2].as_bytes().unwrap());
            self.received.push(text.parse().unwrap());
        }
        &self.received
    }

    fn assert_is_closed(&mut self) {
        let error = std::iter::repeat_with(|| self.pipe.receive()).find_map(Result::err).unwrap();
        assert!(!matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
    }
}

fn publish(pipe: &mut Pipe, numbers: std::ops::Range<usize>) {
    let texts: Vec<String> = numbers.map(|number| number.to_string()).collect();
    pipe.send(&texts.iter().map(|text| vec![&b"PUBLISH"[..], b"c", text.as_bytes()]).collect::<Vec<_>>())
        .unwrap();
}

/// The subscribers at all servers that the connection's shard reaches. `None` after an error.
fn subscribers(pipe: &mut Pipe) -> Option<Reply> {
    Some(pipe.call(&[b"PUBSUB", b"NUMSUB", b"c"]).unwrap().as_elements()?[1].clone())
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_killed_server_costs_the_others_no_message_but_its_return_is_a_gap() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &[]);
    let mut listeners = [0, 1, 2].map(|server| Listener::new(&cluster, server));
    let mut publisher = connect(&cluster, 0);
    publish(&mut publisher, 0..1_000);
    assert!(listeners[2].read_up_to(100).iter().copied().eq(0..=100));
    cluster.kill(2);
    publish(&mut publisher, 1_000..2_000);
    assert_eq!(subscribers(&mut connect(&cluster, 1)), Some(Reply::Integer(2)));
    for listener in &mut listeners[..2] {
        assert!(listener.read_up_to(1_999).iter().copied().eq(0..2_000));
    }
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    // The killed process may have answered publishers of its own.
    listeners[..2].iter_mut().for_each(Listener::assert_is_closed);
    listeners = [0, 1, 2].map(|server| Listener::new(&cluster, server));
    publish(&mut publisher, 2_000..2_100);
    for listener in &mut listeners {
        assert!(listener.read_up_to(2_099).iter().copied().eq(2_000..2_100), "nothing is stored or repeated");
    }

    // The batches of a new process are numbered anew. It has never heard of the server that is down.
    cluster.stop(2);
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    let mut publisher = connect(&cluster, 0);
    eventually("the two meet", PATIENCE, || subscribers(&mut publisher) == Some(Reply::Integer(1)));
    publish(&mut publisher, 2_100..2_101);
    assert_eq!(listeners[1].read_up_to(2_100).len(), 101);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_flood_for_a_paused_server_closes_its_subscriber_and_leaves_its_link_to_replication() {
    let cluster = TestCluster::ready(3, &["--timeout-ms", "30000"]);
    let (mut listener, mut publisher) = (Listener::new(&cluster, 2), connect(&cluster, 0));
    cluster.process(2).signal("-STOP");
    let message = vec![b'x'; 1024 * 1024];
    for _ in 0..20 {
        assert!(matches!(publisher.call(&[b"PUBLISH", b"c", &message]).unwrap(), Reply::Integer(_)));
        let script = b"redis.call('publish', 'c', ARGV[1]) return 7";
        assert_eq!(publisher.call(&[b"EVAL", script, b"0", &message]).unwrap(), Reply::Integer(7));
    }
    assert_eq!(cluster.call_when_able(0, &["INCR", "n"]), Reply::Integer(1));
    assert_eq!(
        subscribers(&mut publisher),
        Some(Reply::Integer(0)),
        "a server that does not answer is left out"
    );
    cluster.process(2).signal("-CONT");
    cluster.wait_until_all_meet();
    listener.assert_is_closed();
    let mut listener = Listener::new(&cluster, 2);
    publish(&mut publisher, 7..8);
    assert_eq!(listener.read_up_to(7), [7]);
}

#[test]
#[ignore = "long: restarts a server several times"]
fn messages_that_find_no_link_are_sent_again() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &[]);
    let (mut listener, mut publisher) = (Listener::new(&cluster, 0), connect(&cluster, 0));
    for first in (0..60).step_by(20) {
        cluster.stop(2);
        cluster.start(2, &[]);
        cluster.wait_until_it_answers(2);
        let (mut restarted, mut early) = (Listener::new(&cluster, 2), connect(&cluster, 2));
        publish(&mut publisher, first..first + 10);
        assert!(restarted.read_up_to(first + 9).ends_with(&Vec::from_iter(first..first + 10)));
        listener.read_up_to(first + 9);
        publish(&mut early, first + 10..first + 20);
        assert!(listener.read_up_to(first + 19).iter().copied().eq(0..first + 20));
    }
}

#[test]
#[ignore = "long: pauses servers"]
fn a_script_with_messages_and_an_unknown_outcome_closes_the_subscribers() {
    let cluster = TestCluster::ready(3, &[]);
    let (mut listener, mut client) = (Listener::new(&cluster, 0), connect(&cluster, 0));
    let script = b"redis.call('incr', KEYS[1]) return redis.call('publish', 'c', 1)";
    let command: [&[u8]; 4] = [b"EVAL", script, b"1", b"k"];
    eventually("the script runs", PATIENCE, || client.call(&command).unwrap() == Reply::Integer(1));
    assert_eq!(listener.read_up_to(1), [1]);
    [1, 2].into_iter().for_each(|server| cluster.process(server).signal("-STOP"));
    client.send(&[command.to_vec()]).unwrap();
    let is_unknown = matches!(client.receive().unwrap(), Reply::Error(text) if text.starts_with(b"UNKNOWN"));
    assert_eq!(cluster.metric(0, "clockwise_pubsub_dropped_batches_total") > 0.0, is_unknown);
    // After a refusal, the silence of the others is the gap.
    listener.assert_is_closed();
    [1, 2].into_iter().for_each(|server| cluster.process(server).signal("-CONT"));
}
