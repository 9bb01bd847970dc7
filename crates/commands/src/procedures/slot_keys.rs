//! `MGET`, `MSET`, `DEL` and `EXISTS` with several keys of one slot, as one change.

use super::single::procedure_of;
use crate::{
    Change, ChangeResult, Command, Exceeded, PagedChange,
    limits::ENCODING_BYTES,
    reply::{integer, ok},
    runner::{Answer, Environment, Event, Failure, Impact, Next, Procedure, Query, RunContext},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    protocol::request::{Level, Need, Rejected},
    records::{key, slot::Slot},
};
use clockwise_wire::resp::{Args, Reply};

/// A larger command that is refused for overload stays refused: its keys would add to the load.
const CONTENDED_BYTES: usize = 64 * 1024;

/// At a sloppy level the command goes key by key instead of failing.
#[derive(Debug)]
pub(super) struct SlotKeys {
    /// `None` once it goes key by key.
    command: Option<Command>,
    bytes: usize,
}

fn share_slot<'a>(mut keys: impl Iterator<Item = &'a Bytes>) -> bool {
    let Some(first) = keys.next() else { return false };
    let (slot, mut others) = (Slot::of(first), keys.filter(|key| *key != first).peekable());
    others.peek().is_some() && others.all(|key| Slot::of(key) == slot)
}

fn writes(command: &Command) -> bool {
    matches!(command, Command::MultiSet { .. } | Command::Delete { .. })
}

fn level_of(command: &Command, env: &Environment) -> Level {
    if writes(command) { env.write } else { env.read }
}

/// The keys of the command, and its change of the first one. `has_memory`: the reply may be large.
fn change_of(command: &mut Command, has_memory: bool) -> (Vec<Bytes>, Change) {
    let keys = command.stored_keys();
    let write = |key: &Bytes, value| Change::Overwrite { value, expiry: None }.on(key, &keys[0]);
    let read = |name: &'static [u8]| {
        let words: Vec<&[u8]> = [name].into_iter().chain(keys.iter().map(|key| key::name(key))).collect();
        let args = Args::from_slices(&words);
        if has_memory { Change::Command(args) } else { Change::from(PagedChange::Read { seed: 0, args }) }
    };
    let change = match command {
        Command::MultiSet { pairs } => {
            Change::Transaction(pairs.iter().map(|(key, value)| write(key, Some(value.clone()))).collect())
        }
        Command::Delete { .. } => Change::Transaction(keys.iter().map(|key| write(key, None)).collect()),
        Command::MultiGet { .. } => read(b"mget"),
        _ => read(b"exists"),
    };
    (keys, change)
}

impl SlotKeys {
    /// Whether this is the procedure of a command. A change is decided by a majority, so it cannot serve a connection with another level.
    pub(super) fn runs(command: &Command, env: &Environment) -> bool {
        let level = level_of(command, env);
        let has_one_slot = || match command {
            Command::MultiSet { pairs } => share_slot(pairs.iter().map(|(key, _)| key)),
            Command::Delete { keys } | Command::MultiGet { keys } | Command::Exists { keys } => {
                share_slot(keys.iter())
            }
            _ => false,
        };
        level.need == Need::Quorum && has_one_slot()
    }

    pub(super) fn new(command: Command) -> SlotKeys {
        SlotKeys { command: Some(command), bytes: 0 }
    }

    fn key_by_key(&mut self, cx: &mut RunContext) -> Result<Next, Failure> {
        let command = self.command.take().expect("a command is divided once");
        (self.bytes, cx.forecast.whole_bytes) = (0, 0);
        cx.transactions.key_by_key += 1;
        Ok(Next::Ask(Query::Run(procedure_of(command).expect("it names its keys"))))
    }
}

impl Procedure for SlotKeys {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let (command, ending) = match (&mut self.command, event) {
            (Some(command), Event::Ready) => {
                let ((keys, change), limits) =
                    (change_of(command, cx.forecast.whole_bytes > 0), cx.env.limits());
                self.bytes = change.value_bytes() + keys.len() * ENCODING_BYTES;
                if keys.len() > limits.batch_keys {
                    return Err(Failure::exceeding(Exceeded::Keys(limits.batch_keys)));
                } else if self.bytes > limits.echo_bytes() {
                    return Err(Failure::exceeding(Exceeded::RequestBytes(limits.change_bytes)));
                }
                return Ok(Next::change(
                    &keys[0],
                    change,
                    if writes(command) { Impact::Write } else { Impact::Unseen },
                ));
            }
            (Some(command), Event::Ended(_, ending)) => (command, ending),
            (None, Event::Ended(_, ending)) => return ending.map(Next::Done),
            (None, Event::Ready) => unreachable!("it waits for its keys"),
        };
        match ending.and_then(Answer::into_result) {
            Ok(ChangeResult::Transaction(_)) if matches!(command, Command::MultiSet { .. }) => {
                Ok(Next::reply(ok()))
            }
            Ok(ChangeResult::Transaction(results)) => {
                let deleted = ChangeResult::from(integer(1));
                Ok(Next::reply(integer(results.iter().filter(|result| **result == deleted).count())))
            }
            Ok(ChangeResult::Reply(Reply::Integer(bytes))) if matches!(command, Command::MultiGet { .. }) => {
                cx.forecast.whole_bytes = bytes.unsigned_abs() as usize;
                Ok(Next::Continue)
            }
            Ok(result) => Ok(Next::Done(Answer::Result(result))),
            // A batch that only reads may have to seal keys. Without room for that, no write can come between the single reads either.
            Err(Failure::Rejected(Rejected::DiskFull)) if !writes(command) => self.key_by_key(cx),
            Err(failure) if level_of(command, &cx.env).strict => Err(failure),
            Err(Failure::Rejected(Rejected::DiskFull)) if !matches!(command, Command::MultiSet { .. }) => {
                self.key_by_key(cx)
            }
            // Steady plain writes of one key can keep the owners from agreeing (rule R51).
            Err(Failure::Rejected(Rejected::Overloaded)) if self.bytes <= CONTENDED_BYTES => {
                self.key_by_key(cx)
            }
            Err(failure) if failure.is_unavailable() => self.key_by_key(cx),
            Err(failure) => Err(failure),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
