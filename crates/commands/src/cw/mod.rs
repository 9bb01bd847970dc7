//! The `CW.` commands for data: causal reads and writes with their options, `CW.EXPLAIN` and `CW.SESSION`.

pub(crate) mod admin;
pub(crate) mod changes;
pub(crate) mod fetch_load;
pub(crate) mod key_reports;
pub(crate) mod namespace;
pub(crate) mod prove;
pub(crate) mod put;
pub(crate) mod transfer;

use crate::{
    Command, ConnectionCommand, Expiry, RequestOptions, SessionChange,
    args::{LimitedArgs, Params, has_word, is, syntax},
    command::row::*,
    expiry::Clause,
};
use bytes::Bytes;
use clockwise_core::{
    limits::{MAX_TIMEOUT_MS, REPLICAS},
    protocol::request::Need,
};
use clockwise_wire::{context, decimal, error::WireError, resp::Args};

pub(crate) static CW_GET: CommandSpec = readonly("cw.get", Group::String, &[Fast], Metric::CwGet)
    .args(-2, "key [R n|ONE|QUORUM|ALL] [STRICT|SLOPPY] [TIMEOUT ms]")
    .docs("0.1.0", "Answers all concurrent versions of a key with their context")
    .not_redirected()
    .parse(|args| parse_cw_get(args, false));

pub(crate) static CW_READ: CommandSpec = readonly("cw.read", Group::Generic, &[], Metric::CwGet)
    .args(-2, "key [R n|ONE|QUORUM|ALL] [STRICT|SLOPPY] [TIMEOUT ms]")
    .docs("0.1.0", "Like CW.GET, for a key of any type")
    .complexity("O(N) for N elements")
    .not_redirected()
    .parse(|args| parse_cw_get(args, true));

const GET_ACCEPTS: Accepts = Accepts { command: "cw.get", need: "r", context: false, expiry: false };

fn parse_cw_get(args: &Args, any_type: bool) -> Result<Command, WireError> {
    let options = causal_options(args, 2, &GET_ACCEPTS)?;
    Ok(Command::CausalGet { key: args.key(1)?, options: options.request, any_type })
}

pub(crate) static CW_SET: CommandSpec = write("cw.set", Group::String, &[DenyOom, Fast], Metric::CwSet)
    .args(
        -3,
        "key value [CONTEXT token] [IF] [W n|ONE|QUORUM|ALL] [STRICT|SLOPPY] [EX seconds|PX \
         milliseconds|EXAT unix-seconds|PXAT unix-milliseconds] [TIMEOUT ms]",
    )
    .docs("0.1.0", "Writes a version that replaces exactly what its context covers")
    .key_flags(&[Rw, Access, Update, Variable])
    // A write with `IF` that fails answers the values of the key.
    .flags_by_key(|args, _| if has_word(args, 3, "if") { &[Rw, Access, Update] } else { &[Rw, Update] })
    .not_redirected()
    .parse(parse_cw_set);

const SET_ACCEPTS: Accepts = Accepts { command: "cw.set", need: "w", context: true, expiry: true };

fn parse_cw_set(args: &Args) -> Result<Command, WireError> {
    let options = causal_options(args, 3, &SET_ACCEPTS)?;
    Ok(Command::CausalSet {
        key: args.key(1)?,
        value: args.value(2)?,
        context: options.context,
        checked: options.checked,
        options: options.request,
        expiry: options.expiry,
    })
}

pub(crate) static CW_DEL: CommandSpec = write("cw.del", Group::Generic, &[Fast], Metric::CwDel)
    .args(-2, "key [CONTEXT token] [IF] [W n|ONE|QUORUM|ALL] [STRICT|SLOPPY] [TIMEOUT ms]")
    .docs("0.1.0", "Deletes exactly the versions that its context covers")
    .key_flags(&[Rw, Access, Delete, Variable])
    .flags_by_key(|args, _| if has_word(args, 2, "if") { &[Rw, Access, Delete] } else { &[Rm, Delete] })
    .not_redirected()
    .parse(parse_cw_del);

const DEL_ACCEPTS: Accepts = Accepts { command: "cw.del", need: "w", context: true, expiry: false };

fn parse_cw_del(args: &Args) -> Result<Command, WireError> {
    let options = causal_options(args, 2, &DEL_ACCEPTS)?;
    Ok(Command::CausalDelete {
        key: args.key(1)?,
        context: options.context,
        checked: options.checked,
        options: options.request,
    })
}

pub(crate) static CW_EXPLAIN: CommandSpec = readonly("cw.explain", Group::Generic, &[], Metric::CwExplain)
    .args(2, "key")
    .docs("0.1.0", "Answers slot and owners of a key, and what each of them holds")
    .complexity("O(N) for N owners")
    .categories(&[])
    .tips(&[Nondeterministic])
    .not_redirected()
    .parse(|args| Ok(Command::Explain { key: args.key(1)? }));

