//! Transfers whose data ends just before, exactly at, and just behind the end of a page.

use super::{following::start_redis, full_sources::info, *};
use crate::harness::{Ports, add_namespace, namespace_password};

#[test]
#[ignore = "long: exports many times"]
fn an_export_has_all_keys_around_the_end_of_a_window_and_of_a_listing() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let (server, password) = (cluster.cluster(0), namespace_password("app"));
    add_namespace(cluster.plain(0), "app");
    // With its overhead each key counts 1 KiB. So 4,096 keys fill a window of a snapshot, and also a page of `CW.LIST`.
    let lines = |keys: std::ops::Range<usize>| {
        String::from_iter(keys.map(|at| plain_line(&format!("{{a}}{at:05}"), &"v".repeat(504))))
    };
    let logins = [&[][..], &["--namespace", "app"], &["--user", "app", "--password", &password]];
    for keys in [0..4_095, 4_095..4_096, 4_096..4_097, 4_097..8_192] {
        let file = save(&cluster, "lines", lines(keys.clone()));
        for login in &logins[..2] {
            succeed(server, &[&["import", &file], *login].concat());
        }
        for login in logins {
            assert_same_lines(&succeed(server, &[&["export"], login].concat()), &lines(0..keys.end));
        }
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn values_that_end_with_a_page_are_copied_whole() {
    // Pages have 64 KiB at this pace, or else 1, 2 and then 4 items.
    const FILL: &str = "
        for more = -1, 2 do
            redis.call('SETRANGE', 'string' .. more, 2 * 65536 - 1 + more, 'x')
            for n = 1, 11 + more do
                redis.call('RPUSH', 'list' .. more, n)
                redis.call('XADD', 'stream' .. more, n, 'field', n)
            end
            redis.call('XGROUP', 'CREATE', 'stream' .. more, 'g', 0)
            redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 8 + more, 'STREAMS', 'stream' .. more, '>')
        end";
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "--latency-tracking no") else { return };
    assert_eq!(redis.pipe.call(&[b"EVAL", FILL.as_bytes(), b"0"]).unwrap(), Reply::Null);
    // Without `MEMORY USAGE`, small collections are read in pages too.
    say(&mut redis.pipe, "ACL SETUSER default -memory");
    let (limit, url) = (info(&mut redis.pipe, "used_memory") + 350_000, format!("redis://{}", redis.address));
    say(&mut redis.pipe, &format!("CONFIG SET maxmemory {limit}"));
    succeed(cluster.cluster(0), &["import", "--from", &url, "--pace", "512KiB"]);
    let calls = crate::harness::text(&say(&mut redis.pipe, "INFO commandstats"));
    assert!(!calls.contains("cmdstat_dump:") && !calls.contains("cmdstat_get:"), "{calls}");
    say(&mut redis.pipe, "CONFIG SET maxmemory 0");
    succeed(cluster.cluster(0), &["import", "--verify", "--from", &url]);
}
