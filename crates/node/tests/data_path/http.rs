//! Keys over HTTP through three servers.

use crate::harness::{
    Cluster, RunningServer,
    http::{Http, Response},
    wait_until,
};
use clockwise::http::HttpListener;
use std::{
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

fn seen(answer: &Response) -> &str {
    answer.header("x-clockwise-context").unwrap_or_else(|| panic!("no context: {answer:?}"))
}

pub fn listen(server: &RunningServer) -> (HttpListener, SocketAddr) {
    let socket = TcpListener::bind(server.settings.listen.http).unwrap();
    let address = socket.local_addr().unwrap();
    let started = std::sync::OnceLock::from(server.handle().clone());
    (HttpListener::open(&Default::default(), socket, Arc::new(started)).unwrap(), address)
}

fn send(address: SocketAddr, line: &str, context: Option<&str>, body: &str) -> Response {
    let context = context.map(|token| format!("X-Clockwise-Context: {token}"));
    Http::connect(address).send(line, context.as_deref().as_slice(), body)
}

#[test]
fn keys_are_the_same_over_http_and_redis() {
    let mut cluster = Cluster::start([2, 1, 3]);
    let listeners: Vec<(HttpListener, SocketAddr)> = cluster.servers.iter().map(listen).collect();
    let [one, two, three] = [0, 1, 2].map(|at| listeners[at].1);
    let mut redis = cluster.servers[1].client();

    let missing = send(one, "GET /v1/kv/cart", None, "");
    assert_eq!((missing.status, missing.json()["code"].as_str()), (404, Some("no_value")));
    let first = send(one, "PUT /v1/kv/cart?w=all", Some(seen(&missing)), "milk");
    assert_eq!(first.status, 204, "{}", first.body);
    assert_eq!(redis.text("GET cart"), "milk");
    assert_eq!(send(three, "GET /v1/kv/cart?r=all&level=strict", None, "").body, "milk");

    // Two clients write over the same value.
    for (server, value) in [(two, "milk, bread"), (three, "milk, eggs")] {
        assert_eq!(send(server, "PUT /v1/kv/cart?w=all", Some(seen(&first)), value).status, 204);
    }
    let both = send(one, "GET /v1/kv/cart?r=all", None, "");
    assert_eq!(
        (both.status, both.json()["values"].as_array().map(Vec::len)),
        (409, Some(2)),
        "{}",
        both.body
    );
    assert_eq!(send(one, "DELETE /v1/kv/cart?w=all", Some(seen(&both)), "").status, 204);
    let gone = send(two, "GET /v1/kv/cart?r=all", None, "");
    assert_eq!((gone.status, gone.json()["tombstone"].as_bool()), (404, Some(true)));

    assert_eq!(send(one, "PUT /v1/kv/short?ttl_ms=600000", None, "v").status, 204);
    assert!(redis.text("PTTL short").parse::<u64>().is_ok_and(|ms| (1..=600_000).contains(&ms)));
    assert_eq!(send(one, "PUT /v1/kv/short?db=3", None, "third").status, 204);
    assert_eq!(["GET short", "SELECT 3", "GET short"].map(|line| redis.text(line)), ["v", "OK", "third"]);
    let third = send(two, "GET /v1/kv/short?db=3", None, "");
    assert_eq!(third.body, "third");
    assert_eq!(send(two, "PUT /v1/kv/short", Some(seen(&third)), "x").json()["code"], "bad_context");
    // The stored form of that key is a key of database 0 like any other.
    assert_eq!(send(two, "GET /v1/kv/%FF%EE%90%7A%8D%12%94%BE%00%03short", None, "").status, 404);
    let above = send(one, "GET /v1/kv/short?r=4", None, "");
    assert_eq!((above.status, above.json()["applied"].as_str()), (400, Some("no")), "{}", above.body);
    let commands = cluster.servers.iter().flat_map(|server| server.handle().metrics().commands);
    let causal: u64 = commands.filter(|of| of.command == "cw.set").map(|of| of.done).sum();
    assert_eq!(causal, 3, "requests are counted as the commands that do the same");

    // Large values wait for each other, as those of Redis clients do.
    let value = "x".repeat(700_000);
    wait_until("writers overlap and have to wait", || {
        std::thread::scope(|scope| {
            for client in 0..6 {
                let (value, line) = (&value, format!("PUT /v1/kv/large/{client}"));
                scope.spawn(move || assert_eq!(send(one, &line, None, value).status, 204));
            }
        });
        let shards = cluster.servers[0].handle().metrics().shards;
        shards.iter().filter_map(|shard| shard.own.get("slowed_writes")).sum::<u64>() > 0
    });
    assert!(send(three, "GET /v1/kv/large/5", None, "").body == value);

    // Below a quorum nothing is applied, and the client is told so.
    assert_eq!(cluster.servers[1].stop(), clockwise::server::Exit::Clean);
    assert_eq!(cluster.servers[2].stop(), clockwise::server::Exit::Clean);
    wait_until("the stopped servers are noticed", || {
        let refused = send(one, "PUT /v1/kv/short?timeout_ms=300", None, "w");
        let json = refused.json();
        assert!(refused.status == 503 || json["applied"] == "maybe", "{}", refused.body);
        json["code"] == "no_quorum" && json["alive"] == 1 && json["required"] == 2
    });
    assert_eq!(send(one, "GET /v1/kv/short?r=one", None, "").status, 200);
    listeners.into_iter().for_each(|(listener, _)| listener.close());
}
