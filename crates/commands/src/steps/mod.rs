//! Commands that need several requests, one after another: each may depend on the outcome of the one before.
//!
//! Nothing locks the keys, so other clients may see intermediate states. Each command documents how it handles concurrent
//! writes. This module only chooses the next request; the server sends it.

pub(crate) mod algebra;
pub(crate) mod derivation;
pub(crate) mod pop;
pub(crate) mod rename;
pub(crate) mod restore;
pub(crate) mod sort;
pub(crate) mod watched;

use crate::{
    Change, ChangeResult, Derivation, Expiry, Keys, Rename, SetReply, Watch, Watched, collection::WRONG_TYPE,
    reply::error, steps::watched::Observation, watched_bytes,
};
use alloc::{boxed::Box, collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{change::Entry, key::Database};
use clockwise_wire::resp::Reply;

/// The error of a `COPY` or `MOVE` of a key onto itself.
pub(crate) const SAME_KEY: &str = "ERR source and destination objects are the same";

/// A command with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Steps {
    /// `COPY`.
    Copy {
        /// The key to read.
        from: Bytes,
        /// The key to write.
        to: Bytes,
        /// `DB`: the database of `to`, if the command names one.
        database: Option<Database>,
        /// `REPLACE`: overwrite `to` if it exists.
        replaces: bool,
    },
    /// `RENAME`, `RENAMENX` and `MOVE`.
    Rename(Rename),
    /// `BITOP`.
    Combine {
        /// What is done with the values.
        operation: BitOperation,
        /// The key for the result.
        to: Bytes,
        /// The keys to read.
        from: Keys,
        /// How many keys have been read.
        read: usize,
        /// The result for the keys read so far.
        result: Option<Vec<u8>>,
    },
    /// `SINTER`, `ZUNIONSTORE`, `ZRANGESTORE` and their relatives.
    Derive(Box<Derivation>),
    /// `MSETNX`.
    SetNew(SetNew),
    /// `SORT` with patterns or `STORE`.
    Sort(Box<sort::Sort>),
    /// `LMPOP`, `ZMPOP` and the blocking pops. The server runs a pop that may wait in another way.
    Pop(Box<pop::Pop>),
    /// `RESTORE` with a long payload.
    Restore(restore::Restore),
    /// `WATCH`.
    Watch {
        /// The keys.
        keys: Keys,
        /// How many keys have been read.
        read: usize,
        /// The state of the keys read so far.
        watched: Watched,
    },
    /// `EXEC` after `WATCH`.
    Compare {
        /// The watched keys that have not been read again.
        watched: Watched,
    },
}

/// What a command needs next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Read the value of a key.
    Read(Bytes),
    /// Read the digest and revision of a watched key.
    Observe(Bytes),
    /// Run a read-modify-write on a key.
    Change(Bytes, Change),
    /// Let other clients run, then go on with [`StepOutcome::Begun`].
    Pause,
    /// Finished, with this reply.
    Reply(Reply),
    /// Finished: the connection watches these keys.
    Watch(Watched),
    /// Finished: whether to execute the transaction.
    Begin(bool),
}

/// The outcome of the last step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepOutcome {
    /// No step has run yet, or a pause has ended.
    Begun,
    /// The value of the key.
    Value(Option<Entry>),
    /// The digest and revision of a watched key.
    Observed(Observation),
    /// The result of the read-modify-write.
    Changed(ChangeResult),
}

impl Steps {
    /// Whether the command reads or writes this key.
    pub fn uses(&self, key: &Bytes) -> bool {
        match self {
            Steps::Copy { from, to, .. } => from == key || to == key,
            Steps::Rename(rename) => rename.uses(key),
            Steps::Combine { to, from, .. } => to == key || from.contains(key),
            Steps::Derive(derivation) => derivation.uses(key),
            Steps::SetNew(new) => new.uses(key),
            Steps::Sort(sort) => sort.uses(key),
            Steps::Pop(pop) => pop.keys.contains(key),
            Steps::Restore(restore) => restore.key == key,
            Steps::Watch { keys, .. } => keys.contains(key),
            Steps::Compare { watched } => watched.contains_key(key),
        }
    }

    /// Whether the command may write a key.
    pub fn writes(&self) -> bool {
        match self {
            Steps::Derive(derivation) => derivation.writes(),
            Steps::Sort(sort) => sort.stores(),
            Steps::Watch { .. } | Steps::Compare { .. } => false,
            _ => true,
        }
    }

