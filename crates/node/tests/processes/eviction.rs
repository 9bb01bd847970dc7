//! Eviction on four servers with three copies and small disks.

use super::{
    chaos::disks::SmallDisk,
    harness::{PATIENT, Pipe, TestCluster, eventually, finish, ok, skipped, text},
};
use clockwise_wire::resp::Reply;
use std::{ops::Range, thread::sleep, time::Duration};

const SERVERS: usize = 4;
const DISK_BYTES: u64 = 32 << 20;
const VALUE_BYTES: usize = 32 << 10;
const FLAGS: [&str; 10] = [
    "--batch-scheduling",
    "false",
    "--memory",
    "16MiB",
    "--durability",
    "periodic",
    "--weight",
    "1",
    "--timeout-ms",
    "20000",
];
/// How many values a client sends before it waits for the replies.
const PIPELINE: usize = 8;
const LIMIT: Duration = Duration::from_secs(120);

struct Cache {
    // Before the cluster, whose folder cannot be removed while they are mounted.
    disks: Vec<SmallDisk>,
    cluster: TestCluster,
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

/// Sends commands in one pipeline.
fn call_all(pipe: &mut Pipe, commands: &[Vec<Vec<u8>>]) -> Vec<Reply> {
    let words: Vec<Vec<&[u8]>> =
        commands.iter().map(|words| words.iter().map(Vec::as_slice).collect()).collect();
    pipe.send(&words).unwrap();
    commands.iter().map(|_| pipe.receive().unwrap()).collect()
}

/// Writes keys until one is refused. Returns the keys that were written, and the error.
fn set_all(
    pipe: &mut Pipe,
    numbers: Range<usize>,
    expiry_s: impl Fn(usize) -> Option<usize>,
) -> (Vec<usize>, Option<String>) {
    let set = |number: &usize| -> Vec<Vec<u8>> {
        let expiry =
            expiry_s(*number).into_iter().flat_map(|it| [b"EX".to_vec(), it.to_string().into_bytes()]);
        ["SET".into(), key(*number), value(*number, VALUE_BYTES)].into_iter().chain(expiry).collect()
    };
    let mut written = Vec::new();
    for numbers in numbers.collect::<Vec<_>>().chunks(PIPELINE) {
        let replies = call_all(pipe, &numbers.iter().map(set).collect::<Vec<_>>());
        written.extend(
            numbers.iter().zip(&replies).filter(|(_, reply)| **reply == ok()).map(|(number, _)| *number),
        );
        if let Some(error) = replies.iter().find(|reply| **reply != ok()) {
            return (written, Some(text(error)));
        }
    }
    (written, None)
}

/// The numbers of the keys that exist.
fn existing(pipe: &mut Pipe, numbers: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut found = Vec::new();
    for numbers in numbers.collect::<Vec<_>>().chunks(100) {
        let commands: Vec<_> = numbers.iter().map(|number| vec!["EXISTS".into(), key(*number)]).collect();
        for (number, reply) in numbers.iter().zip(call_all(pipe, &commands)) {
            let Reply::Integer(count) = reply else { panic!("{}", text(&reply)) };
            found.extend((count == 1).then_some(*number));
        }
    }
    found
}

impl Cache {
    /// The first `small` servers get disks of this size.
    fn new(test: &str, shards: u16, small: usize, disk_bytes: u64, flags: &[&str]) -> Option<Cache> {
        let mut cluster = TestCluster::planned(SERVERS, shards, &[&FLAGS, flags].concat());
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
        Pipe::with_patience(self.cluster.plain(server), LIMIT).unwrap()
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
        self.cluster.operate(1, "status").out
    }

    fn wait_for_log(&self, server: usize, line: &str) {
        eventually(line, LIMIT, || self.cluster.log(server).contains(line));
    }

    /// Waits until the small disks have twice their reserve free.
    fn wait_for_space(&self) {
        eventually("space is back", LIMIT, || {
            self.disks.iter().all(|disk| disk.free_bytes() > DISK_BYTES / 5)
        });
    }

