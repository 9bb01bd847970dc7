//! A model of one key of Redis. Values that nobody saw are all alike in it, which keeps the search for an order short.

use crate::apps::history::{Call, Command, Reply, Value};
use std::collections::BTreeSet;

/// The state of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct KeyState {
    pub value: Value,
    /// The position of the call that has set the expiry.
    pub expires_by: Option<usize>,
}

impl KeyState {
    /// The state after the call at this position has left this value.
    pub fn after(&self, at: usize, command: &Command, value: Value) -> KeyState {
        let expires_by = match command {
            _ if value == Value::Absent => None,
            Command::SetPx(_) | Command::Pexpire(_) => Some(at),
            Command::Set | Command::GetSet | Command::Expire => None,
            _ => self.expires_by,
        };
        KeyState { value, expires_by }
    }
}

pub struct RedisKeyModel<'a> {
    /// All prefixes of the lists that a client has seen.
    seen: BTreeSet<&'a [u64]>,
}

impl<'a> RedisKeyModel<'a> {
    pub fn new(calls: &[(u64, &'a Call)]) -> RedisKeyModel<'a> {
        let mut seen = BTreeSet::new();
        for (_, call) in calls {
            if let (Command::SetIf(Value::List(list)) | Command::DelIf(Value::List(list)), _)
            | (_, Reply::Value(Value::List(list))) = (&call.command, &call.reply)
            {
                seen.extend((1..=list.len()).map(|end| &list[..end]));
            }
        }
        RedisKeyModel { seen }
    }

    /// Whether a client has seen what this call wrote.
    pub fn was_seen(&self, number: u64) -> bool {
        self.seen.iter().any(|list| list.last() == Some(&number))
    }

    /// What Redis replies, and the value afterwards.
    pub fn apply(&self, number: u64, command: &Command, old: &Value) -> (Reply, Value) {
        // The empty list stands for every list that nobody saw.
        let list =
            |list: Vec<u64>| Value::List(if self.seen.contains(&list[..]) { list } else { Vec::new() });
        let own = || list(vec![number]);
        let exists = *old != Value::Absent;
        let only_if = |holds: bool, new: Value| (Reply::Flag(holds), if holds { new } else { old.clone() });
        let returned = |new: Value| (Reply::Value(new.clone()), new);
        match (command, old) {
            (Command::Get | Command::Look, _) => returned(old.clone()),
            (Command::Set | Command::SetPx(_), _) => (Reply::Done, own()),
            (Command::Del, _) => (Reply::Flag(exists), Value::Absent),
            (Command::SetNx, _) => only_if(!exists, own()),
            (Command::GetSet, _) => (Reply::Value(old.clone()), own()),
            (Command::GetDel, _) => (Reply::Value(old.clone()), Value::Absent),
            (Command::Expire | Command::Pexpire(_), _) => (Reply::Flag(exists), old.clone()),
            (Command::SetIf(watched), _) => only_if(watched == old, own()),
            (Command::DelIf(watched), _) => only_if(watched == old, Value::Absent),
            (Command::Append, Value::Absent) => returned(own()),
            (Command::Append, Value::List(old)) if !old.is_empty() => {
                returned(list([&old[..], &[number]].concat()))
            }
            (Command::Append, _) => returned(Value::List(Vec::new())),
            (Command::Incr, Value::Absent) => returned(Value::Number(1)),
            (Command::Incr, Value::Number(count)) => returned(Value::Number(count + 1)),
            (Command::Incr, Value::List(_)) => (Reply::Rejected, old.clone()),
        }
    }
}