    /// Visits the keys of a command that has not begun, each with the database that the command names for the key.
    pub(crate) fn for_each_key(&mut self, mut visit: impl FnMut(&mut Bytes, Option<Database>)) {
        match self {
            Steps::Copy { from, to, database, .. } => {
                visit(from, None);
                visit(to, *database);
            }
            Steps::Rename(rename) => rename.for_each_key(visit),
            Steps::Combine { to, from, .. } => from.iter_mut().chain([to]).for_each(|key| visit(key, None)),
            Steps::Derive(derivation) => derivation.keys_mut().for_each(|key| visit(key, None)),
            Steps::SetNew(new) => new.pairs.iter_mut().for_each(|(key, _)| visit(key, None)),
            Steps::Sort(sort) => sort.for_each_key(visit),
            Steps::Watch { keys, .. } => keys.iter_mut().for_each(|key| visit(key, None)),
            Steps::Pop(pop) => pop.keys.iter_mut().for_each(|key| visit(key, None)),
            Steps::Restore(restore) => visit(&mut restore.key, None),
            // No client sends this command. Its keys come from `WATCH`.
            Steps::Compare { .. } => {}
        }
    }

    /// Memory of the values that have been read.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Steps::Combine { result, .. } => result.as_ref().map_or(0, Vec::len),
            Steps::Watch { watched, .. } | Steps::Compare { watched, .. } => watched_bytes(watched),
            Steps::Rename(rename) => rename.memory_bytes(),
            Steps::Derive(derivation) => derivation.memory_bytes(),
            Steps::SetNew(new) => new.memory_bytes(),
            Steps::Sort(sort) => sort.memory_bytes(),
            Steps::Pop(pop) => pop.memory_bytes(),
            Steps::Restore(restore) => restore.payload.len(),
            Steps::Copy { .. } => 0,
        }
    }

    /// Takes the outcome of the last step, and returns the next step.
    pub fn next(&mut self, answer: StepOutcome) -> Step {
        if let StepOutcome::Changed(ChangeResult::Reply(Reply::Error(text))) = answer {
            return Step::Reply(Reply::Error(text));
        }
        match self {
            Steps::Copy { from, to, .. } if from == to => Step::Reply(Reply::Error(SAME_KEY.into())),
            Steps::Copy { from, to, replaces, .. } => match answer {
                StepOutcome::Begun | StepOutcome::Observed(_) => Step::Read(from.clone()),
                StepOutcome::Value(None) => Step::Reply(Reply::Integer(0)),
                StepOutcome::Value(Some(value)) => {
                    Step::Change(to.clone(), set_entry(value, (!*replaces).then_some(false)))
                }
                StepOutcome::Changed(result) => Step::Reply(result.into_reply()),
            },
            Steps::Rename(rename) => rename.next(answer),
            Steps::Combine { operation, to, from, read, result } => {
                match answer {
                    StepOutcome::Begun | StepOutcome::Observed(_) => {}
                    StepOutcome::Value(Some(Entry { typed: true, .. })) => {
                        return Step::Reply(error(WRONG_TYPE));
                    }
                    StepOutcome::Value(value) => {
                        let bytes = value.map(|value| value.bytes).unwrap_or_default();
                        *result = Some(operation.combine(result.take(), &bytes));
                        *read += 1;
                    }
                    StepOutcome::Changed(_) => {
                        let length = result.as_ref().map_or(0, Vec::len) as i64;
                        return Step::Reply(Reply::Integer(length));
                    }
                }
                if let Some(key) = from.get(*read) {
                    return Step::Read(key.clone());
                }
                let bytes = result.as_ref().map(|result| Bytes::copy_from_slice(result)).unwrap_or_default();
                let change = match bytes.is_empty() {
                    true => Change::Delete,
                    false => set_entry(Entry { bytes, expires_ms: None, typed: false }, None),
                };
                Step::Change(to.clone(), change)
            }
            Steps::Derive(derivation) => derivation.next(answer),
            Steps::SetNew(new) => new.next(answer),
            Steps::Sort(sort) => sort.next(answer),
            Steps::Pop(pop) => pop.next(answer),
            Steps::Restore(restore) => restore.next(answer),
            Steps::Watch { keys, read, watched } => {
                if let (StepOutcome::Observed(first), Some(key)) = (answer, keys.get(*read)) {
                    // Copy the key: a slice would keep the command's whole input buffer alive.
                    watched.entry(Bytes::copy_from_slice(key)).or_insert(Watch::new(first));
                    *read += 1;
                }
                match keys.get(*read) {
                    Some(key) => Step::Observe(key.clone()),
                    None => Step::Watch(core::mem::take(watched)),
                }
            }
            Steps::Compare { watched } => {
                if let StepOutcome::Observed(now) = answer
                    && let Some((_, mut watch)) = watched.pop_first()
                {
                    watch.observe(now);
                    if !watch.holds() {
                        return Step::Begin(false);
                    }
                }
                watched.keys().next().map_or(Step::Begin(true), |key| Step::Observe(key.clone()))
            }
        }
    }
}

