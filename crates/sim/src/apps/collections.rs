//! Half of the keys of applications hold collections. A collection stands for the string that its items make together, so the same
//! model and the same checkers judge both.

use super::history::{Command, Use, Value};
use crate::history::value_of;
use bytes::Bytes;
use clockwise_commands::{
    Change, ChangeResult,
    collection::{Collection, Item, ValueType},
};
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::{Args, Reply};

const FIELD: &[u8] = b"f";

/// How the commands of a key are sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// As the commands for strings.
    String,
    /// The value is in one field.
    Hash,
    /// The value is the only member.
    Set,
    /// The value is the score of one member.
    SortedSet,
    /// An append to a missing key begins a list, and `SET` replaces the list with a string. So both types meet in one key.
    List,
}

fn command(name: &str, arguments: &[&[u8]]) -> Change {
    Change::Command(Args::from_slices(&[&[name.as_bytes(), b""], arguments].concat()))
}

impl Form {
    /// The form of the key with this index.
    pub fn of(key: usize, used_as: Use) -> Form {
        match (used_as, key % 4) {
            (_, 0 | 2) => Form::String,
            (Use::Counter, 1) => Form::SortedSet,
            (Use::Watch, 1) => Form::Set,
            (Use::Lock | Use::Counter | Use::Watch, _) => Form::Hash,
            (Use::Token | Use::Pipeline | Use::Mixed, _) => Form::List,
        }
    }

    /// The string for which a value stands.
    pub fn text_of(entry: &Entry) -> Bytes {
        let Some(collection) = Collection::of(entry) else { return entry.bytes.clone() };
        let text = |item: Item<'_>| match collection.kind() {
            ValueType::Hash => item.value.to_vec(),
            ValueType::SortedSet => item.score().to_string().into_bytes(),
            _ => item.key.to_vec(),
        };
        collection.iter().flat_map(text).collect()
    }

    /// The change for a command that writes `value`. `None`: the command is sent as for a string.
    pub fn change(self, asked: &Command, value: &Bytes) -> Option<Change> {
        // Of the two reads, and of the two appends, the one for the other type fails.
        let read = || vec![command("lrange", &[b"0", b"-1"]), Change::get()];
        let changes = match (self, asked) {
            (Form::Hash, Command::SetNx) => return Some(command("hsetnx", &[FIELD, value])),
            (Form::Hash, Command::Incr) => return Some(command("hincrby", &[FIELD, b"1"])),
            (Form::SortedSet, Command::Incr) => return Some(command("zincrby", &[b"1", FIELD])),
            (Form::Hash, Command::SetIf(watched)) => {
                vec![self.since(watched), command("hset", &[FIELD, value])]
            }
            (Form::Hash, Command::DelIf(watched)) => vec![self.since(watched), command("hdel", &[FIELD])],
            (Form::Set, Command::SetIf(watched)) => {
                vec![self.since(watched), command("spop", &[]), command("sadd", &[value])]
            }
            (Form::Set, Command::DelIf(watched)) => vec![self.since(watched), command("spop", &[])],
            (Form::List, Command::Look) => read(),
            (Form::List, Command::GetDel) => [read(), vec![Change::Delete]].concat(),
            (Form::List, Command::GetSet) => {
                [read(), vec![Change::Delete, command("rpush", &[value])]].concat()
            }
            (Form::List, Command::Append) => {
                [vec![command("rpush", &[value]), Change::Append { bytes: value.clone() }], read()].concat()
            }
            _ => return None,
        };
        Some(Change::Transaction(changes))
    }

    /// The condition of a transaction.
    fn since(self, watched: &Value) -> Change {
        let Value::List(calls) = watched else { return Change::IfUnchanged { digest: None } };
        let text: Vec<u8> = calls.iter().flat_map(|call| value_of(*call, 0)).collect();
        let collection = match self {
            Form::Set => Collection::pack(ValueType::Set, [Item::member(&text)]),
            _ => Collection::pack(ValueType::Hash, [Item { key: FIELD, value: &text }]),
        };
        Change::IfUnchanged { digest: Some(collection.expect("it is small").into_entry(None).digest()) }
    }

    /// The result that the command has on a string. `None`: no correct server gives `result`.
    pub fn as_for_string(self, asked: &Command, result: ChangeResult) -> Option<ChangeResult> {
        let first_read = match (self, asked) {
            (Form::SortedSet, Command::Incr) => {
                let Reply::Double(text) = result.into_reply() else { return None };
                return Some(Reply::Integer(std::str::from_utf8(&text).ok()?.parse().ok()?).into());
            }
            (Form::List, Command::Look | Command::GetDel | Command::GetSet) => 0,
            (Form::List, Command::Append) => 2,
            _ => return Some(result),
        };
        let value = match result.into_reply().as_elements()?.get(first_read..first_read + 2)? {
            [Reply::Array(elements), Reply::Null] if elements.is_empty() => Reply::Null,
            [Reply::Array(elements), Reply::Error(_)] => {
                Reply::Bulk(elements.iter().filter_map(Reply::as_bytes).flatten().copied().collect())
            }
            [Reply::Error(_), string @ Reply::Bulk(_)] => string.clone(),
            _ => return None,
        };
        Some(if *asked == Command::Append {
            ChangeResult::Transaction(vec![value.into()])
        } else {
            value.into()
        })
    }
}
