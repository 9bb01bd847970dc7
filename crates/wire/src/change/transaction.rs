//! Transactions on one key: several commands that take effect at once.

use super::{Change, Draft, Look, RunScript, Said, Tells, apply::Result};
use crate::{
    command::{Command, Keys, Watched, time_to_live},
    error::{Text, WireError},
    limits::{CHANGE_BYTES, CHANGES, DRAFT_BYTES},
    resp::Reply,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::change::{Effect, Entry};

/// Room for the form of each change or answer beside its bytes.
const FORM_BYTES: usize = 64;

/// Whether a transaction of this many changes is within the limits.
pub(super) fn fits(all: &Change, count: usize) -> bool {
    count <= CHANGES && all.value_bytes() + count * FORM_BYTES <= CHANGE_BYTES
}

impl Command {
    /// One command that does the same as these and takes effect at once, if the watched values are still the same.
    /// `None` if they do not all have the same key, or if one of them can only be executed by itself.
    pub fn all_at_once<'a>(
        commands: impl ExactSizeIterator<Item = &'a Command>,
        watched: &Watched,
    ) -> Option<core::result::Result<Command, WireError>> {
        let count = commands.len() + watched.len();
        if count < 2 || commands.len() == 0 {
            return None;
        }
        let mut only = watched.keys().next();
        if watched.len() > 1 {
            return None;
        }
        let mut changes = Vec::with_capacity(count);
        changes.extend(watched.values().map(|watch| Change::Since { digest: watch.digest() }));
        for command in commands {
            if let Command::Answer { reply: Reply::Error(error), .. } = command {
                changes.push(Change::Wrong { error: error.clone() });
                continue;
            }
            let (key, change) = command.as_change()?;
            if *only.get_or_insert(key) != key {
                return None;
            }
            changes.push(change);
        }
        let (key, change) = (only?.clone(), Change::All(changes));
        Some(if !fits(&change, count) {
            let most = CHANGE_BYTES / 1024 / 1024;
            Err(WireError::Answer(Text::Owned(format!(
                "ERR a transaction on one key has at most {CHANGES} commands and {most} MiB; nothing was applied"
            ))))
        } else {
            Ok(Command::Modify { key, change })
        })
    }

    /// The only key of the command, and what happens to its value. `None`: the command has several keys, or does not
    /// change or read a value.
    pub fn as_change(&self) -> Option<(&Bytes, Change)> {
        let one = |keys: &'_ Keys| keys.len() == 1;
        let look = |key, look| Some((key, Change::Look(look)));
        match self {
            Command::Get { key } => look(key, Look::Value),
            Command::Exists { keys } if one(keys) => look(keys.first()?, Look::Presence),
            Command::Length { key } => look(key, Look::Length),
            Command::Slice { key, span } => look(key, Look::Slice(*span)),
            Command::Type { key } => look(key, Look::Type),
            Command::TimeToLive { key, in_ms, instant } => {
                look(key, Look::TimeToLive { in_ms: *in_ms, instant: *instant })
            }
            Command::Delete { keys } if one(keys) => Some((keys.first()?, Change::Remove)),
            Command::Set { key, value, expiry } => {
                let change = Change::Set {
                    value: value.clone(),
                    expiry: *expiry,
                    keeps_expiry: false,
                    only_if: None,
                    tells: Tells::Status,
                };
                Some((key, change))
            }
            // Its name is checked before anything is applied, so it must be alone.
            Command::Modify { change: Change::Once { .. }, .. } => None,
            Command::Modify { key, change } => Some((key, change.clone())),
            _ => None,
        }
    }
}

impl Look {
    pub(super) fn answer(self, old: Option<&Entry>, wall_ms: u64) -> Said {
        let bytes = old.map(|old| old.bytes.clone()).unwrap_or_default();
        match self {
            Look::Value => Said::old(old),
            Look::Presence => Said::Number(i64::from(old.is_some())),
            Look::Length => Said::length(&bytes),
            Look::Slice(span) => Said::Bytes(bytes.slice(span.within(bytes.len()))),
            Look::TimeToLive { in_ms, instant } => {
                let since_ms = if instant { 0 } else { wall_ms };
                let rest = old.map(|old| old.expires_ms.map(|at_ms| at_ms.saturating_sub(since_ms)));
                Said::Number(time_to_live(rest, in_ms))
            }
            Look::Type => {
                let word: &[u8] = if old.is_some() { b"string" } else { b"none" };
                Said::Word(Bytes::from_static(word))
            }
        }
    }
}

