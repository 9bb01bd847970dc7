//! What the commands of a script read and change. The crate `script` has the interpreter.

use super::{
    Abort, ScriptEnd, ScriptState, key_uses::database_of, listed::ListedDatabase, notifications::Notifier,
    state::Executor,
};
use crate::{
    Change, Command, ConnectionCommand, Script, ServerCommand, SlotDraft, Steps,
    draft::ParkedDraft,
    limits::LONG_RUN_COMMANDS,
    reply::{HAS_SIBLINGS, ok},
};
use alloc::string::ToString;
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Conditions, Effect, Entry, View},
    changes::events::Messages,
    records::key::{self, Database},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::mem::take;

/// Why a command of a script has no reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptRefusal {
    /// Scripts cannot use the command.
    NotAllowed,
    /// The command names a key other than the script's key, which this script must not.
    OtherKey,
    /// The command names a key of another slot. It has changed nothing.
    OtherSlot,
    /// The command selects a database other than that of the script's keys.
    OtherDatabase,
    /// The script has written too much: none of its writes may be stored.
    TooLarge,
    /// The script ends.
    End(ScriptEnd),
}

impl ScriptState {
    /// For a script that declares no key. Its first key ends it with [`ScriptEnd::NeedsKey`].
    pub fn without_slot(script: &Script, conditions: Conditions) -> ScriptState {
        let (own, others, database) = (ParkedDraft::new(None), None, database_of(&script.key));
        ScriptState {
            anchor: None,
            own,
            others,
            conditions,
            database,
            declares_keys: script.keys > 0,
            is_in_transaction: false,
            is_in_round: false,
            counts_receivers: database.namespace().is_some(),
            may_use_keys: true,
            calls: 0,
            messages: Messages::default(),
        }
    }

    /// Lets a script without a slot publish in a namespace. `PUBLISH` counts what the client's server knows.
    #[must_use]
    pub fn without_counts(self) -> ScriptState {
        ScriptState { counts_receivers: false, ..self }
    }

    /// `own`: the present value of the request's key.
    pub(super) fn in_slot(script: &Script, slot: &SlotDraft, own: Option<Entry>) -> ScriptState {
        ScriptState {
            anchor: Some(slot.anchor().clone()),
            own: ParkedDraft::new(own),
            others: slot.branch(),
            is_in_transaction: slot.keeps_trees.get(),
            is_in_round: slot.is_round.get(),
            ..ScriptState::without_slot(script, slot.conditions())
        }
    }

    /// Hands the other keys back, and returns what the script does to the request's key.
    pub(super) fn finish(self, slot: &SlotDraft) -> Result<Effect, WireError> {
        slot.merge(self.others)?;
        Ok(self.own.resume(self.conditions.wall_ms).effect())
    }

    /// Takes a message for the proposer to send, and returns the reply to `PUBLISH`. `None`: the message belongs in the script's result.
    pub fn publish(
        &mut self,
        message: &crate::Publication,
        view: &dyn View,
    ) -> Result<Option<Reply>, ScriptEnd> {
        match &self.anchor {
            Some(key) => {
                super::messages::publish(message, key, view, &mut self.messages).map_err(ScriptEnd::Fault)
            }
            None if self.counts_receivers => {
                Err(ScriptEnd::NeedsKey(key::stored(self.database, Bytes::new())))
            }
            None => Ok(None),
        }
    }

    /// The reply to `PUBLISH` for a message in the script's result.
    pub fn count_receivers(&self, message: &crate::Publication, view: &dyn View) -> Result<Reply, ScriptEnd> {
        super::messages::count(message, self.database.namespace(), view).map_err(ScriptEnd::Fault)
    }

    /// Whether the script is in a transaction of a namespace. If its time runs out, nothing of the transaction is applied.
    pub fn fails_with_transaction(&self) -> bool {
        self.is_in_transaction && self.database.namespace().is_some()
    }

    /// Whether the script shares its change with its neighbours in a pipeline.
    pub fn is_in_round(&self) -> bool {
        self.is_in_round
    }

    /// How many keys and pages the script has used.
    pub fn key_count(&self) -> usize {
        self.others.as_ref().map_or(0, |others| others.count())
    }

    /// The database of the next command.
    pub fn database(&self) -> Database {
        self.database
    }

    /// Refuses every command that names another key than the script's own.
    #[must_use]
    pub fn without_other_keys(self) -> ScriptState {
        ScriptState { may_use_keys: false, ..self.without_counts() }
    }

