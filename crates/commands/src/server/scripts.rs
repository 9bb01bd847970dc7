//! `EVAL`, its relatives, `SCRIPT` and `FUNCTION`. There are no functions. The crate `script` runs scripts.

use crate::{
    Command, CommandSpec, Eval, Keys, Metric, ScriptCommand, ServerCommand, Source,
    args::{LimitedArgs, Params, is},
    command::{Handler::Parse, constant},
    reply::{empty_array, ok},
};
use alloc::format;
use bytes::Bytes;
use clockwise_wire::{
    error::{Text, WireError, echo},
    resp::Args,
};

/// The answer to a digest that the server does not know.
pub const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

const DIGEST_DIGITS: usize = 40;

const EVAL_BASE: CommandSpec = CommandSpec {
    arity: -3,
    flags: &["noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"],
    counted_keys: Some(2),
    key_flags: &["RW", "access", "update"],
    categories: &["@slow", "@scripting"],
    group: "scripting",
    since: "2.6.0",
    complexity: "Depends on the script.",
    ..CommandSpec::BASE
};

const EVAL_RO_BASE: CommandSpec = CommandSpec {
    flags: &["readonly", "noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"],
    key_flags: &["RO", "access"],
    since: "7.0.0",
    ..EVAL_BASE
};

pub(crate) static EVAL: CommandSpec = CommandSpec {
    name: "eval",
    metric: Metric::Eval,
    summary: "Runs a Lua script on one key; all that it writes takes effect at once",
    syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
    handler: Parse(|args| parse_eval(args, Source::Text, false)),
    ..EVAL_BASE
};

pub(crate) static EVALSHA: CommandSpec = CommandSpec {
    name: "evalsha",
    metric: Metric::Eval,
    summary: "Runs a script that this server knows, by its SHA-1 digest",
    syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    handler: Parse(|args| parse_eval(args, Source::Digest, false)),
    ..EVAL_BASE
};

pub(crate) static EVAL_RO: CommandSpec = CommandSpec {
    name: "eval_ro",
    metric: Metric::Eval,
    summary: "Runs a Lua script that only reads",
    syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
    handler: Parse(|args| parse_eval(args, Source::Text, true)),
    ..EVAL_RO_BASE
};

pub(crate) static EVALSHA_RO: CommandSpec = CommandSpec {
    name: "evalsha_ro",
    metric: Metric::Eval,
    summary: "Runs a script that only reads, by its SHA-1 digest",
    syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    handler: Parse(|args| parse_eval(args, Source::Digest, true)),
    ..EVAL_RO_BASE
};

fn parse_eval(args: &Args, source: fn(Bytes) -> Source, reads_only: bool) -> Result<Command, WireError> {
    let mut params = Params::from(args, 1);
    let source = source(params.bytes()?);
    if matches!(&source, Source::Digest(digest) if digest.len() != DIGEST_DIGITS) {
        return Err(WireError::answer(NO_SCRIPT));
    }
    let count = params.integer()?;
    let rest = args.len() - 3;
    let count = match usize::try_from(count) {
        Err(_) => return Err(WireError::answer("ERR Number of keys can't be negative")),
        Ok(count) if count > rest => {
            return Err(WireError::answer("ERR Number of keys can't be greater than number of args"));
        }
        Ok(count) => count,
    };
    let keys = (3..3 + count).map(|index| args.key(index)).collect::<Result<Keys, _>>()?;
    // An argument is no value, so it may be longer than one.
    let args = (3 + count..args.len()).filter_map(|index| args.bytes(index)).collect();
    Ok(Command::Eval(Eval { source, keys, args, reads_only, once: None }))
}

pub(crate) static SCRIPT: CommandSpec = CommandSpec {
    name: "script",
    summary: "Lua scripts that this server knows",
    group: "scripting",
    since: "2.6.0",
    subcommands: &[&SCRIPT_DEBUG, &SCRIPT_EXISTS, &SCRIPT_FLUSH, &SCRIPT_KILL, &SCRIPT_LOAD],
    ..CommandSpec::PARENT
};

const SCRIPT_BASE: CommandSpec = CommandSpec {
    flags: &["noscript"],
    categories: &["@slow", "@scripting"],
    group: "scripting",
    since: "2.6.0",
    ..CommandSpec::BASE
};

