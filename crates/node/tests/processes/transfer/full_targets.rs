//! A copy makes its target evict keys only if it is asked to.

use super::{
    following::start_redis,
    full_sources::info,
    restoring::{back_up, send},
    *,
};
use crate::harness::{Ports, add_namespace, wait_until};

fn lines(keys: usize, bytes: usize) -> String {
    let value = || String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(bytes));
    (0..keys).map(|at| plain_line(&format!("k{at:05}"), &value())).collect()
}

#[test]
fn an_import_stops_before_a_namespace_evicts() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (server, mut cache) = (cluster.plain(0), add_namespace(cluster.plain(0), "cache"));
    say(&mut connect(server), "CW.NAMESPACE SET cache MAXBYTES 2000000 EVICTION all");
    wait_until("the limit holds", || cache.text("INFO memory").contains("maxmemory:2000000"));
    cache.say("SET newer 1");
    let import = |keys, flag| {
        let text = String::from_iter((0..keys).map(|at| plain_line(&format!("k{at}"), &"v".repeat(100_000))));
        run(server, &["import", &save(&cluster, "lines", text), "--namespace", "cache", flag])
    };
    // Keys that exist need no more room.
    for (keys, flag, code) in [(30, "--quiet", 1), (19, "--quiet", 0), (19, "--only-missing", 0)] {
        let done = import(keys, flag);
        assert_eq!((done.code, done.err.contains("--allow-eviction")), (Some(code), code == 1), "{done:?}");
        assert_eq!([cache.text("GET newer"), cache.text("DBSIZE")], ["1", "20"]);
    }
    assert_eq!((import(30, "--allow-eviction").code, &cache.text("EXISTS k29")[..]), (Some(0), "1"));
    // All of the first keys are evicted, which is no flush.
    import(90, "--allow-eviction").assert_says(0, "has evicted keys");
}

#[test]
#[ignore = "long: fills a cluster"]
fn an_import_stops_when_the_cluster_evicts() {
    let cluster =
        TestCluster::ready(1, &[&FLAGS[..], &["--eviction", "all", "--evict-above", "16MiB"]].concat());
    let (mut import, mut round) = (spawn(cluster.cluster(0), &["import", "--quiet", "--pace", "8MiB"]), 0);
    let text = lines(100, 10_000);
    wait_until("the import ends", || {
        round += 1;
        let more = text.replace("\"k0", &format!("\"{round}:"));
        import.stdin.as_mut().unwrap().write_all(more.as_bytes()).is_err()
    });
    end_with(import, "").assert_err(1, "--allow-eviction");
}

#[test]
#[ignore = "long: needs redis-server"]
fn an_export_stops_before_a_redis_evicts_and_when_it_lacks_a_command() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "--maxmemory 3mb --maxmemory-policy allkeys-lru") else {
        return;
    };
    let (server, url) = (cluster.cluster(0), format!("redis://{}", redis.address));
    succeed(server, &["import", &save(&cluster, "lines", lines(4_000, 1_000))]);
    say(
        &mut connect(cluster.plain(0)),
        &format!("RPUSH list{}", format!(" {}", "x".repeat(1_000)).repeat(3_000)),
    );
    for (pattern, code) in [("k000*", 0), ("list", 1), ("k*", 1)] {
        let done = run(server, &["export", "--to", &url, "--match", pattern]);
        assert_eq!((done.code, done.err.contains("--allow-eviction")), (Some(code), code == 1), "{done:?}");
        assert_eq!(info(&mut redis.pipe, "evicted_keys"), 0);
    }
    assert_eq!(run(server, &["export", "--to", &url, "--match", "k*", "--allow-eviction"]).code, Some(3));
    say(&mut redis.pipe, "CONFIG SET maxmemory 0");
    say(&mut redis.pipe, "ACL SETUSER default -set");
    run(server, &["export", "--to", &url, "--match", "k*"]).assert_err(1, "NOPERM");
}

fn await_room(cluster: &TestCluster, server: usize) {
    wait_until("the disk is measured", || {
        crate::harness::text(&cluster.call(server, &["INFO", "memory"])).contains("clockwise_eviction_room")
    });
}

#[test]
#[ignore = "long: fills a cluster"]
fn an_import_that_fits_is_not_refused() {
    let cluster =
        TestCluster::ready(1, &[&FLAGS[..], &["--eviction", "all", "--evict-above", "16MiB"]].concat());
    await_room(&cluster, 0);
    let compressible =
        String::from_iter((0..400).map(|at| plain_line(&format!("c{at}"), &"v".repeat(50_000))));
    for (text, flag) in
        [(lines(1, 6_000_000), "--quiet"), (lines(1, 8_000_000), "--only-missing"), (compressible, "--quiet")]
    {
        succeed(cluster.cluster(0), &["import", &save(&cluster, "lines", text), flag]);
    }
    assert_eq!(send(&cluster, "DBSIZE"), "401");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn only_the_owners_of_a_namespace_need_room() {
    let mut cluster = TestCluster::ready(4, &FLAGS);
    add_namespace(cluster.plain(0), "app");
    let owners = json(&send(&cluster, "CW.NAMESPACE LIST"))[0]["owners"].as_array().unwrap().clone();
    let is_owner = |server: usize| {
        let status = json(&crate::harness::text(&cluster.call(server, &["CW.STATUS"])));
        status["members"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["own"] == true && owners.contains(&it["member"]))
    };
    let other = (0..4).find(|server| !is_owner(*server)).unwrap();
    cluster.stop(other);
    cluster.start(other, &["--eviction", "all", "--evict-above", "16MiB"]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    await_room(&cluster, other);
    let (server, file) = (cluster.cluster(other), save(&cluster, "lines", lines(1, 8_000_000)));
    run(server, &["import", &file]).assert_says(1, "is nearly full");
    succeed(server, &["import", &file, "--namespace", "app"]);
    succeed(server, &["restore", "--merge", "--from", &back_up(&cluster, &[]).0]);
}
