//! `SLOWLOG`, `MEMORY`, `LATENCY` and `DEBUG`.
//!
//! As in a Redis with its default settings, no single events are recorded for `LATENCY`, and `DEBUG` is refused. How long
//! commands take is in `INFO commandstats`, `SLOWLOG` and the metrics.

use crate::{
    Command, CommandSpec, Draft, Metric, ServerCommand, SlowLogCommand,
    args::{Params, is, not_an_integer, syntax},
    command::{
        Handler::{Parse, Read},
        constant,
    },
    reply::{bulk, empty_array, integer, ok, verbatim},
};
use alloc::{format, vec::Vec};
use clockwise_wire::{
    decimal,
    error::{Text, WireError, echo},
    resp::{Args, Reply},
};

/// How many commands `SLOWLOG GET` returns without a number.
const DEFAULT_COUNT: usize = 10;

pub(crate) static SLOWLOG: CommandSpec = CommandSpec {
    name: "slowlog",
    summary: "The last slow commands",
    group: "server",
    since: "2.2.12",
    subcommands: &[&SLOWLOG_GET, &SLOWLOG_LEN, &SLOWLOG_RESET],
    ..CommandSpec::PARENT
};

const SLOWLOG_BASE: CommandSpec = CommandSpec {
    arity: 2,
    flags: &["admin", "loading", "stale"],
    categories: &["@admin", "@slow", "@dangerous"],
    group: "server",
    since: "2.2.12",
    ..CommandSpec::BASE
};

static SLOWLOG_GET: CommandSpec = CommandSpec {
    name: "slowlog|get",
    arity: -2,
    tips: &["request_policy:all_nodes", "nondeterministic_output"],
    summary: "Answers slow commands, the latest first",
    syntax: "[count]",
    complexity: "O(N) for N commands",
    handler: Parse(parse_slowlog_get),
    ..SLOWLOG_BASE
};

static SLOWLOG_LEN: CommandSpec = CommandSpec {
    name: "slowlog|len",
    tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
    summary: "Answers how many slow commands are remembered",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::SlowLog(SlowLogCommand::Length)))),
    ..SLOWLOG_BASE
};

static SLOWLOG_RESET: CommandSpec = CommandSpec {
    name: "slowlog|reset",
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Forgets all slow commands",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::SlowLog(SlowLogCommand::Reset)))),
    ..SLOWLOG_BASE
};

fn parse_slowlog_get(args: &Args) -> Result<Command, WireError> {
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(SLOWLOG_GET.wrong_arity()),
        None => DEFAULT_COUNT,
        Some(count) => match decimal::parse_i64(count).ok_or_else(not_an_integer) {
            Ok(-1) => usize::MAX,
            Ok(count @ 0..) => count as usize,
            _ => return Err(WireError::answer("ERR count should be greater than or equal to -1")),
        },
    };
    Ok(Command::Server(ServerCommand::SlowLog(SlowLogCommand::Get(count))))
}

pub(crate) static MEMORY: CommandSpec = CommandSpec {
    name: "memory",
    summary: "Memory of the server and of keys",
    group: "server",
    since: "4.0.0",
    subcommands: &[&MEMORY_DOCTOR, &MEMORY_MALLOC_STATS, &MEMORY_PURGE, &MEMORY_STATS, &MEMORY_USAGE],
    ..CommandSpec::PARENT
};

const MEMORY_BASE: CommandSpec = CommandSpec {
    arity: 2,
    categories: &["@slow"],
    tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    group: "server",
    since: "4.0.0",
    ..CommandSpec::BASE
};

static MEMORY_DOCTOR: CommandSpec = CommandSpec {
    name: "memory|doctor",
    summary: "Says where to look",
    handler: Parse(|_| {
        let text = "Data may be larger than memory: the setting `memory` limits caches and memtables, and \
                    `client-memory` what clients hold. MEMORY STATS has what is used.\n";
        constant(verbatim(text))
    }),
    ..MEMORY_BASE
};

static MEMORY_MALLOC_STATS: CommandSpec = CommandSpec {
    name: "memory|malloc-stats",
    summary: "Answers that the allocator has no statistics",
    handler: Parse(|_| constant(bulk("Stats not supported for the current allocator"))),
    ..MEMORY_BASE
};

static MEMORY_PURGE: CommandSpec = CommandSpec {
    name: "memory|purge",
    tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    summary: "Has no effect: free memory is returned to the system all the time",
    handler: Parse(|_| constant(ok())),
    ..MEMORY_BASE
};

