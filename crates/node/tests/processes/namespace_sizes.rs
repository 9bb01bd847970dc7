//! Counts, listings, size limits and the purge of namespaces, on four servers with three copies.

mod removal;

use crate::harness::{
    Client, TestCluster, add_namespace, eventually, http, namespace_client, run, text, wait_until,
};
use clockwise_admin::view::NamespaceView;
use clockwise_core::records::slot::Slot;
use std::{
    collections::BTreeSet,
    ops::Range,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    thread,
    time::Duration,
};

const FLAGS: [&str; 6] = ["--disk-reserve", "16MiB", "--durability", "periodic", "--timeout-ms", "10000"];
const MAX_BYTES: usize = 1 << 20;
const LIMIT: Duration = Duration::from_secs(120);

/// A cluster with the namespace `app`.
struct Hosting {
    cluster: TestCluster,
    owners: Vec<usize>,
    /// The server without a copy, and its clients in the namespace and in the sharded keyspace.
    outsider: usize,
    app: Client,
    sharded: Client,
    /// A key of the sharded keyspace in the same slot.
    neighbour: String,
}

impl Hosting {
    fn start() -> Hosting {
        let cluster = TestCluster::ready_sharded(4, 2, &FLAGS);
        cluster.wait_until_all_meet();
        add_namespace(cluster.plain(0), "app");
        let views: Vec<NamespaceView> = cluster.json(0, &["CW.NAMESPACE", "LIST"]);
        let (owners, others): (Vec<_>, Vec<_>) =
            (0..4).partition(|at| views[0].owners.contains(&format!("s{}", at + 1)));
        let mut keys = (0..u32::MAX).map(|number| number.to_string());
        let neighbour = keys.find(|key| Slot::of(key.as_bytes()).number() == views[0].slot).unwrap();
        let address = cluster.plain(others[0]);
        let (app, sharded) = (namespace_client(address, "app"), Client::connect(address));
        app.set_timeout(LIMIT);
        Hosting { cluster, owners, outsider: others[0], app, sharded, neighbour }
    }

    fn limit(&mut self, bytes: usize, eviction: &str) {
        assert_eq!(
            self.sharded.text(&format!("CW.NAMESPACE SET app MAXBYTES {bytes} EVICTION {eviction}")),
            "OK"
        );
    }

    fn used_bytes(&mut self) -> usize {
        let info = self.app.text("INFO memory");
        info.lines().find_map(|line| line.strip_prefix("used_memory:")).unwrap().parse().unwrap()
    }

    fn total(&self, metric: &str) -> usize {
        let pages: String =
            (0..4).map(|server| http::get(self.cluster.http(server), "/metrics", &[]).body).collect();
        let lines = pages.lines().filter(|line| line.starts_with(metric));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as usize).sum()
    }
}

fn restart(cluster: &mut TestCluster, servers: &[usize]) {
    for &server in servers {
        cluster.start(server, &[]);
        cluster.wait_until_it_answers(server);
    }
    cluster.wait_until_all_meet();
}

/// Sets keys in one pipeline. `rest`: value and options. Returns how many were not refused for lack of space.
fn fill(client: &mut Client, keys: Range<usize>, rest: &str) -> usize {
    client.send(&keys.clone().map(|key| format!("SET k{key:05} {rest}")).collect::<Vec<_>>());
    let replies = keys.map(|_| text(&client.reply())).filter(|reply| !reply.starts_with("OOM "));
    replies.inspect(|reply| assert_eq!(reply, "OK")).count()
}

/// A list of 40,000 bytes, which has pages.
fn push_pages(client: &mut Client, key: &str) {
    assert_eq!(client.text(&format!("RPUSH {key}{}", format!(" {}", "x".repeat(99)).repeat(400))), "400");
}

