//! Eviction on four servers with three copies and small disks.

use super::{
    chaos::disks::SmallDisk,
    harness::{Pipe, TestCluster, beside, eventually, finish, ok, skipped},
};
use clockwise_wire::resp::Reply;
use std::{ops::Range, time::Duration};

const SERVERS: usize = 4;
const DISK_BYTES: u64 = 32 << 20;
const VALUE_BYTES: usize = 32 << 10;
const FLAGS: [&str; 6] = ["--memory", "16MiB", "--weight", "1", "--timeout-ms", "20000"];
const LIMIT: Duration = Duration::from_secs(120);

struct Cache {
    // Before the cluster, whose folder cannot be removed while they are mounted.
    disks: Vec<SmallDisk>,
    cluster: TestCluster,
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Error(text) | Reply::Bulk(text) | Reply::Simple(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Reply::Array(parts) => parts.iter().map(text).collect::<Vec<_>>().join(" "),
        other => format!("{other:?}"),
    }
}

/// Bytes that do not compress.
fn value(number: usize, bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    fastrand::Rng::with_seed(number as u64).fill(&mut value);
    value
}

fn key(number: usize) -> Vec<u8> {
    format!("key-{number}").into_bytes()
}

fn set(pipe: &mut Pipe, number: usize, expiry_s: Option<usize>) -> Reply {
    let (key, value, seconds) = (key(number), value(number, VALUE_BYTES), expiry_s.map(|it| it.to_string()));
    let expiry = seconds.iter().flat_map(|seconds| [b"EX", seconds.as_bytes()]);
    pipe.call(&[&b"SET"[..], &key, &value].into_iter().chain(expiry).collect::<Vec<_>>()).unwrap()
}

/// The numbers of the keys that exist.
fn existing(pipe: &mut Pipe, numbers: impl Iterator<Item = usize>) -> Vec<usize> {
    let exists = |number: &usize| match pipe.call(&[b"EXISTS", &key(*number)]).unwrap() {
        Reply::Integer(count) => count == 1,
        other => panic!("{}", text(&other)),
    };
    numbers.filter(exists).collect()
}

impl Cache {
    /// The first `small` servers get disks of this size.
    fn new(test: &str, small: usize, disk_bytes: u64, flags: &[&str]) -> Option<Cache> {
        let mut cluster = TestCluster::planned(SERVERS, 2, &[&FLAGS, flags].concat());
        let disks = (0..small).map(|server| SmallDisk::mount_sized(&cluster.data(server), disk_bytes));
        let disks = disks.collect::<Result<_, _>>().map_err(|why| skipped(test, &why)).ok()?;
        (0..small).for_each(|server| cluster.start(server, &[]));
        (small..SERVERS).for_each(|server| cluster.start(server, &["--disk-reserve", "16MiB"]));
        (0..SERVERS).for_each(|server| cluster.wait_until_it_answers(server));
        cluster.init();
        cluster.wait_until_ready();
        cluster.wait_until_all_meet();
        Some(Cache { disks, cluster })
    }

    fn pipe(&self, server: usize) -> Pipe {
        let pipe = Pipe::connect(self.cluster.plain(server)).unwrap();
        pipe.set_patience(LIMIT).unwrap();
        pipe
    }

    fn set_policy(&self, policy: &str) {
        assert_eq!(self.cluster.call_when_able(1, &["CONFIG", "SET", "maxmemory-policy", policy]), ok());
    }

    fn info(&self, server: usize, name: &str) -> String {
        let info = text(&self.cluster.call(server, &["INFO"]));
        info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap().to_owned()
    }

    fn evicted(&self, servers: Range<usize>) -> usize {
        servers.map(|server| self.info(server, "evicted_keys").parse::<usize>().unwrap()).sum()
    }

    fn status(&self) -> String {
        finish(["status", "--server", &self.cluster.cluster(1).to_string()]).out
    }

    fn restart(&mut self, server: usize) {
        self.cluster.start(server, &[]);
        self.cluster.wait_until_it_answers(server);
        self.cluster.wait_until_all_meet();
    }

    fn wait_until_healthy(&self) {
        let server = self.cluster.cluster(1).to_string();
        let waited = finish(["wait", "--for", "healthy", "--server", &server]);
        assert_eq!(waited.code, Some(0), "{}", waited.err);
    }
}

/// Strings in database 0 and hashes in database 5, in turns.
struct MixedLoad {
    pipes: [Pipe; 2],
    written: usize,
    value_bytes: usize,
}

