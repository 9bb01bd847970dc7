//! Applies changes and the commands of scripts to a [`Draft`]. What each command does is in the module of its family.

pub(crate) mod transaction;

#[cfg(test)]
mod tests;

use crate::{
    Change, ChangeResult, Command, ConnectionCommand, Draft, Script, ServerCommand, Step, StepOutcome, Steps,
    bits::{self, fields},
    blocking,
    collection::WRONG_TYPE,
    command::Handler,
    keys::expire,
    limits::{DRAFT_BYTES, ENCODING_BYTES, SCRIPT_STEP_WORK},
    reply::{error, integer, ok},
    strings::{self, numbers, ranges},
    table::resolve,
};
use alloc::{format, string::ToString, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    change::{Changed, Conditions, Effect, Entry, Target},
    gossip::ProtocolLevel,
    key::Database,
};
use clockwise_wire::{
    limits::CHANGE_BYTES,
    resp::{Args, Reply},
};

/// Runs a script on the value of its key. The last argument is the wall clock in milliseconds.
pub type RunScript = fn(&Script, Option<&Entry>, u64) -> (ChangeResult, Effect);

/// The error of a proposer that does not know a part of a change. Older releases have the same text.
pub const UNKNOWN_COMMAND: &str = "ERR the server that changes this key does not know the command";

/// Applies an encoded change, for [`ShardConfig::apply`](clockwise_core::shard::ShardConfig).
pub fn apply(change: &Bytes, target: Target<'_>, conditions: Conditions, run: RunScript) -> Changed {
    let (mut result, mut effect) = match Change::decode(change) {
        Some(change) => change.apply(target.old, conditions.wall_ms, run),
        None => Abort::UnknownCommand.outcome(),
    };
    // The client's server cannot know what a script writes or publishes.
    if conditions.level < ProtocolLevel::V8
        && (matches!(effect, Effect::Set(Entry { typed: true, .. })) || result.publishes())
    {
        let abort = if conditions.level == ProtocolLevel::V8Ready {
            Abort::UpgradeEnding
        } else {
            Abort::OlderMember
        };
        (result, effect) = abort.outcome();
    }
    Changed { effect, others: Vec::new(), reply: result.encode(), unstored_bytes: result.published_bytes() }
}

/// Refuses all scripts. For programs that run none.
pub fn no_scripts(_: &Script, _: Option<&Entry>, _: u64) -> (ChangeResult, Effect) {
    (ChangeResult::error("ERR the server that changes this key is built without scripts"), Effect::None)
}

/// Why a change is aborted with nothing stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Abort {
    /// A later release has sent a command that this release lacks.
    UnknownCommand,
    /// A transaction writes or answers more than the limits allow.
    TooLarge,
    /// One command answers more than a result may hold.
    ReplyTooLarge,
    /// The change writes a collection, which some member would take for damage, or publishes.
    OlderMember,
    /// The same when all members are upgraded. The client's server may have heard before the proposer that all have raised their format.
    UpgradeEnding,
}

impl Abort {
    #[cold]
    fn outcome(self) -> (ChangeResult, Effect) {
        let (writes, answers) = (DRAFT_BYTES >> 20, CHANGE_BYTES >> 20);
        let text = match self {
            Abort::UnknownCommand => UNKNOWN_COMMAND.into(),
            Abort::TooLarge => format!(
                "ERR the transaction writes or answers too many bytes (it may write {writes} MiB and answer \
                 {answers} MiB); nothing was applied"
            ),
            Abort::ReplyTooLarge => {
                format!("ERR the reply of a write may have at most {answers} MiB; nothing was applied")
            }
            Abort::OlderMember => {
                "ERR a server runs a version that does not know collections and PUBLISH: upgrade it first"
                    .into()
            }
            Abort::UpgradeEnding => {
                "TRYAGAIN the upgrade is not finished: collections and PUBLISH work a few seconds after all servers run this version".into()
            }
        };
        (ChangeResult::error(text), Effect::None)
    }
}

impl Change {
    #[inline]
    pub(crate) fn apply(self, old: Option<&Entry>, wall_ms: u64, run: RunScript) -> (ChangeResult, Effect) {
        let mut draft = Draft::new(old.cloned(), wall_ms);
        match self.execute(&mut draft, run) {
            Ok(ChangeResult::Resp3(bytes) | ChangeResult::Pairs(bytes))
                if bytes.len() + ENCODING_BYTES > CHANGE_BYTES =>
            {
                Abort::ReplyTooLarge.outcome()
            }
            Ok(result) => (result, draft.effect()),
            Err(abort) => abort.outcome(),
        }
    }

