//! Divides the commands of a transaction into *units*: the commands on one slot, or one command that cannot join them.

use crate::{
    Call, Change, Command, ConnectionCommand, Steps,
    command::division::HandOver,
    keys::sort::SORT,
    procedures::GroupMember,
    runner::{Environment, Guards},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::records::{key, slot::Slot};
use clockwise_wire::resp::Args;
use smallvec::SmallVec;

/// Where a result belongs: the position of its command, and the index of its key if the command is split.
pub(super) type ResultPlace = (usize, Option<usize>);

#[derive(Debug, Default)]
pub(super) struct Unit {
    pub(super) places: Vec<ResultPlace>,
    /// Empty for a command that runs by itself.
    pub(super) members: Vec<GroupMember>,
    /// The earlier units on its slots.
    pub(super) after: Vec<usize>,
    /// The position behind the last barrier before the unit, or 0.
    pub(super) stage: usize,
    /// It uses the watched slot, or a unit that does so must wait for it.
    pub(super) is_watched: bool,
}

impl Unit {
    /// If the unit hands work over: whether it writes no other key, and the position of the last such command.
    pub(super) fn hand_over(&self, calls: &[Call]) -> Option<(bool, usize)> {
        let mut keys = BTreeMap::new();
        for (member, (position, _)) in
            self.members.iter().zip(&self.places).rev().filter(|(member, _)| member.writes)
        {
            let hands_over = match calls[*position].spec.hand_over {
                HandOver::Never => false,
                HandOver::Always => true,
                HandOver::AsLastWrite => !keys.contains_key(&member.key),
            };
            let last: &mut Option<usize> = keys.entry(&member.key).or_default();
            if hands_over && last.is_none() {
                *last = Some(*position);
            }
        }
        Some((keys.values().all(Option::is_some), *keys.values().flatten().max()?))
    }
}

/// The slot that has the guards.
#[derive(Debug)]
pub(super) struct WatchedSlot {
    slot: Slot,
    /// The position of the first write of a watched key, or else of the slot, and that of the slot's last write.
    writes: Option<(usize, usize)>,
}

impl WatchedSlot {
    pub(super) fn of(guards: &Guards, calls: &[Call], keys: &[Vec<Bytes>]) -> Option<WatchedSlot> {
        let slot = Slot::of(&guards.0.first()?.key);
        let watched: BTreeSet<&Bytes> = guards.0.iter().map(|guard| &guard.key).collect();
        let writes_slot =
            |at: &usize| calls[*at].may_write() && keys[*at].iter().any(|key| Slot::of(key) == slot);
        let writes: Vec<usize> = (0..calls.len()).filter(writes_slot).collect();
        let first = writes
            .iter()
            .find(|at| calls[**at].uses_several_keys() || keys[**at].iter().any(|key| watched.contains(key)));
        Some(WatchedSlot { slot, writes: first.or(writes.first()).copied().zip(writes.last().copied()) })
    }
}

/// The units of a transaction, in an order that keeps the order of each slot.
#[derive(Debug, Default)]
pub(super) struct Units {
    pub(super) list: Vec<Unit>,
    /// The positions of the *barriers* that use keys: commands that only the server can execute, and that no wave passes.
    pub(super) barriers: Vec<usize>,
    /// The stage that begins with the watched slot: the first one, unless a barrier must read that slot before.
    guarded_stage: usize,
    /// The guards end at a barrier, before the last write of their slot.
    pub(super) cuts_guards: bool,
    latest: BTreeMap<Slot, usize>,
    stage: usize,
    watched: Option<WatchedSlot>,
}

impl Units {
    /// `keys`: those of each call.
    pub(super) fn of(
        calls: &[Call],
        arguments: &[Args],
        keys: &[Vec<Bytes>],
        watched: Option<WatchedSlot>,
        env: &Environment,
    ) -> Units {
        let mut units = Units { watched, ..Units::default() };
        let mut all = keys.iter().flatten().map(|key| Slot::of(key));
        let is_one_slot = all.next().is_some_and(|first| all.all(|other| other == first));
        for (position, ((call, args), keys)) in calls.iter().zip(arguments).zip(keys).enumerate() {
            match &call.command {
                // The connection's levels apply to the commands after them.
                Command::Connection(ConnectionCommand::Session(_)) => units.stage = position + 1,
                command if command.is_keyless() => {}
                // A change does not know the age of a value, and answers 0.
                _ if call.spec.reads_age && env.is_namespaced() => {
                    let member = GroupMember::new(call, keys[0].clone(), Change::Command(args.clone()));
                    units.add_member((position, None), member)
                }
                // A pattern may name any key.
                Command::Steps(Steps::Sort(sort)) if sort.names_keys() && !is_one_slot => {
                    units.add_barrier(position, call, keys)
                }
                Command::Modify { .. } if *call.spec == SORT && !is_one_slot => {
                    units.add_barrier(position, call, keys)
                }
                Command::Lcs { .. } | Command::Steps(Steps::Restore(_)) => {
                    units.add(position, call, args, keys, env)
                }
                command if command.runs_in_changes() => units.add(position, call, args, keys, env),
                _ => units.add_barrier(position, call, keys),
            }
        }
        for at in (0..units.list.len()).rev() {
            units.list[at].is_watched &= units.list[at].stage >= units.guarded_stage;
            if units.list[at].is_watched {
                units.list[at].stage = units.guarded_stage;
                units.list[at]
                    .after
                    .clone()
                    .into_iter()
                    .for_each(|earlier| units.list[earlier].is_watched = true);
            }
        }
        units
    }

    fn add(&mut self, position: usize, call: &Call, args: &Args, keys: &[Bytes], env: &Environment) {
        if let Some((key, change)) = call.as_change() {
            return self.add_member((position, None), GroupMember::new(call, key.clone(), change));
        }
        let (change, slot) = (Change::Command(args.clone()), Slot::of(&keys[0]));
        let fits = keys.len() < env.limits().batch_keys && change.value_bytes() < env.limits().echo_bytes();
        if fits && !call.spec.reads_age && keys.iter().all(|key| Slot::of(key) == slot) {
            return self.add_member((position, None), GroupMember::new(call, keys[0].clone(), change));
        }
        for (index, key) in keys.iter().enumerate() {
            let read = || Change::Command(Args::from_slices(&[call.spec.name.as_bytes(), key::name(key)]));
            let only = SmallVec::from([key.clone()]);
            let (command, change) = match &call.command {
                Command::MultiSet { pairs } => {
                    let value = pairs[index].1.clone();
                    (
                        Command::Set { key: key.clone(), value: value.clone(), expiry: None },
                        Change::set(value, None),
                    )
                }
                Command::Delete { .. } => (Command::Delete { keys: only }, Change::Delete),
                Command::Exists { .. } => (Command::Exists { keys: only }, read()),
                Command::MultiGet { .. } => (Command::MultiGet { keys: only }, read()),
                _ => return self.add_alone(position, keys),
            };
            self.add_member(
                (position, Some(index)),
                GroupMember::new(&Call { spec: call.spec, command }, key.clone(), change),
            );
        }
    }

    fn add_member(&mut self, place: ResultPlace, member: GroupMember) {
        let slot = Slot::of(&member.key);
        let (is_watched, latest) = (
            self.watched.as_ref().is_some_and(|watched| watched.slot == slot),
            self.latest.get(&slot).copied(),
        );
        match latest.map(|at| &mut self.list[at]) {
            Some(unit)
                if !unit.members.is_empty()
                    && (unit.stage == self.stage || is_watched && unit.stage >= self.guarded_stage) =>
            {
                unit.places.push(place);
                unit.members.push(member);
            }
            _ => {
                self.latest.insert(slot, self.list.len());
                let after = latest.into_iter().collect();
                self.list.push(Unit {
                    places: vec![place],
                    members: vec![member],
                    after,
                    stage: self.stage,
                    is_watched,
                });
            }
        }
    }

    fn add_alone(&mut self, position: usize, keys: &[Bytes]) {
        let (at, is_watched) = (self.list.len(), self.uses_watched(keys));
        // The command has keys of other slots too, which a barrier before it may have written.
        if is_watched && self.barriers.last().is_some_and(|barrier| *barrier >= self.guarded_stage) {
            self.cut_guards(position);
        }
        let after = keys
            .iter()
            .filter_map(|key| self.latest.insert(Slot::of(key), at))
            .filter(|other| *other != at)
            .collect();
        let is_watched = is_watched && self.watched.is_some();
        self.list.push(Unit {
            places: vec![(position, None)],
            members: Vec::new(),
            after,
            stage: self.stage,
            is_watched,
        });
    }

    fn add_barrier(&mut self, position: usize, call: &Call, keys: &[Bytes]) {
        // The watched slot cannot run ahead of a command that sees it.
        let uses_slot = keys.is_empty() || self.uses_watched(keys);
        let may_have_patterns = *call.spec == SORT || matches!(call.command, Command::Steps(Steps::Sort(_)));
        if uses_slot || may_have_patterns {
            match self.watched.as_ref().and_then(|watched| watched.writes) {
                Some((first, _)) if position < first && !(uses_slot && call.may_write()) => {
                    self.guarded_stage = position + 1
                }
                _ => self.cut_guards(position),
            }
        }
        self.barriers.push(position);
        self.stage = position + 1;
    }

    fn cut_guards(&mut self, position: usize) {
        self.cuts_guards |=
            self.watched.take().and_then(|watched| watched.writes).is_some_and(|(_, last)| position <= last);
    }

    fn uses_watched(&self, keys: &[Bytes]) -> bool {
        self.watched.as_ref().is_some_and(|watched| keys.iter().any(|key| Slot::of(key) == watched.slot))
    }
}
