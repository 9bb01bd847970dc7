//! Hints in a cluster of five servers with three replicas: while one server is down, writes at the default level go on
//! without errors. Other servers keep what it misses and deliver it when it is back. While two owners are down, only causal requests and
//! sloppy levels go on.

use super::harness::{PATIENT, TestCluster, http::Http, is_error, ok, text, wait_until};
use bytes::Bytes;
use clockwise_wire::resp::Reply;

const KEYS: usize = 120;
/// Low, because the disk of a test machine may be nearly full, and that is not tested here.
const FLAGS: [&str; 2] = ["--disk-reserve", "16MiB"];

fn hints(cluster: &TestCluster, servers: &[usize]) -> f64 {
    servers.iter().map(|&server| cluster.metric(server, "clockwise_hints{")).sum()
}

/// The servers that own a key. A server's member number is its index plus one.
fn owners(cluster: &TestCluster, key: &str) -> Vec<usize> {
    let reply = cluster.call(0, &["CW.EXPLAIN", key]);
    let holdings = reply.field(b"owners").and_then(Reply::as_elements).expect("a list of owners");
    let member = |holding: &Reply| match holding.field(b"member") {
        Some(Reply::Bulk(name)) => {
            String::from_utf8_lossy(name).trim_start_matches('s').parse::<usize>().unwrap()
        }
        other => panic!("{other:?}"),
    };
    holdings.iter().map(|holding| member(holding) - 1).collect()
}

#[test]
fn stand_ins_deliver_what_a_killed_server_missed() {
    let mut cluster = TestCluster::ready(5, &[FLAGS, PATIENT].concat());
    let key = |number: usize| format!("key-{number}");
    let gone = 4;
    cluster.kill(gone);
    let mut pipe = cluster.pipe(0);
    for number in 0..KEYS {
        let value = format!("v{number}");
        let reply = pipe.call(&[b"SET", key(number).as_bytes(), value.as_bytes()]);
        assert_eq!(reply.unwrap(), ok(), "{}", key(number));
    }
    let rest = [0, 1, 2, 3];
    let missed: Vec<bool> = (0..KEYS).map(|number| owners(&cluster, &key(number)).contains(&gone)).collect();
    let count = missed.iter().filter(|missed| **missed).count() as f64;
    assert!(count > 0.0 && count < KEYS as f64);
    wait_until("each missed write is held once", || hints(&cluster, &rest) == count);
    wait_until("status shows for whom they are held", || {
        let page = cluster.operate(0, "status").out;
        let lines = page.lines().filter(|line| line.contains(" bytes for s5, the oldest of "));
        lines.count() == rest.iter().filter(|&&server| hints(&cluster, &[server]) > 0.0).count()
    });
    let holds = rest.iter().filter(|&&server| hints(&cluster, &[server]) > 0.0);
    let for_it =
        holds.map(|&server| cluster.metric(server, "clockwise_hints_for{member=\"s5\",number=\"hints\"}"));
    assert_eq!(for_it.sum::<f64>(), count);
    assert!(rest.iter().all(|&server| cluster.metric(server, "clockwise_oldest_unreplicated_seconds") > 0.0));
    cluster.start(gone, &[]);
    cluster.wait_until_it_answers(gone);
    wait_until("hints drain", || hints(&cluster, &rest) == 0.0);
    wait_until("it has stored them", || cluster.metric(gone, "clockwise_hints_taken") >= count);
    // With all others gone, a strict read at level one is answered by its own replica alone.
    rest.iter().for_each(|&server| cluster.kill(server));
    wait_until("it knows that it is alone", || {
        matches!(cluster.call(gone, &["CW.GET", &key(0), "R", "all", "TIMEOUT", "100"]), Reply::Error(_))
    });
    for (number, missed) in missed.into_iter().enumerate().filter(|(_, missed)| *missed) {
        let reply = cluster.call(gone, &["CW.GET", &key(number), "R", "1", "STRICT"]);
        let values = reply.field(b"values").and_then(Reply::as_elements).map(<[Reply]>::len);
        assert_eq!(values, Some(1), "{}: {missed} {reply:?}", key(number));
    }
}

/// The values of a reply of `CW.GET`, sorted.
fn values(reply: &Reply) -> Vec<String> {
    let versions = reply.field(b"values").and_then(Reply::as_elements).unwrap_or_else(|| panic!("{reply:?}"));
    let mut values: Vec<_> = versions.iter().map(|version| text(version.field(b"value").unwrap())).collect();
    values.sort();
    values
}

fn assert_refused(reply: &Reply) {
    let error = text(reply);
    assert!(
        is_error(reply, "TRYAGAIN NOQUORUM") && error.contains("CW.SET or the level quorum:sloppy"),
        "{error}"
    );
}

