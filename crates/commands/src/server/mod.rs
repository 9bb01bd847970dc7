//! Commands about a server and the map of the cluster: `INFO`, `CONFIG`, `CLUSTER` and smaller ones.
//!
//! `CONFIG SET` changes the run-time settings of the whole cluster. The subcommands of `CLUSTER` that
//! change a cluster are deliberately missing (`MEET`, `FORGET`, `ADDSLOTS`, `FAILOVER`, …). There are no snapshots, so
//! `LASTSAVE` answers like a Redis that has saved nothing since its start.

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod diagnostics;
pub(crate) mod pubsub;
pub(crate) mod scripts;
pub(crate) mod sentinel;

use crate::{
    ClusterCommand, Command, ConfigCommand, ServerCommand,
    args::{LimitedArgs, Params, bytes_from, integer_at, is},
    command::{constant, row::*, wrong_arity},
    reply::{empty_array, verbatim},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_wire::{error::WireError, resp::Args};

pub(crate) static INFO: CommandSpec = command("info", Group::Server, &[Loading, Stale])
    .args(-1, "[section [section ...]]")
    .docs("1.0.0", "Answers facts and figures about the server")
    .categories(&[Category::Dangerous])
    .tips(&[Nondeterministic, AllShards, SpecialResponse])
    .metric(Metric::Info)
    .barrier()
    .parse(parse_info);

fn parse_info(args: &Args) -> Result<Command, WireError> {
    let sections = args.iter().skip(1).map(|section| Bytes::from(section.to_ascii_lowercase())).collect();
    Ok(Command::Server(ServerCommand::Info { sections }))
}

pub(crate) static CONFIG: CommandSpec =
    container("config", Group::Server).docs("2.0.0", "Settings of the server").subcommands(&[
        subcommand("config|get", Group::Server, ADMIN)
            .args(-3, "pattern [pattern ...]")
            .docs("2.0.0", "Answers names and values of the settings that match a pattern")
            .complexity("O(N) for N patterns")
            .metric(Metric::Info)
            .parse(|args| Ok(ConfigCommand::Get(bytes_from(args, 2)).into())),
        subcommand("config|resetstat", Group::Server, ADMIN)
            .docs("2.0.0", "Lets the counters of INFO begin at 0 again")
            .parse(|_| Ok(Command::Server(ServerCommand::ResetStatistics))),
        subcommand("config|rewrite", Group::Server, ADMIN)
            .docs("2.8.0", "Does nothing, because the cluster stores what CONFIG SET changes")
            .tips(&[AllNodes, AllSucceeded])
            .parse(|_| constant(crate::reply::ok())),
        subcommand("config|set", Group::Server, ADMIN)
            .args(-4, "parameter value [parameter value ...]")
            .docs("2.0.0", "Changes run-time settings for the whole cluster")
            .complexity("O(N) for N settings")
            .tips(&[AllNodes, AllSucceeded])
            .barrier()
            .parse(|args| Ok(ConfigCommand::Set(pairs(args, "config|set")?).into())),
    ]);

pub(crate) static CW_CONFIG: CommandSpec = command("cw.config", Group::Server, ADMIN)
    .args(-2, "")
    .docs("0.1.0", "Shows and changes the run-time settings of the cluster")
    .complexity("Depends on subcommand.")
    .subcommands(&[
        subcommand("cw.config|set", Group::Server, ADMIN)
            .args(-4, "name value [name value ...] [TEMPORARY]")
            .docs("0.1.0", "Stores values for the whole cluster, all or none")
            .complexity("O(N) for N settings")
            .barrier()
            .parse(|args| {
                Ok(match before_temporary(args).filter(|args| args.len().is_multiple_of(2)) {
                    Some(args) => ConfigCommand::SetTemporary(pairs(&args, "cw.config|set")?).into(),
                    None => ConfigCommand::Store(pairs(args, "cw.config|set")?).into(),
                })
            }),
        subcommand("cw.config|show", Group::Server, ADMIN)
            .docs("0.1.0", "Answers the values that hold at this server and their sources, as JSON")
            .parse(|_| Ok(ConfigCommand::Show.into())),
        subcommand("cw.config|unset", Group::Server, ADMIN)
            .args(-3, "name [name ...] [TEMPORARY]")
            .docs("0.1.0", "Removes the cluster's values, so that the defaults hold")
            .complexity("O(N) for N settings")
            .barrier()
            .parse(|args| {
                Ok(match before_temporary(args) {
                    Some(args) => ConfigCommand::UnsetTemporary(bytes_from(&args, 2)).into(),
                    None => ConfigCommand::Unset(bytes_from(args, 2)).into(),
                })
            }),
    ]);

/// The other words of a subcommand that has arguments and then `TEMPORARY`.
fn before_temporary(args: &Args) -> Option<Args> {
    let words = Vec::from_iter(args.iter());
    let (last, others) = words.split_last()?;
    (others.len() > 2 && last.eq_ignore_ascii_case(b"temporary")).then(|| Args::from_slices(others))
}

/// The names and values after the subcommand.
fn pairs(args: &Args, command: &'static str) -> Result<Vec<(Bytes, Bytes)>, WireError> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(command));
    }
    let pair = |at| Some((args.bytes(at)?, args.bytes(at + 1)?));
    Ok((2..args.len()).step_by(2).filter_map(pair).collect())
}