#[test]
fn counts_listings_and_flushes_keep_to_their_keyspace_and_need_a_majority() {
    let Hosting { mut cluster, owners, mut app, mut sharded, neighbour, .. } = Hosting::start();
    for client in [&mut app, &mut sharded] {
        client.say("SET gone v PX 1");
        wait_until("the key expires", || client.text("EXISTS gone") == "0");
        assert_eq!(run(client, "FLUSHALL; DBSIZE"), "0");
    }
    sharded.say(&format!("SET {neighbour} v"));
    run(&mut app, "SELECT 3; SET b v EX 1000; SELECT 0; SET a v; SET gone v PX 1");
    wait_until("the key expires", || app.text("EXISTS gone") == "0");
    assert_eq!(["DBSIZE", "SCAN 0", "KEYS *", "RANDOMKEY"].map(|it| app.text(it)), ["1", "0 a", "a", "a"]);
    assert!(["0 0 a 3 b", "0 3 b 0 a"].contains(&app.text("CW.LIST 0").as_str()));
    assert!(
        app.text("INFO keyspace")
            .ends_with("db0:keys=1,expires=0,avg_ttl=0\r\ndb3:keys=1,expires=1,avg_ttl=0\r\n")
    );
    assert_eq!(run(&mut app, "FLUSHDB; CW.LIST 0"), "0 3 b");
    assert_eq!(["KEYS *", "DBSIZE", "FLUSHALL"].map(|it| sharded.text(it)), [neighbour.as_str(), "1", "OK"]);
    assert_eq!(app.text("CW.LIST 0"), "0 3 b");
    assert_eq!(run(&mut app, "FLUSHALL; CW.LIST 0"), "0 ");

    let mut readers = [0, 1, 2, 3].map(|server| namespace_client(cluster.plain(server), "app"));
    for round in 1..=20 {
        assert_eq!(app.text(&format!("MSET a{round} v b{round} v")), "OK");
        assert_eq!(readers[round % 4].text("DBSIZE"), (2 * round).to_string());
    }
    fill(&mut app, 0..600, "v");
    let first = app.text("SCAN 0");
    let cursor = first.split(' ').next().unwrap();
    let rest = app.text(&format!("SCAN {cursor} COUNT 1000"));
    assert!(cursor != "0" && rest.starts_with("0 "));
    assert_eq!(
        [&first, &rest].iter().flat_map(|it| it.split(' ').skip(1)).collect::<BTreeSet<_>>().len(),
        640
    );
    owners[1..].iter().for_each(|owner| cluster.kill(*owner));
    for command in ["DBSIZE", "SCAN 0", "RANDOMKEY", "FLUSHALL"] {
        let reply = readers[owners[0]].text(command);
        assert!(reply.starts_with("TRYAGAIN "), "{command}: {reply}");
    }
}

#[test]
fn a_full_namespace_refuses_new_data_and_can_be_drained() {
    let (mut hosting, value) = (Hosting::start(), "v".repeat(10_000));
    hosting.limit(MAX_BYTES, "none");
    push_pages(&mut hosting.sharded, &hosting.neighbour);
    push_pages(&mut hosting.app, "queue");
    assert_eq!(hosting.used_bytes(), 40_069);
    // The second time these are overwrites.
    for _ in 0..2 {
        assert_eq!((fill(&mut hosting.app, 0..120, &value), hosting.used_bytes()), (100, 1_047_069));
    }
    for command in ["SET new", "RPUSH queue", "EVAL redis.call('set','new',ARGV[1]) 0"] {
        let reply = hosting.app.text(&format!("{command} {value}"));
        assert!(reply.starts_with("OOM ") && reply.contains("namespace set app"), "{reply}");
    }
    assert!(run(&mut hosting.app, &format!("MULTI; SET small v; SET new {value}; EXEC")).contains("OOM "));
    assert_eq!(run(&mut hosting.app, &format!("SET new {value}; EXISTS small new")), "0");
    let take =
        format!("EVAL redis.call('lpop','queue');return(redis.call('append','done',ARGV[1])) 0 {value}");
    assert_eq!((0..40).filter(|_| !hosting.app.text(&take).starts_with("OOM ")).count(), 26);
    assert_eq!(run(&mut hosting.app, "LPOP queue; DEL queue done"), "2");
    assert_eq!(hosting.used_bytes(), 1_007_000);

    hosting.cluster.kill(hosting.owners[0]);
    restart(&mut hosting.cluster, &[hosting.owners[0]]);
    wait_until("each owner has the size", || {
        hosting.total("clockwise_namespace_used_bytes") == 3 * 1_007_000
    });
    wait_until("the commands are counted", || hosting.total("clockwise_namespace_commands_total") > 280);
}

#[test]
fn a_cache_evicts_its_own_keys_in_the_order_of_its_policy() {
    let (mut hosting, value) = (Hosting::start(), "v".repeat(10_000));
    hosting.limit(MAX_BYTES, "all");
    hosting.sharded.say(&format!("SET {} v", hosting.neighbour));
    push_pages(&mut hosting.app, "oldest");
    assert_eq!((fill(&mut hosting.app, 0..300, &value), hosting.used_bytes()), (300, 104 * 10_070));
    assert!(hosting.app.text(&format!("SET huge {}", "v".repeat(MAX_BYTES))).starts_with("OOM "));
    assert_eq!(hosting.app.text("KEYS *").split(' ').min(), Some("k00196"));
    wait_until("the evictions are counted", || {
        hosting.total("clockwise_namespace_evicted_keys_total") == 197
    });
    wait_until("the eviction is an event", || {
        crate::harness::http::get(hosting.cluster.http(0), "/v1/events", &[])
            .body
            .contains("the namespace app is at its size limit")
    });

    hosting.limit(MAX_BYTES, "volatile");
    run(&mut hosting.app, "EXPIRE k00200 2000; EXPIRE k00201 1000");
    assert_eq!(fill(&mut hosting.app, 300..301, &value), 1);
    assert_eq!(hosting.app.text("KEYS k0020[01]"), "k00200");
    assert_eq!(fill(&mut hosting.app, 301..302, &value) + fill(&mut hosting.app, 302..303, &value), 1);

    hosting.limit(MAX_BYTES, "none");
    run(&mut hosting.app, "EXPIRE k00202 1000; PEXPIRE k00203 1");
    wait_until("the key expires", || hosting.app.text("EXISTS k00203") == "0");
    assert_eq!(fill(&mut hosting.app, 303..304, &value) + fill(&mut hosting.app, 304..305, &value), 1);
    assert_eq!(hosting.sharded.text("KEYS *"), hosting.neighbour);
}