/// Writes a value with its expiry. The result is 1 if it was written.
pub(crate) fn set_entry(value: Entry, only_if: Option<bool>) -> Change {
    let expiry = value.expires_ms.map(Expiry::AtMs);
    if value.typed {
        return Change::Put { value: value.bytes, expiry, only_if, reply: SetReply::Number };
    }
    Change::Set { value: value.bytes, expiry, keeps_expiry: false, only_if, reply: SetReply::Number }
}

/// What `BITOP` does with values. Shorter ones count as if zeros followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BitOperation {
    /// `AND`.
    And,
    /// `OR`.
    Or,
    /// `XOR`.
    Xor,
    /// `NOT`, of one value.
    Not,
}

impl BitOperation {
    /// Combines the result so far with the next value. `result` is `None` for the first value.
    pub(crate) fn combine(self, result: Option<Vec<u8>>, value: &[u8]) -> Vec<u8> {
        let Some(mut result) = result else {
            let not = |byte: &u8| if self == BitOperation::Not { !*byte } else { *byte };
            return value.iter().map(not).collect();
        };
        result.resize(result.len().max(value.len()), 0);
        let padded = value.iter().copied().chain(core::iter::repeat(0));
        for (byte, other) in result.iter_mut().zip(padded) {
            match self {
                BitOperation::And => *byte &= other,
                BitOperation::Or => *byte |= other,
                BitOperation::Xor | BitOperation::Not => *byte ^= other,
            }
        }
        result
    }
}

/// `MSETNX` with its progress. If a key appears between the existence check and its write, the command deletes the keys
/// that it has written, except those that another client has changed since.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetNew {
    pairs: Vec<(Bytes, Bytes)>,
    /// How many keys have been checked and found absent.
    checked: usize,
    /// How many keys have the new value.
    written: usize,
    rolls_back: bool,
}

impl SetNew {
    pub(crate) fn new(pairs: Vec<(Bytes, Bytes)>) -> SetNew {
        // For a repeated key, the last value wins.
        let pairs: BTreeMap<_, _> = pairs.into_iter().collect();
        SetNew { pairs: pairs.into_iter().collect(), checked: 0, written: 0, rolls_back: false }
    }

    pub(crate) fn uses(&self, key: &Bytes) -> bool {
        self.pairs.iter().any(|(other, _)| other == key)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.pairs.iter().map(|(key, value)| key.len() + value.len() + size_of::<(Bytes, Bytes)>()).sum()
    }

    pub(crate) fn next(&mut self, answer: StepOutcome) -> Step {
        match answer {
            StepOutcome::Begun | StepOutcome::Observed(_) => {}
            StepOutcome::Value(None) => self.checked += 1,
            StepOutcome::Value(Some(_)) => return Step::Reply(Reply::Integer(0)),
            StepOutcome::Changed(_) if self.rolls_back => self.written -= 1,
            StepOutcome::Changed(ChangeResult::Reply(Reply::Integer(0))) => self.rolls_back = true,
            StepOutcome::Changed(_) => self.written += 1,
        }
        if self.rolls_back {
            return self.roll_back();
        }
        // A single key needs no existence check: the write itself is conditional.
        match (self.pairs.get(self.checked), self.pairs.get(self.written)) {
            (Some((key, _)), _) if self.pairs.len() > 1 => Step::Read(key.clone()),
            (_, Some((key, value))) => Step::Change(key.clone(), set_entry(persistent(value), Some(false))),
            _ => Step::Reply(Reply::Integer(1)),
        }
    }

