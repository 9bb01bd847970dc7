//! Hot keys under real load.

use super::{FLAGS, PATIENCE, get, keys_command, keys_of, send_lines};
use crate::harness::{
    Pipe, TestCluster, eventually,
    http::{RawHttp, head},
};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Requests count in full for at least this long.
const FRESH: Duration = Duration::from_secs(5);
/// The requests for the hot key in one batch.
const BATCH: usize = 100;
/// A burst has this many batches, which gives 50 samples. On a slow machine it ends after three seconds.
const BATCHES: usize = 32;
/// A shorter burst says too little, and is repeated.
const LEAST_BATCHES: usize = 6;

/// Loads a new key whose name begins with `name`, and checks the estimate of a fourth server. `batch` gets the key and the number of
/// a batch. Returns the key's entry.
fn measure(cluster: &TestCluster, name: &str, mut batch: impl FnMut(&str, usize)) -> Value {
    let (mut attempt, mut batches, mut answer) = (0, 0, Value::Null);
    eventually("a burst that has not begun to fade", PATIENCE, || {
        attempt += 1;
        let (began, key) = (Instant::now(), format!("{name}:{attempt}"));
        let numbers = (0..BATCHES).take_while(|_| began.elapsed() < Duration::from_secs(3));
        batches = numbers.map(|number| batch(&key, number)).count();
        answer = get(cluster.http(3), &format!("/v1/keys/hot?match={key}"));
        batches >= LEAST_BATCHES && began.elapsed() < FRESH && answer["unanswered"] == json!([])
    });
    assert_eq!(keys_of(&answer).len(), 1, "{name}: {answer}");
    // The rate of a burst is its requests divided by the window of ten seconds. The limit is five standard deviations or more.
    let samples = (batches * BATCH) as f64 / 64.0;
    let estimate = answer["keys"][0]["requests_per_second"].as_f64().unwrap() * 10.0 / 64.0;
    assert!((estimate - samples).abs() < 4.2 * samples.sqrt(), "{batches} batches: {answer}");
    answer["keys"][0].take()
}

/// Connections to three servers, each of which has sent this command.
fn pipes(cluster: &TestCluster, count: usize, first: &str) -> Vec<Pipe> {
    let mut pipes: Vec<Pipe> = (0..count).map(|number| cluster.pipe(number % 3)).collect();
    pipes.iter_mut().for_each(|pipe| send_lines(pipe, [first]));
    pipes
}

/// Sends one batch over all connections at once, because one connection runs the changes of a key one after another.
fn spread_batch(pipes: &mut [Pipe], line: &str) {
    let commands = vec![line.split(' ').map(str::as_bytes).collect(); BATCH / pipes.len()];
    pipes.iter_mut().for_each(|pipe| pipe.send(&commands).unwrap());
    for pipe in pipes {
        for _ in &commands {
            // A request that lacks a quorum for a moment counts too.
            let reply = pipe.receive().unwrap();
            assert!(!matches!(&reply, Reply::Error(text) if text.starts_with(b"ERR")), "{reply:?}");
        }
    }
}

fn http_batch(cluster: &TestCluster, key: &str, number: usize) {
    let (mut http, line) = (RawHttp::connect(cluster.http(number % 3)), format!("GET /v1/kv/{key}?r=1"));
    http.write(&head(&line, "").repeat(BATCH - 1));
    let answers = http.finish(&line);
    assert_eq!(answers.matches("HTTP/1.1 ").count(), BATCH);
}

#[test]
#[ignore = "long: waits until the hot keys have faded"]
fn hot_keys_are_found_with_their_rates_and_fade() {
    let cluster = TestCluster::ready_sharded(4, 2, &FLAGS);

    // Every other request goes to one key: a fixed distance of 64 would sample all of these requests or none.
    let mut skewed = pipes(&cluster, 3, "PING");
    let mut batch = |key: &str, batch: usize| {
        let line = |number| {
            if number % 2 == 0 { format!("GET {key}") } else { format!("GET cold:{key}:{batch}:{number}") }
        };
        send_lines(&mut skewed[batch % 3], (0..2 * BATCH).map(line));
    };
    let hot = measure(&cluster, "hot", &mut batch);
    assert!(hot["share"].as_f64() > Some(0.0) && hot["owners"].as_array().unwrap().len() == 3, "{hot}");
    eventually("the command shows the hot key first", PATIENCE, || {
        (0..3).for_each(|number| batch("hot:again", number));
        let shown = keys_command(&cluster, 1, "--hot --limit 1");
        assert_eq!(shown.code, Some(0), "{shown:?}");
        shown.out.starts_with("REQUESTS/S") && shown.out.contains("  hot:")
    });

    // Each way in counts once, whichever server and shard owns the key.
    for (name, first, line, field) in [
        ("memory", "CW.SESSION R 1", "GET #", "reads_per_second"),
        ("many", "CW.SESSION R 1", "MGET #", "reads_per_second"),
        ("script", "PING", "EVAL return(redis.call('incr',KEYS[1])) 1 #", "writes_per_second"),
        ("database", "SELECT 3", "SET # v", "writes_per_second"),
    ] {
        let mut pipes = pipes(&cluster, 50, first);
        let key = measure(&cluster, name, |key, _| spread_batch(&mut pipes, &line.replace('#', key)));
        assert_eq!(key[field], key["requests_per_second"]);
        assert_eq!(key["db"], if name == "database" { 3 } else { 0 });
    }
    measure(&cluster, "http", |key, number| http_batch(&cluster, key, number));

    eventually("no key is hot", Duration::from_secs(60), || {
        std::thread::sleep(Duration::from_secs(1));
        get(cluster.http(0), "/v1/keys/hot")["requests_per_second"] == 0.0
    });
    assert!(keys_command(&cluster, 1, "--hot").out.starts_with("no key is hot"));
}