static SCRIPT_DEBUG: CommandSpec = CommandSpec {
    name: "script|debug",
    arity: 3,
    summary: "Accepts NO; there is no debugger",
    syntax: "NO",
    since: "3.2.0",
    handler: Parse(|args| match args.get(2) {
        Some(word) if is(word, "no") => constant(ok()),
        _ => Err(WireError::answer("ERR there is no debugger for scripts: use SCRIPT DEBUG NO")),
    }),
    ..SCRIPT_BASE
};

static SCRIPT_EXISTS: CommandSpec = CommandSpec {
    name: "script|exists",
    metric: Metric::Script,
    arity: -3,
    tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
    summary: "Answers which scripts this server knows",
    syntax: "sha1 [sha1 ...]",
    complexity: "O(N) for N digests",
    handler: Parse(|args| {
        Ok(script(ScriptCommand::Exists((2..args.len()).filter_map(|at| args.bytes(at)).collect())))
    }),
    ..SCRIPT_BASE
};

static SCRIPT_FLUSH: CommandSpec = CommandSpec {
    name: "script|flush",
    metric: Metric::Script,
    arity: -2,
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Makes this server forget all scripts",
    syntax: "[ASYNC|SYNC]",
    complexity: "O(N) for N scripts",
    handler: Parse(parse_script_flush),
    ..SCRIPT_BASE
};

static SCRIPT_KILL: CommandSpec = CommandSpec {
    name: "script|kill",
    arity: 2,
    flags: &["noscript", "allow_busy"],
    tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
    summary: "Finds nothing to end: scripts that take too long end by themselves",
    handler: Parse(|_| Err(WireError::answer("NOTBUSY No scripts in execution right now."))),
    ..SCRIPT_BASE
};

static SCRIPT_LOAD: CommandSpec = CommandSpec {
    name: "script|load",
    metric: Metric::Script,
    arity: 3,
    flags: &["noscript", "stale"],
    tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    summary: "Keeps a script and answers its SHA-1 digest",
    syntax: "script",
    complexity: "O(N) for N bytes",
    handler: Parse(|args| Ok(script(ScriptCommand::Load(args.bytes(2).unwrap_or_default())))),
    ..SCRIPT_BASE
};

fn script(command: ScriptCommand) -> Command {
    Command::Server(ServerCommand::Script(command))
}

fn parse_script_flush(args: &Args) -> Result<Command, WireError> {
    match args.get(2) {
        None => {}
        Some(word) if args.len() == 3 && (is(word, "sync") || is(word, "async")) => {}
        Some(_) => return Err(WireError::answer("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
    }
    Ok(script(ScriptCommand::Flush))
}

pub(crate) static FUNCTION: CommandSpec = CommandSpec {
    name: "function",
    summary: "Functions of the server; there are none",
    group: "scripting",
    since: "7.0.0",
    subcommands: &[&FUNCTION_FLUSH, &FUNCTION_LIST],
    ..CommandSpec::PARENT
};

static FUNCTION_FLUSH: CommandSpec = CommandSpec {
    name: "function|flush",
    arity: -2,
    flags: &["write", "noscript"],
    categories: &["@write", "@slow", "@scripting"],
    tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    summary: "Removes all functions; there are none",
    syntax: "[ASYNC|SYNC]",
    group: "scripting",
    since: "7.0.0",
    handler: Parse(parse_function_flush),
    ..CommandSpec::BASE
};

static FUNCTION_LIST: CommandSpec = CommandSpec {
    name: "function|list",
    arity: -2,
    flags: &["noscript"],
    categories: &["@slow", "@scripting"],
    tips: &["nondeterministic_output_order"],
    summary: "Answers all functions: none",
    syntax: "[LIBRARYNAME library-name-pattern] [WITHCODE]",
    group: "scripting",
    since: "7.0.0",
    handler: Parse(parse_function_list),
    ..CommandSpec::BASE
};

fn parse_function_flush(args: &Args) -> Result<Command, WireError> {
    match args.get(2) {
        None => {}
        Some(word) if args.len() == 3 && (is(word, "sync") || is(word, "async")) => {}
        Some(_) => return Err(WireError::answer("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
    }
    constant(ok())
}

fn parse_function_list(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        if is(word, "libraryname") {
            params.next().ok_or(WireError::answer("ERR library name argument was not given"))?;
        } else if !is(word, "withcode") {
            return Err(WireError::Answer(Text::Owned(format!("ERR Unknown argument {}", echo(word)))));
        }
    }
    constant(empty_array())
}
