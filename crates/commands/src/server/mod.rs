//! Commands about a server and the map of the cluster: `INFO`, `CONFIG`, `CLUSTER` and smaller ones.
//!
//! Most settings are only read when the server starts, so `CONFIG SET` refuses them. The subcommands of `CLUSTER` that
//! change a cluster are deliberately missing (`MEET`, `FORGET`, `ADDSLOTS`, `FAILOVER`, …). There are no snapshots, so
//! `LASTSAVE` answers like a Redis that has saved nothing since its start.

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod diagnostics;
pub(crate) mod scripts;

use crate::{
    ClusterCommand, Command, CommandSpec, Metric, ServerCommand,
    args::{LimitedArgs, Params, is, not_an_integer},
    command::{Handler::Parse, constant},
    reply::{bulk, empty_array, verbatim},
};
use alloc::vec;
use bytes::Bytes;
use clockwise_core::slot::Slot;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static INFO: CommandSpec = CommandSpec {
    name: "info",
    metric: Metric::Info,
    barrier: true,
    arity: -1,
    flags: &["loading", "stale"],
    categories: &["@slow", "@dangerous"],
    tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    summary: "Answers facts and figures about the server",
    syntax: "[section [section ...]]",
    group: "server",
    handler: Parse(parse_info),
    ..CommandSpec::BASE
};

fn parse_info(args: &Args) -> Result<Command, WireError> {
    let sections = args.iter().skip(1).map(|section| Bytes::from(section.to_ascii_lowercase())).collect();
    Ok(Command::Server(ServerCommand::Info { sections }))
}

pub(crate) static CONFIG: CommandSpec = CommandSpec {
    name: "config",
    summary: "Settings of the server",
    group: "server",
    since: "2.0.0",
    subcommands: &[&CONFIG_GET, &CONFIG_RESETSTAT, &CONFIG_SET],
    ..CommandSpec::PARENT
};

const CONFIG_BASE: CommandSpec = CommandSpec { since: "2.0.0", ..CommandSpec::ADMIN };

static CONFIG_GET: CommandSpec = CommandSpec {
    name: "config|get",
    metric: Metric::Info,
    arity: -3,
    summary: "Answers names and values of the settings that match a pattern",
    syntax: "pattern [pattern ...]",
    complexity: "O(N) for N patterns",
    handler: Parse(parse_config_get),
    ..CONFIG_BASE
};

static CONFIG_RESETSTAT: CommandSpec = CommandSpec {
    name: "config|resetstat",
    arity: 2,
    summary: "Lets the counters of INFO begin at 0 again",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::ResetStatistics))),
    ..CONFIG_BASE
};

static CONFIG_SET: CommandSpec = CommandSpec {
    name: "config|set",
    arity: -4,
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Changes settings that can change while the server runs, until it stops",
    syntax: "parameter value [parameter value ...]",
    complexity: "O(N) for N settings",
    handler: Parse(parse_config_set),
    ..CONFIG_BASE
};

fn parse_config_get(args: &Args) -> Result<Command, WireError> {
    Ok(Command::Server(ServerCommand::ConfigGet {
        patterns: (2..args.len()).filter_map(|index| args.bytes(index)).collect(),
    }))
}

fn parse_config_set(args: &Args) -> Result<Command, WireError> {
    if !args.len().is_multiple_of(2) {
        return Err(CONFIG_SET.wrong_arity());
    }
    let pair = |at| Some((args.bytes(at)?, args.bytes(at + 1)?));
    Ok(Command::Server(ServerCommand::ConfigSet {
        pairs: (2..args.len()).step_by(2).filter_map(pair).collect(),
    }))
}

const CLUSTER_BASE: CommandSpec = CommandSpec {
    arity: 2,
    flags: &["stale"],
    categories: &["@slow"],
    group: "cluster",
    since: "3.0.0",
    ..CommandSpec::BASE
};

const CLUSTER_MAP: CommandSpec = CommandSpec {
    tips: &["nondeterministic_output"],
    complexity: "O(N) for N rows of the map",
    ..CLUSTER_BASE
};

pub(crate) static CLUSTER: CommandSpec = CommandSpec {
    name: "cluster",
    arity: -2,
    flags: &[],
    summary: "The map of slots and servers",
    complexity: "Depends on subcommand.",
    subcommands: &[
        &CLUSTER_COUNTKEYSINSLOT,
        &CLUSTER_INFO,
        &CLUSTER_KEYSLOT,
        &CLUSTER_MYID,
        &CLUSTER_NODES,
        &CLUSTER_SHARDS,
        &CLUSTER_SLOTS,
    ],
    ..CLUSTER_BASE
};

static CLUSTER_COUNTKEYSINSLOT: CommandSpec = CommandSpec {
    name: "cluster|countkeysinslot",
    metric: Metric::Cluster,
    barrier: true,
    arity: 3,
    summary: "Answers the number of keys in a slot",
    syntax: "slot",
    handler: Parse(parse_countkeysinslot),
    ..CLUSTER_BASE
};

