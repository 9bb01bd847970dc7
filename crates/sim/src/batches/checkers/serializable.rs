//! Checks that the calls on the registers of a group have one serial order that gives their results, and that follows real time.
//!
//! - A call with an unknown outcome takes effect at any later time, or never.
//! - In a group with `SET` or `DEL`, real time orders only calls that share a key.
//!
//! Values that nobody saw are all alike.

use super::Calls;
use crate::{
    batches::history::{Access, GroupCall, KeyIndex, REGISTERS, Returned, SIDE, Task},
    serial_order::{Placing, search, set_of},
};
use std::collections::BTreeMap;

/// A node in the tree of all lists of writers that clients saw, and of their prefixes.
type ValueId = u16;
type Values = [ValueId; REGISTERS as usize];

const ABSENT: ValueId = 0;
const UNSEEN: ValueId = ValueId::MAX;

struct Candidate<'a> {
    number: u32,
    call: &'a GroupCall,
    /// What it has read, if that is known.
    read: Option<Vec<(KeyIndex, ValueId)>>,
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
    let mut children = BTreeMap::new();
    let mut id_of = |writers: &[u32]| {
        writers.iter().fold(ABSENT, |parent, writer| {
            let next = children.len() as ValueId + 1;
            *children.entry((parent, *writer)).or_insert(next)
        })
    };
    let (mut candidates, mut placings) = (Vec::new(), Vec::new());
    for &(number, call) in &calls {
        let after = set_of(&calls, |(_, other)| {
            other.precedes(call) && (!has_plain_writes || keys(other) & keys(call) != 0)
        });
        let read = match &call.returned {
            Returned::Registers(read) => {
                Some(read.iter().map(|(key, it)| (*key, id_of(&it.writers))).collect())
            }
            _ => None,
        };
        placings.push(Placing {
            after,
            is_certain: call.is_done(),
            writes: writes(call),
            is_blind: read.is_none(),
        });
        candidates.push(Candidate { number, call, read });
    }
    let describe = |at: usize| format!("call {}: {}", calls[at].0, calls[at].1);
    search(&placings, &|at, _, values| apply(&candidates[at], &children, values), describe)
}

/// The values after a call. `None`: it has read other values. `children` has the value that a call makes of another value.
fn apply(
    candidate: &Candidate<'_>,
    children: &BTreeMap<(ValueId, u32), ValueId>,
    mut values: Values,
) -> Option<Values> {
    let made_of = |old: ValueId| children.get(&(old, candidate.number)).copied().unwrap_or(UNSEEN);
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
