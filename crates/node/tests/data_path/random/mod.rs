//! Random commands against a real Redis: the replies must be the same.
//!
//! | file | task |
//! |---|---|
//! | `generate` | which commands are made, and in which order |
//! | `arguments` | their arguments |
//! | `collections` | commands on hashes, lists and sets, and arguments for all collections |
//! | `sorted_sets` | commands on sorted sets, and on several sets |
//! | `streams` | commands on streams |
//! | `pops` | pops that try several keys or wait |
//! | `large` | commands on collections that are stored in pages |
//! | `geo_and_hyperloglog` | commands on positions and on HyperLogLogs |
//! | `compare`, `compare_collections` | which replies count as the same |
//! | `pair` | both servers, and the search for a short sequence that shows a difference |
//!
//! The run lasts until `CLOCKWISE_REDIS_COMMANDS` replies are compared and `CLOCKWISE_REDIS_SECONDS` have passed.
//! `CLOCKWISE_REDIS_SEED` begins with another seed, and `CLOCKWISE_REDIS_FOCUS` runs only the seeds of one [`Family`].

mod arguments;
mod collections;
mod compare;
mod compare_collections;
mod generate;
mod geo_and_hyperloglog;
mod large;
mod pair;
mod pops;
mod sorted_sets;
mod streams;

use crate::harness::{Client, Cluster, RedisServer, setting};
use clockwise_commands::all_specs;
use collections::Family;
use generate::{TABLES, sequence};
use geo_and_hyperloglog::{HYPERLOGLOGS, POSITIONS, sequence_of};
use pair::Pair;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// How many commands each seed gives.
const LENGTH: usize = 100;
/// How many replies are compared in every run of the tests.
const USUAL: u64 = 20_000;
/// How many sequences on large collections every run of the tests compares.
const LARGE_SEEDS: u64 = 80;
/// The types of these sequences, each with the command that scans it.
const LARGE_FAMILIES: [(Family, Option<&str>); 4] = [
    (Family::Hash, Some("hscan")),
    (Family::List, None),
    (Family::Set, Some("sscan")),
    (Family::SortedSet, Some("zscan")),
];
/// The run ends early after differences in so many commands.
const DIFFERENCES: usize = 12;

/// Groups of commands that are not made, and why.
const GROUPS_LEFT_OUT: [(&str, &str); 4] = [
    ("pubsub", "they need several connections, and `pubsub::against_redis` compares them"),
    ("connection", "they are about the connection, and `same_as_redis.txt` has them"),
    (
        "server",
        "they are about the server, and `same_as_redis.txt` has those whose replies do not depend on it",
    ),
    ("cluster", "the Redis beside this one has no cluster"),
];
/// Single commands that are not made, and why.
const LEFT_OUT: [(&str, &str); 10] = [
    ("pfselftest", "takes seconds in Redis"),
    ("waitaof", "depends on the number of replicas"),
    ("wait", "depends on the number of replicas"),
    ("function", "has only subcommands"),
    ("function|flush", "there are no functions; `same_as_redis.txt` has it"),
    ("function|list", "there are no functions; `same_as_redis.txt` has it"),
    ("script|debug", "there is no debugger"),
    ("script|kill", "no script runs for long; `same_as_redis.txt` has it"),
    ("object", "has only subcommands"),
    ("script", "has only subcommands"),
];