impl MixedLoad {
    fn write_until(&mut self, end: usize) {
        for number in self.written..end {
            let (key, value) = (key(number), value(number, self.value_bytes));
            let reply = match number % 2 {
                0 => self.pipes[0].call(&[b"SET", &key, &value]),
                _ => self.pipes[1].call(&[b"HSET", &key, b"field", &value]),
            };
            let reply = reply.unwrap();
            assert!(!matches!(reply, Reply::Error(_)), "write {number}: {}", text(&reply));
        }
        self.written = end;
    }

    fn existing(&mut self) -> Vec<usize> {
        let of = |(first, pipe)| existing(pipe, (first..self.written).step_by(2));
        let mut numbers: Vec<usize> = self.pipes.iter_mut().enumerate().flat_map(of).collect();
        numbers.sort_unstable();
        numbers
    }
}

/// `CLOCKWISE_EVICTION_DISK_MIB` and `CLOCKWISE_EVICTION_VALUE_BYTES` set other sizes.
#[test]
#[ignore = "long: mounts small disks, and fills them three times"]
fn a_cache_stays_writable_and_loses_its_oldest_keys_also_while_a_server_is_down() {
    let _turn = beside();
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<usize>().unwrap());
    let disk_bytes = variable("CLOCKWISE_EVICTION_DISK_MIB").map_or(DISK_BYTES, |mib| (mib as u64) << 20);
    let value_bytes = variable("CLOCKWISE_EVICTION_VALUE_BYTES").unwrap_or(VALUE_BYTES);
    let Some(mut cache) = Cache::new("a_cache_stays_writable", SERVERS, disk_bytes, &[]) else { return };
    // So many values, with their three copies, are as large as all disks.
    let capacity = disk_bytes as usize * SERVERS / 3 / value_bytes;
    cache.set_policy("allkeys-lrm");
    let mut load = MixedLoad { pipes: [cache.pipe(0), cache.pipe(1)], written: 0, value_bytes };
    eventually("databases work", LIMIT, || load.pipes[1].call(&[b"SELECT", b"5"]).unwrap() == ok());

    load.write_until(2 * capacity);
    let kept = load.existing();
    let percent = 100 * kept.len() / capacity;
    let is_recent = |number: &&usize| **number >= load.written - kept.len();
    let recent_percent = 100 * kept.iter().filter(is_recent).count() / kept.len();
    eprintln!("values take {percent} % of the disks, and {recent_percent} % of them are the newest ones");
    assert!(percent >= 35 && recent_percent >= 80, "{percent} %, {recent_percent} %");
    assert!(kept.ends_with(&(load.written - capacity / 8..load.written).collect::<Vec<_>>()));
    assert!(kept[0] >= capacity / 2, "key {} is older than others that are gone", kept[0]);
    // Each key is counted once, although three owners may have tried. A turn may be under way.
    let (counted, gone) = (cache.evicted(0..SERVERS), load.written - kept.len());
    assert!(counted.abs_diff(gone) < capacity / 8, "{counted} counted, {gone} gone");
    assert!(cache.cluster.metric(0, "clockwise_evicted_bytes_total") > 0.0);
    assert!(cache.cluster.log(0).contains("keys were evicted") && cache.status().contains("has evicted"));

    // No tombstone is collected while an owner is down.
    cache.cluster.stop(3);
    load.write_until(3 * capacity);
    let kept = load.existing();
    assert!(
        kept.len() >= capacity / 4 && kept[0] >= capacity * 3 / 2,
        "{} keys from {}",
        kept.len(),
        kept[0]
    );

    // The server comes back with the values that were evicted meanwhile.
    cache.restart(3);
    cache.wait_until_healthy();
    for pipe in &mut load.pipes {
        assert_eq!(pipe.call(&[b"CW.SESSION", b"R", b"all"]).unwrap(), ok());
    }
    let repaired = load.existing();
    assert!(repaired.iter().all(|number| kept.binary_search(number).is_ok()), "an evicted key is back");
    assert!(repaired.len() >= capacity / 4, "{} of {} keys", repaired.len(), kept.len());
    assert_eq!(cache.info(3, "maxmemory_policy"), "allkeys-lrm");
}