#[test]
#[ignore = "long: the purge waits for all servers"]
fn a_removed_namespace_is_purged_despite_crashes_and_a_busy_client() {
    let mut hosting = Hosting::start();
    push_pages(&mut hosting.sharded, &hosting.neighbour);
    push_pages(&mut hosting.app, "queue");
    fill(&mut hosting.app, 0..3_000, "v");
    hosting.cluster.kill(hosting.owners[0]);
    hosting.app.send(&(0..500).map(|key| format!("SET late{key} v")).collect::<Vec<_>>());
    hosting.cluster.call_when_able(hosting.outsider, &["CW.NAMESPACE", "REMOVE", "app"]);
    hosting.cluster.kill(hosting.owners[1]);
    restart(&mut hosting.cluster, &hosting.owners[..2]);
    let mut again = add_namespace(hosting.cluster.plain(0), "app");
    assert_eq!(run(&mut again, "SET k v; DBSIZE"), "1");
    eventually("the policy forgets it", LIMIT, || {
        (0..4).any(|it| hosting.cluster.log(it).contains("removed namespaces are deleted"))
    });
    eventually("two keys are left", LIMIT, || hosting.total("clockwise_live_keys") == 6);
    assert_eq!(hosting.sharded.text(&format!("LRANGE {} 0 -1", hosting.neighbour)).len(), 39_999);
    assert_eq!(again.text("GET k"), "v");
}

#[test]
#[ignore = "long: fills a large slot; CLOCKWISE_TEST_SLOT_KEYS sets its size"]
fn a_large_namespace_is_counted_under_writes_and_is_scanned_evicted_and_flushed() {
    let keys = std::env::var("CLOCKWISE_TEST_SLOT_KEYS").map_or(20_000, |keys| keys.parse().unwrap());
    let (mut hosting, written) = (Hosting::start(), AtomicUsize::new(0));
    let mut writer = namespace_client(hosting.cluster.plain(0), "app");
    hosting.sharded.say(&format!("SET {} v", hosting.neighbour));
    thread::scope(|scope| {
        let write = |first| _ = written.fetch_add(fill(&mut writer, first..first + 250, "v"), SeqCst);
        let writing = scope.spawn(|| (0..keys).step_by(250).for_each(write));
        while !writing.is_finished() {
            let (before, count) = (written.load(SeqCst), hosting.app.text("DBSIZE").parse().unwrap());
            assert!((before..=written.load(SeqCst) + 250).contains(&count), "{before} {count}");
        }
    });
    // The restart moves the keys into tables.
    for &owner in &hosting.owners {
        hosting.cluster.stop(owner);
        restart(&mut hosting.cluster, &[owner]);
    }
    let (mut seen, mut cursor) = (BTreeSet::new(), String::new());
    while cursor != "0" {
        let reply = hosting.app.text(&format!("SCAN 0{cursor} COUNT 1000"));
        let mut words = reply.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        assert!(words.all(|key| seen.insert(key)), "{reply}");
    }
    assert_eq!((seen.len(), hosting.app.text("DBSIZE")), (keys, keys.to_string()));
    assert!(seen.contains(&hosting.app.text("RANDOMKEY")));
    let bytes = hosting.used_bytes();
    hosting.limit(bytes, "all");
    assert_eq!(fill(&mut hosting.app, keys..keys + 2_000, "v"), 2_000);
    assert!((bytes - 100..=bytes).contains(&hosting.used_bytes()));
    let newest: String = (keys - 500..keys + 500).map(|key| format!(" k{key:05}")).collect();
    assert_eq!(hosting.app.text(&format!("EXISTS{newest}")), "1000");
    assert_eq!(["FLUSHALL", "DBSIZE", "SCAN 0"].map(|it| hosting.app.text(it)), ["OK", "0", "0 "]);
    assert_eq!(hosting.sharded.text("KEYS *"), hosting.neighbour);
}