    fn roll_back(&self) -> Step {
        let Some((key, value)) = self.written.checked_sub(1).and_then(|last| self.pairs.get(last)) else {
            return Step::Reply(Reply::Integer(0));
        };
        let unless_changed =
            vec![Change::IfUnchanged { digest: Some(persistent(value).digest()) }, Change::Delete];
        Step::Change(key.clone(), Change::Transaction(unless_changed))
    }
}

fn persistent(value: &Bytes) -> Entry {
    Entry { bytes: value.clone(), expires_ms: None, typed: false }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::ok;
    use clockwise_core::change::Effect;

    type Keys = BTreeMap<Bytes, Entry>;

    fn carry_out(keys: &mut Keys, step: Step) -> Result<StepOutcome, Box<Step>> {
        match step {
            Step::Observe(key) => {
                Ok(StepOutcome::Observed(Observation::at(0, keys.get(&key).map(Entry::digest), 1)))
            }
            Step::Read(key) => Ok(StepOutcome::Value(keys.get(&key).cloned())),
            Step::Change(key, change) => {
                let (result, effect) = change.apply(keys.get(&key), 1_000, crate::no_scripts);
                match effect {
                    Effect::None => {}
                    Effect::Delete => drop(keys.remove(&key)),
                    Effect::Set(value) => drop(keys.insert(key, value)),
                }
                Ok(StepOutcome::Changed(result))
            }
            end => Err(Box::new(end)),
        }
    }

    /// Runs a command; `meanwhile` gets the number of the step after which it is called.
    fn run(keys: &mut Keys, mut steps: Steps, meanwhile: impl Fn(usize, &mut Keys)) -> Step {
        let mut answer = StepOutcome::Begun;
        for number in 0..60 {
            answer = match carry_out(keys, steps.next(answer)) {
                Ok(answer) => answer,
                Err(end) => return *end,
            };
            meanwhile(number, keys);
        }
        panic!("it does not end");
    }

    fn keys(pairs: &[(&'static str, &'static str)]) -> Keys {
        let entry = |text: &'static str| Entry { bytes: text.into(), expires_ms: Some(5_000), typed: false };
        pairs.iter().map(|(key, value)| (Bytes::from(*key), entry(value))).collect()
    }

    fn rename_to(to: &'static str, only_new: bool) -> Steps {
        Steps::Rename(Rename::new("a".into(), to.into(), only_new))
    }

    #[test]
    fn a_key_is_renamed_with_its_expiry_and_with_writes_that_come_meanwhile() {
        let mut store = keys(&[("a", "1"), ("b", "2")]);
        let ok = Step::Reply(ok());
        assert_eq!(run(&mut store, rename_to("b", false), |_, _| {}), ok);
        assert_eq!(store, keys(&[("b", "1")]));
        let missing = Step::Reply(Reply::Error("ERR no such key".into()));
        assert_eq!(run(&mut store, rename_to("c", false), |_, _| {}), missing);

        let mut store = keys(&[("a", "1")]);
        let write = |number, store: &mut Keys| {
            if number == 2 {
                store.extend(keys(&[("a", "new")]));
            }
        };
        assert_eq!(run(&mut store, rename_to("b", false), write), ok);
        assert_eq!(store, keys(&[("b", "new")]));

        let mut store = keys(&[("a", "1"), ("b", "2")]);
        assert_eq!(run(&mut store, rename_to("b", true), |_, _| {}), Step::Reply(Reply::Integer(0)));
        assert_eq!(run(&mut store, rename_to("a", true), |_, _| {}), Step::Reply(Reply::Integer(0)));
        assert_eq!(store, keys(&[("a", "1"), ("b", "2")]));
        assert_eq!(run(&mut store, rename_to("c", true), |_, _| {}), Step::Reply(Reply::Integer(1)));
        assert_eq!(store, keys(&[("b", "2"), ("c", "1")]));
    }

    #[test]
    fn one_of_several_clients_renames_a_key() {
        // Another client takes the key after this one has copied it.
        for before in [None, Some(("b", "2"))] {
            let mut store = keys(&[("a", "1")]);
            store.extend(keys(before.as_slice()));
            let take = |number, store: &mut Keys| {
                if number == 2 {
                    store.remove("a".as_bytes());
                }
            };
            let missing = Step::Reply(Reply::Error("ERR no such key".into()));
            assert_eq!(run(&mut store, rename_to("b", false), take), missing);
            assert_eq!(store, keys(before.as_slice()));
        }
        // A write to the new key is not replaced.
        let mut store = keys(&[("a", "1")]);
        let write = |number, store: &mut Keys| {
            if number == 1 {
                store.extend(keys(&[("a", "2"), ("b", "3")]));
            }
        };
        let Step::Reply(Reply::Error(_)) = run(&mut store, rename_to("b", true), write) else {
            panic!("both keys exist")
        };
        assert_eq!(store, keys(&[("a", "2"), ("b", "3")]));
        // Somebody writes the old key all the time.
        let mut store = keys(&[("a", "1")]);
        let count = |number: usize, store: &mut Keys| {
            store.get_mut("a".as_bytes()).expect("it exists").bytes = alloc::format!("{number}").into();
        };
        let Step::Reply(Reply::Error(_)) = run(&mut store, rename_to("b", false), count) else {
            panic!("it gives up")
        };
    }

    #[test]
    fn a_copy_replaces_only_if_it_may() {
        let mut store = keys(&[("a", "1"), ("b", "2")]);
        let copy = |replaces| Steps::Copy { from: "a".into(), to: "b".into(), database: None, replaces };
        assert_eq!(run(&mut store, copy(false), |_, _| {}), Step::Reply(Reply::Integer(0)));
        assert_eq!(run(&mut store, copy(true), |_, _| {}), Step::Reply(Reply::Integer(1)));
        assert_eq!(store, keys(&[("a", "1"), ("b", "1")]));
    }

    #[test]
    fn several_new_keys_are_set_together_or_not_at_all() {
        let set_new = |line: &str| {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let pair = |pair: &[&[u8]]| (Bytes::copy_from_slice(pair[0]), Bytes::copy_from_slice(pair[1]));
            Steps::SetNew(SetNew::new(args[1..].chunks(2).map(pair).collect()))
        };
        let [no, yes] = [0, 1].map(|number| Step::Reply(Reply::Integer(number)));
        let mut store = keys(&[("a", "1")]);
        assert_eq!(run(&mut store, set_new("MSETNX b 2 a 2"), |_, _| {}), no);
        assert_eq!(store, keys(&[("a", "1")]));
        assert_eq!(run(&mut store, set_new("MSETNX b 2 c 3 b 4"), |_, _| {}), yes);
        let values = store.iter().map(|(key, entry)| (&key[..], &entry.bytes[..]));
        assert!(values.eq([(&b"a"[..], &b"1"[..]), (b"b", b"4"), (b"c", b"3")]));

        // Another client sets the last key after the first look.
        let mut store = keys(&[]);
        let write = |number, store: &mut Keys| {
            if number == 2 {
                store.extend(keys(&[("a", "other")]));
            }
        };
        assert_eq!(run(&mut store, set_new("MSETNX a 1 b 2 c 3"), write), no);
        assert_eq!(store, keys(&[("a", "other")]));
    }

    #[test]
    fn watched_values_are_compared_when_the_transaction_begins() {
        let mut store = keys(&[("a", "1")]);
        let names: crate::args::Keys = ["a", "b"].map(Bytes::from).into_iter().collect();
        let watch = Steps::Watch { keys: names, read: 0, watched: Watched::new() };
        let Step::Watch(watched) = run(&mut store, watch, |_, _| {}) else { panic!("it watches") };
        let compare = || Steps::Compare { watched: watched.clone() };
        assert_eq!(run(&mut store, compare(), |_, _| {}), Step::Begin(true));
        store.extend(keys(&[("b", "new")]));
        assert_eq!(run(&mut store, compare(), |_, _| {}), Step::Begin(false));
    }

    #[test]
    fn shorter_values_end_with_zeros() {
        let of = |operation: BitOperation, values: &[&[u8]]| {
            values.iter().fold(None, |result, value| Some(operation.combine(result, value)))
        };
        let values: [&[u8]; 2] = [b"\xff\x0f\x01", b"\x0f\xff"];
        assert_eq!(of(BitOperation::And, &values).unwrap(), b"\x0f\x0f\x00");
        assert_eq!(of(BitOperation::Or, &[values[1], values[0]]).unwrap(), b"\xff\xff\x01");
        assert_eq!(of(BitOperation::Xor, &values).unwrap(), b"\xf0\xf0\x01");
        assert_eq!(of(BitOperation::Not, &values[..1]).unwrap(), b"\x00\xf0\xfe");
    }
}