fn made_names() -> impl Iterator<Item = &'static str> {
    TABLES.iter().flat_map(|(_, rows)| *rows).map(|(name, ..)| *name)
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_commands_are_answered_as_by_redis() {
    let Some(redis) = RedisServer::start("random_commands_are_answered_as_by_redis") else { return };
    let cluster = Cluster::periodic(&[2]);
    let mut pair = Pair::connect(cluster.servers[0].settings.listen.plain, redis.address);
    let commands = setting("CLOCKWISE_REDIS_COMMANDS", USUAL);
    let first = setting("CLOCKWISE_REDIS_SEED", 1);
    let mut differences = BTreeMap::new();
    let mut answered = BTreeSet::new();
    let (seconds, started) = (setting("CLOCKWISE_REDIS_SECONDS", 0), Instant::now());
    let only = std::env::var("CLOCKWISE_REDIS_FOCUS").ok().map(|name| {
        let family = Family::ALL.into_iter().find(|family| format!("{family:?}").eq_ignore_ascii_case(&name));
        family.unwrap_or_else(|| panic!("CLOCKWISE_REDIS_FOCUS is none of {:?}", Family::ALL))
    });
    for seed in first.. {
        let focus = Family::ALL[seed as usize / 2 % Family::ALL.len()];
        if pair.compared >= commands && started.elapsed().as_secs() >= seconds {
            println!(
                "{} replies compared in {:.0?}, seeds {first} to {}",
                pair.compared,
                started.elapsed(),
                seed - 1
            );
            break;
        } else if only.is_some_and(|only| only != focus) {
            continue;
        }
        let commands = sequence(seed, focus, LENGTH);
        let protocol = if seed % 2 == 0 { "2" } else { "3" };
        if let Some(difference) = pair.run(protocol, &commands, &mut answered)
            && !differences.contains_key(&difference.name)
        {
            let shown = pair.shorten(protocol, commands, difference.clone());
            differences.insert(difference.name, format!("seed {seed}, RESP{protocol}:\n{shown}"));
        }
        if differences.len() >= DIFFERENCES {
            break;
        }
    }
    let shown: Vec<String> = differences.into_values().collect();
    assert!(shown.is_empty(), "{}", shown.join("\n"));
    // A command that only ever gets errors is not tested.
    let unanswered: Vec<&str> = made_names().filter(|name| !answered.contains(*name)).collect();
    assert!(commands < USUAL || only.is_some() || unanswered.is_empty(), "only errors from {unanswered:?}");
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_commands_on_streams_are_answered_as_by_redis() {
    let Some(redis) = RedisServer::start("random_commands_on_streams_are_answered_as_by_redis") else {
        return;
    };
    let cluster = crate::streams::start(&[2]);
    let addresses = [cluster.servers[0].settings.listen.plain, redis.address];
    let (mut pair, mut clients) = (Pair::connect(addresses[0], addresses[1]), addresses.map(Client::connect));
    let (first, mut answered, mut differences) =
        (setting("CLOCKWISE_REDIS_SEED", 1), BTreeSet::new(), BTreeMap::new());
    for seed in first..first + setting("CLOCKWISE_REDIS_LARGE_SEEDS", LARGE_SEEDS) {
        let commands = streams::stream_sequence(seed, 3 * LENGTH);
        let protocol = if seed % 2 == 0 { "2" } else { "3" };
        let Some(difference) = pair.run(protocol, &commands, &mut answered) else {
            streams::exchange_dumps(&mut clients);
            continue;
        };
        differences.entry(difference.name.clone()).or_insert_with(|| {
            format!("seed {seed}, RESP{protocol}:\n{}\n", pair.shorten(protocol, commands, difference))
        });
    }
    println!("{} replies compared", pair.compared);
    assert!(differences.is_empty(), "{}", String::from_iter(differences.into_values()));
    streams::STREAMS
        .iter()
        .for_each(|(name, ..)| assert!(answered.contains(*name), "only errors from {name}"));
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_commands_on_large_collections_are_answered_as_by_redis() {
    let test = "random_commands_on_large_collections_are_answered_as_by_redis";
    let Some(redis) = RedisServer::start(test) else { return };
    let cluster = Cluster::periodic(&[2]);
    let mut pair = Pair::connect(cluster.servers[0].settings.listen.plain, redis.address);
    let first = setting("CLOCKWISE_REDIS_SEED", 1);
    let mut differences = BTreeMap::new();
    for seed in first..first + setting("CLOCKWISE_REDIS_LARGE_SEEDS", LARGE_SEEDS) {
        let (family, scan) = LARGE_FAMILIES[seed as usize / 2 % LARGE_FAMILIES.len()];
        let commands = large::large_sequence(seed, family, LENGTH);
        let protocol = if seed % 2 == 0 { "2" } else { "3" };
        if let Some(difference) = pair.run(protocol, &commands, &mut BTreeSet::new()) {
            // The search for a shorter sequence may take minutes.
            println!("seed {seed}: {difference}");
            differences.entry(difference.name.clone()).or_insert_with(|| {
                format!("seed {seed}, RESP{protocol}:\n{}", pair.shorten(protocol, commands, difference))
            });
        } else if let Some(scan) = scan {
            for (key, count) in large::keys().iter().zip([7, 100, 10_000]) {
                if !pair.scans_agree(scan, key, count) {
                    differences
                        .insert(scan.to_owned(), format!("seed {seed}: {scan} {key} finds other items"));
                }
            }
        }
        if differences.len() >= DIFFERENCES / 4 {
            break;
        }
    }
    println!("{} replies compared", pair.compared);
    let shown: Vec<String> = differences.into_values().collect();
    assert!(shown.is_empty(), "{}", shown.join("\n"));
}

#[test]
#[ignore = "long: needs redis-server"]
fn random_geo_and_hyperloglog_commands_are_answered_as_by_redis() {
    let test = "random_geo_and_hyperloglog_commands_are_answered_as_by_redis";
    let Some(redis) = RedisServer::start(test) else { return };
    let cluster = Cluster::periodic(&[2]);
    let mut pair = Pair::connect(cluster.servers[0].settings.listen.plain, redis.address);
    let (first, mut answered) = (setting("CLOCKWISE_REDIS_SEED", 1), BTreeSet::new());
    for seed in first..first + setting("CLOCKWISE_REDIS_LARGE_SEEDS", LARGE_SEEDS) {
        let commands = sequence_of(if seed % 8 < 2 { HYPERLOGLOGS } else { POSITIONS }, seed, LENGTH);
        let protocol = if seed % 2 == 0 { "2" } else { "3" };
        if let Some(difference) = pair.run(protocol, &commands, &mut answered) {
            panic!("seed {seed}, RESP{protocol}:\n{}", pair.shorten(protocol, commands, difference));
        }
    }
    println!("{} replies compared", pair.compared);
    HYPERLOGLOGS
        .iter()
        .chain(POSITIONS)
        .for_each(|(name, ..)| assert!(answered.contains(*name), "only errors from {name}"));
}

#[test]
fn every_command_is_compared_with_redis_or_has_a_reason() {
    let is_made = |name: &str| {
        made_names().chain(HYPERLOGLOGS.iter().chain(POSITIONS).map(|row| row.0)).any(|made| made == name)
    };
    for row in all_specs() {
        let is_left_out = LEFT_OUT.iter().any(|(name, _)| *name == row.name)
            || GROUPS_LEFT_OUT.iter().any(|(group, _)| *group == row.group.name())
            || row.name.starts_with("cw.")
|| streams::STREAMS.iter().any(|(name, ..)| *name == row.name || name.split('|').next() == Some(row.name))
            // The Redis beside this one has version 7.
            || row.since.split('.').next().is_some_and(|major| major.parse::<u32>().unwrap() > 7);
        assert!(is_made(row.name) || is_left_out, "{} is neither made nor left out", row.name);
    }
    let known =
        |name: &str| clockwise_commands::find(name.split('|').next().unwrap_or(name).as_bytes()).is_some();
    assert!(made_names().all(known) && LEFT_OUT.iter().all(|(name, _)| known(name)));
}