    fn restart(&mut self, server: usize) {
        self.cluster.start(server, &[]);
        self.cluster.wait_until_it_answers(server);
        self.cluster.wait_until_all_meet();
    }

    fn wait_until_healthy(&self) {
        let server = self.cluster.cluster(1).to_string();
        let waited = finish(["wait", "--for", "healthy", "--timeout-ms", "120s", "--server", &server]);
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
        let batch = 2 * (PIPELINE * VALUE_BYTES / self.value_bytes).div_ceil(2).clamp(1, 100);
        for first in (self.written..end).step_by(batch) {
            for (parity, pipe) in self.pipes.iter_mut().enumerate() {
                let write = |number| match parity {
                    0 => vec!["SET".into(), key(number), value(number, self.value_bytes)],
                    _ => vec!["HSET".into(), key(number), "field".into(), value(number, self.value_bytes)],
                };
                let numbers = (first..end.min(first + batch)).filter(|number| number % 2 == parity);
                for reply in call_all(pipe, &numbers.map(write).collect::<Vec<_>>()) {
                    assert!(!matches!(reply, Reply::Error(_)), "after {first} writes: {}", text(&reply));
                }
            }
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
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<usize>().unwrap());
    let disk_bytes = variable("CLOCKWISE_EVICTION_DISK_MIB").map_or(DISK_BYTES, |mib| (mib as u64) << 20);
    let value_bytes = variable("CLOCKWISE_EVICTION_VALUE_BYTES").unwrap_or(VALUE_BYTES);
    let Some(mut cache) = Cache::new("a_cache_stays_writable", 1, SERVERS, disk_bytes, &[]) else { return };
    // So many values, with their three copies, are as large as all disks.
    let capacity = disk_bytes as usize * SERVERS / 3 / value_bytes;
    cache.set_policy("allkeys-lrm");
    let mut load = MixedLoad { pipes: [cache.pipe(0), cache.pipe(1)], written: 0, value_bytes };
    eventually("databases work", LIMIT, || load.pipes[1].call(&[b"SELECT", b"5"]).unwrap() == ok());

    // The number of keys and their order change within a round of turns, so one sample depends on its moment.
    let (mut kept, mut samples, mut all, mut recent) = (Vec::new(), 0, 0, 0);
    for sixteenths in 18..=32 {
        load.write_until(sixteenths * capacity / 16);
        kept = load.existing();
        recent += kept.iter().filter(|number| **number >= load.written - kept.len()).count();
        (samples, all) = (samples + 1, all + kept.len());
    }
    let (permille, recent_permille) = (1_000 * all / samples / capacity, 1_000 * recent / all);
    eprintln!("values take {permille} ‰ of the disks, and {recent_permille} ‰ of them are the newest ones");
    assert!(permille >= 350 && recent_permille >= 800);
    assert!(kept.ends_with(&(load.written - capacity / 8..load.written).collect::<Vec<_>>()));
    assert!(kept[0] >= capacity / 2, "key {} is older than others that are gone", kept[0]);
    // Each key is counted once, although three owners may have tried. A turn may be under way.
    let (counted, gone) = (cache.evicted(0..SERVERS), load.written - kept.len());
    assert!(counted.abs_diff(gone) < capacity / 8, "{counted} counted, {gone} gone");
    assert!(cache.cluster.metric(0, "clockwise_evicted_bytes_total") > 0.0);
    cache.wait_for_log(0, "keys were evicted");
    assert!(cache.status().contains("has evicted"));

    // No tombstone is collected while an owner is down.
    cache.cluster.stop(3);
    load.write_until(3 * capacity);
    // The servers evict ahead of the writes until their moving average of the rate has fallen.
    sleep(Duration::from_secs(4));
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
    eprintln!("{} of {} keys are left after the return", repaired.len(), kept.len());
    assert!(repaired.len() >= capacity / 4);
    assert_eq!(cache.info(3, "maxmemory_policy"), "allkeys-lrm");
}

#[test]
#[ignore = "long: mounts small disks, and fills them"]
fn nothing_is_evicted_by_default_and_volatile_takes_only_the_nearest_expiries() {
    let Some(cache) = Cache::new("nothing_is_evicted_by_default", 1, SERVERS, DISK_BYTES, &[]) else {
        return;
    };
    let mut pipe = cache.pipe(0);
    assert_eq!(cache.info(0, "maxmemory_policy"), "noeviction");
    // Every fourth key has no expiry. Of the others, the newest expire first.
    let expiry_s = |number: usize| (!number.is_multiple_of(4)).then(|| 100_000 - 10 * number);
    let (written, refusal) = set_all(&mut pipe, 0..5_000, expiry_s);
    assert!(refusal.is_some_and(|error| !error.contains("eviction")));
    assert_eq!((&existing(&mut pipe, written.iter().copied()), cache.evicted(0..SERVERS)), (&written, 0));

    cache.set_policy("volatile-ttl");
    cache.wait_for_space();
    let (mut lasting, expiring): (Vec<usize>, Vec<usize>) =
        written.iter().partition(|it| expiry_s(**it).is_none());
    let mut kept_of = |numbers: &[usize]| existing(&mut pipe, numbers.iter().copied()).len();
    let tenth = expiring.len() / 10;
    eventually("the nearest expiries are evicted", LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        kept_of(&expiring[expiring.len() - tenth..]) < tenth * 2 / 3
    });
    assert!(kept_of(&expiring[..tenth]) > tenth * 9 / 10, "far expiries stay");