static CLUSTER_INFO: CommandSpec = CommandSpec {
    name: "cluster|info",
    metric: Metric::Cluster,
    tips: &["nondeterministic_output"],
    summary: "Answers the state of the cluster",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::Info)))),
    ..CLUSTER_BASE
};

static CLUSTER_KEYSLOT: CommandSpec = CommandSpec {
    name: "cluster|keyslot",
    metric: Metric::Cluster,
    arity: 3,
    summary: "Answers the slot of a key",
    syntax: "key",
    complexity: "O(N) for N bytes",
    handler: Parse(parse_keyslot),
    ..CLUSTER_BASE
};

static CLUSTER_MYID: CommandSpec = CommandSpec {
    name: "cluster|myid",
    metric: Metric::Cluster,
    summary: "Answers the server's node id",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::MyId)))),
    ..CLUSTER_BASE
};

static CLUSTER_NODES: CommandSpec = CommandSpec {
    name: "cluster|nodes",
    metric: Metric::Cluster,
    summary: "Answers the servers with their slots, as lines of text",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::Nodes)))),
    ..CLUSTER_MAP
};

static CLUSTER_SHARDS: CommandSpec = CommandSpec {
    name: "cluster|shards",
    metric: Metric::Cluster,
    summary: "Answers groups of servers with their slots",
    since: "7.0.0",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::Shards)))),
    ..CLUSTER_MAP
};

static CLUSTER_SLOTS: CommandSpec = CommandSpec {
    name: "cluster|slots",
    metric: Metric::Cluster,
    summary: "Answers ranges of slots with their servers",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::Slots)))),
    ..CLUSTER_MAP
};

fn parse_keyslot(args: &Args) -> Result<Command, WireError> {
    Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::KeySlot(Slot::of(&args.key(2)?)))))
}

fn parse_countkeysinslot(args: &Args) -> Result<Command, WireError> {
    let number = decimal::parse_i64(args.get(2).unwrap_or_default()).ok_or_else(not_an_integer)?;
    let slot = u16::try_from(number).ok().and_then(Slot::new).ok_or(WireError::answer("ERR Invalid slot"))?;
    Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::CountKeysInSlot(slot))))
}

pub(crate) static TIME: CommandSpec = CommandSpec {
    name: "time",
    flags: &["loading", "stale", "fast"],
    categories: &["@fast"],
    tips: &["nondeterministic_output"],
    summary: "Answers the server's clock: seconds since 1970, and the microseconds of this second",
    group: "server",
    since: "2.6.0",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::Time))),
    ..CommandSpec::BASE
};

pub(crate) static LASTSAVE: CommandSpec = CommandSpec {
    name: "lastsave",
    flags: &["loading", "stale", "fast"],
    categories: &["@admin", "@fast", "@dangerous"],
    tips: &["nondeterministic_output"],
    summary: "Answers when the server started: there are no snapshots",
    group: "server",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::LastSave))),
    ..CommandSpec::BASE
};

pub(crate) static ROLE: CommandSpec = CommandSpec {
    name: "role",
    flags: &["noscript", "loading", "stale", "fast"],
    categories: &["@admin", "@fast", "@dangerous"],
    summary: "Answers master, because all servers are equal",
    group: "server",
    since: "2.8.12",
    handler: Parse(|_| constant(Reply::Array(vec![bulk("master"), Reply::Integer(0), empty_array()]))),
    ..CommandSpec::BASE
};

pub(crate) static LOLWUT: CommandSpec = CommandSpec {
    name: "lolwut",
    arity: -1,
    flags: &["readonly", "fast"],
    categories: &["@read", "@fast"],
    summary: "Answers the version of the server",
    syntax: "[VERSION version]",
    group: "server",
    since: "5.0.0",
    handler: Parse(parse_lolwut),
    ..CommandSpec::BASE
};

fn parse_lolwut(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    if params.next().is_some_and(|word| is(word, "version")) && args.len() > 2 {
        params.integer()?;
    }
    constant(verbatim(concat!("Clockwise ver. ", env!("CARGO_PKG_VERSION"), "\n")))
}

pub(crate) static MODULE: CommandSpec = CommandSpec {
    name: "module",
    summary: "Modules of the server; there are none",
    group: "server",
    since: "4.0.0",
    subcommands: &[&MODULE_LIST],
    ..CommandSpec::PARENT
};

static MODULE_LIST: CommandSpec = CommandSpec {
    name: "module|list",
    arity: 2,
    flags: &["admin", "noscript"],
    categories: &["@admin", "@slow", "@dangerous"],
    tips: &["nondeterministic_output_order"],
    summary: "Answers the loaded modules: none",
    group: "server",
    since: "4.0.0",
    handler: Parse(|_| constant(empty_array())),
    ..CommandSpec::BASE
};
