//! Checks that the calls of a key have an order in which Redis gives the same replies, and in which each call takes effect once, between
//! its start and its reply. This file says which guarantee applies to which call.
//!
//! - A write with an unknown outcome takes effect at any later time, or never. So does a write that a stand-in acknowledged.
//! - A sloppy `GET` counts only if owners answered it and no write of the key was under way. Under faults it may also miss a
//!   read-modify-write.
//! - The count of `DEL` is compared only where it is exact.
//! - An aborted transaction has no effect. `watch` checks its cause.
//! - An expiry is one more step of the order. It comes at the time that its call has set, within the distance of the clocks.

use super::{
    Case,
    model::{KeyState, RedisKeyModel},
};
use crate::{
    apps::history::{Call, Command, Health, Reply},
    serial_order::{Placing, search, set_of},
};
use std::ops::RangeInclusive;

/// Servers read their clocks in whole milliseconds.
const ROUNDING_US: u64 = 2_000;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    if find_order(case, true).is_err() {
        found.extend(find_order(case, false).err());
    }
}

/// Checks that acknowledged `SET`s that one process received one after another take effect in that order.
pub fn check_order(case: &Case<'_>, found: &mut Vec<String>) {
    // If no valid order exists at all, `check` reports the violation.
    if let Err(why) = find_order(case, true)
        && find_order(case, false).is_ok()
    {
        found.push(why);
    }
}

fn is_certain(call: &Call) -> bool {
    call.reply.is_done() && !call.by_stand_in
}

fn writes(call: &Call) -> bool {
    !matches!(call.command, Command::Get | Command::Look) && call.reply != Reply::Aborted
}

/// A read-modify-write is answered before the records contain it, and a sloppy read waits for its decision only for a limited
/// time. So after a fault the read may miss the read-modify-write, unless a `SET` has replaced it.
fn may_miss_a_change(read: &Call, case: &Case<'_>) -> bool {
    let earlier = || case.calls.iter().map(|(_, call)| *call).filter(|call| call.ended_us < read.invoked_us);
    let set_us = earlier().filter(|call| call.command == Command::Set).map(|call| call.invoked_us).max();
    let stays = |call: &Call| writes(call) && call.command != Command::Set && Some(call.ended_us) >= set_us;
    case.health == Health::Faults && earlier().any(stays)
}

fn counts(call: &Call, case: &Case<'_>) -> bool {
    let is_under_way = |other: &Call| {
        other.invoked_us <= call.ended_us && (!is_certain(other) || other.ended_us >= call.invoked_us)
    };
    let is_quiet = || !case.calls.iter().any(|(_, other)| writes(other) && is_under_way(other));
    match call.command {
        Command::Get => is_certain(call) && (call.strict || is_quiet() && !may_miss_a_change(call, case)),
        // It ends a shorter expiry.
        Command::Expire if case.calls.iter().any(|(_, other)| other.command.ttl_ms().is_some()) => true,
        Command::Look | Command::Expire => is_certain(call),
        _ => call.reply != Reply::Aborted,
    }
}

/// Whether one process got both calls, `first` before `second`. Only `SET`s overlap. The server holds back every other command
/// until the earlier ones are answered, so such commands are ordered by time.
fn is_queued_before(first: &Call, second: &Call) -> bool {
    let handed = first.handed.zip(second.handed);
    handed.is_some_and(|(first, second)| first.process == second.process && first.order < second.order)
        && [first, second].iter().all(|call| is_certain(call) && call.command == Command::Set)
}

/// When the expiry that a call has set may come.
fn expiry_us(call: &Call, case: &Case<'_>) -> RangeInclusive<u64> {
    let (ttl_us, margin_us) = (1_000 * call.command.ttl_ms().unwrap_or(0), case.skew_us + ROUNDING_US);
    let latest_us = if is_certain(call) { call.ended_us + ttl_us + margin_us } else { u64::MAX };
    (call.invoked_us + ttl_us).saturating_sub(margin_us)..=latest_us
}

fn find_order(case: &Case<'_>, keeps_queues: bool) -> Result<(), String> {
    let calls: Vec<(u64, &Call)> =
        case.calls.iter().copied().filter(|(_, call)| counts(call, case)).collect();
    let model = RedisKeyModel::new(&calls);
    let is_unobserved = |number: u64, call: &Call| !is_certain(call) && !model.was_seen(number);
    let mut placings = Vec::new();
    for (at, &(number, call)) in calls.iter().enumerate() {
        let mut after = set_of(&calls, |(_, other)| {
            is_certain(other) && other.ended_us < call.invoked_us
                || keeps_queues && is_queued_before(other, call)
        });
        // Unobserved calls of one command have the same effect, so one order of them is enough.
        if is_unobserved(number, call) {
            after |= set_of(&calls[..at], |(number, other)| {
                other.command == call.command && is_unobserved(*number, other)
            });
        }
        placings.push(Placing { after, is_certain: is_certain(call), writes: writes(call), is_blind: false });
    }
    let expiries: Vec<usize> =
        (0..calls.len()).filter(|at| calls[*at].1.command.ttl_ms().is_some()).collect();
    for by in &expiries {
        let earliest_us = *expiry_us(calls[*by].1, case).start();
        let after = set_of(&calls, |(_, other)| is_certain(other) && other.ended_us < earliest_us);
        placings.push(Placing { after, is_certain: false, writes: true, is_blind: false });
    }
    let apply = |at: usize, _, old: KeyState| {
        let Some(&(number, call)) = calls.get(at) else {
            return (old.expires_by == Some(expiries[at - calls.len()])).then(KeyState::default);
        };
        if old.expires_by.is_some_and(|by| *expiry_us(calls[by].1, case).end() < call.invoked_us) {
            return None;
        }
        let (reply, new) = model.apply(number, &call.command, &old.value);
        let is_compared = is_certain(call)
            && call.reply != Reply::Done
            && (call.command != Command::Del || case.counts_exactly(call));
        (!is_compared || reply == call.reply).then(|| old.after(at, &call.command, new))
    };
    search(&placings, &apply, |at| format!("call {}: {}", calls[at].0, calls[at].1))
}
