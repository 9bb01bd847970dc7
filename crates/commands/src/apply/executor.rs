//! Applies changes and commands to the keys of one slot.

use super::{
    Abort, ScriptEnd, ScriptState,
    key_uses::{database_of, named_keys, only_reads},
    listed::ListedDatabase,
    messages,
    notifications::Notifier,
    siblings::ValueUse,
    state::Executor,
    stream_reads,
    value::change_value,
};
use crate::{
    Change, ChangeResult, Command, Draft, Exceeded, Fault, PopTimeout, PubSubCommand, Script, SetReply,
    Steps, blocking,
    command::{Handler, division::Division},
    cw::put,
    items::moves::Move,
    limits::{ENCODING_BYTES, LCS_CELLS},
    reply::{HAS_SIBLINGS, error, integer, ok},
    string_value::StringReader,
    strings,
    table::resolve,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Effect, Entry},
    records::key,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::mem::take;

impl Executor<'_> {
    /// Whether the next command needs a [`Notifier`].
    #[inline]
    pub(super) fn notifies(&self) -> bool {
        self.slot.conditions().events.is_on() && self.notifier.is_none()
    }

    /// Runs a command on `key`, and adds its notifications.
    #[cold]
    pub(super) fn notifying(
        &mut self,
        notifier: Notifier,
        key: &Bytes,
        run: impl FnOnce(&mut Self) -> Result<Reply, Abort>,
    ) -> Result<Reply, Abort> {
        let may_trim = notifier.may_trim();
        let length = |it: &mut Self| {
            may_trim.then(|| it.args(key, &Args::from_slices(&[b"xlen", key::name(key)]))).transpose()
        };
        let before = length(self)?;
        self.notifier = Some(notifier.into());
        let reply = run(self)?;
        let mut notifier = self.notifier.take().expect("inner commands have none of their own");
        if matches!((before, length(self)?), (Some(Reply::Integer(before)), Some(Reply::Integer(after))) if after <= before)
        {
            notifier.second = Some("xtrim");
        }
        notifier.notify(&reply, self.slot.conditions().events, &mut self.messages);
        Ok(reply)
    }

    #[cold]
    fn notifying_change(
        &mut self,
        notifier: Notifier,
        key: &Bytes,
        change: Change,
    ) -> Result<ChangeResult, Abort> {
        let mut result = Reply::Null.into();
        self.notifying(notifier, key, |it| {
            result = it.change(key, change)?;
            Ok(if result.is_error() { error("") } else { ok() })
        })?;
        Ok(result)
    }

    /// Applies a change to a stored key.
    pub(super) fn change(&mut self, key: &Bytes, change: Change) -> Result<ChangeResult, Abort> {
        if self.notifies()
            && let Some(notifier) = Notifier::of_change(&change)
        {
            return self.notifying_change(notifier, key, change);
        }
        match change {
            Change::Command(args) => {
                self.args(key, &args).map(|reply| match take(&mut self.has_wrong_destination) {
                    // The plain error would tell the clients that wait for the source that it is no list.
                    true => ChangeResult::resp3(&reply),
                    false => reply.into(),
                })
            }
            Change::On { key, change } => self.change(&key, *change),
            Change::Once { change, .. } => self.change(key, *change),
            Change::PushBack { change, expires_ms } => self.push_back(key, *change, expires_ms),
            Change::Listed { listings, change } => {
                *self.slot.listings() = Some(listings);
                self.change(key, *change)
            }
            Change::Transaction(changes) => self.transaction(key, changes),
            Change::Paged(paged) => super::paged::apply(self, key, *paged),
            Change::PeekStreams(args) => stream_reads::peek(&args, key, self).map(ChangeResult::from),
            Change::Eval(script) => self.script(&script),
            Change::IfUnchanged { .. } | Change::IfUnwritten(_) | Change::IfResultsFit { .. } => {
                Ok(ChangeResult::Conflict)
            }
            Change::Overwrite { value, expiry } => {
                let expires_ms = expiry.map(|expiry| expiry.at_ms(self.own.wall_ms()));
                self.slot.overwrite(key, value.clone().map(|value| Entry::string(value, expires_ms)));
                self.change(key, value.map_or(Change::Delete, |value| Change::set(value, expiry)))
            }
            change => {
                let is_blind = matches!(
                    change,
                    Change::Delete
                        | Change::Set { keeps_expiry: false, only_if: None, reply: SetReply::Status, .. }
                );
                self.on_key(key, ValueUse::of_change(&change), !is_blind, |draft| {
                    change_value(change, draft).into()
                })
            }
        }
    }

    #[cold]
    fn push_back(
        &mut self,
        key: &Bytes,
        push: Change,
        expires_ms: Option<u64>,
    ) -> Result<ChangeResult, Abort> {
        let is_new = !self.on(key, |draft| draft.exists())?;
        let Some(at_ms) = expires_ms.filter(|_| is_new) else { return self.change(key, push) };
        if at_ms <= self.own.wall_ms() {
            return Ok(integer(0usize).into());
        }
        let result = self.change(key, push)?;
        self.on(key, |draft| draft.set_expiry(Some(at_ms))).map(|()| result)
    }

    /// Runs a command that was sent as its arguments. `key` is its first key, and names the database of the others.
    pub(super) fn args(&mut self, key: &Bytes, args: &Args) -> Result<Reply, Abort> {
        if self.notifies()
            && let Some(notifier) = Notifier::of_command(args)
        {
            return self.notifying(notifier, key, |it| it.args(key, args));
        }
        let spec = resolve(args).map_err(|_| Abort::UnknownCommand)?;
        if spec.moves.is_some()
            && let Some(step) = Move::between_keys(spec.moves, args)
        {
            return self.move_item(key, step);
        }
        // Such a command works on the stored form of pages.
        if matches!(spec.division, Some(Division::ByClient)) {
            self.write_trees()?;
        }
        match spec.handler {
            Handler::Read(function) => self.read(key, |draft| unshared(function(args, draft), draft)),
            Handler::Write(function) => self.on(key, |draft| unshared(function(args, draft), draft)),
            Handler::Parse(parse) => match parse(args).map_err(|_| Abort::UnknownCommand)? {
                Command::Get { .. } => self.read(key, strings::get),
                Command::Read { read, .. } => self.read(key, |draft| unshared(Ok(read.reply(draft)), draft)),
                Command::Steps(Steps::Pop(pop)) if pop.keys.len() == 1 || pop.streams.is_some() => {
                    match &pop.streams {
                        Some(read) => stream_reads::apply(read, key, self),
                        None => {
                            let apply = |draft: &mut Draft| {
                                (draft.expires_ms(), unshared(blocking::apply(&pop, draft), draft))
                            };
                            let (expires_ms, reply) = self.on(key, apply)?;
                            self.popped_expiry = expires_ms.filter(|_| pop.timeout != PopTimeout::NoWait);
                            Ok(reply)
                        }
                    }
                }
                Command::Keyspace(command) => {
                    ListedDatabase { executor: self, database: database_of(key) }.run(command)
                }
                Command::Modify { change: Change::Command(_), .. } if *spec == strings::SET => {
                    self.on(key, |draft| unshared(strings::set_if_equal(args, draft), draft))
                }
                Command::Modify { .. } if *spec == put::CW_PUT => self.put_block(key, args),
                Command::PubSub(PubSubCommand::Publish(message)) if key::is_namespaced(key) => {
                    messages::publish(&message, key, self.slot, &mut self.messages)
                        .map_err(Abort::Fault)?
                        .ok_or(Abort::UnknownCommand)
                }
                // It would come back here without end.
                Command::Modify { change: Change::Command(inner), .. } if inner.iter().eq(args.iter()) => {
                    Err(Abort::UnknownCommand)
                }
                mut command => {
                    command.enter(database_of(key));
                    self.command(command)
                }
            },
        }
    }

    /// `CW.PUT`: all keys are written, or none.
    fn put_block(&mut self, first: &Bytes, args: &Args) -> Result<Reply, Abort> {
        let (keys, changes) = match put::changes(args, database_of(first)) {
            Ok(block) => block,
            Err(error) => return Ok(Reply::from(&error)),
        };
        self.slot.load(&keys).map_err(|_| self.fault())?;
        let mut kept = Vec::new();
        for (at, (key, change)) in keys.iter().zip(changes).enumerate() {
            if matches!(self.change(key, change)?, ChangeResult::Reply(Reply::Null)) {
                kept.push(integer(at));
            }
        }
        Ok(Reply::Array(kept))
    }

    /// Runs a parsed command with stored keys.
    pub(super) fn command(&mut self, mut command: Command) -> Result<Reply, Abort> {
        if !command.has_one_key() {
            self.slot.load(&command.stored_keys()).map_err(|_| self.fault())?;
        }
        Ok(match command {
            Command::Get { key } => self.read(&key, strings::get)?,
            Command::Read { key, read } => self.read(&key, |draft| read.reply(draft))?,
            Command::Set { key, value, expiry } => {
                self.change(&key, Change::set(value, expiry))?.into_reply()
            }
            Command::Modify { change: Change::Once { .. }, .. } => return Err(Abort::UnknownCommand),
            Command::Modify { key, change } => self.change(&key, change)?.into_reply(),
            Command::MultiGet { keys } => {
                let mut long_bytes = 0;
                let mut value = |draft: &Draft| strings::get_one_of_many(draft, &mut long_bytes);
                let values =
                    keys.iter().map(|key| self.read(key, &mut value)).collect::<Result<Vec<_>, _>>()?;
                let bytes =
                    values.iter().map(|value| if let Reply::Bulk(bytes) = value { bytes.len() } else { 0 });
                // One key may be named many times, and the result would copy its value each time.
                if self.run.is_some() && bytes.sum::<usize>() > self.slot.limits().change_bytes {
                    return Err(Abort::Exceeds(Exceeded::ReplyBytes(self.slot.limits().change_bytes)));
                }
                Reply::Array(values)
            }
            Command::Exists { keys } => self.count(&keys, ValueUse::Test, |draft| draft.exists())?,
            Command::Delete { keys } => self.count(&keys, ValueUse::Replace, |draft| draft.delete())?,
            Command::MultiSet { pairs } => {
                for (key, value) in pairs {
                    self.on_name(&key, ValueUse::Replace, |draft| draft.set(value, None))?;
                }
                ok()
            }
            Command::Lcs { keys, options } => {
                let (mut values, mut cells) = (Vec::new(), 1_usize);
                for key in &keys {
                    let Ok(value) =
                        self.read(key, |draft| StringReader::of(draft).and_then(strings::lcs::operand))?
                    else {
                        return Ok(error(strings::lcs::NO_STRINGS));
                    };
                    cells = cells.saturating_mul(value.len());
                    values.push(value);
                }
                self.own.charge(cells.min(LCS_CELLS));
                options.result(&values[0], &values[1]).into_reply()
            }
            Command::Steps(steps) => self.steps(steps)?,
            Command::Reply(reply) => reply,
            _ => return Err(Abort::UnknownCommand),
        })
    }

    fn count(
        &mut self,
        keys: &[Bytes],
        usage: ValueUse,
        act: fn(&mut Draft) -> bool,
    ) -> Result<Reply, Abort> {
        if self.run.is_none() && keys.len() > 8 {
            self.slot.expect(keys.to_vec());
        }
        keys.iter()
            .map(|key| self.on_name(key, usage, act).map(usize::from))
            .sum::<Result<usize, _>>()
            .map(integer)
    }

    /// Applies the changes of a transaction in order. As in Redis, a failed command does not stop the others.
    fn transaction(&mut self, key: &Bytes, changes: Vec<Change>) -> Result<ChangeResult, Abort> {
        if changes.len() > crate::limits::LONG_RUN_COMMANDS.get() {
            self.slot.ask_for_time().map_err(Abort::Fault)?;
        }
        self.slot.keeps_trees.set(true);
        let mut others = Vec::new();
        // A command reports a key that it may not use in its own turn.
        let is_usable = |named: &Bytes| named != key && self.slot.contains(named);
        for change in &changes {
            named_keys(key, change, &mut |named| {
                if is_usable(named) {
                    others.push(named.clone());
                }
            });
        }
        self.slot.load(&others).map_err(|_| self.fault())?;
        for change in &changes {
            let (other, change) = change.target();
            if self.conflicts(other.unwrap_or(key), change)? {
                return Ok(ChangeResult::Conflict);
            }
        }
        let fitting_bytes = if let Some(Change::IfResultsFit { bytes }) = changes.first() {
            *bytes as usize
        } else {
            usize::MAX
        };
        self.slot.is_round.set(fitting_bytes < usize::MAX);
        // Reads need not be taken back, so they answer as far as they have come.
        let may_end_early = fitting_bytes < usize::MAX && changes[1..].iter().all(only_reads);
        let (mut results, mut result_bytes) = (Vec::with_capacity(changes.len()), 0);
        for change in changes {
            if change.is_condition() || result_bytes > fitting_bytes {
                continue;
            }
            let result = match self.change(key, change) {
                Err(Abort::Siblings) => error(HAS_SIBLINGS).into(),
                // The script needs much time, which it gets by itself.
                Err(Abort::Exceeds(Exceeded::ScriptMs(_))) if self.slot.is_round.get() => {
                    return Err(Abort::ResultsFit(results.len()));
                }
                result => result?,
            };
            result_bytes += ENCODING_BYTES + result.value_bytes();
            if result_bytes > fitting_bytes && !may_end_early {
                return Err(Abort::ResultsFit(results.len()));
            }
            self.limit_work()?;
            let most_bytes = self.slot.limits().change_bytes;
            if result_bytes > most_bytes {
                return Err(Abort::Exceeds(Exceeded::ReplyBytes(most_bytes)));
            }
            results.push(match result {
                // An item would keep its whole collection in memory, and each write makes a new one.
                ChangeResult::Reply(Reply::Bulk(item)) => Reply::Bulk(Bytes::copy_from_slice(&item)).into(),
                result => result,
            });
        }
        self.write_trees()?;
        Ok(ChangeResult::Transaction(results))
    }

    /// Whether a part of a transaction is a comparison that fails.
    fn conflicts(&mut self, key: &Bytes, change: &Change) -> Result<bool, Abort> {
        let mut digest =
            |of: fn(&Entry) -> u128| self.on_for(key, ValueUse::Test, |draft| draft.entry().map(of));
        Ok(match change {
            Change::IfUnchanged { digest: expected } => digest(Entry::digest)? != *expected,
            Change::IfUnwritten(state) => {
                digest(crate::WatchedState::digest_of)? != state.digest
                    || !state.is_latest(self.slot.history(key).map_err(Abort::Fault)?)
            }
            _ => false,
        })
    }

    /// Runs a script on a copy of the state, and keeps the copy unless the script is cut off.
    fn script(&mut self, script: &Script) -> Result<ChangeResult, Abort> {
        let run = self.run.ok_or(Abort::UnknownCommand)?;
        // A run that must be repeated for these keys should end before the interpreter starts.
        let database = database_of(&script.key);
        let declared: Vec<Bytes> =
            script.names().iter().map(|name| key::stored(database, name.clone())).collect();
        self.slot.load(&declared).map_err(|_| self.fault())?;
        self.write_trees()?;
        let state = ScriptState::in_slot(script, self.slot, self.own.entry().cloned());
        match run(script, &state, self.slot.view()) {
            _ if self.slot.fault().is_some() => Err(self.fault()),
            Ok((result, mut state)) => {
                self.messages.append(take(&mut state.messages));
                match state.finish(self.slot).map_err(|_| self.fault())? {
                    Effect::None => {}
                    Effect::Set(entry) => self.own.replace(entry),
                    Effect::Delete => self.own.erase(),
                }
                self.write_trees().map(|()| result)
            }
            Err(ScriptEnd::Error(text)) => Ok(ChangeResult::error(text)),
            // The other commands of a transaction go on, as after any error.
            Err(ScriptEnd::Fault(Fault::OtherSlot) | ScriptEnd::NeedsKey(_)) => {
                Ok(ChangeResult::error(Fault::OtherSlot.text()))
            }
            Err(ScriptEnd::NeedsListing(query)) => Err(Abort::NeedsListing(query)),
            Err(ScriptEnd::Exceeds(limit)) => Err(Abort::Exceeds(limit)),
            Err(ScriptEnd::Fault(fault)) => Err(Abort::Fault(fault)),
        }
    }
}

/// Copies a reply that is a slice of the value. Otherwise the shared buffer would force the next edit to copy the whole value.
fn unshared(reply: Result<Reply, WireError>, draft: &Draft) -> Reply {
    match (reply, draft.value()) {
        (Ok(Reply::Bulk(part)), Some(value)) if value.as_ptr_range().contains(&part.as_ptr()) => {
            Reply::Bulk(Bytes::copy_from_slice(&part))
        }
        (reply, _) => reply.unwrap_or_else(|error| Reply::from(&error)),
    }
}