/// Plain commands are refused through every interface. A cart is written and read through them all.
fn use_without_a_majority(cluster: &TestCluster, at: usize) {
    for command in ["SET {a}session new", "GET {a}session", "DEL {a}session", "MGET {a}session {a}cart"] {
        assert_refused(&cluster.pipe(at).say(command).unwrap());
    }
    for line in ["get {a}session", "put {a}session new", "del {a}session"] {
        cluster.operate(at, line).assert_err(1, "NOQUORUM");
    }
    let http = Http::connect(cluster.http(at));
    for line in ["GET /v1/kv/%7Ba%7Dsession", "PUT /v1/kv/%7Ba%7Dsession"] {
        assert_eq!(http.send(line, &["Accept: application/json"], "").json()["code"], "no_quorum");
    }

    let written = cluster.call(at, &["CW.SET", "{a}cart", &format!("redis{at}")]);
    let context = format!("X-Clockwise-Context: {}", text(written.field(b"context").unwrap()));
    assert!(values(&cluster.call(at, &["CW.GET", "{a}cart"])).contains(&format!("redis{at}")));
    assert_eq!(http.send("PUT /v1/kv/%7Ba%7Dcart", &[&context], &format!("http{at}")).status, 204);
    let read = http.send("GET /v1/kv/%7Ba%7Dcart", &[&context, "Accept: application/json"], "").json();
    assert!(read["values"].to_string().contains(&format!("http{at}")), "{read}");
    cluster.operate(at, &format!("put {{a}}cart tool{at} --causal")).assert_ok();
    cluster.operate(at, "get {a}cart --level sloppy").assert_out(0, &format!("tool{at}"));
}

#[test]
fn with_two_owners_gone_a_cart_stays_writable_and_a_session_is_refused() {
    let mut cluster = TestCluster::ready(5, &[FLAGS, PATIENT].concat());
    assert_eq!(cluster.call_when_able(0, &["SET", "{a}session", "old"]), ok());
    assert_eq!(cluster.call_when_able(0, &["ACL", "SETUSER", "cache", "on", ">secret", "~*", "+@all"]), ok());
    let mut cache = cluster.pipe(0);
    assert_eq!(cache.say("AUTH cache secret").unwrap(), ok());
    cluster.operate(0, "user set cache --read-level quorum:sloppy --write-level quorum").assert_ok();
    wait_until("an open connection follows its user", || {
        text(&cache.say("CW.SESSION").unwrap()).contains("r_level sloppy w_level sloppy")
    });
    let [owner, first, second] = owners(&cluster, "{a}cart")[..] else { panic!("three replicas") };
    let stand_in = (0..5).find(|server| ![owner, first, second].contains(server)).unwrap();
    cluster.kill(first);
    cluster.kill(second);
    for at in [owner, stand_in] {
        wait_until("the server misses both", || {
            // A request that comes while the server expects its peers back waits until its deadline.
            let read = ["CW.GET", "{a}session", "STRICT", "TIMEOUT", "3500"];
            is_error(&cluster.call(at, &read), "TRYAGAIN NOQUORUM")
        });
        use_without_a_majority(&cluster, at);
    }
    for choice in ["CW.SESSION LEVEL SLOPPY", "AUTH cache secret"] {
        let mut sloppy = cluster.pipe(stand_in);
        assert_eq!(sloppy.say(choice).unwrap(), ok());
        assert_eq!(sloppy.call_words(&["SET", "{a}chosen", choice]).unwrap(), ok());
        assert_eq!(sloppy.say("GET {a}chosen").unwrap(), Reply::Bulk(Bytes::from(choice)));
    }
    // `cache:secret`
    let (http, login) = (Http::connect(cluster.http(owner)), "Authorization: Basic Y2FjaGU6c2VjcmV0");
    assert_eq!(http.send("PUT /v1/kv/%7Ba%7Dweb", &[login], "v").status, 204);
    assert_eq!(http.send("GET /v1/kv/%7Ba%7Dweb", &[login], "").body, "v");
    wait_until("hints are counted", || hints(&cluster, &cluster.running()) > 0.0);

    for server in [first, second] {
        cluster.start(server, &[]);
        cluster.wait_until_it_answers(server);
    }
    wait_until("hints drain", || hints(&cluster, &[0, 1, 2, 3, 4]) == 0.0);
    wait_until("an owner has taken hints", || {
        [first, second].iter().any(|&server| cluster.metric(server, "clockwise_hints_taken") > 0.0)
    });
    let mut expected =
        ["http", "tool"].map(|way| [format!("{way}{owner}"), format!("{way}{stand_in}")]).concat();
    expected.sort();
    assert_eq!(
        values(&cluster.call_when_able(first, &["CW.GET", "{a}cart", "R", "all", "STRICT"])),
        expected
    );
    assert_eq!(cluster.call_when_able(first, &["GET", "{a}session"]), Reply::Bulk(Bytes::from("old")));
}
