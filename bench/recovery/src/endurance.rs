//! Much data under a long mixed load. `docs/contributing/benchmarks.md` has the method.

use crate::{
    cluster::{Listener, Ports, RecoveryCluster, SPARE},
    folder,
    latency::quantiles_ms,
    load::{Keyspace, Sample, Sender, key, stop_all},
    options::Options,
    targets::{Targets, print_goal},
};
use anyhow::Result;
use harness::{launcher::succeed, stats::median};
use std::{
    path::Path,
    process::Command,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const MINUTE: Duration = Duration::from_secs(60);
const TOP_RATE_TIME: Duration = Duration::from_secs(20);
/// For each keyspace.
const CLIENTS: usize = 6;
const PIPELINE: usize = 10;
const MIB: u64 = 1 << 20;
/// The default of `--memory`, and also what the other budgets of a server add up to.
const DEFAULT_MEMORY: u64 = 320 * MIB;

/// The state of the fullest server at the end of a minute.
struct Minute {
    memory_bytes: u64,
    disk_bytes: u64,
    /// Deleted and expired records that are not collected yet.
    uncollected: u64,
}

struct Endurance {
    cluster: RecoveryCluster,
    members: usize,
    /// The backup or the join, while it runs.
    task: Option<JoinHandle<Result<()>>>,
}

pub fn run(program: &Path, minutes: u32, options: &Options, targets: &mut Targets) -> Result<()> {
    let (members, value_bytes) =
        (if options.endurance.alone { 1 } else { SPARE }, options.endurance.value.into());
    let keyspaces = [
        Keyspace { name: "sharded", listener: Listener::Plain, keys: options.keys, value_bytes },
        Keyspace {
            name: "namespace",
            listener: Listener::Namespace,
            keys: options.namespaced_keys(),
            value_bytes,
        },
    ];
    let keys: u64 = keyspaces.iter().map(|it| it.keys).sum();
    let live_bytes = keys * (key(0).len() + value_bytes) as u64;
    // As `docs/performance/sizing.md` recommends.
    let memory = DEFAULT_MEMORY.max(11 * MIB * keys / 1_000_000).max(live_bytes / 100);
    targets.begin(format!("{members} servers, each with {keys} keys and {} MB", live_bytes / 1_000_000));
    let flags = vec![options.shards_flag(), format!("--memory={}MiB", memory / MIB)];
    let began = Instant::now();
    let cluster = RecoveryCluster::with_members(program, members, flags, options.endurance.keep.as_deref())?;
    let stored = cluster.ports.stored_keys(0)?;
    println!("started in {:.1?}, with {stored} keys", began.elapsed());
    // An earlier run has deleted some of the last tenth.
    for keyspace in keyspaces.into_iter().filter(|_| stored < keys - keys / 10) {
        let began = Instant::now();
        match keyspace.listener {
            Listener::Plain if options.endurance.sorted => keyspace.fill_sorted(cluster.ports, members)?,
            _ => keyspace.fill(cluster.ports, members)?,
        }
        println!("{}: loaded in {:.0?}", keyspace.name, began.elapsed());
    }
    let (is_trimming, trimmer) = trim_page_caches(&cluster, options.endurance.cached);
    let senders = at_half_rate(cluster.ports, keyspaces, members);
    let (mut run, began) = (Endurance { cluster, members, task: None }, Instant::now());
    let states = run.play(began, minutes, options.endurance.only_join)?;
    let samples = senders.map(stop_all);
    drop(is_trimming);
    trimmer.join().expect("the thread does not panic")?;
    for (keyspace, samples) in keyspaces.iter().zip(&samples) {
        judge_latency(keyspace.name, samples, began, states.len() as u32, targets);
    }
    let most = |minutes: &[Minute], of: fn(&Minute) -> u64| minutes.iter().map(of).max().unwrap_or(0) as f64;
    let stated = (memory + DEFAULT_MEMORY) / MIB + keys / 1_000_000;
    targets.at_most("memory in MiB", most(&states, |it| it.memory_bytes / MIB), stated as f64);
    targets.at_most("disk / keys and values", most(&states, |it| it.disk_bytes) / live_bytes as f64, 2.0);
    let (first, second) = states.split_at(states.len() / 2);
    let growth =
        second.last().map_or(0, |it| it.uncollected) as f64 / most(first, |it| it.uncollected).max(1.0);
    targets.at_most("uncollected records, at the end / most in the first half", growth, 1.5);
    let verified = timed("verify", run.cluster.command(0, &["verify"]));
    targets.require(verified.is_ok(), &format!("verify: {verified:?}"));
    Ok(())
}

impl Endurance {
    /// Runs for at least so many minutes, and until the last event has ended.
    fn play(&mut self, began: Instant, minutes: u32, only_join: bool) -> Result<Vec<Minute>> {
        let events = [Endurance::back_up, Endurance::restart, Endurance::join];
        let events = (1..).zip(events).take(if self.members == 1 { 1 } else { 3 });
        let mut events = events.skip(if only_join { 2 } else { 0 }).peekable();
        let mut states = Vec::new();
        for minute in 0.. {
            if let Some(task) = self.task.take_if(|it| it.is_finished()) {
                task.join().expect("the thread does not panic")?;
            }
            if self.task.is_none() {
                match events.next_if(|(nth, _)| minute >= nth * minutes / 6) {
                    Some((_, event)) => event(self)?,
                    None if minute >= minutes => break,
                    None => {}
                }
            }
            thread::sleep((began + MINUTE * (minute + 1)).saturating_duration_since(Instant::now()));
            let state @ Minute { memory_bytes, disk_bytes, uncollected } = self.state()?;
            println!(
                "minute {}: {} MiB of memory, {} MiB on disk, {uncollected} uncollected",
                minute + 1,
                memory_bytes / MIB,
                disk_bytes / MIB
            );
            states.push(state);
        }
        Ok(states)
    }

    fn state(&self) -> Result<Minute> {
        Ok(Minute {
            memory_bytes: self.cluster.take_peak_bytes()?,
            disk_bytes: (0..=SPARE).map(|it| folder::disk_bytes(&self.cluster.data(it))).max().unwrap_or(0),
            uncollected: self.cluster.ports.metric(0, "clockwise_collect_records_left")?,
        })
    }

    fn back_up(&mut self) -> Result<()> {
        let backup = self.cluster.command(0, &["backup", "--full", "--to", "backups"]);
        self.task = Some(thread::spawn(|| timed("backup", backup)));
        Ok(())
    }

    /// Of the one server that has no clients.
    fn restart(&mut self) -> Result<()> {
        self.cluster.stop(SPARE - 1);
        self.cluster.start(SPARE - 1)?;
        let wait = self.cluster.command(0, &["wait", "--for", "healthy"]);
        self.task = Some(thread::spawn(|| timed("restart", wait)));
        Ok(())
    }

    fn join(&mut self) -> Result<()> {
        self.cluster.start(SPARE)?;
        let address = self.cluster.ports.address(SPARE);
        let join = self.cluster.command(0, &["cluster", "plan", "--add", &address, "--commit", "--wait"]);
        self.task = Some(thread::spawn(|| timed("join", join)));
        Ok(())
    }
}

fn timed(name: &str, mut command: Command) -> Result<()> {
    let began = Instant::now();
    succeed(&mut command).inspect(|()| println!("{name}: done in {:.0?}", began.elapsed()))
}

/// Trims the page cache each second, until the first result is dropped.
fn trim_page_caches(cluster: &RecoveryCluster, percent: u64) -> (Arc<()>, JoinHandle<Result<()>>) {
    let (running, folders) = (Arc::new(()), Vec::from_iter((0..=SPARE).map(|it| cluster.data(it))));
    let owner = Arc::downgrade(&running);
    let thread = thread::spawn(move || {
        while owner.strong_count() > 0 {
            folders.iter().try_for_each(|it| folder::trim_page_cache(it, percent))?;
            thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    });
    (running, thread)
}

/// Reads use only keys that always exist. The last tenth of the keys comes and goes.
fn any_command(keyspace: Keyspace) -> String {
    let lasting = keyspace.keys - keyspace.keys / 10;
    let (stays, passes) = (fastrand::u64(..lasting), fastrand::u64(lasting..keyspace.keys));
    match fastrand::u8(..20) {
        ..10 => format!("GET {}", key(stays)),
        10..15 => keyspace.set(stays),
        15..18 => keyspace.set(passes),
        18 => format!("{} EX {}", keyspace.set(passes), fastrand::u32(1..=60)),
        _ => format!("DEL {}", key(passes)),
    }
}

/// Measures the top rate of both keyspaces together, and starts their clients at half of it.
fn at_half_rate(ports: Ports, keyspaces: [Keyspace; 2], members: usize) -> [[Sender; CLIENTS]; 2] {
    let start = |keyspace: Keyspace, period| {
        std::array::from_fn(|nth| {
            let connect = move || ports.connect(nth % members.min(SPARE - 1), keyspace.listener);
            Sender::start(period, connect, move || (0..PIPELINE).map(|_| any_command(keyspace)).collect())
        })
    };
    let senders = keyspaces.map(|it| (it, start(it, Duration::ZERO)));
    thread::sleep(TOP_RATE_TIME);
    senders.map(|(keyspace, senders)| {
        let pipelines = stop_all(senders).len().max(1);
        let rate = (pipelines * PIPELINE) as u64 / TOP_RATE_TIME.as_secs();
        println!("{}: top rate of {rate} requests a second", keyspace.name);
        start(keyspace, 2 * TOP_RATE_TIME * CLIENTS as u32 / pipelines as u32)
    })
}

fn judge_latency(name: &str, samples: &[Sample], began: Instant, minutes: u32, targets: &mut Targets) {
    let of_minute =
        |nth: u32| samples.iter().filter(move |it| (it.began - began).as_secs() / 60 == u64::from(nth));
    let p99s = Vec::from_iter((0..minutes).map(|nth| quantiles_ms(of_minute(nth))[1]));
    let rates = Vec::from_iter((0..minutes).map(|nth| of_minute(nth).count() * PIPELINE / 60));
    println!("{name}: requests a second {rates:?}");
    println!("{name}: p99 of pipelines in ms {p99s:.0?}, longest {:.0}", quantiles_ms(samples)[2]);
    let worst = p99s.iter().copied().fold(0.0, f64::max);
    print_goal(&format!("{name}: p99, worst minute / median minute"), worst / median(p99s), 3.0);
    targets.all_answered(name, samples);
}