    /// Executes a `redis.call`. The keys of `command` are those of the client.
    pub fn call(
        &mut self,
        mut command: Command,
        args: &Args,
        view: &dyn View,
    ) -> Result<Reply, ScriptRefusal> {
        let wall_ms = self.conditions.wall_ms;
        match command {
            Command::Reply(reply) => return Ok(reply),
            // As in Redis, the connection keeps its database.
            Command::Connection(ConnectionCommand::Select(selected)) => {
                let namespace = self.database.namespace();
                if self.declares_keys && selected != self.database && namespace.is_none() {
                    return Err(ScriptRefusal::OtherDatabase);
                }
                self.database = selected.within(namespace);
                return Ok(ok());
            }
            // A script cannot block, and nothing of it is replicated yet.
            Command::Connection(ConnectionCommand::Wait { .. }) => return Ok(Reply::Integer(0)),
            Command::Server(ServerCommand::Time) => {
                let parts = [wall_ms / 1_000, wall_ms % 1_000 * 1_000];
                return Ok(Reply::Array(parts.map(|part| Reply::Bulk(part.to_string().into())).to_vec()));
            }
            Command::Lcs { .. } | Command::Steps(Steps::Restore(_)) => {}
            Command::Keyspace(ref listing)
                if listing.runs_on_listing() && self.database.namespace().is_some() =>
            {
                let needs_slot = self.anchor.is_none() && self.may_use_keys;
                if needs_slot {
                    return Err(ScriptRefusal::End(ScriptEnd::NeedsKey(key::stored(
                        self.database,
                        Bytes::new(),
                    ))));
                }
            }
            _ if !command.runs_in_changes() => return Err(ScriptRefusal::NotAllowed),
            _ => {}
        }
        command.enter(self.database);
        if !self.may_use_keys && command.stored_keys().iter().any(|key| Some(key) != self.anchor.as_ref()) {
            return Err(ScriptRefusal::OtherKey);
        }
        let Some(anchor) = &self.anchor.clone() else {
            let first = command.stored_keys().into_iter().next().ok_or(ScriptRefusal::NotAllowed)?;
            return Err(ScriptRefusal::End(ScriptEnd::NeedsKey(first)));
        };
        let slot = SlotDraft::new(anchor, view, self.conditions);
        let mut leaves_slot = false;
        command.visit_keys(|key, _| leaves_slot |= key != anchor && !slot.contains(key));
        if leaves_slot {
            return Err(ScriptRefusal::OtherSlot);
        }
        self.run(command, args, &slot)
    }

    /// Runs a command whose keys are in the slot.
    fn run(&mut self, command: Command, args: &Args, slot: &SlotDraft<'_>) -> Result<Reply, ScriptRefusal> {
        if self.calls == LONG_RUN_COMMANDS.get() {
            slot.ask_for_time().map_err(|fault| ScriptRefusal::End(ScriptEnd::Fault(fault)))?;
        }
        self.calls += 1;
        slot.swap_used_keys(take(&mut self.others));
        slot.keeps_trees.set(true);
        let mut executor = Executor::new(slot, take(&mut self.own).resume(self.conditions.wall_ms), None);
        let reply = match command {
            Command::Keyspace(command) => {
                ListedDatabase { executor: &mut executor, database: self.database }.run(command)
            }
            mut command => match executor.notifies().then(|| Notifier::of_command(args)).flatten() {
                Some(notifier) => {
                    executor.notifying(notifier, &command.stored_keys().pop().unwrap_or_default(), |it| {
                        it.command(command)
                    })
                }
                None => executor.command(command),
            },
        };
        self.messages.append(take(&mut executor.messages));
        let is_too_large = executor.limit_work().is_err();
        (self.own, self.others) = (executor.own.park(), slot.swap_used_keys(None));
        match reply {
            Err(Abort::Fault(fault)) => Err(ScriptRefusal::End(ScriptEnd::Fault(fault))),
            Err(Abort::Exceeds(limit)) => Err(ScriptRefusal::End(ScriptEnd::Exceeds(limit))),
            Err(Abort::NeedsListing(query)) => Err(ScriptRefusal::End(ScriptEnd::NeedsListing(query))),
            Err(Abort::Siblings) => Err(ScriptRefusal::End(ScriptEnd::Error(HAS_SIBLINGS.into()))),
            Err(Abort::UnknownCommand) => Err(ScriptRefusal::NotAllowed),
            Ok(reply) if !is_too_large => Ok(reply),
            _ => Err(ScriptRefusal::TooLarge),
        }
    }
}

impl Command {
    /// Whether the command uses keys, and can be a part of a script or of a transaction on one slot.
    pub(crate) fn runs_in_changes(&self) -> bool {
        match self {
            // The retry token is checked before anything is applied.
            Command::Modify { change, .. } => !matches!(change, Change::Once { .. }),
            Command::Steps(steps) => !matches!(steps, Steps::Watch { .. } | Steps::Restore(_)),
            Command::Get { .. }
            | Command::Set { .. }
            | Command::Read { .. }
            | Command::Delete { .. }
            | Command::Exists { .. }
            | Command::MultiGet { .. }
            | Command::MultiSet { .. } => true,
            _ => false,
        }
    }
}

#[cfg(test)]
impl Command {
    /// Executes a `redis.call` on the only key of a script.
    pub(crate) fn execute_in_script(
        self,
        key: Bytes,
        draft: &mut crate::Draft,
    ) -> Result<Reply, ScriptRefusal> {
        let script = Script { key: key.clone(), keys: 1, ..Script::default() };
        let conditions = Conditions::at(draft.wall_ms());
        let mut state = ScriptState {
            anchor: Some(key),
            own: take(draft).park(),
            ..ScriptState::without_slot(&script, conditions).without_other_keys()
        };
        let reply = state.call(self, &Args::from_slices(&[]), &clockwise_core::changes::change::NoKeys);
        *draft = state.own.resume(conditions.wall_ms);
        reply
    }
}