    fn execute(self, draft: &mut Draft, run: RunScript) -> Result<ChangeResult, Abort> {
        let reply = match self {
            _ if draft.string().is_err() && self.needs_string() => error(WRONG_TYPE),
            Change::Put { value, expiry, only_if, reply } => {
                let expires_ms = expiry.map(|expiry| expiry.at_ms(draft.wall_ms()));
                strings::set(Entry { bytes: value, expires_ms, typed: true }, only_if, reply, draft)
            }
            Change::Command(args) => execute_args(&args, draft).ok_or(Abort::UnknownCommand)?,
            Change::IncrBy { by } => numbers::incr_by(by, draft),
            Change::IncrByFloat { by } => numbers::incr_by_float(&by, draft),
            Change::Append { bytes } => ranges::append(&bytes, draft),
            Change::SetRange { offset, bytes } => ranges::set_range(offset as usize, &bytes, draft),
            Change::SetBit { offset, bit } => bits::set_bit(offset as usize, bit, draft),
            Change::BitField(steps) => fields::bit_field(&steps, draft),
            Change::Set { value, expiry, keeps_expiry, only_if, reply } => {
                let kept_ms = draft.expires_ms().filter(|_| keeps_expiry);
                let expires_ms = expiry.map(|expiry| expiry.at_ms(draft.wall_ms())).or(kept_ms);
                strings::set(Entry::string(value, expires_ms), only_if, reply, draft)
            }
            Change::GetDel => strings::get_del(draft),
            Change::GetEx { expiry } => strings::get_ex(expiry, draft),
            Change::Expire { ms, from_now, only_if } => expire::expire(ms, from_now, only_if, draft),
            Change::Persist => expire::persist(draft),
            Change::Delete => integer(draft.delete()),
            Change::Error { error } => Reply::Error(error),
            Change::IfUnchanged { .. } => return Ok(ChangeResult::Conflict),
            Change::Once { change, .. } => return change.execute(draft, run),
            Change::Transaction(changes) => return execute_all(changes, draft, run),
            Change::Eval(script) => {
                let (result, effect) = run(&script, draft.entry(), draft.wall_ms());
                match effect {
                    Effect::None => {}
                    Effect::Set(entry) => draft.replace(entry),
                    Effect::Delete => _ = draft.delete(),
                }
                return Ok(result);
            }
        };
        Ok(reply.into())
    }
}

/// Runs a command that was sent as its arguments. `None`: this release has no such single-key command.
fn execute_args(args: &Args, draft: &mut Draft) -> Option<Reply> {
    let reply = match resolve(args).ok()?.handler {
        Handler::Read(function) => function(args, draft),
        Handler::Write(function) => function(args, draft),
        Handler::Parse(parse) => match parse(args).ok()? {
            Command::Get { .. } => return Some(strings::get(draft)),
            Command::Read { read, .. } => Ok(read.reply(draft)),
            Command::Steps(Steps::Pop(pop)) => blocking::apply(&pop, draft),
            _ => return None,
        },
    };
    Some(unshared(reply.unwrap_or_else(|error| Reply::from(&error)), draft))
}

/// Copies a reply that is a slice of the value. Otherwise the shared buffer would force the next edit to copy the whole value.
fn unshared(reply: Reply, draft: &Draft) -> Reply {
    match (&reply, draft.value()) {
        (Reply::Bulk(part), Some(value)) if value.as_ptr_range().contains(&part.as_ptr()) => {
            Reply::Bulk(Bytes::copy_from_slice(part))
        }
        _ => reply,
    }
}

/// Applies the changes of a transaction in order. As in Redis, a failed command does not stop the others.
fn execute_all(changes: Vec<Change>, draft: &mut Draft, run: RunScript) -> Result<ChangeResult, Abort> {
    let is_broken = |change: &Change| matches!(change, Change::IfUnchanged { digest } if *digest != draft.entry().map(Entry::digest));
    if changes.iter().any(is_broken) {
        return Ok(ChangeResult::Conflict);
    }
    let (mut results, mut result_bytes) = (Vec::with_capacity(changes.len()), 0);
    for change in changes.into_iter().filter(|change| !matches!(change, Change::IfUnchanged { .. })) {
        let result = change.execute(draft, run)?;
        result_bytes += ENCODING_BYTES + result.value_bytes();
        if draft.is_too_large() || result_bytes > CHANGE_BYTES {
            return Err(Abort::TooLarge);
        }
        results.push(result);
    }
    Ok(ChangeResult::Transaction(results))
}

