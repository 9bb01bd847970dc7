//! `SCAN`, `KEYS` and `RANDOMKEY` through all servers.

use crate::harness::{Client, Cluster, wait_until};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const KEYS: usize = 400;

fn fill(client: &mut Client) -> BTreeSet<String> {
    let keys: BTreeSet<String> = (0..KEYS).map(|key| format!("key:{key}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} x")).collect();
    assert_eq!(client.text(&format!("MSET {}", pairs.join(" "))), "OK");
    keys
}

/// A whole scan. Each page comes from the next client.
pub fn scan(clients: &mut [Client], options: &str) -> Vec<String> {
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    for turn in 0.. {
        let at = turn % clients.len();
        let (next, keys) = clients[at].scan_page(&cursor, options);
        found.extend(keys);
        if next == "0" {
            return found;
        }
        cursor = next;
    }
    unreachable!("a scan ends")
}

#[test]
fn a_cursor_works_on_every_server_and_shares_add_up() {
    let mut cluster = Cluster::start([2, 1, 3]);
    let keys = fill(&mut cluster.servers[0].client());
    let mut plain: Vec<Client> = cluster.servers.iter().map(|server| server.plain_client()).collect();
    for options in ["", "COUNT 100", "COUNT 100000 TYPE string"] {
        let found = scan(&mut plain, options);
        assert_eq!((found.len(), found.into_iter().collect()), (KEYS, keys.clone()), "{options}");
    }
    assert_eq!(scan(&mut plain, "MATCH key:39? COUNT 50").len(), 10);
    assert!(scan(&mut plain, "TYPE hash").is_empty());
    let some = plain[1].say("KEYS key:1*");
    assert_eq!(some.as_elements().map(<[Reply]>::len), Some(111));
    let random: BTreeSet<String> = (0..20).map(|_| plain[2].text("RANDOMKEY")).collect();
    assert!(random.len() > 5 && random.is_subset(&keys), "{random:?}");
    let mut shares = Vec::new();
    for server in &cluster.servers {
        let share = scan(&mut [server.client()], "COUNT 50");
        assert!(share.len() > 50, "{}", share.len());
        shares.extend(share);
    }
    assert_eq!((shares.len(), shares.into_iter().collect()), (KEYS, keys.clone()));
    // A server dies in the middle of a scan.
    let (mut cursor, mut found) = plain[0].scan_page("0", "COUNT 100");
    cluster.servers[2].stop();
    while cursor != "0" {
        let (next, more) = plain[1].scan_page(&cursor, "COUNT 100");
        found.extend(more);
        cursor = next;
    }
    assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), keys);
    // DEL while scanning misses nothing either.
    let mut client = cluster.servers[0].plain_client();
    let mut cursor = "0".to_owned();
    loop {
        let (next, keys) = client.scan_page(&cursor, "COUNT 20");
        if !keys.is_empty() {
            assert_eq!(client.text(&format!("DEL {}", keys.join(" "))), keys.len().to_string());
        }
        if next == "0" {
            break;
        }
        cursor = next;
    }
    assert_eq!(client.text("DBSIZE"), "0");
    assert_eq!((client.text("RANDOMKEY"), client.text("KEYS *")), ("(nil)".to_owned(), String::new()));
}

#[test]
#[ignore = "long: judges latency"]
fn timed_few_keys_take_few_round_trips_between_distant_servers() {
    const DELAY_MS: u64 = 50;
    let cluster = Cluster::distant(DELAY_MS);
    let mut client = cluster.servers[1].plain_client();
    let mut time = |line: &str, expected: &str| {
        let began = Instant::now();
        assert_eq!(client.text(line), expected);
        began.elapsed()
    };
    time("SET key x", "OK");
    let round_trip = time("GET key", "x");
    assert!(round_trip >= Duration::from_millis(2 * DELAY_MS), "{round_trip:?}");
    for (line, expected) in [("KEYS *", "key"), ("SCAN 0", "0 key"), ("RANDOMKEY", "key"), ("FLUSHALL", "OK")]
    {
        // One cell after another would take 16.
        let took = time(line, expected);
        assert!(took < 12 * round_trip, "{line}: {took:?}, with round trips of {round_trip:?}");
    }
}

#[test]
fn a_count_leaves_out_expired_keys_and_needs_a_majority() {
    let mut cluster = Cluster::start_with(&[1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    for line in ["SET lasting v", "SET brief v PX 1"] {
        assert_eq!(client.text(line), "OK");
    }
    // Nothing reads the key, so it stays stored until GC collects it.
    let mut clock = cluster.servers[0].plain_client();
    assert_eq!(clock.text("SET later v PX 5"), "OK");
    wait_until("time has passed", || clock.text("EXISTS later") == "0");
    assert_eq!(client.text("DBSIZE"), "1");
    for server in &mut cluster.servers[1..] {
        server.stop();
    }
    wait_until("the count is refused", || client.text("DBSIZE").contains("NOQUORUM"));
}
