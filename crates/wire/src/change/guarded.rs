//! Transactions that watch one key and also use others. Their commands on the watched key go first, as one change that
//! compares the value. So of several clients that have watched the same value, one succeeds.
//!
//! The other commands are not part of the change, and may still fail one by one.

use super::{Change, Said, transaction::fits};
use crate::command::Command;
use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// The commands of a transaction that are taken into the change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Guarded {
    key: Bytes,
    /// Their places in the transaction.
    places: Vec<usize>,
}

impl Guarded {
    /// Takes the commands on `key`, up to the first one that may use the key and cannot be part of a change. `digest`: that of
    /// the watched value. `None` if there are none, or too many.
    pub fn plan(commands: &[Command], key: &Bytes, digest: Option<u128>) -> Option<(Guarded, Change)> {
        let (mut places, mut changes) = (Vec::new(), vec![Change::Since { digest }]);
        for (place, command) in commands.iter().enumerate() {
            match part(command, key) {
                Some(change) => {
                    places.push(place);
                    changes.push(change);
                }
                None if may_use(command, key) => break,
                None => {}
            }
        }
        let count = changes.len();
        let change = Change::All(changes);
        (!places.is_empty() && fits(&change, count)).then(|| (Guarded { key: key.clone(), places }, change))
    }

    /// The change has taken effect: puts its answers in the places of its commands.
    pub fn fill_in(self, commands: &mut [Command], answers: Vec<Said>) {
        for (place, said) in self.places.into_iter().zip(answers) {
            match &mut commands[place] {
                Command::MultiSet { pairs } if pairs.iter().any(|(key, _)| *key != self.key) => {
                    pairs.retain(|(key, _)| *key != self.key);
                }
                command => *command = Command::Answer { name: command.name(), reply: said.into_reply() },
            }
        }
    }
}

/// What a command does with the key, if that can be part of a change.
fn part(command: &Command, key: &Bytes) -> Option<Change> {
    if let Command::MultiSet { pairs } = command {
        let (_, value) = pairs.iter().rfind(|(other, _)| other == key)?;
        return part(&Command::Set { key: key.clone(), value: value.clone(), expiry: None }, key);
    }
    command.as_change().filter(|(other, _)| *other == key).map(|(_, change)| change)
}

fn may_use(command: &Command, key: &Bytes) -> bool {
    match command {
        Command::Delete { keys }
        | Command::Exists { keys }
        | Command::MultiGet { keys }
        | Command::Common { keys, .. } => keys.contains(key),
        Command::Modify { key: other, .. }
        | Command::Ask { key: other, .. }
        | Command::CausalGet { key: other, .. }
        | Command::CausalSet { key: other, .. }
        | Command::CausalDelete { key: other, .. }
        | Command::Explain { key: other } => other == key,
        Command::Steps(steps) => steps.uses(key),
        // A session's settings apply to the commands after them.
        Command::DeleteAll
        | Command::CountKeys
        | Command::Scan(_)
        | Command::Keys { .. }
        | Command::RandomKey
        | Command::Session(_) => true,
        _ => false,
    }
}
