//! Searches for an order of calls in which a model of Redis gives the replies that the clients got. It is the depth-first
//! search of Wing and Gong with a memo of the states visited.
//!
//! Calls that may or may not have taken effect multiply the orders. Three rules keep the search short and lose no order:
//! a state reached with fewer of these calls is at least as good, values that nobody saw are all alike, and of calls
//! with the same effect only the first is tried.

use crate::apps::{
    history::{Call, Command, Reply, Value},
    keys::MOST_CALLS,
};
use std::collections::{BTreeMap, BTreeSet};

/// A set of entries, one bit for each.
type Set = u128;

const _: () = assert!(MOST_CALLS < Set::BITS as usize);

/// After this many states the search ends with an error.
const MOST_STATES: usize = 2_000_000;

/// A call, with the guarantees that apply to it.
pub struct Constraint<'a> {
    pub number: u64,
    pub call: &'a Call,
    /// The entries that take effect before it.
    pub after: Set,
    /// Whether it must take effect.
    pub is_certain: bool,
    /// Whether the model must give its reply.
    pub is_compared: bool,
}

struct Search<'a> {
    entries: &'a [Constraint<'a>],
    certain: Set,
    /// All prefixes of the lists that a client has seen.
    seen: BTreeSet<&'a [u64]>,
    /// For each entry that is not certain, the earlier ones with the same effect.
    alike: Vec<Set>,
    /// The memo. Key: the certain entries that are done, and the value. Value: the sets of uncertain entries with which this state was
    /// reached.
    visited: BTreeMap<(Set, Value), Vec<Set>>,
    states: usize,
    /// The state with the most certain entries done.
    furthest: (Set, Value),
}

/// Searches for a valid order. The error describes how far the best order gets.
pub fn search(entries: &[Constraint<'_>]) -> Result<(), String> {
    let lists = entries.iter().flat_map(|entry| {
        let watched = match &entry.call.command {
            Command::SetIf(Value::List(list)) | Command::DelIf(Value::List(list)) => Some(list),
            _ => None,
        };
        let got = match &entry.call.reply {
            Reply::Value(Value::List(list)) => Some(list),
            _ => None,
        };
        watched.into_iter().chain(got)
    });
    let seen: BTreeSet<&[u64]> = lists.flat_map(|list| (1..=list.len()).map(|end| &list[..end])).collect();
    let was_seen: BTreeSet<u64> = seen.iter().filter_map(|list| list.last().copied()).collect();
    let is_nameless = |entry: &Constraint<'_>| !entry.is_certain && !was_seen.contains(&entry.number);
    let set_of = |has: &dyn Fn(&Constraint<'_>) -> bool, end: usize| {
        (0..end).filter(|at| has(&entries[*at])).fold(0, |set: Set, at| set | 1 << at)
    };
    let alike = |(at, entry): (usize, &Constraint<'_>)| {
        set_of(
            &|other| is_nameless(entry) && is_nameless(other) && other.call.command == entry.call.command,
            at,
        )
    };
    let mut search = Search {
        entries,
        certain: set_of(&|entry| entry.is_certain, entries.len()),
        alike: entries.iter().enumerate().map(alike).collect(),
        seen,
        visited: BTreeMap::new(),
        states: 0,
        furthest: (0, Value::Absent),
    };
    if search.extend(0, &Value::Absent) { Ok(()) } else { Err(search.dead_end()) }
}

impl Search<'_> {
    /// Whether the remaining entries have an order after those that are done.
    fn extend(&mut self, done: Set, value: &Value) -> bool {
        let (certain, others) = (done & self.certain, done & !self.certain);
        if certain == self.certain {
            return true;
        }
        let before = self.visited.entry((certain, value.clone())).or_default();
        if before.iter().any(|earlier| earlier & !others == 0) || self.states == MOST_STATES {
            return false;
        }
        before.push(others);
        self.states += 1;
        if certain.count_ones() > self.furthest.0.count_ones() {
            self.furthest = (certain, value.clone());
        }
        for is_certain in [true, false] {
            for (at, entry) in self.entries.iter().enumerate() {
                let is_next = done >> at & 1 == 0 && (entry.after | self.alike[at]) & !done == 0;
                if !is_next || entry.is_certain != is_certain {
                    continue;
                }
                let (reply, next) = self.apply(entry, value);
                if (!entry.is_compared || reply == entry.call.reply) && self.extend(done | 1 << at, &next) {
                    return true;
                }
            }
        }
        false
    }

    /// What Redis replies, and the value afterwards.
    fn apply(&self, entry: &Constraint<'_>, old: &Value) -> (Reply, Value) {
        // The empty list stands for every list that nobody saw.
        let list =
            |list: Vec<u64>| Value::List(if self.seen.contains(&list[..]) { list } else { Vec::new() });
        let own = || list(vec![entry.number]);
        let exists = *old != Value::Absent;
        let only_if = |holds: bool, new: Value| (Reply::Flag(holds), if holds { new } else { old.clone() });
        let returned = |new: Value| (Reply::Value(new.clone()), new);
        match (&entry.call.command, old) {
            (Command::Get | Command::Look, _) => returned(old.clone()),
            (Command::Set, _) => (Reply::Done, own()),
            (Command::Del, _) => (Reply::Flag(exists), Value::Absent),
            (Command::SetNx, _) => only_if(!exists, own()),
            (Command::GetSet, _) => (Reply::Value(old.clone()), own()),
            (Command::GetDel, _) => (Reply::Value(old.clone()), Value::Absent),
            (Command::Expire, _) => (Reply::Flag(exists), old.clone()),
            (Command::SetIf(watched), _) => only_if(watched == old, own()),
            (Command::DelIf(watched), _) => only_if(watched == old, Value::Absent),
            (Command::Append, Value::Absent) => returned(own()),
            (Command::Append, Value::List(old)) if !old.is_empty() => {
                returned(list([&old[..], &[entry.number]].concat()))
            }
            (Command::Append, _) => returned(Value::List(Vec::new())),
            (Command::Incr, Value::Absent) => returned(Value::Number(1)),
            (Command::Incr, Value::Number(number)) => returned(Value::Number(number + 1)),
            (Command::Incr, Value::List(_)) => (Reply::Rejected, old.clone()),
        }
    }

    fn dead_end(&self) -> String {
        let (done, value) = &self.furthest;
        let left = self.entries.iter().enumerate().filter(|(at, _)| (self.certain & !done) >> at & 1 == 1);
        let next = left.map(|(_, entry)| entry).filter(|entry| entry.after & !done == 0);
        let next: Vec<String> = next.map(|entry| format!("call {}: {}", entry.number, entry.call)).collect();
        let verdict = if self.states == MOST_STATES { "the search gave up" } else { "no order fits" };
        format!("{verdict}: the best one ends with {value:?} before {}", next.join("; "))
    }
}
