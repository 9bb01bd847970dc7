//! `EVAL`, `EVALSHA`, and their forms that only read.

use super::{Command, Keys, Row, params::Params};
use crate::{
    change::Script,
    error::{Text, WireError},
    limits::CHANGE_BYTES,
    resp::Args,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::version::RetryToken;

/// A script that is to be run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Eval {
    /// The script.
    pub source: Source,
    /// `KEYS`.
    pub keys: Keys,
    /// `ARGV`.
    pub args: Vec<Bytes>,
    /// The script must not write.
    pub reads_only: bool,
    /// `CW.ONCE`: the name of the change.
    pub once: Option<RetryToken>,
}

/// The answer to a digest that the server does not know.
pub const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const DIGEST_DIGITS: usize = 40;

/// How a command names its script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// The source itself.
    Text(Bytes),
    /// The SHA-1 digest of the source, in hex digits.
    Digest(Bytes),
}

const BASE: Row = Row {
    arity: -3,
    flags: &["noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"],
    counted_keys: Some(2),
    key_flags: &["RW", "access", "update"],
    categories: &["@slow", "@scripting"],
    group: "scripting",
    since: "2.6.0",
    complexity: "Depends on the script.",
    ..Row::BASE
};

const READS: Row = Row {
    flags: &["readonly", "noscript", "stale", "skip_monitor", "no_mandatory_keys", "movablekeys"],
    key_flags: &["RO", "access"],
    since: "7.0.0",
    ..BASE
};

pub(super) static ROW: Row = Row {
    name: "eval",
    summary: "Runs a Lua script on one key; all that it writes takes effect at once",
    syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
    parse: |args| parse(args, Source::Text, false),
    ..BASE
};

pub(super) static EVALSHA: Row = Row {
    name: "evalsha",
    summary: "Runs a script that this server knows, by its SHA-1 digest",
    syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    parse: |args| parse(args, Source::Digest, false),
    ..BASE
};

pub(super) static EVAL_RO: Row = Row {
    name: "eval_ro",
    summary: "Runs a Lua script that only reads",
    syntax: "script numkeys [key [key ...]] [arg [arg ...]]",
    parse: |args| parse(args, Source::Text, true),
    ..READS
};

pub(super) static EVALSHA_RO: Row = Row {
    name: "evalsha_ro",
    summary: "Runs a script that only reads, by its SHA-1 digest",
    syntax: "sha1 numkeys [key [key ...]] [arg [arg ...]]",
    parse: |args| parse(args, Source::Digest, true),
    ..READS
};

fn parse(args: &Args, source: fn(Bytes) -> Source, reads_only: bool) -> Result<Command, WireError> {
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

impl Eval {
    /// The script with its source. Fails if it names several keys or is too large.
    pub fn with_text(self, text: Bytes) -> Result<Script, WireError> {
        let key = self.keys.first().cloned().unwrap_or_default();
        if self.keys.iter().any(|other| *other != key) {
            return Err(WireError::answer(
                "ERR a script can name one key only: each key is changed by the servers that own it, and other keys \
                 belong to other servers",
            ));
        }
        let keys = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        let script = Script { text, key, keys, args: self.args, reads_only: self.reads_only };
        let bytes = script.text.len() + script.args.iter().map(|arg| arg.len() + 8).sum::<usize>();
        if bytes > CHANGE_BYTES / 2 {
            let most = CHANGE_BYTES / 2 / 1024 / 1024;
            let text = format!("ERR a script and its arguments may have at most {most} MiB");
            return Err(WireError::Answer(Text::Owned(text)));
        }
        Ok(script)
    }
}
