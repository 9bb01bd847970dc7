//! The Redis commands of a call, and what their replies say.
//!
//! Half of the keys hold collections. A collection stands for the string that its items make together, so one model judges both.

use super::{
    driver::first_error,
    history::{Command, Reply, Use, Value},
    program::PlannedCall,
};
use crate::history::list_in;
use clockwise_wire::resp::Reply as Resp;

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

    /// `$k` stands for the key, `$v` for the value, and `$t` for the time to live. Conditions are left out.
    fn templates(self, command: &Command) -> &'static [&'static str] {
        match (self, command) {
            (Form::Hash, Command::Get) => &["HGET $k f"],
            (Form::Hash, Command::SetNx) => &["HSETNX $k f $v"],
            (Form::Hash, Command::Incr) => &["HINCRBY $k f 1"],
            (Form::Hash, Command::SetIf(_)) => &["HSET $k f $v"],
            (Form::Hash, Command::DelIf(_)) => &["HDEL $k f"],
            (Form::Set, Command::Get) => &["SMEMBERS $k"],
            (Form::Set, Command::SetIf(_)) => &["SPOP $k", "SADD $k $v"],
            (Form::Set, Command::DelIf(_)) => &["SPOP $k"],
            (Form::SortedSet, Command::Get) => &["ZSCORE $k f"],
            (Form::SortedSet, Command::Incr) => &["ZINCRBY $k 1 f"],
            // Of the two reads, and of the two appends, the one for the other type fails.
            (Form::List, Command::Get | Command::Look) => &["LRANGE $k 0 -1", "GET $k"],
            (Form::List, Command::GetDel) => &["LRANGE $k 0 -1", "GET $k", "DEL $k"],
            (Form::List, Command::GetSet) => &["LRANGE $k 0 -1", "GET $k", "DEL $k", "RPUSH $k $v"],
            (Form::List, Command::Append) => &["RPUSH $k $v", "APPEND $k $v", "LRANGE $k 0 -1", "GET $k"],
            (_, Command::Get) => &["GET $k"],
            // A transaction with only one read would be a plain read.
            (_, Command::Look) => &["GET $k", "GET $k"],
            (_, Command::Set | Command::SetIf(_)) => &["SET $k $v"],
            (_, Command::Del | Command::DelIf(_)) => &["DEL $k"],
            (_, Command::SetNx) => &["SETNX $k $v"],
            (_, Command::GetSet) => &["GETSET $k $v"],
            (_, Command::GetDel) => &["GETDEL $k"],
            (_, Command::Append) => &["APPEND $k $v", "GET $k"],
            (_, Command::Expire) => &["EXPIRE $k 86400"],
            (_, Command::SetPx(_)) => &["SET $k $v PX $t"],
            (_, Command::Pexpire(_)) => &["PEXPIRE $k $t"],
            (_, Command::Incr) => &["INCR $k"],
        }
    }
}

/// The commands of the call with this number, without `CW.ONCE`.
pub fn lines(step: &PlannedCall, form: Form, key: &str, number: usize) -> Vec<String> {
    let templates = form.templates(&step.command);
    let plain = templates.join("\n");
    let text = match &step.command {
        Command::Get if step.watches => format!("WATCH $k\n{plain}"),
        Command::Get if step.has_neighbour && form == Form::String => "MGET $k {$k}absent".to_owned(),
        Command::Set if step.has_neighbour => "MSET $k $v {$k}other 1".to_owned(),
        Command::Del if step.has_neighbour => "DEL $k {$k}absent".to_owned(),
        Command::Get => plain,
        Command::SetIf(expected) | Command::DelIf(expected) if !step.watches => {
            // These values have no padding.
            let calls = if let Value::List(calls) = expected { &calls[..] } else { &[] };
            let expected: String = calls.iter().map(|call| format!("{call}:")).collect();
            let read = lua(form.templates(&Command::Get));
            let found =
                if form == Form::Set { format!("table.concat({read})") } else { format!("({read}or'')") };
            format!("EVAL return({found}==ARGV[2]and{{{}}}) 1 $k $v {expected}", lua(templates))
        }
        _ if templates.len() == 1 && !step.watches => plain,
        // `CW.ONCE` takes a script, but no transaction.
        _ if step.once.is_some() => format!("EVAL return{{{}}} 1 $k $v", lua(templates)),
        _ => format!("MULTI\n{plain}\nEXEC"),
    };
    let value = format!("{number}:{}", ".".repeat(step.padding));
    let text = text.replace("$t", &step.command.ttl_ms().unwrap_or(0).to_string());
    text.lines().map(|line| line.replace("$k", key).replace("$v", &value)).collect()
}

