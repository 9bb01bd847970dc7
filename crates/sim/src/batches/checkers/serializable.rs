//! Checks that the calls on the registers of a group have one serial order that gives their results, and that follows real time.
//!
//! - A call with an unknown outcome takes effect at any later time, or never.
//! - In a group with `SET` or `DEL`, real time orders only calls that share a key.
//!
//! The search is depth-first, with a memo. Values that nobody saw are all alike, and a state that was reached with fewer of the unknown
//! calls is at least as good.

use super::Calls;
use crate::batches::history::{Access, GroupCall, KeyIndex, REGISTERS, Returned, SIDE, Task};
use std::collections::BTreeMap;

/// A set of calls, one bit for each.
type Set = u128;
/// A node in the tree of all lists of writers that clients saw, and of their prefixes.
type ValueId = u16;
type Values = [ValueId; REGISTERS as usize];

const ABSENT: ValueId = 0;
const UNSEEN: ValueId = ValueId::MAX;
/// After this many states the search ends with an error.
const MOST_STATES: usize = 2_000_000;

struct Candidate<'a> {
    number: u32,
    call: &'a GroupCall,
    /// The calls that take effect before it.
    after: Set,
    /// What it has read, if that is known.
    read: Option<Vec<(KeyIndex, ValueId)>>,
}

struct OrderSearch<'a> {
    candidates: &'a [Candidate<'a>],
    /// The value that a call makes of another value.
    children: BTreeMap<(ValueId, u32), ValueId>,
    certain: Set,
    /// For the certain calls that are done and the values: the sets of unknown calls with which this state was reached.
    visited: BTreeMap<(Set, Values), Vec<Set>>,
    states: usize,
    /// The most certain calls that any order explains.
    furthest: Set,
}

fn writes(call: &GroupCall) -> bool {
    match &call.task {
        Task::Transaction(all) => all.iter().any(|it| !matches!(it, Access::Read(_) | Access::ReadSide)),
        task => *task != Task::Get,
    }
}

/// The registers that a call is known to use, one bit for each.
fn keys(call: &GroupCall) -> u8 {
    let Task::Transaction(accesses) = &call.task else { return 1 << call.key };
    let of = |access: &Access| match access {
        Access::Derive(from, to) => 1 << from | 1 << to,
        access => 1 << access.first_key(),
    };
    let read = if let Returned::Registers(read) = &call.returned { &read[..] } else { &[] };
    accesses.iter().map(of).chain(read.iter().map(|(key, _)| 1 << key)).fold(0, |all, key| all | key)
        & !(1 << SIDE)
}

pub fn check(all: &Calls<'_>) -> Result<(), String> {
    let has_plain_writes =
        all.iter().any(|(_, it)| it.key != SIDE && matches!(it.task, Task::Set(_) | Task::Del));
    let counts = |call: &GroupCall| keys(call) != 1 << SIDE && (call.is_done() || writes(call));
    let calls: Vec<(u32, &GroupCall)> = all.iter().copied().filter(|(_, call)| counts(call)).collect();
    assert!(calls.len() <= Set::BITS as usize, "a group is retired in time");
    let set_of = |has: &dyn Fn(&GroupCall) -> bool| {
        calls.iter().enumerate().filter(|(_, (_, call))| has(call)).fold(0, |set: Set, (at, _)| set | 1 << at)
    };
    let mut children = BTreeMap::new();
    let mut id_of = |writers: &[u32]| {
        writers.iter().fold(ABSENT, |parent, writer| {
            let next = children.len() as ValueId + 1;
            *children.entry((parent, *writer)).or_insert(next)
        })
    };
    let mut candidates = Vec::new();
    for &(number, call) in &calls {
        let after =
            set_of(&|other| other.precedes(call) && (!has_plain_writes || keys(other) & keys(call) != 0));
        let read = match &call.returned {
            Returned::Registers(read) => {
                Some(read.iter().map(|(key, it)| (*key, id_of(&it.writers))).collect())
            }
            _ => None,
        };
        candidates.push(Candidate { number, call, after, read });
    }
    let certain = set_of(&GroupCall::is_done);
    let mut search = OrderSearch {
        candidates: &candidates,
        children,
        certain,
        visited: BTreeMap::new(),
        states: 0,
        furthest: 0,
    };
    if search.extend(0, Values::default()) { Ok(()) } else { Err(search.dead_end()) }
}