static MEMORY_STATS: CommandSpec = CommandSpec {
    name: "memory|stats",
    summary: "Answers what the memory of the server is used for",
    handler: Parse(|_| Ok(Command::Server(ServerCommand::MemoryStats))),
    ..MEMORY_BASE
};

static MEMORY_USAGE: CommandSpec = CommandSpec {
    name: "memory|usage",
    metric: Metric::Memory,
    arity: -3,
    flags: &["readonly"],
    first: 2,
    last: 2,
    step: 1,
    categories: &["@read", "@slow"],
    tips: &[],
    key_flags: &["RO"],
    summary: "Answers about how many bytes one copy of a key takes",
    syntax: "key [SAMPLES count]",
    handler: Read(memory_usage),
    ..MEMORY_BASE
};

/// About what a key costs beside its name and value: the version with its dot, context and time, and its place in the
/// storage engine.
const OVERHEAD_BYTES: usize = 64;

fn memory_usage(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        // Strings have no nested values to sample.
        if !is(word, "samples") || params.integer()? < 0 {
            return Err(syntax());
        }
    }
    let key_bytes = args.get(2).map_or(0, <[u8]>::len);
    Ok(draft.value().map_or(Reply::Null, |value| integer(OVERHEAD_BYTES + key_bytes + value.len())))
}

pub(crate) static LATENCY: CommandSpec = CommandSpec {
    name: "latency",
    summary: "Slow events; they are not recorded",
    group: "server",
    since: "2.8.13",
    subcommands: &[
        &LATENCY_DOCTOR,
        &LATENCY_GRAPH,
        &LATENCY_HISTOGRAM,
        &LATENCY_HISTORY,
        &LATENCY_LATEST,
        &LATENCY_RESET,
    ],
    ..CommandSpec::PARENT
};

const LATENCY_BASE: CommandSpec = CommandSpec {
    arity: 2,
    tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    since: "2.8.13",
    ..CommandSpec::ADMIN
};

static LATENCY_DOCTOR: CommandSpec = CommandSpec {
    name: "latency|doctor",
    summary: "Says where the times of commands are",
    handler: Parse(|_| {
        let text = "There is no monitor for single events. INFO commandstats has the time of each command, SLOWLOG GET \
                    the slow ones, and clockwise status what the server waits for.\n";
        constant(verbatim(text))
    }),
    ..LATENCY_BASE
};

static LATENCY_GRAPH: CommandSpec = CommandSpec {
    name: "latency|graph",
    arity: 3,
    summary: "Answers an error: no event is recorded",
    syntax: "event",
    handler: Parse(|args| {
        let event = echo(args.get(2).unwrap_or_default());
        Err(WireError::Answer(Text::Owned(format!("ERR No samples available for event '{event}'"))))
    }),
    ..LATENCY_BASE
};

static LATENCY_HISTOGRAM: CommandSpec = CommandSpec {
    name: "latency|histogram",
    arity: -2,
    summary: "Answers nothing: there are no distributions for single commands",
    syntax: "[command [command ...]]",
    since: "7.0.0",
    handler: Parse(|_| constant(Reply::Map(Vec::new()))),
    ..LATENCY_BASE
};

static LATENCY_HISTORY: CommandSpec = CommandSpec {
    name: "latency|history",
    arity: 3,
    summary: "Answers nothing: no event is recorded",
    syntax: "event",
    handler: Parse(|_| constant(empty_array())),
    ..LATENCY_BASE
};

static LATENCY_LATEST: CommandSpec = CommandSpec {
    name: "latency|latest",
    summary: "Answers nothing: no event is recorded",
    handler: Parse(|_| constant(empty_array())),
    ..LATENCY_BASE
};

static LATENCY_RESET: CommandSpec = CommandSpec {
    name: "latency|reset",
    arity: -2,
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Answers 0: there is no event to forget",
    syntax: "[event [event ...]]",
    handler: Parse(|_| constant(Reply::Integer(0))),
    ..LATENCY_BASE
};

pub(crate) static DEBUG: CommandSpec = CommandSpec {
    name: "debug",
    arity: -2,
    summary: "Refused, as by a Redis with its default settings",
    syntax: "subcommand [argument [argument ...]]",
    handler: Parse(|_| Err(WireError::answer("ERR DEBUG command not allowed."))),
    ..CommandSpec::ADMIN
};
