//! A full cache beside a Redis with the same policy.

use crate::{
    cluster::{NamespaceCluster, TIMEOUT},
    workloads::CacheUser,
};
use anyhow::{Context, Result};
use clap::{Args, builder::RangedU64ValueParser};
use harness::{
    client::Client,
    launcher::{Servers, free_ports},
    machine::find_program,
    process::usage,
};
use std::{ops::Range, path::Path, time::Instant};
use tempfile::TempDir;

const POLICIES: [&str; 4] = ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"];
/// The least rate of a full cache, as a part of the rate with room.
const FULL_PART: f64 = 0.5;
const WRITE_TURNS: usize = 4;

#[derive(Args)]
pub struct CacheOptions {
    /// How many keys fit
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = RangedU64ValueParser::<usize>::from(1_000..=10_000_000))]
    keys: usize,
    /// Bytes of a value
    #[arg(long, value_name = "BYTES", default_value_t = 200, value_parser = RangedU64ValueParser::<usize>::from(100..=100_000))]
    value: usize,
    /// Commands in a pipeline
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = RangedU64ValueParser::<usize>::from(1..=1_000))]
    depth: usize,
    /// The policies
    #[arg(long, value_delimiter = ',', default_values = POLICIES, value_parser = POLICIES)]
    policies: Vec<String>,
}

/// One Redis without persistence.
pub struct RedisCache {
    pub port: u16,
    client: Client,
    servers: Servers,
    _folder: TempDir,
}

impl RedisCache {
    pub fn start() -> Result<RedisCache> {
        let (folder, port) = (TempDir::with_prefix("namespace-bench-")?, free_ports(17_800, 1, &[])?);
        let (mut servers, program) = (Servers::new(folder.path()), find_program("redis-server"));
        servers.start_redis(
            &program.context("redis-server is missing")?,
            port,
            None,
            &["--appendonly", "no"],
        )?;
        servers.wait_until_ready(port, |_| Ok(()))?;
        Ok(RedisCache { port, client: Client::connect(port, TIMEOUT)?, servers, _folder: folder })
    }

    /// Limited to the memory that these keys take.
    fn full(user: &mut CacheUser, keys: Range<usize>, policy: &str, depth: usize) -> Result<RedisCache> {
        let mut redis = RedisCache::start()?;
        user.write(&mut redis.client, keys, depth)?;
        let info = redis.client.must(&["INFO", "memory"])?;
        let used =
            info.lines().find_map(|line| line.strip_prefix("used_memory:")).context("no used_memory")?;
        redis.client.must(&["CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", used])?;
        Ok(redis)
    }
}

/// Returns the missed targets.
pub fn writes(program: &Path, options: &CacheOptions) -> Result<Vec<String>> {
    let (&CacheOptions { keys, depth, .. }, mut missed) = (options, Vec::new());
    for policy in &options.policies {
        let (mut cluster, mut user) =
            (NamespaceCluster::start(program, &["empty", "full"])?, CacheUser::new(0, options.value));
        cluster.limit("empty", 2 * WRITE_TURNS * keys * user.key_bytes(), policy)?;
        cluster.limit("full", keys * user.key_bytes(), policy)?;
        let (mut empty, mut full) =
            (cluster.connect(cluster.proposer(0)?, 0)?, cluster.connect(cluster.proposer(1)?, 1)?);
        user.write(&mut full, 0..keys, depth)?;
        let part = compare_writes(
            &format!("{policy}, Clockwise"),
            [&mut empty, &mut full],
            &cluster.pids(),
            options,
        )?;
        missed
            .extend((part < FULL_PART).then(|| format!("{policy}: a full cache has {part:.2} of the rate")));
        drop(cluster);
        let (mut empty, mut full) =
            (RedisCache::start()?, RedisCache::full(&mut user, 0..keys, policy, depth)?);
        let pids = [empty.servers.pids(), full.servers.pids()].concat();
        compare_writes(&format!("{policy}, Redis"), [&mut empty.client, &mut full.client], &pids, options)?;
    }
    Ok(missed)
}

/// Writes new keys to a cache with room and to a full one in turns. Returns the ratio of their rates.
fn compare_writes(
    name: &str,
    mut clients: [&mut Client; 2],
    pids: &[i32],
    options: &CacheOptions,
) -> Result<f64> {
    let (mut user, keys, mut seconds) = (CacheUser::new(0, options.value), options.keys, [(0.0, 0.0); 2]);
    for turn in 1..=WRITE_TURNS {
        for (client, (wall_s, cpu_s)) in clients.iter_mut().zip(&mut seconds) {
            let (before, began) = (usage(pids), Instant::now());
            user.write(client, turn * keys..(turn + 1) * keys, options.depth)?;
            *wall_s += began.elapsed().as_secs_f64();
            *cpu_s += usage(pids).since(&before).total_s();
        }
    }
    let (writes, part) = ((WRITE_TURNS * keys) as f64, seconds[0].0 / seconds[1].0);
    let [empty, full] = seconds.map(|(wall_s, cpu_s)| {
        format!("{:.0} op/s at {:.1} us of CPU", writes / wall_s, 1e6 * cpu_s / writes)
    });
    println!("{name}: {part:.2}; with room {empty}, full {full}");
    Ok(part)
}
