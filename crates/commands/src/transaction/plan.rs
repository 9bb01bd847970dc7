//! The planner of `EXEC`: one atomic change if that is possible, and otherwise waves.

use super::{
    units::{ResultPlace, Unit, Units, WatchedSlot},
    waves::{Wave, WaveKind, WaveUnit, Waves},
};
use crate::{
    Call, Change, Command, ConnectionCommand, Fault, PubSubCommand, Watched, Weakening,
    apply::named_keys,
    args::answer,
    procedures::{Cohesion, CommandGroup, fitting, passed_limit, procedure_of},
    runner::{Environment, Failure, Guard, Guards},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_core::{
    base::small_sort::SmallSort,
    bug::Bug,
    records::key::{self, Database},
};
use clockwise_wire::{error::WireError, resp::Args};
use core::mem::take;

/// The waves between two barriers.
#[derive(Debug, Default)]
pub(super) struct ExecStage {
    /// The waves run before the command at this position.
    pub(super) position: usize,
    pub(super) waves: Option<Waves>,
    /// Where the results of the waves belong.
    pub(super) places: Vec<ResultPlace>,
    /// The positions of commands that follow in the pipeline, unless a wave has failed.
    pub(super) followers: Vec<usize>,
}

#[derive(Debug)]
pub(super) enum ExecPlan {
    /// One request, whose reply is that of the transaction.
    Atomic(Call),
    /// Commands that are in no stage run in the connection's pipeline.
    Staged(VecDeque<ExecStage>, Vec<Weakening>),
}

/// The error is the reply to `EXEC`.
pub(super) fn plan(
    calls: &mut [Call],
    arguments: &[Args],
    watched: Watched,
    env: &Environment,
) -> Result<ExecPlan, WireError> {
    if env.is_namespaced() {
        join_listings(calls, arguments, !watched.is_empty(), env.database);
        join_messages(calls, arguments, env);
    }
    let keys: Vec<Vec<Bytes>> = calls.iter_mut().map(|call| call.command.stored_keys()).collect();
    let guards = guards_of(calls, &keys, &watched, env);
    let units = Units::of(calls, arguments, &keys, WatchedSlot::of(&guards, calls, &keys), env);
    let has_keys = !units.list.is_empty() || !units.barriers.is_empty();
    let is_exact = !has_keys || guards.0.len() == watched.len() && !units.cuts_guards;
    let cohesion = match (&units.list[..], &units.barriers[..]) {
        ([], []) => Some(Cohesion::Slot),
        ([], &[only])
            if watched.is_empty() && (calls[only].command.key().is_some() || env.is_namespaced()) =>
        {
            Some(Cohesion::Slot)
        }
        ([unit], []) if watched.is_empty() && is_one_request(unit, calls) => Some(Cohesion::Slot),
        ([unit], []) if is_exact && !unit.members.is_empty() => cohesion_of(unit, calls, &guards, env),
        _ => None,
    };
    let mut weakenings = Vec::new();
    if cohesion.is_none() {
        if env.is_namespaced() {
            return Err(refusal_in_namespace(&units, calls, &guards, env));
        }
        if env.refuses(Weakening::NonAtomicTransaction) {
            let slots: BTreeSet<Slot> =
                keys.iter().flatten().chain(watched.keys()).map(|key| Slot::of(key)).collect();
            let forbidden = Failure::Forbidden(Weakening::NonAtomicTransaction);
            return Err(if slots.len() > 1 {
                WireError::answer(Fault::OtherSlot.text())
            } else {
                answer(forbidden.text())
            });
        }
        weakenings.push(Weakening::NonAtomicTransaction);
        if !is_exact {
            weakenings.push(Weakening::WatchAcrossSlots);
        }
    }
    let (mut units, cohesion) = (units.list, cohesion.unwrap_or(Cohesion::Slot));
    let is_whole = |unit: &Unit| {
        unit.places.len() == calls.len() && unit.places.iter().all(|(_, index)| index.is_none())
    };
    if cohesion != Cohesion::Slot && watched.is_empty() && is_whole(&units[0]) {
        return Ok(ExecPlan::Atomic(one_request(units.remove(0), cohesion)));
    }
    Ok(ExecPlan::Staged(stages(units, calls, (watched, guards), cohesion, env), weakenings))
}

/// In a namespace, commands on all keys become a part of the transaction's change. One that is alone needs no change, and has no limits.
fn join_listings(calls: &mut [Call], arguments: &[Args], is_watched: bool, mut database: Database) {
    if !is_watched && calls.iter().filter(|call| !call.command.is_keyless()).count() < 2 {
        return;
    }
    for (call, args) in calls.iter_mut().zip(arguments) {
        match &call.command {
            Command::Connection(ConnectionCommand::Select(selected)) => database = *selected,
            Command::Keyspace(command) if command.runs_on_listing() => {
                let key = key::stored(database, Bytes::new());
                call.command = Command::Modify { key, change: Change::Command(args.clone()) };
            }
            _ => {}
        }
    }
}

/// In a namespace, the messages of a transaction that writes become a part of its change, and so keep the order of the writes. They follow
/// the change if they might take it beyond a limit, or if another command must come between.
fn join_messages(calls: &mut [Call], arguments: &[Args], env: &Environment) {
    let publishes = |call: &Call| matches!(call.command, Command::PubSub(PubSubCommand::Publish(_)));
    if !calls.iter().any(publishes) {
        return;
    }
    let may_join = |call: &Call| match &call.command {
        Command::PubSub(_) => publishes(call),
        command => command.is_keyless() || command.runs_in_changes(),
    };
    let bytes: usize = arguments.iter().flat_map(Args::iter).map(<[u8]>::len).sum();
    let fits = calls.len() <= env.limits().commands / 2 && bytes <= env.limits().change_bytes / 2;
    // The messages of a script must not overtake earlier ones.
    let last_script =
        calls.iter().rposition(|it| matches!(it.command, Command::Modify { change: Change::Eval(_), .. }));
    let joined = if fits && calls.iter().all(may_join) { calls.len() } else { last_script.unwrap_or(0) };
    if let Some(key) = calls
        .iter_mut()
        .filter(|it| it.may_write())
        .find_map(|it| it.command.stored_keys().into_iter().next())
    {
        for (call, args) in calls[..joined].iter_mut().zip(arguments).filter(|(call, _)| publishes(call)) {
            call.command = Command::Modify { key: key.clone(), change: Change::Command(args.clone()) };
        }
    }
}

fn refusal_in_namespace(units: &Units, calls: &[Call], guards: &Guards, env: &Environment) -> WireError {
    let sets_levels =
        |call: &Call| matches!(call.command, Command::Connection(ConnectionCommand::Session(_)));
    let members = units.list.iter().flat_map(|unit| &unit.members);
    answer(match !units.barriers.is_empty() || calls.iter().any(sets_levels) {
        true => "ERR a transaction in a namespace is atomic, so it cannot have a CW. command beside other commands; nothing was applied".into(),
        false => passed_limit(members, guards, env.limits()).text(),
    })
}

/// The guards of one watched slot: the lowest in which the transaction writes a watched key, or else the lowest that it uses.
fn guards_of(calls: &[Call], keys: &[Vec<Bytes>], watched: &Watched, env: &Environment) -> Guards {
    if watched.is_empty() {
        return Guards::default();
    }
    // For each slot in use: whether a command may write any of its keys.
    let (mut used, mut written) = (BTreeMap::new(), BTreeSet::new());
    for (call, keys) in calls.iter().zip(keys) {
        for key in keys {
            *used.entry(Slot::of(key)).or_insert(false) |= call.may_write() && call.uses_several_keys();
            if call.may_write() {
                written.insert(key);
            }
        }
    }
    let has_revision = !env.bug.is(Bug::WatchComparesValues);
    let mut guards: BTreeMap<Slot, Vec<Guard>> = BTreeMap::new();
    for (key, watch) in watched.iter() {
        let slot = Slot::of(key);
        if let Some(writes_any) = used.get(&slot) {
            let is_written = *writes_any || written.contains(key);
            guards.entry(slot).or_default().push(Guard {
                key: key.clone(),
                state: watch.state(has_revision),
                has_revision,
                written_by: is_written.then_some(named_keys),
            });
        }
    }
    let is_unwritten = |guard: &Guard| guard.written_by.is_none();
    let mut guards =
        guards.into_values().min_by_key(|guards| guards.iter().all(is_unwritten)).unwrap_or_default();
    // A batch needs room for the commands too.
    guards.small_sort_by_key(is_unwritten);
    guards.truncate(env.limits().batch_keys - 2);
    Guards(guards)
}

fn is_one_request(unit: &Unit, calls: &[Call]) -> bool {
    matches!(unit.places[..], [(position, None)] if calls[position].command.key().is_some())
}

/// For the only unit of a transaction. `None`: it is too large for one change.
fn cohesion_of(unit: &Unit, calls: &[Call], guards: &Guards, env: &Environment) -> Option<Cohesion> {
    let key = &unit.members[0].key;
    let has_one_key = guards.0.iter().all(|guard| guard.key == key)
        && unit.members.iter().all(|member| member.key == key)
        && calls
            .iter()
            .all(|call| call.has_failed() || call.command.has_one_key() && !call.uses_several_keys());
    let fits = fitting(unit.members.iter(), guards, env.limits()) == unit.members.len();
    fits.then_some(if has_one_key { Cohesion::OneKey } else { Cohesion::Atomic })
}

fn one_request(unit: Unit, cohesion: Cohesion) -> Call {
    let key = unit.members[0].key.clone();
    let changes = unit.members.into_iter().enumerate().map(|(at, member)| match at {
        // A named key tells pipeline and proposer that the change may use several keys.
        0 if cohesion == Cohesion::Atomic => Change::On { key: member.key, change: Box::new(member.change) },
        _ => member.change.on(&member.key, &key),
    });
    Call::of_transaction(key.clone(), Change::Transaction(changes.collect()))
}

/// The wave of each unit. Units that hand work over follow the data, first those that also write other keys. The last two have
/// a wave each, because a transaction often ends with an index, a queue and a lock.
fn waves_of(units: &[Unit], calls: &[Call], is_atomic: bool, env: &Environment) -> Vec<Wave> {
    let mut waves = vec![(WaveKind::Data, 0); units.len()];
    let may_wait = |(_, unit): &(usize, &Unit)| !unit.is_watched && !env.bug.is(Bug::WavesIgnored);
    let mut hand_overs: Vec<_> = units
        .iter()
        .enumerate()
        .filter(may_wait)
        .filter_map(|(at, unit)| Some((unit.hand_over(calls)?, at)))
        .collect();
    hand_overs.sort_unstable();
    for (from_end, ((is_pure, _), at)) in hand_overs.into_iter().rev().enumerate() {
        waves[at].0 = WaveKind::HandOver(if from_end < 2 { 3 - from_end as u8 } else { is_pure.into() });
    }
    for (at, unit) in units.iter().enumerate() {
        let earlier = unit.after.iter().filter(|earlier| units[**earlier].stage == unit.stage);
        waves[at] = match unit.is_watched || is_atomic && unit.stage == 0 {
            true => (WaveKind::Deciding, at),
            false => {
                earlier.map(|earlier| (waves[*earlier].0, waves[*earlier].1 + 1)).fold(waves[at], Wave::max)
            }
        };
    }
    waves
}

fn stages(
    units: Vec<Unit>,
    calls: &[Call],
    (mut watched, mut guards): (Watched, Guards),
    cohesion: Cohesion,
    env: &Environment,
) -> VecDeque<ExecStage> {
    let waves = waves_of(&units, calls, cohesion != Cohesion::Slot, env);
    let may_publish = |call: &Call| {
        call.command.publishes()
            || matches!(call.command, Command::Eval(_) | Command::Modify { change: Change::Eval(_), .. })
    };
    let publishes = calls.len() > 1 && calls.iter().any(may_publish);
    let mut by_stage: BTreeMap<usize, Vec<(usize, Unit)>> = [(0, Vec::new())].into();
    units.into_iter().enumerate().for_each(|unit| by_stage.entry(unit.1.stage).or_default().push(unit));
    let mut stages = VecDeque::new();
    for (position, mut units) in by_stage {
        units.small_sort_by_key(|(number, _)| waves[*number]);
        let last = units.last().map(|(number, _)| waves[*number]);
        let (mut stage, mut list) = (ExecStage { position, ..ExecStage::default() }, Vec::new());
        for (number, unit) in units {
            let (wave, first) = (waves[number], unit.places[0].0);
            // Nothing waits for the last wave, so its single commands can take the fast path. Only waves wait for earlier stages.
            let may_follow = wave.0 == WaveKind::Data || wave.0 != WaveKind::Deciding && position == 0;
            if Some(wave) == last && may_follow && !publishes && is_one_request(&unit, calls) {
                if wave != (WaveKind::Data, 0) {
                    stage.followers.push(first);
                }
                continue;
            }
            let results = stage.places.len()..stage.places.len() + unit.places.len();
            stage.places.extend(unit.places);
            let cohesion =
                if cohesion == Cohesion::Slot && unit.is_watched { Cohesion::Guarded } else { cohesion };
            let procedure = match unit.members.is_empty() {
                true => procedure_of(calls[first].command.clone()).expect("other commands are barriers"),
                false => Box::new(CommandGroup::new(unit.members, cohesion)),
            };
            list.push(WaveUnit { wave, number, after: unit.after, procedure: Some(procedure), results });
        }
        let decides = list.first().is_some_and(|unit| unit.wave.0 == WaveKind::Deciding);
        let (watched, guards) =
            (take(&mut watched), if decides { take(&mut guards) } else { Guards::default() });
        if !list.is_empty() || !watched.is_empty() {
            stages.push_back(ExecStage { waves: Some(Waves::new(watched, guards, list)), ..stage });
        }
    }
    stages
}