#[test]
#[ignore = "long: mounts small disks, and fills them"]
fn nothing_is_evicted_by_default_and_volatile_takes_only_the_nearest_expiries() {
    let _turn = beside();
    let Some(cache) = Cache::new("nothing_is_evicted_by_default", SERVERS, DISK_BYTES, &[]) else { return };
    let mut pipe = cache.pipe(0);
    assert_eq!(cache.info(0, "maxmemory_policy"), "noeviction");
    // Every fourth key has no expiry. Of the others, the newest expire first.
    let expiry_s = |number: usize| (!number.is_multiple_of(4)).then(|| 100_000 - 10 * number);
    let filled = (0..).find(|number| set(&mut pipe, *number, expiry_s(*number)) != ok()).unwrap();
    assert_eq!((existing(&mut pipe, 0..filled).len(), cache.evicted(0..SERVERS)), (filled, 0));

    cache.set_policy("volatile-ttl");
    eventually("space is back", LIMIT, || {
        let has_room =
            |server| cache.cluster.metric(server, "clockwise_disk_free_bytes") > DISK_BYTES as f64 / 5.0;
        (0..SERVERS).all(has_room) && set(&mut pipe, filled, None) == ok()
    });
    let mut kept_of =
        |numbers: Range<usize>| existing(&mut pipe, numbers.filter(|it| expiry_s(*it).is_some())).len();
    let (far, near) = (kept_of(0..filled / 8), kept_of(filled - filled / 8..filled));
    assert!(far > filled / 12 && near < far / 3, "{far} far and {near} near expiries of {filled} keys");

    // Keys without an expiry displace the others, until writes are refused.
    let (mut lasting, mut next) = ((0..filled).step_by(4).collect::<Vec<_>>(), filled);
    eventually("writes are refused, with the reason", LIMIT, || {
        loop {
            next += 1;
            match text(&set(&mut pipe, next, None)).as_str() {
                "OK" => lasting.push(next),
                error => break error.starts_with("DISKFULL") && error.contains("eviction is volatile"),
            }
        }
    });
    eventually("the status says why", LIMIT, || cache.status().contains("DISK SPACE IS SHORT, eviction"));
    assert_eq!(existing(&mut pipe, lasting.iter().copied()), lasting);
    assert!(lasting.len() > filled * 3 / 4, "{} keys in place of {filled}", lasting.len());
}

#[test]
#[ignore = "long: mounts a small disk"]
fn a_server_with_old_copies_evicts_no_newer_value_and_gives_way_to_other_files_only_in_part() {
    let _turn = beside();
    // Without hints, the server that returns has its old copies until anti-entropy has compared the slots.
    let flags = ["--eviction", "volatile", "--hints", "0"];
    let Some(mut cache) = Cache::new("a_server_with_old_copies", 1, DISK_BYTES, &flags) else { return };
    let (mut pipe, keys) = (cache.pipe(1), 500);
    (0..keys).for_each(|number| assert_eq!(set(&mut pipe, number, Some(10_000 + number)), ok()));
    cache.wait_until_healthy();
    assert_eq!(cache.evicted(0..SERVERS), 0);

    cache.cluster.stop(0);
    let rewritten: Vec<usize> = (0..keys).step_by(2).collect();
    for number in &rewritten {
        assert_eq!(pipe.call(&[b"SET", &key(*number), b"new"]).unwrap(), ok());
    }
    cache.disks[0].fill_until(DISK_BYTES / 6);
    cache.restart(0);
    eventually("the server makes room", LIMIT, || {
        cache.cluster.metric(0, "clockwise_disk_free_bytes") > DISK_BYTES as f64 / 5.0
    });
    assert_eq!(existing(&mut pipe, rewritten.iter().copied()), rewritten);
    let others = existing(&mut pipe, (1..keys).step_by(2)).len();
    assert!(others > keys / 4 && cache.evicted(1..SERVERS) == 0, "{others} keys");

    // Another program takes all space that the server frees.
    eventually("eviction gives up", LIMIT, || {
        cache.disks[0].fill_until(DISK_BYTES / 8);
        cache.status().contains("other files")
    });
    assert_eq!(cache.cluster.metric(0, "clockwise_eviction_blocked"), 1.0);
    assert!(existing(&mut pipe, (1..keys).step_by(2)).len() > keys / 4);
    cache.disks[0].empty();
    eventually("all is well", LIMIT, || !cache.status().contains("DISK"));
}

#[test]
fn maxmemory_policy_is_the_setting_eviction() {
    let _turn = beside();
    let cluster = TestCluster::ready(1, &[]);
    let shown = || text(&cluster.call(0, &["CONFIG", "GET", "maxmemory-policy"]));
    let change = |policy| text(&cluster.call_when_able(0, &["CONFIG", "SET", "maxmemory-policy", policy]));
    assert_eq!(shown(), "maxmemory-policy noeviction");
    assert!(change("allkeys-lru").contains("is not supported") && change("x").contains("all (allkeys-lrm)"));
    for (name, redis) in
        [("VOLATILE-TTL", "volatile-ttl"), ("all", "allkeys-lrm"), ("noeviction", "noeviction")]
    {
        assert_eq!((change(name), shown()), ("OK".to_owned(), format!("maxmemory-policy {redis}")));
    }
}