    // Keys without an expiry displace the others, until writes are refused.
    let mut next = 5_000;
    eventually("writes are refused, with the reason", 2 * LIMIT, || {
        let (written, refusal) = set_all(&mut pipe, next..next + 2_000, |_| None);
        next += 2_000;
        lasting.extend(written);
        std::thread::sleep(Duration::from_millis(200));
        refusal.expect("the disks hold fewer keys")
            == "DISKFULL the disk is nearly full; nothing was applied; eviction is volatile, and too few keys have an expiry"
    });
    assert!(cache.status().contains("DISK SPACE IS SHORT, eviction"));
    assert_eq!(existing(&mut pipe, lasting.iter().copied()), lasting);
    assert!(lasting.len() > written.len() * 3 / 4, "{} keys in place of {}", lasting.len(), written.len());
}

#[test]
#[ignore = "long: mounts a small disk"]
fn a_server_with_old_copies_evicts_no_newer_value_and_gives_way_to_other_files_only_in_part() {
    // Without hints, the server that returns has its old copies until anti-entropy has compared the slots.
    let flags = ["--eviction", "volatile", "--hints", "0"];
    let Some(mut cache) = Cache::new("a_server_with_old_copies", 2, 1, DISK_BYTES, &flags) else { return };
    let (mut pipe, keys) = (cache.pipe(1), 400);
    assert_eq!(pipe.call(&[b"CW.SESSION", b"W", b"all"]).unwrap(), ok());
    assert_eq!(set_all(&mut pipe, 0..keys, |number| Some(10_000 + number)).1, None);
    assert_eq!(cache.evicted(0..SERVERS), 0);

    cache.cluster.stop(0);
    let (mut pipe, rewritten): (_, Vec<usize>) = (cache.pipe(1), (0..keys).step_by(2).collect());
    let rewrites: Vec<_> =
        rewritten.iter().map(|number| vec!["SET".into(), key(*number), "new".into()]).collect();
    assert!(call_all(&mut pipe, &rewrites).iter().all(|reply| *reply == ok()));
    cache.disks[0].fill_until(DISK_BYTES / 6);
    cache.restart(0);
    cache.wait_for_space();
    assert_eq!(existing(&mut pipe, rewritten.iter().copied()), rewritten);
    let others = existing(&mut pipe, (1..keys).step_by(2)).len();
    assert!(others > keys / 4 && cache.evicted(1..SERVERS) == 0, "{others} keys");

    // Another program takes all space that the server frees.
    eventually("eviction gives up", LIMIT, || {
        cache.disks[0].fill_until(DISK_BYTES / 8);
        cache.cluster.log(0).contains("because other files")
    });
    assert!(cache.cluster.metric(0, "clockwise_eviction_blocked") > 0.0);
    assert!(existing(&mut pipe, (1..keys).step_by(2)).len() > keys / 4);
    assert_eq!(existing(&mut pipe, rewritten.iter().copied()), rewritten);
    cache.disks[0].empty();
    cache.wait_for_log(0, "eviction is not blocked any more");
}

#[test]
#[ignore = "long: mounts small disks, and fills them twice"]
fn a_cache_of_large_hashes_stays_writable_also_in_one_slot() {
    for tag in ["", "{app}"] {
        let Some(cache) =
            Cache::new("a_cache_of_large_hashes", 1, SERVERS, DISK_BYTES, &["--eviction", "all"])
        else {
            return;
        };
        let (mut pipe, name) = (cache.pipe(0), |number: usize| format!("{tag}{number}"));
        for number in 0..500 {
            let fields = (0..140).flat_map(|field| [key(field), value(140 * number + field, 800)]);
            let command = ["HSET".into(), name(number).into()].into_iter().chain(fields).collect();
            assert_eq!(call_all(&mut pipe, &[command]), [Reply::Integer(140)], "{}", name(number));
        }
        let lengths = [0, 499].map(|number| cache.cluster.call_when_able(1, &["HLEN", &name(number)]));
        assert_eq!(lengths, [Reply::Integer(0), Reply::Integer(140)]);
    }
}

#[test]
fn maxmemory_policy_is_the_setting_eviction() {
    let cluster = TestCluster::ready(1, &PATIENT);
    let shown = || text(&cluster.call(0, &["CONFIG", "GET", "maxmemory-policy"]));
    let change = |policy| text(&cluster.call_when_able(0, &["CONFIG", "SET", "maxmemory-policy", policy]));
    assert_eq!(shown(), "maxmemory-policy noeviction");
    assert!(
        change("allkeys-random").contains("is not supported") && change("x").contains("all (allkeys-lrm)")
    );
    for (name, redis) in [
        ("VOLATILE-TTL", "volatile-ttl"),
        ("all", "allkeys-lrm"),
        ("allkeys-lfu", "allkeys-lfu"),
        ("noeviction", "noeviction"),
    ] {
        assert_eq!((change(name), shown()), ("OK".to_owned(), format!("maxmemory-policy {redis}")));
    }
}

#[test]
#[ignore = "long: fills a cache three times"]
fn a_cache_on_a_large_disk_keeps_to_its_size() {
    let cluster = TestCluster::ready(3, &FLAGS[4..]);
    cluster.wait_until_all_meet();
    let set = ["CONFIG", "SET", "eviction", "all", "evict-above", "16MiB"];
    assert_eq!(cluster.call_when_able(0, &set), ok());
    let cache = Cache { disks: Vec::new(), cluster };
    let (mut pipe, capacity) = (cache.pipe(0), (16 << 20) / VALUE_BYTES);
    assert_eq!(set_all(&mut pipe, 0..capacity / 2, |_| None).1, None);
    assert_eq!(cache.evicted(0..3), 0);
    assert_eq!(set_all(&mut pipe, capacity / 2..3 * capacity, |_| None).1, None);
    eventually("the keys fit", LIMIT, || existing(&mut pipe, 0..3 * capacity).len() <= capacity);
    let kept = existing(&mut pipe, 0..3 * capacity);
    eprintln!("{} of {capacity} values stay, the oldest is {}", kept.len(), kept[0]);
    assert!(kept.len() >= capacity / 3 && kept[0] >= capacity / 2);
    assert!(kept.ends_with(&Vec::from_iter(3 * capacity - PIPELINE..3 * capacity)));
    cache.wait_until_healthy();
}
