//! `EVAL`, its relatives, `SCRIPT` and `FUNCTION`. There are no functions. The crate `script` runs scripts.

use crate::{
    Command, Eval, Flag, KeyFlag, Keys, ScriptCommand, Source,
    args::{LimitedArgs, Params, answer, bytes_from, flush_mode, is},
    command::{constant, row::*},
    reply::{empty_array, ok},
};
use alloc::format;
use bytes::Bytes;
use clockwise_core::records::key::Database;
use clockwise_wire::{
    error::{WireError, echo},
    resp::Args,
};

/// The answer to a digest that the server does not know.
pub const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

const DIGEST_DIGITS: usize = 40;

/// What the rows of `EVAL` and its relatives have in common.
const fn eval(name: &'static str, flags: &[Flag], key_flags: &'static [KeyFlag]) -> CommandSpec {
    command(name, Group::Scripting, flags)
        .add_flags(&[NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys])
        .complexity("Depends on the script.")
        .counted_keys(2)
        .key_flags(key_flags)
        .metric(Metric::Eval)
}

pub(crate) static EVAL: CommandSpec = eval("eval", &[], &[Rw, Access, Update])
    .args(-3, "script numkeys [key [key ...]] [arg [arg ...]]")
    .docs("2.6.0", "Runs a Lua script on keys of one slot; all that it writes takes effect at once")
    .parse(|args| parse_eval(args, Source::Text, false));

pub(crate) static EVALSHA: CommandSpec = eval("evalsha", &[], &[Rw, Access, Update])
    .args(-3, "sha1 numkeys [key [key ...]] [arg [arg ...]]")
    .docs("2.6.0", "Runs a script that this server knows, by its SHA-1 digest")
    .parse(|args| parse_eval(args, Source::Digest, false));

pub(crate) static EVAL_RO: CommandSpec = eval("eval_ro", &[ReadOnly], &[Ro, Access])
    .args(-3, "script numkeys [key [key ...]] [arg [arg ...]]")
    .docs("7.0.0", "Runs a Lua script that only reads")
    .parse(|args| parse_eval(args, Source::Text, true));

pub(crate) static EVALSHA_RO: CommandSpec = eval("evalsha_ro", &[ReadOnly], &[Ro, Access])
    .args(-3, "sha1 numkeys [key [key ...]] [arg [arg ...]]")
    .docs("7.0.0", "Runs a script that only reads, by its SHA-1 digest")
    .parse(|args| parse_eval(args, Source::Digest, true));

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
    // An argument is not a stored value, so the length limit for values does not apply.
    let args = bytes_from(args, 3 + count);
    Ok(Command::Eval(Eval { source, keys, args, reads_only, once: None, database: Database::ZERO }))
}

pub(crate) static SCRIPT: CommandSpec =
    container("script", Group::Scripting).docs("2.6.0", "Lua scripts that this server knows").subcommands(&[
        subcommand("script|debug", Group::Scripting, &[NoScript])
            .args(3, "NO")
            .docs("3.2.0", "Accepts NO; there is no debugger")
            .parse(|args| match args.get(2) {
                Some(word) if is(word, "no") => constant(ok()),
                _ => Err(WireError::answer("ERR there is no debugger for scripts: use SCRIPT DEBUG NO")),
            }),
        subcommand("script|exists", Group::Scripting, &[NoScript])
            .args(-3, "sha1 [sha1 ...]")
            .docs("2.6.0", "Answers which scripts this server knows")
            .complexity("O(N) for N digests")
            .tips(&[AllShards, AggAnd])
            .metric(Metric::Script)
            .parse(|args| Ok(ScriptCommand::Exists(bytes_from(args, 2)).into())),
        subcommand("script|flush", Group::Scripting, &[NoScript])
            .args(-2, "[ASYNC|SYNC]")
            .docs("2.6.0", "Makes this server forget all scripts")
            .complexity("O(N) for N scripts")
            .tips(&[AllNodes, AllSucceeded])
            .metric(Metric::Script)
            .parse(parse_script_flush),
        subcommand("script|kill", Group::Scripting, &[NoScript, AllowBusy])
            .docs("2.6.0", "Finds nothing to end: scripts that take too long end by themselves")
            .tips(&[AllShards, OneSucceeded])
            .parse(|_| Err(WireError::answer("NOTBUSY No scripts in execution right now."))),
        subcommand("script|load", Group::Scripting, &[NoScript, Stale])
            .args(3, "script")
            .docs("2.6.0", "Keeps a script and answers its SHA-1 digest")
            .complexity("O(N) for N bytes")
            .tips(&[AllNodes, AllSucceeded])
            .metric(Metric::Script)
            .parse(|args| Ok(ScriptCommand::Load(args.bytes(2).unwrap_or_default()).into())),
    ]);

fn parse_script_flush(args: &Args) -> Result<Command, WireError> {
    flush_mode(args, 2, WireError::answer("ERR SCRIPT FLUSH only support SYNC|ASYNC option"))?;
    Ok(ScriptCommand::Flush.into())
}

pub(crate) static FUNCTION: CommandSpec = container("function", Group::Scripting)
    .docs("7.0.0", "Functions of the server; there are none")
    .subcommands(&[
        subcommand("function|flush", Group::Scripting, &[Write, NoScript])
            .args(-2, "[ASYNC|SYNC]")
            .docs("7.0.0", "Removes all functions; there are none")
            .tips(&[AllShards, AllSucceeded])
            .parse(parse_function_flush),
        subcommand("function|list", Group::Scripting, &[NoScript])
            .args(-2, "[LIBRARYNAME library-name-pattern] [WITHCODE]")
            .docs("7.0.0", "Answers all functions: none")
            .tips(&[Unordered])
            .parse(parse_function_list),
    ]);

fn parse_function_flush(args: &Args) -> Result<Command, WireError> {
    flush_mode(args, 2, WireError::answer("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"))?;
    constant(ok())
}

fn parse_function_list(args: &Args) -> Result<Command, WireError> {
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        if is(word, "libraryname") {
            params.next().ok_or(WireError::answer("ERR library name argument was not given"))?;
        } else if !is(word, "withcode") {
            return Err(answer(format!("ERR Unknown argument {}", echo(word))));
        }
    }
    constant(empty_array())
}
