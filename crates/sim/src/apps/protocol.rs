//! Turns commands into requests and outcomes into replies, as the real server does. Read-modify-writes come from the crate `commands`.

use super::{
    collections::Form,
    history::{Command, Reply, Value},
};
use crate::history::{list_in, value_of};
use bytes::Bytes;
use clockwise_commands::{Change, ChangeResult, SetReply, no_scripts};
use clockwise_core::{
    changes::{
        change::{Changed, Conditions, Entry, Target},
        pages::generation_of,
    },
    protocol::request::{Basis, Op, Outcome, Receipt},
    records::version::{RetryToken, Version},
};
use clockwise_wire::resp::Reply::{Bulk, Error, Integer, Null};

/// A time to live that is longer than any run, in milliseconds.
const LONG_MS: i64 = 24 * 3_600_000;

/// Applies a read-modify-write, for [`ShardConfig`](clockwise_core::shard::ShardConfig).
pub fn apply(change: &Bytes, old: Target<'_>, conditions: Conditions) -> Changed {
    clockwise_commands::apply(change, old, conditions, no_scripts)
}

/// The request for the command of a call. `padding`: how many bytes its value has after the number of the call.
pub fn op(command: &Command, form: Form, call: u64, padding: usize, token: Option<RetryToken>) -> Op {
    let value = value_of(call, padding);
    let set =
        |value, only_if, reply| Change::Set { value, expiry: None, keeps_expiry: false, only_if, reply };
    let typed = form.change(command, &value);
    let change = match command {
        Command::Get => return Op::Get,
        Command::Set => return Op::Set { basis: Basis::Plain, value, expires_ms: None },
        Command::Del => return Op::Delete { basis: Basis::Plain },
        Command::SetNx => set(value, Some(false), SetReply::Number),
        Command::GetSet => set(value, None, SetReply::Old),
        Command::GetDel => Change::GetDel,
        Command::Append => Change::Transaction(vec![Change::Append { bytes: value }, Change::get()]),
        Command::Expire => Change::Expire { ms: LONG_MS, from_now: true, only_if: None },
        Command::Look => Change::get(),
        Command::Incr => Change::IncrBy { by: 1 },
        Command::SetIf(watched) => {
            Change::Transaction(vec![since(watched), set(value, None, SetReply::Status)])
        }
        Command::DelIf(watched) => Change::Transaction(vec![since(watched), Change::Delete]),
    };
    let change = typed.unwrap_or(change);
    match token {
        Some(token) => Op::Once { token, change: change.encode() },
        None => Op::Rmw { change: change.encode() },
    }
}

/// Whether a connection may have several such commands of one key in flight.
pub fn may_overlap(command: &Command) -> bool {
    op(command, Form::String, 0, 0, None).may_overlap()
}

/// The condition of a transaction. Values that are watched have no padding and no expiry.
fn since(watched: &Value) -> Change {
    let bytes = match watched {
        Value::Absent => None,
        Value::Number(number) => Some(Bytes::from(number.to_string())),
        Value::List(list) => Some(list.iter().flat_map(|call| value_of(*call, 0)).collect()),
    };
    Change::IfUnchanged {
        digest: bytes.map(|bytes| Entry { bytes, expires_ms: None, typed: false }.digest()),
    }
}

/// Whether a read has found only the root of a collection in pages. The items take a second request.
pub fn needs_pages(outcome: &Outcome, wall_ms: u64) -> bool {
    let Outcome::Read(read) = outcome else { return false };
    read.record.plain(wall_ms).and_then(Version::entry).is_some_and(|entry| generation_of(&entry).is_some())
}

/// The reply to a command, and whether a stand-in is in its receipt. An error if the outcome does not fit the command.
pub fn reply(
    command: &Command,
    form: Form,
    outcome: &Outcome,
    wall_ms: u64,
) -> Result<(Reply, bool), String> {
    let by_stand_in = |receipt: &Receipt| receipt.acks.iter().any(|ack| !ack.owner);
    let fitting = match (command, outcome) {
        (_, Outcome::Rejected(_)) => Some((Reply::Rejected, false)),
        (_, Outcome::Unknown { .. }) => Some((Reply::Unknown, false)),
        (Command::Get, Outcome::Read(read)) => {
            let entry = read.record.plain(wall_ms).map(Version::entry);
            let value = entry.map_or(Some(Value::Absent), |entry| Some(value_in(&Form::text_of(&entry?))));
            value.map(|value| (Reply::Value(value), by_stand_in(&read.receipt)))
        }
        (Command::Get, Outcome::Changed(_)) if form == Form::List => {
            return reply(&Command::Look, form, outcome, wall_ms);
        }
        (Command::Del, Outcome::Written(it)) => Some((Reply::Flag(it.existed), by_stand_in(&it.receipt))),
        (Command::Set, Outcome::Written(it)) => Some((Reply::Done, by_stand_in(&it.receipt))),
        (Command::Get | Command::Set | Command::Del, _) => None,
        // A repeated read-modify-write whose answer is not known any more.
        (_, Outcome::Written(_)) => Some((Reply::Done, false)),
        (_, Outcome::Changed(changed)) if awaits_upgrade(&changed.reply) => Some((Reply::Rejected, false)),
        (_, Outcome::Changed(changed)) => ChangeResult::decode(&changed.reply)
            .and_then(|result| reply_of(command, form.as_for_string(command, result)?))
            .map(|reply| (reply, false)),
        _ => None,
    };
    fitting.ok_or_else(|| format!("{command:?} ends with {outcome:?}"))
}

/// Whether the proposer has refused to write a collection, because not all members are upgraded.
fn awaits_upgrade(reply: &Bytes) -> bool {
    let Some(ChangeResult::Reply(Error(text))) = ChangeResult::decode(reply) else { return false };
    text.starts_with(b"TRYAGAIN the upgrade") || text.ends_with(b"upgrade it first")
}

fn reply_of(command: &Command, result: ChangeResult) -> Option<Reply> {
    Some(match (command, result) {
        (Command::Incr, ChangeResult::Reply(Integer(number))) => Reply::Value(Value::Number(number)),
        (Command::SetNx | Command::Expire, ChangeResult::Reply(Integer(number))) => Reply::Flag(number == 1),
        (Command::SetIf(_) | Command::DelIf(_), ChangeResult::Conflict) => Reply::Flag(false),
        (Command::SetIf(_) | Command::DelIf(_), ChangeResult::Transaction(_)) => Reply::Flag(true),
        (Command::Append, ChangeResult::Transaction(mut all)) => return reply_of(&Command::Look, all.pop()?),
        (Command::GetSet | Command::GetDel | Command::Look, ChangeResult::Reply(Null)) => {
            Reply::Value(Value::Absent)
        }
        (Command::GetSet | Command::GetDel | Command::Look, ChangeResult::Reply(Bulk(bytes))) => {
            Reply::Value(value_in(&bytes))
        }
        _ => return None,
    })
}

fn value_in(bytes: &[u8]) -> Value {
    let number = std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok());
    number.map_or_else(|| Value::List(list_in(bytes)), Value::Number)
}
