//! The planner of `EXEC`: one change if all keys are in one slot, and otherwise a transaction across slots.

use crate::{
    Call, Change, Command, ConnectionCommand, Fault, KeyspaceCommand, PubSubCommand, Steps, Watched,
    apply::{crosses_slots, database_of},
    args::answer,
    keys::sort::SORT,
    procedures::{Grouped, Member, OneChange, Part, as_transaction, fitting},
    runner::{Environment, Impact, Procedure},
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::records::key::{self, Database};
use clockwise_wire::{error::WireError, resp::Args};

const NOT_ALONE: &str = "ERR a transaction is atomic, so a CW. command, or a flush of the sharded keyspace, cannot share it with other keys; \
                         nothing was applied";

/// The command to which the next results belong.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResultPlace {
    pub(super) position: usize,
    /// If the command is split: the number of its keys, each of which has a result. Otherwise 0.
    pub(super) keys: usize,
}

#[derive(Debug)]
pub(super) enum ExecPlan {
    /// At most one request uses keys, so the commands run like a pipeline.
    Pipeline,
    /// One request, whose reply is that of the transaction.
    OneChange(Call),
    /// The commands without a place run in the connection's pipeline, after the commit.
    Commit(Box<dyn Procedure>, Vec<ResultPlace>),
}

/// The error is the reply to `EXEC`.
pub(super) fn plan(
    calls: &mut [Call],
    arguments: &[Args],
    watched: &Watched,
    env: &Environment,
) -> Result<ExecPlan, WireError> {
    if env.is_namespaced() {
        join_listings(calls, arguments, !watched.is_empty(), env.database);
        join_messages(calls, arguments, env);
    }
    let (mut parts, mut places, mut apart) = (Vec::new(), Vec::new(), 0);
    for (position, (call, args)) in calls.iter_mut().zip(arguments).enumerate() {
        match &call.command {
            // It would change the levels only for the commands that follow the commit.
            Command::Connection(ConnectionCommand::Session(_)) => apart = apart.max(1),
            command if command.is_keyless() => {}
            // These promise no moment.
            Command::Keyspace(KeyspaceCommand::Delete | KeyspaceCommand::DeleteAll) => apart += 1,
            Command::Keyspace(command) if command.runs_on_listing() => {}
            _ if call.spec.reads_age && !env.is_namespaced() => {}
            command
                if command.runs_in_changes()
                    || matches!(command, Command::Lcs { .. } | Command::Steps(_) | Command::Read { .. }) =>
            {
                places.push(ResultPlace { position, keys: add(call, args, &mut parts, env)? })
            }
            _ => apart += 1,
        }
    }
    if apart > 1 || apart == 1 && !(parts.is_empty() && watched.is_empty()) {
        return Err(WireError::answer(NOT_ALONE));
    }
    if watched.is_empty()
        && matches!(&parts[..], [] | [Part::Change(_)])
        && places.iter().all(|it| calls[it.position].command.key().is_some())
    {
        return Ok(ExecPlan::Pipeline);
    }
    let guards =
        watched.iter().map(|(key, watch)| Part::Change(Member::of_change(key, watch.guard(env.bug))));
    parts.splice(..0, guards);
    if let (_, Some(limit)) = fitting(parts.iter().filter_map(Part::member), env.limits()) {
        return Err(answer(limit.text()));
    }
    if parts.iter().any(|part| part.member().is_none())
        || crosses_slots(parts.iter().filter_map(Part::member).map(|it| &it.key))
    {
        return Ok(ExecPlan::Commit(Grouped::if_possible(parts, env), places));
    }
    let mut members: Vec<_> = parts
        .into_iter()
        .filter_map(|part| if let Part::Change(it) = part { Some(it) } else { None })
        .collect();
    let impact = if members.iter().any(|member| member.writes) { Impact::Write } else { Impact::Unseen };
    // Listings go into the first part, which must be a command.
    members.rotate_left(watched.len());
    let (key, change) = as_transaction(members);
    Ok(match watched.is_empty() && places.len() == calls.len() && places.iter().all(|it| it.keys == 0) {
        true => ExecPlan::OneChange(one_request(key, change, calls)),
        false => ExecPlan::Commit(Box::new(OneChange::new(key, change, impact)), places),
    })
}

/// Adds the parts of a command with keys. Returns their number if the command is split by its keys, and otherwise 0.
fn add(call: &mut Call, args: &Args, parts: &mut Vec<Part>, env: &Environment) -> Result<usize, WireError> {
    let keys = call.command.stored_keys();
    // A pattern may name any key.
    if (*call.spec == SORT || matches!(call.command, Command::Steps(Steps::Sort(_)))) && !env.is_namespaced()
    {
        let mut sort = Call::parse_in(args, database_of(&keys[0]))?.command;
        sort.enter(database_of(&keys[0]));
        if matches!(&sort, Command::Steps(Steps::Sort(sort)) if sort.names_keys()) {
            parts.push(Part::Steps(sort));
            return Ok(0);
        }
    }
    if !crosses_slots(&keys) {
        let change = call.as_change().map_or_else(|| Change::Command(args.clone()), |(_, change)| change);
        parts.push(Part::Change(Member::new(call, keys[0].clone(), change)));
        return Ok(0);
    }
    for (index, key) in keys.iter().enumerate() {
        let change = match &call.command {
            Command::MultiSet { pairs } => Change::set(pairs[index].1.clone(), None),
            Command::Delete { .. } => Change::Delete,
            Command::Exists { .. } | Command::MultiGet { .. } => {
                Change::Command(Args::from_slices(&[call.spec.name.as_bytes(), key::name(key)]))
            }
            command @ (Command::Steps(_) | Command::Lcs { .. }) => {
                parts.push(Part::Steps(command.clone()));
                return Ok(0);
            }
            _ => return Err(WireError::answer(Fault::OtherSlot.text())),
        };
        parts.push(Part::Change(Member::new(call, key.clone(), change)));
    }
    Ok(keys.len())
}

fn one_request(key: Bytes, mut change: Change, calls: &[Call]) -> Call {
    let has_one_key = calls.iter().all(|call| call.command.has_one_key() && !call.uses_several_keys());
    // A named key tells pipeline and proposer that the change may use several keys.
    if !has_one_key && let Change::Transaction(parts) = &mut change {
        let first = core::mem::replace(&mut parts[0], Change::Delete);
        parts[0] = Change::On { key: key.clone(), change: Box::new(first) };
    }
    Call::of_transaction(key, change)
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