/// Templates as a list of Lua expressions.
fn lua(templates: &[&str]) -> String {
    let calls: Vec<_> =
        templates.iter().map(|it| format!("redis.pcall('{}')", it.replace(' ', "','"))).collect();
    calls.join(",").replace("'$k'", "KEYS[1]").replace("'$v'", "ARGV[1]")
}

/// What the replies to [`lines`] say. `None`: no correct server gives them.
pub fn reply(command: &Command, form: Form, replies: &[Resp]) -> Option<Reply> {
    if first_error(replies).is_some() {
        return None;
    }
    match (command, replies.last()?) {
        (Command::Set | Command::SetPx(_), Resp::Simple(_)) => Some(Reply::Done),
        (Command::Del | Command::SetNx | Command::Expire | Command::Pexpire(_), Resp::Integer(count)) => {
            Some(Reply::Flag(*count == 1))
        }
        (Command::SetIf(_) | Command::DelIf(_), Resp::Array(_)) => Some(Reply::Flag(true)),
        (Command::SetIf(_) | Command::DelIf(_), Resp::Null) => Some(Reply::Flag(false)),
        (Command::SetIf(_) | Command::DelIf(_), Resp::NullArray) => Some(Reply::Aborted),
        (Command::Incr, Resp::Integer(count)) => Some(Reply::Value(Value::Number(*count))),
        // The type can change between the two reads, so that both fail.
        (Command::Get, _) if form == Form::List => {
            replies.iter().find_map(value_in).or(Some(Reply::Rejected))
        }
        (Command::Get, Resp::Array(values)) if form == Form::String => value_in(values.first()?),
        (Command::Append, Resp::Array(parts)) if form == Form::List => list_or_string(parts.get(2..)?),
        (Command::Look | Command::GetDel | Command::GetSet, Resp::Array(parts)) if form == Form::List => {
            list_or_string(parts)
        }
        (Command::Append | Command::Look, Resp::Array(parts)) => value_in(parts.last()?),
        (Command::Get | Command::GetDel | Command::GetSet | Command::Incr, last) => value_in(last),
        _ => None,
    }
}

/// What `LRANGE` and `GET` have found in one transaction.
fn list_or_string(replies: &[Resp]) -> Option<Reply> {
    match replies {
        [Resp::Array(items), Resp::Null, ..] if items.is_empty() => Some(Reply::Value(Value::Absent)),
        [list @ Resp::Array(items), Resp::Error(_), ..] if !items.is_empty() => value_in(list),
        [Resp::Error(_), string @ Resp::Bulk(_), ..] => value_in(string),
        _ => None,
    }
}

fn value_in(reply: &Resp) -> Option<Reply> {
    let bytes = match reply {
        Resp::Bulk(bytes) | Resp::Double(bytes) => bytes.to_vec(),
        Resp::Array(items) | Resp::Set(items) if !items.is_empty() => {
            items.iter().filter_map(Resp::as_bytes).flatten().copied().collect()
        }
        Resp::Null | Resp::Array(_) | Resp::Set(_) => return Some(Reply::Value(Value::Absent)),
        _ => return None,
    };
    let number = std::str::from_utf8(&bytes).ok().and_then(|text| text.parse().ok());
    Some(Reply::Value(number.map_or_else(|| Value::List(list_in(&bytes)), Value::Number)))
}
