//! Changes: commands that compute the new value of a key from the old one, as pure functions.
//!
//! The server that carries a change out gets the change in its encoded form, and so does every server that may have to
//! repeat it. So the result depends on nothing but the change, the old value and the time.

mod apply;
mod decimal;
mod draft;
mod edit;
mod fields;
mod guarded;
mod said;
mod transaction;

pub(crate) use apply::BUSY;
pub use draft::Draft;
pub use fields::{FieldAct, FieldStep, Overflow};
pub use guarded::Guarded;

use crate::command::{Expiry, Span};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    change::{Changed, Effect, Entry},
    version::RetryToken,
};

/// Runs a script on the value of its key. The last argument is the wall clock in milliseconds.
pub type RunScript = fn(&Script, Option<&Entry>, u64) -> (Said, Effect);

/// What a client wants to be done with a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// `INCR`, `DECR`, `INCRBY`, `DECRBY`.
    Add {
        /// May be negative.
        by: i64,
    },
    /// `INCRBYFLOAT`.
    AddDecimal {
        /// A number as text, which the parser of the command has checked.
        by: Bytes,
    },
    /// `APPEND`.
    Append {
        /// The end of the new value.
        bytes: Bytes,
    },
    /// `SETRANGE`.
    Overwrite {
        /// Where the bytes begin. Missing bytes before them become zeros.
        offset: u32,
        /// The part of the new value.
        bytes: Bytes,
    },
    /// `SETBIT`.
    SetBit {
        /// The bit; 0 is the highest one of the first byte.
        offset: u32,
        /// Its new value.
        bit: bool,
    },
    /// `SET` with `NX`, `XX`, `GET` or `KEEPTTL`, `SETNX`, `GETSET`.
    Set {
        /// The new value.
        value: Bytes,
        /// Its expiry.
        expiry: Option<Expiry>,
        /// The expiry of the old value stays.
        keeps_expiry: bool,
        /// True: only if the key exists; false: only if it does not.
        only_if: Option<bool>,
        /// What the client is told.
        tells: Tells,
    },
    /// `GETDEL`.
    Take,
    /// `GETEX` with an option.
    Touch {
        /// The new expiry; `None`: the value does not expire any more.
        expiry: Option<Expiry>,
    },
    /// `EXPIRE` and its relatives.
    Expire {
        /// Milliseconds from now, or since 1970. What is past deletes the key.
        ms: i64,
        /// Whether `ms` counts from now.
        from_now: bool,
        /// Only if this holds.
        only_if: Option<When>,
    },
    /// `PERSIST`.
    Persist,
    /// A read in a transaction.
    Look(Look),
    /// `DEL` in a transaction.
    Remove,
    /// A transaction. Holds no other one.
    All(Vec<Change>),
    /// `EVAL` and its relatives.
    Run(Script),
    /// In a transaction: nothing of it is done if the value has changed since it was watched.
    Since {
        /// The digest of the watched value; `None`: the key did not exist.
        digest: Option<u128>,
    },
    /// `BITFIELD`.
    Fields(Vec<FieldStep>),
    /// `CW.ONCE`: the server that carries the change out keeps it from taking effect twice.
    Once {
        /// The name that the client has given to the change.
        token: RetryToken,
        /// The change.
        change: Box<Change>,
    },
    /// In a transaction: a command with wrong arguments, which only answers this error.
    Wrong {
        /// The text of the error.
        error: Bytes,
    },
}

/// A Lua script with its arguments. Whatever it does, it does with one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Script {
    /// The source.
    pub text: Bytes,
    /// The key.
    pub key: Bytes,
    /// How often `KEYS` names it; 0 if the script has no key.
    pub keys: u32,
    /// `ARGV`.
    pub args: Vec<Bytes>,
    /// It must not write: `EVAL_RO` and `EVALSHA_RO`.
    pub reads_only: bool,
}