pub(crate) static CW_SESSION: CommandSpec = command("cw.session", Group::Connection, &[Loading, Stale, Fast])
    .args(-1, "[R n|ONE|QUORUM|ALL] [W n|ONE|QUORUM|ALL] [LEVEL STRICT|SLOPPY] [TIMEOUT ms]")
    .docs(
        "0.1.0",
        "Sets R, W, level and deadline of the connection's plain commands; without arguments answers them",
    )
    .tips(&[AllNodes, AllSucceeded])
    .metric(Metric::CwSession)
    .barrier()
    .parse(parse_cw_session);

fn parse_cw_session(args: &Args) -> Result<Command, WireError> {
    let mut change = SessionChange::default();
    let mut params = Params::from(args, 1);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "r") => once(&mut change.read, read_need(params.value()?)?)?,
            word if is(word, "w") => once(&mut change.write, read_need(params.value()?)?)?,
            word if is(word, "level") => {
                once(&mut change.strict, strictness(params.value()?).ok_or_else(syntax)?)?
            }
            word if is(word, "timeout") => once(&mut change.timeout_ms, read_timeout_ms(params.value()?)?)?,
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Connection(ConnectionCommand::Session(change)))
}

/// The options of a `CW.` command, which follow its key and value.
#[derive(Default)]
struct CausalOptions {
    request: RequestOptions,
    context: Option<Bytes>,
    checked: bool,
    expiry: Option<Expiry>,
}

/// The options that a command accepts.
struct Accepts {
    /// The name of the command, for errors.
    command: &'static str,
    /// `r` or `w`.
    need: &'static str,
    /// `CONTEXT` and `IF`.
    context: bool,
    expiry: bool,
}

/// Parses all arguments from `at` on. A repeated option is a syntax error.
fn causal_options(args: &Args, at: usize, accepts: &Accepts) -> Result<CausalOptions, WireError> {
    let mut options = CausalOptions::default();
    let mut params = Params::from(args, at);
    while let Some(word) = params.next() {
        if is(word, accepts.need) {
            once(&mut options.request.need, read_need(params.value()?)?)?;
        } else if let Some(strict) = strictness(word) {
            once(&mut options.request.strict, strict)?;
        } else if is(word, "timeout") {
            once(&mut options.request.timeout_ms, read_timeout_ms(params.value()?)?)?;
        } else if accepts.context && is(word, "context") {
            once(&mut options.context, Bytes::from(context::from_text(params.value()?)?))?;
        } else if accepts.context && is(word, "if") && !options.checked {
            options.checked = true;
        } else if accepts.expiry
            && let Some(clause) = Clause::of(word)
        {
            once(&mut options.expiry, clause.read(params.value()?, accepts.command)?)?;
        } else {
            return Err(syntax());
        }
    }
    Ok(options)
}

/// Sets an option. An error if it was set before.
fn once<T>(place: &mut Option<T>, value: T) -> Result<(), WireError> {
    match place.replace(value) {
        None => Ok(()),
        Some(_) => Err(syntax()),
    }
}

/// `strict` or `sloppy`.
fn strictness(word: &[u8]) -> Option<bool> {
    match word {
        word if is(word, "strict") => Some(true),
        word if is(word, "sloppy") => Some(false),
        _ => None,
    }
}

/// `one`, `quorum`, `all`, `local_quorum`, `each_quorum`, or a number.
pub fn read_need(text: &[u8]) -> Result<Need, WireError> {
    match text {
        text if is(text, "one") => Ok(Need::One),
        text if is(text, "quorum") => Ok(Need::Quorum),
        text if is(text, "all") => Ok(Need::All),
        text if is(text, "local_quorum") => Ok(Need::LocalQuorum),
        text if is(text, "each_quorum") => Ok(Need::EachQuorum),
        text => match decimal::parse_u64(text) {
            Some(count) if (1..=REPLICAS as u64).contains(&count) => Ok(Need::Count(count as u8)),
            _ => Err(WireError::answer(
                "ERR invalid level: expected one, quorum, all, local_quorum, each_quorum or a number from 1 to 16",
            )),
        },
    }
}

/// A deadline, in milliseconds.
pub fn read_timeout_ms(text: &[u8]) -> Result<u64, WireError> {
    match decimal::parse_u64(text) {
        Some(ms) if (1..=MAX_TIMEOUT_MS).contains(&ms) => Ok(ms),
        _ => Err(WireError::answer("ERR timeout is not an integer or out of range (1 to 60000 ms)")),
    }
}

// The error texts above contain these numbers.
const _: () = assert!(REPLICAS == 16 && MAX_TIMEOUT_MS == 60_000);
