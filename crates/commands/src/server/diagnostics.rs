//! `SLOWLOG`, `MEMORY`, `LATENCY` and `DEBUG`.
//!
//! As in Redis with default settings, `LATENCY` records no events, and `DEBUG` is refused. Command latencies are in
//! `INFO commandstats`, `SLOWLOG` and the metrics.

use crate::{
    Command, Draft, ServerCommand, SlowLogCommand,
    args::{Params, answer, is, not_an_integer, syntax},
    collection::Root,
    command::{constant, row::*, wrong_arity},
    reply::{bulk, empty_array, integer, ok, verbatim},
};
use alloc::{format, vec::Vec};
use clockwise_wire::{
    decimal,
    error::{WireError, echo},
    resp::{Args, Reply},
};

/// How many commands `SLOWLOG GET` returns without a number.
const DEFAULT_COUNT: usize = 10;

pub(crate) static SLOWLOG: CommandSpec =
    container("slowlog", Group::Server).docs("2.2.12", "The last slow commands").subcommands(&[
        subcommand("slowlog|get", Group::Server, &[Admin, Loading, Stale])
            .args(-2, "[count]")
            .docs("2.2.12", "Answers slow commands, the latest first")
            .complexity("O(N) for N commands")
            .tips(&[AllNodes, Nondeterministic])
            .parse(parse_slowlog_get),
        subcommand("slowlog|len", Group::Server, &[Admin, Loading, Stale])
            .docs("2.2.12", "Answers how many slow commands are remembered")
            .tips(&[AllNodes, AggSum, Nondeterministic])
            .parse(|_| Ok(SlowLogCommand::Length.into())),
        subcommand("slowlog|reset", Group::Server, &[Admin, Loading, Stale])
            .docs("2.2.12", "Forgets all slow commands")
            .tips(&[AllNodes, AllSucceeded])
            .parse(|_| Ok(SlowLogCommand::Reset.into())),
    ]);

fn parse_slowlog_get(args: &Args) -> Result<Command, WireError> {
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(wrong_arity("slowlog|get")),
        None => DEFAULT_COUNT,
        Some(count) => match decimal::parse_i64(count).ok_or_else(not_an_integer) {
            Ok(-1) => usize::MAX,
            Ok(count @ 0..) => count as usize,
            _ => return Err(WireError::answer("ERR count should be greater than or equal to -1")),
        },
    };
    Ok(SlowLogCommand::Get(count).into())
}

pub(crate) static MEMORY: CommandSpec = container("memory", Group::Server)
    .docs("4.0.0", "Memory of the server and of keys")
    .subcommands(&[
        subcommand("memory|doctor", Group::Server, &[])
            .docs("4.0.0", "Says where to look")
            .tips(&[Nondeterministic, AllShards, SpecialResponse])
            .parse(|_| {
                let text = "Data may be larger than memory: the setting `memory` limits caches and memtables, and \
                            `client-memory` what clients hold. MEMORY STATS has what is used.\n";
                constant(verbatim(text))
            }),
        subcommand("memory|malloc-stats", Group::Server, &[])
            .docs("4.0.0", "Answers that the allocator has no statistics")
            .tips(&[Nondeterministic, AllShards, SpecialResponse])
            .parse(|_| constant(bulk("Stats not supported for the current allocator"))),
        subcommand("memory|purge", Group::Server, &[])
            .docs("4.0.0", "Has no effect: free memory is returned to the system all the time")
            .tips(&[AllShards, AllSucceeded])
            .parse(|_| constant(ok())),
        subcommand("memory|stats", Group::Server, &[])
            .docs("4.0.0", "Answers what the memory of the server is used for")
            .tips(&[Nondeterministic, AllShards, SpecialResponse])
            .parse(|_| Ok(Command::Server(ServerCommand::MemoryStats))),
        readonly("memory|usage", Group::Server, &[], Metric::Memory)
            .args(-3, "key [SAMPLES count]")
            .docs("4.0.0", "Answers about how many bytes one copy of a key takes")
            .key_range(2, 2, 1)
            .key_flags(&[Ro])
            .read(memory_usage),
    ]);

/// About what a key costs beside its name and value: the version with its dot, context and time, and its place in the
/// storage engine.
const OVERHEAD_BYTES: usize = 64;

fn memory_usage(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        // The size of every value is known without samples.
        if !is(word, "samples") || params.integer()? < 0 {
            return Err(syntax());
        }
    }
    let key_bytes = args.get(2).map_or(0, <[u8]>::len);
    let Some(entry) = draft.entry() else { return Ok(Reply::Null) };
    let value_bytes =
        Root::of(entry).map_or(entry.bytes.len(), |root| root.stored_bytes() + root.pages() * OVERHEAD_BYTES);
    Ok(integer(OVERHEAD_BYTES + key_bytes + value_bytes))
}

pub(crate) static LATENCY: CommandSpec = container("latency", Group::Server)
    .docs("2.8.13", "Slow events; they are not recorded")
    .subcommands(&[
        subcommand("latency|doctor", Group::Server, ADMIN)
            .docs("2.8.13", "Says where the times of commands are")
            .tips(&[Nondeterministic, AllNodes, SpecialResponse])
            .parse(|_| {
                let text = "There is no monitor for single events. INFO commandstats has the time of each command, SLOWLOG GET \
                            the slow ones, and clockwise status what the server waits for.\n";
                constant(verbatim(text))
            }),
        subcommand("latency|graph", Group::Server, ADMIN)
            .args(3, "event")
            .docs("2.8.13", "Answers an error: no event is recorded")
            .tips(&[Nondeterministic, AllNodes, SpecialResponse])
            .parse(|args| {
                let event = echo(args.get(2).unwrap_or_default());
                Err(answer(format!("ERR No samples available for event '{event}'")))
            }),
        subcommand("latency|histogram", Group::Server, ADMIN)
            .args(-2, "[command [command ...]]")
            .docs("7.0.0", "Answers nothing: there are no distributions for single commands")
            .tips(&[Nondeterministic, AllNodes, SpecialResponse])
            .parse(|_| constant(Reply::Map(Vec::new()))),
        subcommand("latency|history", Group::Server, ADMIN)
            .args(3, "event")
            .docs("2.8.13", "Answers nothing: no event is recorded")
            .tips(&[Nondeterministic, AllNodes, SpecialResponse])
            .parse(|_| constant(empty_array())),
        subcommand("latency|latest", Group::Server, ADMIN)
            .docs("2.8.13", "Answers nothing: no event is recorded")
            .tips(&[Nondeterministic, AllNodes, SpecialResponse])
            .parse(|_| constant(empty_array())),
        subcommand("latency|reset", Group::Server, ADMIN)
            .args(-2, "[event [event ...]]")
            .docs("2.8.13", "Answers 0: there is no event to forget")
            .tips(&[AllNodes, AllSucceeded])
            .parse(|_| constant(Reply::Integer(0))),
    ]);

pub(crate) static DEBUG: CommandSpec = command("debug", Group::Server, ADMIN)
    .args(-2, "subcommand [argument [argument ...]]")
    .docs("1.0.0", "Refused, as by a Redis with its default settings")
    .parse(|_| Err(WireError::answer("ERR DEBUG command not allowed.")));