pub(crate) static CLUSTER: CommandSpec =
    container("cluster", Group::Cluster).docs("3.0.0", "The map of slots and servers").subcommands(&[
        subcommand("cluster|countkeysinslot", Group::Cluster, &[Stale])
            .args(3, "slot")
            .docs("3.0.0", "Answers the number of keys in a slot")
            .metric(Metric::Cluster)
            .barrier()
            .parse(parse_countkeysinslot),
        subcommand("cluster|info", Group::Cluster, &[Stale])
            .docs("3.0.0", "Answers the state of the cluster")
            .tips(&[Nondeterministic])
            .metric(Metric::Cluster)
            .parse(|_| Ok(ClusterCommand::Info.into())),
        subcommand("cluster|keyslot", Group::Cluster, &[Stale])
            .args(3, "key")
            .docs("3.0.0", "Answers the slot of a key")
            .complexity("O(N) for N bytes")
            .metric(Metric::Cluster)
            .parse(|args| Ok(ClusterCommand::KeySlot(Slot::of_client(&args.key(2)?)).into())),
        subcommand("cluster|myid", Group::Cluster, &[Stale])
            .docs("3.0.0", "Answers the server's node id")
            .metric(Metric::Cluster)
            .parse(|_| Ok(ClusterCommand::MyId.into())),
        subcommand("cluster|nodes", Group::Cluster, &[Stale])
            .docs("3.0.0", "Answers the servers with their slots, as lines of text")
            .complexity("O(N) for N rows of the map")
            .tips(&[Nondeterministic])
            .metric(Metric::Cluster)
            .parse(|_| Ok(ClusterCommand::Nodes.into())),
        subcommand("cluster|shards", Group::Cluster, &[Stale])
            .docs("7.0.0", "Answers groups of servers with their slots")
            .complexity("O(N) for N rows of the map")
            .tips(&[Nondeterministic])
            .metric(Metric::Cluster)
            .parse(|_| Ok(ClusterCommand::Shards.into())),
        subcommand("cluster|slots", Group::Cluster, &[Stale])
            .docs("3.0.0", "Answers ranges of slots with their servers")
            .complexity("O(N) for N rows of the map")
            .tips(&[Nondeterministic])
            .metric(Metric::Cluster)
            .parse(|_| Ok(ClusterCommand::Slots.into())),
    ]);

fn parse_countkeysinslot(args: &Args) -> Result<Command, WireError> {
    let number = integer_at(args, 2)?;
    let slot = u16::try_from(number).ok().and_then(Slot::new).ok_or(WireError::answer("ERR Invalid slot"))?;
    Ok(ClusterCommand::CountKeysInSlot(slot).into())
}

pub(crate) static TIME: CommandSpec = command("time", Group::Server, &[Loading, Stale, Fast])
    .docs("2.6.0", "Answers the server's clock: seconds since 1970, and the microseconds of this second")
    .tips(&[Nondeterministic])
    .parse(|_| Ok(Command::Server(ServerCommand::Time)));

pub(crate) static LASTSAVE: CommandSpec = command("lastsave", Group::Server, &[Loading, Stale, Fast])
    .docs("1.0.0", "Answers when the server started: there are no snapshots")
    .categories(&[Category::Admin, Category::Dangerous])
    .tips(&[Nondeterministic])
    .parse(|_| Ok(Command::Server(ServerCommand::LastSave)));

pub(crate) static ROLE: CommandSpec = command("role", Group::Server, &[NoScript, Loading, Stale, Fast])
    .docs("2.8.12", "Answers master, unless Sentinels list this server as a replica")
    .categories(&[Category::Admin, Category::Dangerous])
    .parse(|_| Ok(Command::Server(ServerCommand::Role)));

pub(crate) static LOLWUT: CommandSpec = command("lolwut", Group::Server, &[ReadOnly, Fast])
    .args(-1, "[VERSION version]")
    .docs("5.0.0", "Answers the version of the server")
    .parse(parse_lolwut);

fn parse_lolwut(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    if params.next().is_some_and(|word| is(word, "version")) && args.len() > 2 {
        params.integer()?;
    }
    constant(verbatim(concat!("Clockwise ver. ", env!("CARGO_PKG_VERSION"), "\n")))
}

pub(crate) static MODULE: CommandSpec = container("module", Group::Server)
    .docs("4.0.0", "Modules of the server; there are none")
    .subcommands(&[subcommand("module|list", Group::Server, &[Admin, NoScript])
        .docs("4.0.0", "Answers the loaded modules: none")
        .tips(&[Unordered])
        .parse(|_| constant(empty_array()))]);
