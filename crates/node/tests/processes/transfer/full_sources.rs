//! Reading a Redis that is nearly full neither makes it evict keys, nor makes its keys look used.

use super::{
    following::{follow, lag_s, start_redis},
    *,
};
use crate::harness::{Ports, wait_until};
use std::thread;

/// Each of the first keys exceeds the free memory, and so do the others together.
const FILL: &str = "
    for n = 1, 1500 do
        local item = n .. string.rep('x', 1000)
        redis.call('RPUSH', 'list', item)
        redis.call('HSET', 'hash', n, item)
        redis.call('SADD', 'set', item)
        redis.call('ZADD', 'zset', n / 7, item)
        redis.call('XADD', 'stream', n, 'field', item)
        redis.call('APPEND', 'string', item)
        redis.call('RPUSH', 'uneven', n > 700 and n < 730 and string.rep(item, 50) or n)
        redis.call('APPEND', 'middle' .. n % 30, item)
        redis.call('RPUSH', 'queue' .. n % 30, item)
    end";
const FREE_BYTES: u64 = 1 << 20;

pub(super) fn info(redis: &mut Pipe, name: &str) -> u64 {
    let text = String::from_utf8_lossy(say(redis, "INFO").as_bytes().unwrap()).into_owned();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
}

/// Returns the limit.
fn fill_nearly(redis: &mut Pipe) -> u64 {
    say(redis, "CONFIG SET rdbcompression no latency-tracking no");
    assert_eq!(redis.call(&[b"EVAL", FILL.as_bytes(), b"0"]).unwrap(), Reply::Null);
    let commands = "EXPIRE list 9999;ZADD zset -inf low;XGROUP CREATE stream g 0;XGROUP CREATE stream idle $;\
        XREADGROUP GROUP g a COUNT 700 STREAMS stream >;XCLAIM stream g b 0 5 300 IDLE 5000;XACK stream g 9;XDEL stream 20";
    commands.split(';').for_each(|command| drop(say(redis, command)));
    let limit = info(redis, "used_memory") + FREE_BYTES;
    say(redis, &format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"));
    limit
}

#[test]
#[ignore = "long: needs redis-server"]
fn no_way_of_reading_takes_a_source_above_its_memory_limit() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let server = cluster.cluster(0);
    for (at, lacking) in ["-debug", "-memory -config -client", "-info"].into_iter().enumerate() {
        let Some(mut redis) = start_redis(&ports, at, "") else { return };
        say(&mut redis.pipe, &format!("ACL SETUSER mover on >sesame ~* &* +@all {lacking}"));
        let (limit, url) = (fill_nearly(&mut redis.pipe), format!("redis://mover:sesame@{}", redis.address));
        assert_eq!(json(&finish(["import", "--check", "--json", "--from", &url]).out)["keys"], 67);
        succeed(server, &["import", "--from", &url]);
        succeed(server, &["import", "--verify", "--from", &url]);
        let mut follower = follow(&cluster, &url, &[]);
        wait_until("the copy is complete", || lag_s(&mut follower).is_some());
        say(&mut redis.pipe, "LPOP list");
        assert_eq!(follower.terminate(), Some(0));
        // Eviction needs a command at the right instant. The peak shows any reply that could have caused it.
        assert!(info(&mut redis.pipe, "used_memory_peak") < limit, "{lacking}");
        assert_eq!(info(&mut redis.pipe, "evicted_keys"), 0, "{lacking}");
        // Without a limit, the copy is compared with the answers to `DUMP`.
        say(&mut redis.pipe, "CONFIG SET maxmemory 0");
        succeed(server, &["import", "--verify", "--from", &format!("redis://{}", redis.address)]);
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_shifting_list_and_an_item_beyond_the_free_memory_are_named() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    say(&mut connect(redis.address), &format!("HSET lump field {}", "x".repeat(3 << 20)));
    fill_nearly(&mut redis.pipe);
    let url = format!("redis://{}", redis.address);
    let mut import = spawn(cluster.cluster(0), &["import", "--json", "--match", "l*", "--from", &url]);
    while import.try_wait().unwrap().is_none() {
        say(&mut redis.pipe, "LMOVE list list LEFT RIGHT");
    }
    let done = end_with(import, "");
    assert!(done.code == Some(3) && done.out.matches("source_memory").count() == 2, "{done:?}");
    assert_eq!(info(&mut redis.pipe, "evicted_keys"), 0);
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_busy_key_is_copied_in_one_reply_if_that_fits_or_is_allowed() {
    let (ports, cluster) = (Ports::reserve(), TestCluster::ready(1, &FLAGS));
    let Some(mut redis) = start_redis(&ports, 0, "") else { return };
    let (limit, url) = (fill_nearly(&mut redis.pipe), format!("redis://{}", redis.address));
    let (roomy, shift) = (limit + 2 * FREE_BYTES, "LMOVE list list LEFT RIGHT");
    for (key, change, limit, compression, flag) in [
        ("list", shift, roomy, "no", "--quiet"),
        ("string", "BITFIELD string INCRBY u32 0 1", roomy, "no", "--quiet"),
        ("hash", "HINCRBY hash count 1", roomy, "no", "--quiet"),
        ("list", shift, limit, "yes", "--quiet"),
        ("list", shift, limit, "no maxmemory-policy noeviction", "--allow-eviction"),
    ] {
        say(&mut redis.pipe, &format!("CONFIG SET maxmemory {limit} rdbcompression {compression}"));
        let mut import = spawn(cluster.cluster(0), &["import", "--match", key, "--from", &url, flag]);
        while import.try_wait().unwrap().is_none() {
            // The last reply exceeds the limit, so a change may get `OOM`.
            redis.pipe.call(&Vec::from_iter(change.split(' ').map(str::as_bytes))).unwrap();
        }
        let done = end_with(import, "");
        assert!(
            done.code == Some(0) && done.out.contains("1 key") && !done.err.contains("moments"),
            "{done:?}"
        );
        assert_eq!(info(&mut redis.pipe, "evicted_keys"), 0);
        assert_eq!(say(&mut connect(cluster.plain(0)), "LLEN list"), Reply::Integer(1_500));
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn keys_stay_idle_or_a_warning_says_why_not() {
    let ports = Ports::reserve();
    let Some(mut redis) = start_redis(&ports, 0, "--maxmemory-policy allkeys-lru") else { return };
    say(&mut redis.pipe, "SET cold v");
    let has_no_touch = redis.pipe.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]).unwrap() == crate::harness::ok();
    thread::sleep(Duration::from_secs(4));
    let done = finish(["import", "--check", "--from", &format!("redis://{}", redis.address)]);
    assert_eq!(done.err.contains("NO-TOUCH"), !has_no_touch, "{done:?}");
    assert!(!has_no_touch || matches!(say(&mut redis.pipe, "OBJECT IDLETIME cold"), Reply::Integer(3..)));
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_check_that_makes_the_source_evict_does_not_succeed() {
    for (flag, code) in [("--quiet", 1), ("--allow-eviction", 3)] {
        let ports = Ports::reserve();
        let Some(mut redis) = start_redis(&ports, 0, "") else { return };
        // The average of the items hides the large one.
        say(&mut connect(redis.address), &format!("RPUSH lump {}{}", "x".repeat(7 << 20), " x".repeat(99)));
        (0..100).for_each(|at| drop(say(&mut redis.pipe, &format!("SET {at} v EX 9999"))));
        let limit = info(&mut redis.pipe, "used_memory") + FREE_BYTES;
        say(&mut redis.pipe, &format!("CONFIG SET maxmemory {limit} maxmemory-policy volatile-ttl"));
        let url = format!("redis://{}", redis.address);
        // Eviction needs a command while the reply waits.
        wait_until("the source evicts", || {
            let mut check = spawn(redis.address, &["import", "--check", "--from", &url, flag]);
            while check.try_wait().unwrap().is_none() {
                say(&mut redis.pipe, "GET 1");
            }
            let (done, has_evicted) = (end_with(check, ""), info(&mut redis.pipe, "evicted_keys") > 0);
            assert_eq!(done.code, Some(if has_evicted { code } else { 0 }), "{done:?}");
            assert_eq!(done.out.contains("Nothing was changed"), !has_evicted);
            has_evicted
        });
    }
}
