//! Turns tasks into requests, and outcomes into results. Commands for collections are those of the crate `commands`.

use super::{
    history::{BLOCK, GroupCall, GroupKind, ItemId, KeyGroup, Register, Returned, SIDE, Task},
    registers::{self, register_in, registers_in, value_of},
};
use bytes::Bytes;
use clockwise_commands::{Change, ChangeResult};
use clockwise_core::{
    protocol::request::{Basis, Op, Outcome},
    records::version::{Record, RetryToken, Token, Version},
};
use clockwise_wire::resp::{Args, Reply};

/// The request for a call.
pub fn op(group: &KeyGroup, number: u32, call: &GroupCall, token: Option<RetryToken>) -> Op {
    let value = || value_of(&Register { amount: 0, writers: vec![number] });
    let change = match &call.task {
        Task::Get => return Op::Get,
        Task::Set(expires_ms) => {
            return Op::Set { basis: Basis::Plain, value: value(), expires_ms: *expires_ms };
        }
        Task::Del => return Op::Delete { basis: Basis::Plain },
        Task::Sibling => {
            return Op::Set { basis: Basis::Causal(Token::EMPTY), value: value(), expires_ms: None };
        }
        Task::Transaction(accesses) => registers::encode(number, accesses),
        Task::Expire(ms) => Change::Expire { ms: *ms as i64, from_now: true, only_if: None }.encode(),
        _ => command(group, number, call).encode(),
    };
    match token {
        Some(token) => Op::Once { token, change },
        None => Op::Rmw { change },
    }
}

fn command(group: &KeyGroup, number: u32, call: &GroupCall) -> Change {
    let block = |call: u32| (0..BLOCK).map(move |index| item_name((call, index)));
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let other = || format!("{}:{}", group.name, 1 - call.key);
    let (name, arguments) = match (&call.task, group.kind) {
        (Task::Insert, GroupKind::Hashes) => {
            ("hset", block(number).flat_map(|it| [it, "v".into()]).collect())
        }
        // These scores spread each block over all pages.
        (Task::Insert, GroupKind::SortedSets) => {
            ("zadd", block(number).zip(0..).flat_map(|(it, score)| [score.to_string(), it]).collect())
        }
        (Task::Insert, _) => ("rpush", block(number).collect()),
        (Task::Remove(call), GroupKind::Hashes) => ("hdel", block(*call).collect()),
        (Task::Remove(call), _) => ("zrem", block(*call).collect()),
        (Task::Pop(count), _) => ("lpop", vec![count.to_string()]),
        (Task::Move, _) => ("lmove", words(&[&other(), "left", "right"])),
        (Task::Rename, _) => ("rename", vec![other()]),
        (_, GroupKind::Hashes) => ("hkeys", Vec::new()),
        (_, GroupKind::SortedSets) => ("zrange", words(&["0", "-1"])),
        _ => ("lrange", words(&["0", "-1"])),
    };
    let key = group.key(call.key);
    let all: Vec<&[u8]> =
        [name.as_bytes(), &key].into_iter().chain(arguments.iter().map(String::as_bytes)).collect();
    Change::Command(Args::from_slices(&all))
}

/// Long enough for three blocks to exceed the size of an inline collection.
fn item_name((call, index): ItemId) -> String {
    format!("{call}:{index:060}")
}

fn item_in(reply: &Reply) -> Option<ItemId> {
    let (call, index) = std::str::from_utf8(reply.as_bytes()?).ok()?.split_once(':')?;
    Some((call.parse().ok()?, index.parse().ok()?))
}

/// The result of a call. An error if the outcome does not fit the task, such as `DAMAGED`.
pub fn returned(call: &GroupCall, outcome: &Outcome, wall_ms: u64) -> Result<Returned, String> {
    let fitting = match (&call.task, outcome) {
        (_, Outcome::Rejected(_)) => Some(Returned::Rejected),
        (_, Outcome::Unknown { .. }) => Some(Returned::Unknown),
        (Task::Get, Outcome::Read(read)) => Some(read_result(call, &read.record, wall_ms)),
        (Task::Get, _) => None,
        // What a stand-in has acknowledged may take effect late.
        (Task::Set(_) | Task::Del, Outcome::Written(it)) if it.receipt.acks.iter().any(|ack| !ack.owner) => {
            Some(Returned::Unknown)
        }
        (_, Outcome::Written(_)) => Some(Returned::Done),
        (Task::Transaction(_), Outcome::Changed(changed)) => {
            Some(registers_in(&changed.reply)).filter(|read| !read.is_empty()).map(Returned::Registers)
        }
        (task, Outcome::Changed(changed)) => {
            ChangeResult::decode(&changed.reply).and_then(|result| command_result(task, &result.into_reply()))
        }
        _ => None,
    };
    fitting.ok_or_else(|| format!("{:?} of group {} ends with {outcome:?}", call.task, call.group))
}

fn read_result(call: &GroupCall, record: &Record, wall_ms: u64) -> Returned {
    let register = |version: &Version| version.entry().map(|entry| register_in(&entry.bytes));
    if call.key == SIDE {
        return Returned::Versions(
            record.versions.iter().filter_map(register).flat_map(|it| it.writers).collect(),
        );
    }
    Returned::Registers(vec![(call.key, record.plain(wall_ms).and_then(register).unwrap_or_default())])
}

fn command_result(task: &Task, reply: &Reply) -> Option<Returned> {
    let is_harmless =
        |error: &Bytes| error.starts_with(b"WRONGTYPE") || error.starts_with(b"ERR no such key");
    match (task, reply) {
        (_, Reply::Error(error)) => is_harmless(error).then_some(Returned::NoEffect),
        (Task::Insert | Task::Rename | Task::Expire(_), _) => Some(Returned::Done),
        (Task::Remove(call), Reply::Integer(count)) => {
            Some(Returned::Items((0..*count as u16).map(|index| (*call, index)).collect()))
        }
        (_, Reply::Null | Reply::NullArray) => Some(Returned::Items(Vec::new())),
        (Task::Move, item) => Some(Returned::Items(vec![item_in(item)?])),
        (_, items) => items.as_elements()?.iter().map(item_in).collect::<Option<_>>().map(Returned::Items),
    }
}
