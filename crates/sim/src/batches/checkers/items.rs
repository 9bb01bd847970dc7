//! Checks collections by their items. Each item is added once, so it tells which call it comes from.

use super::Calls;
use crate::batches::history::{BLOCK, GroupCall, ItemId, Returned, Task};
use std::collections::{BTreeMap, BTreeSet};

fn items_of(call: &GroupCall) -> &[ItemId] {
    if let Returned::Items(items) = &call.returned { items } else { &[] }
}

fn removes(call: &GroupCall) -> bool {
    matches!(call.task, Task::Pop(_) | Task::Remove(_))
}

/// No item is invented, shown twice in one result, removed twice, or seen after its removal. Returns the removed items.
fn once_each(calls: &Calls<'_>) -> Result<BTreeSet<ItemId>, String> {
    let inserts: BTreeSet<u32> = calls
        .iter()
        .filter(|(_, it)| it.task == Task::Insert && it.returned != Returned::NoEffect)
        .map(|it| it.0)
        .collect();
    let mut removed: BTreeMap<ItemId, (u32, &GroupCall)> = BTreeMap::new();
    for &(number, call) in calls.iter().filter(|(_, call)| removes(call)) {
        for item in items_of(call) {
            if let Some((other, _)) = removed.insert(*item, (number, call)) {
                return Err(format!("calls {other} and {number} have both removed {item:?}"));
            }
        }
    }
    for (number, call) in calls {
        let mut seen = BTreeSet::new();
        for item in items_of(call) {
            if !inserts.contains(&item.0) || !seen.insert(item) {
                return Err(format!("call {number} has {item:?} more often than it was added: {call}"));
            }
            if let Some((by, _)) = removed.get(item).filter(|(_, removal)| removal.precedes(call)) {
                return Err(format!("call {number} has {item:?}, which call {by} had removed"));
            }
        }
    }
    Ok(removed.into_keys().collect())
}

/// No job is lost or doubled: in the end each is popped or in one list. Only a pop with an unknown outcome may lose jobs.
pub fn jobs(calls: &Calls<'_>) -> Result<(), String> {
    let mut found = once_each(calls)?;
    let changes = calls.iter().filter(|(_, it)| !matches!(it.task, Task::ReadAll | Task::ReadBoth));
    let changed_us = changes.map(|(_, it)| it.ended_us).max();
    let is_last_read = |call: &GroupCall| {
        call.task == Task::ReadBoth && call.is_done() && Some(call.invoked_us) >= changed_us
    };
    let (_, last) =
        calls.iter().rfind(|(_, call)| is_last_read(call)).ok_or("the lists were not read in the end")?;
    if let Some(job) = items_of(last).iter().find(|job| !found.insert(**job)) {
        return Err(format!("job {job:?} is in a list, but also popped"));
    }
    // A push with an unknown outcome may take effect after the last read.
    let earlier = calls.iter().filter(|(_, call)| call.ended_us <= last.invoked_us);
    let seen: BTreeSet<u32> =
        earlier.flat_map(|(_, call)| items_of(call)).chain(&found).map(|job| job.0).collect();
    let pushed = calls
        .iter()
        .filter(|(number, it)| it.task == Task::Insert && (it.is_done() || seen.contains(number)));
    let jobs = pushed.flat_map(|(number, _)| (0..BLOCK).map(|index| (*number, index)));
    let lost: Vec<ItemId> = jobs.filter(|job| !found.contains(job)).collect();
    let may_lose = |(_, call): &(u32, &GroupCall)| match call.task {
        Task::Pop(count) if !call.is_done() => usize::from(count),
        _ => 0,
    };
    if lost.len() > calls.iter().map(may_lose).sum() {
        return Err(format!("{} jobs are lost, first {:?}", lost.len(), lost[0]));
    }
    Ok(())
}

/// Blocks come and go as a whole. A read has each block that was added before it, unless a call may have taken the block away, and no block
/// that was deleted before it.
pub fn blocks(calls: &Calls<'_>) -> Result<(), String> {
    once_each(calls)?;
    for (number, call) in calls {
        let mut sizes: BTreeMap<u32, u16> = BTreeMap::new();
        items_of(call).iter().for_each(|item| *sizes.entry(item.0).or_default() += 1);
        if let Some((block, size)) = sizes.iter().find(|(_, size)| **size != BLOCK) {
            return Err(format!("call {number} has {size} items of block {block}"));
        }
        if call.task != Task::ReadAll || !matches!(call.returned, Returned::Items(_)) {
            continue;
        }
        let added =
            |it: &GroupCall| it.task == Task::Insert && it.key == call.key && it.returned == Returned::Done;
        for (block, insert) in calls.iter().filter(|(_, it)| added(it) && it.precedes(call)) {
            let is_there = sizes.contains_key(block);
            if must_exist(calls, (*block, insert), call).is_some_and(|must| must != is_there) {
                let what = if is_there { "has the deleted" } else { "lacks" };
                return Err(format!("call {number} {what} block {block}: {call}"));
            }
        }
    }
    Ok(())
}

/// Whether a read must have a block that was added before it, or must lack it. `None`: both are right.
fn must_exist(calls: &Calls<'_>, (block, insert): (u32, &GroupCall), read: &GroupCall) -> Option<bool> {
    let began = || calls.iter().map(|(_, call)| *call).filter(|call| call.invoked_us <= read.ended_us);
    // A rename carries an expiry to the other key, and clocks differ.
    if began().any(|call| matches!(call.task, Task::Expire(_))) {
        return None;
    }
    let between = || began().filter(|call| !call.precedes(insert) && call.returned != Returned::NoEffect);
    if between().any(|call| call.task == Task::Rename) {
        return None;
    }
    let clears = |call: &GroupCall| matches!(call.task, Task::Del | Task::Set(_));
    let may_take = |call: &GroupCall| {
        clears(call) || removes(call) && (!call.is_done() || items_of(call).contains(&(block, 0)))
    };
    let mut of_key = between().filter(|call| call.key == read.key && may_take(call)).peekable();
    if of_key.peek().is_none() {
        return Some(true);
    }
    of_key.any(|call| clears(call) && insert.precedes(call) && call.precedes(read)).then_some(false)
}