/// What a read in a transaction returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Look {
    /// `GET`.
    Value,
    /// `EXISTS`.
    Presence,
    /// `STRLEN`.
    Length,
    /// `GETRANGE`.
    Slice(Span),
    /// `TTL` and its relatives.
    TimeToLive {
        /// Answer milliseconds, else seconds.
        in_ms: bool,
        /// Answer the instant of the expiry, else the time that is left.
        instant: bool,
    },
    /// `TYPE`.
    Type,
}

impl Change {
    /// The name of its command. Commands with the same effect share one name: `DECR` is `incr`, `SETNX` is `set`.
    pub fn name(&self) -> &'static str {
        match self {
            Change::Add { .. } | Change::AddDecimal { .. } => "incr",
            Change::Append { .. } => "append",
            Change::Overwrite { .. } => "setrange",
            Change::SetBit { .. } => "setbit",
            Change::Set { .. } => "set",
            Change::Take => "getdel",
            Change::Touch { .. } => "getex",
            Change::Expire { .. } => "expire",
            Change::Persist => "persist",
            Change::Look(_) => "get",
            Change::Remove => "del",
            Change::All(_) | Change::Wrong { .. } => "exec",
            Change::Run(_) => "eval",
            Change::Since { .. } => "watch",
            Change::Fields(_) => "bitfield",
            Change::Once { change, .. } => change.name(),
        }
    }

    /// How many bytes of a value it brings.
    pub fn value_bytes(&self) -> usize {
        match self {
            Change::AddDecimal { by: bytes }
            | Change::Append { bytes }
            | Change::Overwrite { bytes, .. }
            | Change::Wrong { error: bytes }
            | Change::Set { value: bytes, .. } => bytes.len(),
            Change::All(changes) => changes.iter().map(Change::value_bytes).sum(),
            Change::Once { change, .. } => change.value_bytes(),
            Change::Run(script) => script.text.len() + script.args.iter().map(Bytes::len).sum::<usize>(),
            _ => 0,
        }
    }
}

/// What [`Change::Set`] returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tells {
    /// OK, or nothing if the value was not set.
    Status,
    /// The old value.
    Old,
    /// 1 if the value was set, else 0.
    Number,
    /// OK, or an error if the value was not set (`RESTORE`).
    Busy,
}

/// A condition of `EXPIRE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum When {
    /// `NX`: the value has no expiry.
    None,
    /// `XX`: the value has an expiry.
    Some,
    /// `GT`: the new expiry is later. No expiry is later than any other.
    Later,
    /// `LT`: the new expiry is earlier.
    Earlier,
    /// `XX LT`: the value has an expiry, and the new one is earlier.
    EarlierOfSome,
}

/// The answer to a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Said {
    /// A number.
    Number(i64),
    /// Bytes.
    Bytes(Bytes),
    /// Null.
    Nothing,
    /// OK.
    Done,
    /// An error. Nothing was changed.
    Failed(Bytes),
    /// A word of the protocol.
    Word(Bytes),
    /// The answers to the commands of a transaction.
    All(Vec<Said>),
    /// The answer of a script: a reply in the form of RESP3.
    Reply(Bytes),
    /// Nothing was done, because a watched value has changed.
    Changed,
}

/// Whether a text is a number that [`Change::AddDecimal`] can add.
pub(crate) fn is_decimal(text: &[u8]) -> bool {
    decimal::parse(text).is_some() || decimal::is_too_large(text)
}

/// Applies an encoded change, for [`ShardConfig::apply`](clockwise_core::shard::ShardConfig). `run`: runs scripts.
pub fn apply(change: &Bytes, old: Option<&Entry>, wall_ms: u64, run: RunScript) -> Changed {
    let (said, effect) = match Change::decode(change) {
        Some(change) => change.apply(old, wall_ms, run),
        None => (Said::error("ERR the server that changes this key does not know the command"), Effect::None),
    };
    Changed { effect, said: said.encode() }
}

/// Refuses all scripts. For programs that run none.
pub fn no_scripts(_: &Script, _: Option<&Entry>, _: u64) -> (Said, Effect) {
    (Said::error("ERR the server that changes this key is built without scripts"), Effect::None)
}