/// Why a command of a script has no reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScriptRefusal {
    /// Scripts cannot use the command.
    NotAllowed,
    /// The command names a key other than the script's key.
    OtherKey,
    /// The command selects a database other than that of the script's key.
    OtherDatabase,
    /// The script has written too much: none of its writes may be stored.
    TooLarge,
}

impl Command {
    /// Executes a `redis.call` of a script on its draft. `own`: the database and the key of the script, if it has a key.
    pub fn execute_in_script(
        self,
        own: Option<&(Database, Bytes)>,
        draft: &mut Draft,
    ) -> Result<Reply, ScriptRefusal> {
        let own_key = own.map(|(_, key)| key);
        let check = |key: &Bytes| if own_key == Some(key) { Ok(()) } else { Err(ScriptRefusal::OtherKey) };
        let change = match self {
            Command::Get { key } => return check(&key).map(|()| strings::get(draft)),
            Command::Read { key, read } => return check(&key).map(|()| read.reply(draft)),
            Command::MultiGet { keys } => {
                keys.iter().try_for_each(check)?;
                return Ok(Reply::Array(vec![
                    draft.value().cloned().map_or(Reply::Null, Reply::Bulk);
                    keys.len()
                ]));
            }
            Command::Exists { keys } => {
                keys.iter().try_for_each(check)?;
                return Ok(integer(draft.entry().map_or(0, |_| keys.len())));
            }
            Command::Steps(steps) if steps.runs_in_scripts() => return execute_steps(steps, check, draft),
            Command::Reply(reply) => return Ok(reply),
            // As in Redis, the connection keeps its database. A script without a key has nothing that depends on one.
            Command::Connection(ConnectionCommand::Select(selected)) => {
                let stays = own.is_none_or(|(database, _)| *database == selected);
                return if stays { Ok(ok()) } else { Err(ScriptRefusal::OtherDatabase) };
            }
            Command::Server(ServerCommand::Time) => {
                let parts = [draft.wall_ms() / 1_000, draft.wall_ms() % 1_000 * 1_000];
                return Ok(Reply::Array(parts.map(|part| Reply::Bulk(part.to_string().into())).to_vec()));
            }
            Command::Set { key, value, expiry } => check(&key).map(|()| Change::set(value, expiry))?,
            Command::Delete { keys } => keys.iter().try_for_each(check).map(|()| Change::Delete)?,
            Command::Steps(Steps::Pop(pop)) => pop.keys.iter().try_for_each(check).map(|()| pop.change(0))?,
            Command::MultiSet { mut pairs } => {
                pairs.iter().try_for_each(|(key, _)| check(key))?;
                Change::set(pairs.pop().expect("MSET has a pair").1, None)
            }
            Command::Modify { change: Change::Once { .. }, .. }
            | Command::Lcs { .. }
            | Command::CausalGet { .. }
            | Command::CausalSet { .. }
            | Command::CausalDelete { .. }
            | Command::Dump { .. }
            | Command::Explain { .. }
            | Command::Eval(_)
            | Command::Steps(_)
            | Command::PubSub(_)
            | Command::Keyspace(_)
            | Command::Connection(_)
            | Command::Server(_)
            | Command::Admin(_) => return Err(ScriptRefusal::NotAllowed),
            Command::Modify { key, change } => check(&key).map(|()| change)?,
        };
        let result = change.execute(draft, no_scripts).expect("this version has parsed the one command");
        if draft.is_too_large() { Err(ScriptRefusal::TooLarge) } else { Ok(result.into_reply()) }
    }
}

/// Runs all steps of a script's command on the draft. `check` refuses every key but that of the script.
fn execute_steps(
    mut steps: Steps,
    check: impl Fn(&Bytes) -> Result<(), ScriptRefusal>,
    draft: &mut Draft,
) -> Result<Reply, ScriptRefusal> {
    let mut outcome = StepOutcome::Begun;
    while !draft.is_too_large() {
        outcome = match steps.next(outcome) {
            Step::Read(key) => {
                check(&key)?;
                draft.charge(SCRIPT_STEP_WORK * draft.entry().map_or(0, |entry| entry.bytes.len()));
                StepOutcome::Value(draft.entry().cloned())
            }
            Step::Change(key, change) => {
                check(&key)?;
                StepOutcome::Changed(change.execute(draft, no_scripts).map_err(|_| ScriptRefusal::TooLarge)?)
            }
            Step::Pause => StepOutcome::Begun,
            Step::Reply(reply) => return Ok(reply),
            Step::Observe(_) | Step::Watch(_) | Step::Begin(_) => return Err(ScriptRefusal::NotAllowed),
        };
    }
    Err(ScriptRefusal::TooLarge)
}