impl Said {
    fn bytes(&self) -> usize {
        match self {
            Said::Bytes(bytes) | Said::Failed(bytes) | Said::Word(bytes) | Said::Reply(bytes) => {
                bytes.len() + FORM_BYTES
            }
            _ => FORM_BYTES,
        }
    }
}

/// Applies changes one after another. As in Redis, an error of one does not stop the others.
pub(super) fn apply(changes: Vec<Change>, old: Option<&Entry>, wall_ms: u64, run: RunScript) -> Result {
    let mut draft = Draft::new(old, wall_ms);
    let (mut answers, mut answered) = (Vec::with_capacity(changes.len()), 0);
    let now = old.map(Entry::digest);
    for change in changes {
        if let Change::Since { digest } = change {
            if digest != now {
                return (Said::Changed, Effect::None);
            }
            continue;
        }
        let said = draft.apply(change, run);
        answered += said.as_ref().map_or(0, Said::bytes);
        match said {
            Some(said) if answered <= CHANGE_BYTES => answers.push(said),
            _ => {
                let (writes, answers) = (DRAFT_BYTES >> 20, CHANGE_BYTES >> 20);
                let text = format!(
                    "ERR the transaction writes or answers too many bytes (it may write {writes} MiB and answer \
                     {answers} MiB); nothing was applied"
                );
                return (Said::Failed(text.into()), Effect::None);
            }
        }
    }
    (Said::All(answers), draft.effect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        change::{FieldAct, FieldStep, Overflow, no_scripts},
        command::{Sighting, Span, Watch},
    };
    use alloc::vec;

    fn valued(text: &'static str) -> Entry {
        Entry { bytes: text.into(), expires_ms: None }
    }

    #[test]
    fn each_command_sees_what_those_before_it_have_done() {
        let set = |value: &'static str| Command::Set { key: "k".into(), value: value.into(), expiry: None };
        let add = Command::Modify { key: "k".into(), change: Change::Add { by: 1 } };
        let get = Command::Get { key: "k".into() };
        let part = Command::Slice { key: "k".into(), span: Span { start: 0, end: 0 } };
        let ttl = Command::TimeToLive { key: "k".into(), in_ms: false, instant: false };
        let delete = Command::Delete { keys: [Bytes::from("k")].into_iter().collect() };
        let kind = Command::Type { key: "k".into() };
        let commands = [set("41"), add.clone(), get, part, ttl, delete, kind, set("x"), add];
        let Some(Ok(Command::Modify { key, change })) =
            Command::all_at_once(commands.iter(), &Watched::new())
        else {
            panic!("they have one key")
        };
        assert_eq!((key, change.name()), (Bytes::from("k"), "exec"));
        let (said, effect) = change.apply(Some(&valued("old")), 1_000, no_scripts);
        let expected = vec![
            Said::Done,
            Said::Number(42),
            Said::Bytes("42".into()),
            Said::Bytes("4".into()),
            Said::Number(-1),
            Said::Number(1),
            Said::Word("none".into()),
            Said::Done,
            Said::error("ERR value is not an integer or out of range"),
        ];
        assert_eq!((said, effect), (Said::All(expected), Effect::Set(valued("x"))));
    }

    #[test]
    fn wrong_arguments_are_answered_in_their_place() {
        let add = Command::Modify { key: "k".into(), change: Change::Add { by: 1 } };
        let wrong = Command::Answer { name: "exec", reply: Reply::Error("ERR syntax error".into()) };
        let commands = [wrong.clone(), add.clone(), wrong.clone()];
        let Some(Ok(Command::Modify { change, .. })) = Command::all_at_once(commands.iter(), &Watched::new())
        else {
            panic!("there is one key")
        };
        let (said, effect) = change.apply(None, 1_000, no_scripts);
        let error = Said::error("ERR syntax error");
        let expected = Said::All(vec![error.clone(), Said::Number(1), error]);
        assert_eq!((said, effect), (expected, Effect::Set(valued("1"))));
        assert_eq!(Command::all_at_once([wrong.clone(), wrong].iter(), &Watched::new()), None, "no key");
    }

    #[test]
    fn commands_with_several_keys_stay_apart() {
        let (get, none) = (|key: &'static str| Command::Get { key: key.into() }, Watched::new());
        assert_eq!(Command::all_at_once([get("a"), get("b")].iter(), &none), None);
        assert_eq!(Command::all_at_once([get("a")].iter(), &none), None, "one command is atomic by itself");
        assert_eq!(Command::all_at_once([get("a"), Command::Time].iter(), &none), None);
    }

    #[test]
    fn nothing_is_done_if_a_watched_value_has_changed() {
        let watched =
            Watched::from([(Bytes::from("k"), Watch::new(Sighting::at(0, Some(valued("1").digest()), 1)))]);
        let add = Command::Modify { key: "k".into(), change: Change::Add { by: 1 } };
        let Some(Ok(Command::Modify { change, .. })) = Command::all_at_once([add].iter(), &watched) else {
            panic!("it has one key")
        };
        let run = |old: Option<&Entry>| change.clone().apply(old, 1_000, no_scripts);
        assert_eq!(run(Some(&valued("1"))), (Said::All(vec![Said::Number(2)]), Effect::Set(valued("2"))));
        assert_eq!(run(Some(&valued("5"))), (Said::Changed, Effect::None));
        assert_eq!(run(None), (Said::Changed, Effect::None));
    }

    #[test]
    fn many_small_changes_of_a_long_value_do_what_they_do_one_by_one() {
        let old = Entry { bytes: vec![0; 1_000_000].into(), expires_ms: Some(9_000) };
        let add = FieldStep {
            offset: 77,
            width: 9,
            signed: false,
            act: FieldAct::Add(3),
            overflow: Overflow::Wrap,
        };
        let round = |at: u32| {
            [
                Change::SetBit { offset: at * 1_001, bit: true },
                Change::Look(Look::Slice(Span { start: 0, end: 200 })),
                Change::Append { bytes: "ten bytes.".into() },
                Change::Expire { ms: 5_000 + i64::from(at), from_now: true, only_if: None },
                Change::Overwrite { offset: at * 3, bytes: "part".into() },
                Change::Fields(vec![add]),
            ]
        };
        let changes: Vec<Change> = (0..40).flat_map(round).collect();
        let (mut value, mut answers) = (old.clone(), Vec::new());
        for change in changes.clone() {
            let (said, effect) = change.apply(Some(&value), 1_000, no_scripts);
            answers.push(said.encode());
            if let Effect::Set(new) = effect {
                value = new;
            }
        }
        let (said, effect) = apply(changes, Some(&old), 1_000, no_scripts);
        let Said::All(said) = said else { panic!("{said:?}") };
        assert_eq!(said.iter().map(Said::encode).collect::<Vec<_>>(), answers);
        assert!(effect == Effect::Set(value) && old.bytes.iter().all(|byte| *byte == 0));
        let nothing = vec![Change::Overwrite { offset: 5, bytes: "".into() }, Change::Look(Look::Presence)];
        assert_eq!(
            apply(nothing, None, 1_000, no_scripts),
            (Said::All(vec![Said::Number(0); 2]), Effect::None)
        );
    }

    #[test]
    fn what_would_take_too_long_is_refused_as_a_whole() {
        let long = Bytes::from(vec![b'x'; 900_000]);
        let old = Entry { bytes: long.clone(), expires_ms: None };
        let reads = vec![Change::Look(Look::Value); 5];
        let anew = [Change::Remove, Change::SetBit { offset: 8_000_000, bit: true }];
        for changes in [reads, anew.iter().cycle().take(40).cloned().collect()] {
            let (said, effect) = apply(changes, Some(&old), 1_000, no_scripts);
            assert!(matches!(said, Said::Failed(_)) && effect == Effect::None, "{said:?}");
        }
        let set = Command::Set { key: "k".into(), value: long, expiry: None };
        assert!(matches!(Command::all_at_once(vec![set; 5].iter(), &Watched::new()), Some(Err(_))));
    }
}