impl OrderSearch<'_> {
    /// Whether the remaining calls have an order after those that are done.
    fn extend(&mut self, done: Set, values: Values) -> bool {
        let (certain, others) = (done & self.certain, done & !self.certain);
        if certain == self.certain {
            return true;
        }
        let before = self.visited.entry((certain, values)).or_default();
        if before.iter().any(|earlier| earlier & !others == 0) || self.states == MOST_STATES {
            return false;
        }
        before.push(others);
        self.states += 1;
        if certain.count_ones() > self.furthest.count_ones() {
            self.furthest = certain;
        }
        let is_next = |(at, it): &(usize, &Candidate<'_>)| done >> at & 1 == 0 && it.after & !done == 0;
        let next = self.candidates.iter().enumerate().filter(is_next);
        let mut next: Vec<(usize, Values)> =
            next.filter_map(|(at, it)| Some((at, self.apply(it, values)?))).collect();
        // A read that fits takes nothing from any other call, so no other choice is better.
        if let Some((at, _)) = next.iter().find(|(at, _)| !writes(self.candidates[*at].call)) {
            return self.extend(done | 1 << at, values);
        }
        next.sort_by_key(|(at, _)| {
            (!self.candidates[*at].call.is_done(), self.candidates[*at].read.is_none())
        });
        next.into_iter().any(|(at, values)| self.extend(done | 1 << at, values))
    }

    /// The values after a call. `None`: it has read other values.
    fn apply(&self, candidate: &Candidate<'_>, mut values: Values) -> Option<Values> {
        let made_of = |old: ValueId| self.children.get(&(old, candidate.number)).copied().unwrap_or(UNSEEN);
        let mut expected = candidate.read.as_ref().map(|read| read.iter());
        let mut read = |values: &Values, key: KeyIndex| {
            let value = values[usize::from(key)];
            expected.as_mut().is_none_or(|read| read.next() == Some(&(key, value))).then_some(value)
        };
        let key = candidate.call.key;
        match &candidate.call.task {
            Task::Set(_) => values[usize::from(key)] = made_of(ABSENT),
            Task::Del => values[usize::from(key)] = ABSENT,
            Task::Transaction(accesses) => {
                for access in accesses.iter().filter(|access| access.first_key() != SIDE) {
                    let first = read(&values, access.first_key())?;
                    let (key, value) = match *access {
                        Access::Add(key, _) | Access::Derive(_, key) => (key, made_of(first)),
                        Access::Take(key) => (key, ABSENT),
                        Access::Choose(_, present, absent) => {
                            let key = if first == ABSENT { absent } else { present };
                            (key, made_of(read(&values, key)?))
                        }
                        Access::Read(_) | Access::ReadSide | Access::WriteSide(_) => continue,
                    };
                    values[usize::from(key)] = value;
                }
            }
            _ => _ = read(&values, key)?,
        }
        Some(values)
    }

    fn dead_end(&self) -> String {
        let left = self
            .candidates
            .iter()
            .enumerate()
            .filter(|(at, _)| (self.certain & !self.furthest) >> at & 1 == 1);
        let next = left.map(|(_, it)| it).filter(|it| it.after & !self.furthest == 0);
        let next: Vec<String> = next.map(|it| format!("call {}: {}", it.number, it.call)).collect();
        let verdict = if self.states == MOST_STATES { "the search gave up" } else { "no order fits" };
        format!("{verdict}: the best one ends before {}", next.join("; "))
    }
}
