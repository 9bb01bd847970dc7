//! Orders the commands of a transaction across slots into *stages*. The prepares of one stage run at the same time.

use super::old_rename::OldRename;
use crate::{
    Change, Command,
    procedures::fan_out::{EachKey, FanOut},
    procedures::{Member, as_transaction, stepwise::procedure_of_steps},
    runner::{Impact, Query},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;

/// A part of a transaction. Each has one result, unless it is a guard of `WATCH`.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    /// A command within one slot, or a guard.
    Change(Member),
    /// A command whose steps may use any slots: [`Command::Steps`] or [`Command::Lcs`].
    Steps(Command),
    /// The key of an intent.
    OldRename(Bytes),
}

impl Part {
    pub(crate) fn member(&self) -> Option<&Member> {
        if let Part::Change(member) = self { Some(member) } else { None }
    }
}

/// What one query of a stage does.
#[derive(Debug)]
enum Work {
    /// The changes of one slot, as a transaction on this key.
    Slot(Bytes, Change),
    Steps(Command),
    OldRename(Bytes),
}

/// One query of a stage.
#[derive(Debug)]
pub(super) struct Unit {
    work: Work,
    /// The positions of its results.
    pub(super) places: Vec<usize>,
}

impl Unit {
    pub(super) fn query(&self) -> Query {
        match &self.work {
            Work::Slot(key, change) => Query::Change(key.clone(), change.clone(), Impact::Write),
            Work::Steps(command) => Query::Run(match command.clone() {
                Command::Steps(steps) => procedure_of_steps(steps, None),
                Command::Lcs { keys, options } => Box::new(FanOut::new(keys, EachKey::Lcs(options))),
                _ => unreachable!("the plan has no other command with steps"),
            }),
            Work::OldRename(intent) => Query::Run(Box::new(OldRename::new(intent.clone()))),
        }
    }

    /// `None`: the unit has steps.
    pub(super) fn slot(&self) -> Option<Slot> {
        if let Work::Slot(key, _) = &self.work { Some(Slot::of(key)) } else { None }
    }
}

/// The commands of a transaction.
#[derive(Debug, Default)]
pub(super) struct Stages {
    pub(super) list: Vec<Vec<Unit>>,
    pub(super) results: usize,
    /// The keys that the commands name and may write.
    pub(super) written: BTreeSet<Bytes>,
    /// The key at which rivals are most likely to meet: a queue, or else the first written key, or else the first one.
    pub(super) primary: Bytes,
    pub(super) bytes: usize,
}

impl Stages {
    pub(super) fn of(parts: Vec<Part>) -> Stages {
        let (mut stages, mut rank) = (Stages::default(), None);
        let mut slots = BTreeMap::<Slot, (Vec<Member>, Vec<usize>)>::new();
        for mut part in parts {
            let (keys, writes, enqueues) = match &mut part {
                Part::Change(member) => (vec![member.key.clone()], member.writes, member.enqueues),
                Part::Steps(command) => {
                    (command.stored_keys(), matches!(command, Command::Steps(steps) if steps.writes()), false)
                }
                Part::OldRename(intent) => (vec![intent.clone()], true, false),
            };
            if Some((enqueues, writes)) > rank {
                (stages.primary, rank) = (keys[0].clone(), Some((enqueues, writes)));
            }
            stages.written.extend(keys.into_iter().filter(|_| writes));
            let work = match part {
                Part::Change(member) => {
                    let (members, places) = slots.entry(Slot::of(&member.key)).or_default();
                    if !member.change.is_condition() {
                        places.push(stages.results);
                        stages.results += 1;
                    }
                    stages.bytes += member.change.value_bytes() + size_of_val(&member);
                    members.push(member);
                    continue;
                }
                Part::Steps(command) => Work::Steps(command),
                Part::OldRename(intent) => Work::OldRename(intent),
            };
            stages.add_slots(core::mem::take(&mut slots));
            stages.list.push(vec![Unit { work, places: vec![stages.results] }]);
            stages.results += 1;
        }
        stages.add_slots(slots);
        stages
    }

    fn add_slots(&mut self, slots: BTreeMap<Slot, (Vec<Member>, Vec<usize>)>) {
        let unit = |(members, places)| {
            let (key, change) = as_transaction(members);
            Unit { work: Work::Slot(key, change), places }
        };
        if !slots.is_empty() {
            self.list.push(slots.into_values().map(unit).collect());
        }
    }
}
