//! The commands of several requests as procedures, and the constructors of their [`Runner`]s. All keys are stored keys.

mod across_slots;
mod batch_delete;
mod copies;
mod count;
mod fan_out;
mod listed_change;
mod listed_delete;
mod look_ahead;
mod member;
mod namespace_count;
mod ordered_round;
pub(crate) mod paged;
mod pop;
mod reading;
mod scan;
mod single;
mod slot_keys;
mod stepwise;
mod stream_turn;
mod watch;

pub(crate) use across_slots::{Grouped, Part};
pub use count::CountedKeys;
pub use look_ahead::Permits;
pub(crate) use member::{Member, as_transaction, fitting};
pub use reading::WholeReply;
pub use scan::{KeyFilter, KeySelection, ScanGoal};
pub(crate) use single::{OneChange, procedure_of};

use crate::{
    Call, Change, ChangeResult, Command, Cursor, KeyRead, Keys, Pop, Steps,
    runner::{Environment, ReadFor, Runner},
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    records::key::{Databases, Namespace},
};
use fan_out::{EachKey, FanOut};
use paged::ReadWhole;
use slot_keys::SlotKeys;

impl Runner {
    /// A command that names its keys. `None`: only a server can execute the command.
    pub fn of_command(command: Command, env: Environment) -> Option<Runner> {
        let only_reads = match &command {
            Command::Get { .. }
            | Command::Read { .. }
            | Command::Exists { .. }
            | Command::MultiGet { .. } => true,
            Command::Steps(steps @ (Steps::Derive(_) | Steps::Sort(_))) => !steps.writes(),
            _ => false,
        };
        let procedure = match SlotKeys::runs(&command, &env) {
            true => Box::new(SlotKeys::new(command)),
            false => procedure_of(command)?,
        };
        Some(Runner::new(procedure, env).accepting_lease(only_reads))
    }

    /// Goes on with a change of `key` whose encoded result says that it was too large.
    pub fn after_too_large(key: &Bytes, result: &Bytes, env: Environment) -> Option<Runner> {
        let ChangeResult::TooLarge(echo) = ChangeResult::decode(result)? else { return None };
        let procedure = OneChange::too_large(key.clone(), Change::decode(&echo.change)?, echo.error);
        Some(Runner::new(Box::new(procedure), env))
    }

    /// Goes on with a read that has found the root of a collection in pages.
    pub fn after_root(key: Bytes, read: KeyRead, root: Entry, env: Environment) -> Runner {
        Runner::new(Box::new(reading::KeyReading::new(key, read, Some(root))), env).accepting_lease(true)
    }

    /// A reply that needs all items of a key. `hidden`: the root to read, if a newer sibling hides it.
    pub fn of_whole_reply(
        key: Bytes,
        hidden: Option<Entry>,
        reply: Box<dyn WholeReply>,
        env: Environment,
    ) -> Runner {
        let read = match hidden {
            Some(root) => ReadWhole::hidden(&key, root),
            None => ReadWhole::new(key, ReadFor::Derivation),
        };
        Runner::new(Box::new(reading::WholeReading { read: Some(read), reply }), env)
    }

    /// Reads the items of a root. Ends with the value, or with the key's record if the collection was replaced or has outgrown `most_bytes`.
    pub fn of_items(key: Bytes, root: Entry, most_bytes: usize, env: Environment) -> Runner {
        Runner::new(Box::new(ReadWhole::of_root(key, root, most_bytes)), env)
    }

    /// The commands of a [shared round](crate::LaneRound). Ends with the result of each.
    pub fn of_round<'a>(calls: impl Iterator<Item = &'a Call>, env: Environment) -> Runner {
        let members = calls.map(|call| {
            let (key, change) = call.as_change().expect("only such commands share a round");
            let is_plain = !matches!(call.command, Command::Modify { .. } | Command::Steps(_));
            Member { plain: is_plain.then(|| call.command.clone()), ..Member::new(call, key.clone(), change) }
        });
        let mut only_reads = true;
        let round =
            ordered_round::OrderedRound::new(members.inspect(|it| only_reads &= !it.writes).collect());
        Runner::new(Box::new(round), env).accepting_lease(only_reads)
    }

    /// A command that goes through the keys.
    pub fn of_scan(
        goal: ScanGoal,
        selection: KeySelection,
        from: Cursor,
        permits: &Permits,
        env: Environment,
    ) -> Runner {
        if matches!(goal, ScanGoal::Delete | ScanGoal::DeleteAll) && env.is_namespaced() && env.has_all_keys {
            return Runner::new(Box::new(listed_change::ListedChange::of_flush(selection.databases)), env);
        }
        Runner::new(Box::new(scan::KeyScan::new(goal, selection, from, permits.clone())), env)
    }

    /// Counts the keys of the sharded keyspace, for `DBSIZE`, or with `None` for `INFO`.
    pub fn of_count(counted: Option<CountedKeys>, env: Environment) -> Runner {
        Runner::new(Box::new(count::KeyCount::new(counted)), env)
    }

    /// Counts the keys of a namespace. For `INFO` it ends soon even if the owners do not agree.
    pub fn of_namespace_count(namespace: Namespace, is_info: bool, env: Environment) -> Runner {
        Runner::new(Box::new(namespace_count::NamespaceCount::new(namespace, is_info)), env)
    }

    /// Deletes all keys of a namespace one by one, so that none is left when its slot is used again.
    pub fn of_purge(namespace: Namespace, env: Environment) -> Runner {
        let (databases, rights) = (Databases::All(Some(namespace)), Box::new(scan::AllKeys));
        let selection = KeySelection { ranges: Default::default(), databases, pattern: None, rights };
        Runner::new(
            Box::new(scan::KeyScan::new(ScanGoal::DeleteAll, selection, Cursor::START, Permits::default())),
            env,
        )
    }

    /// For `WAIT`: succeeds when so many owners have each key.
    pub fn of_copies(keys: Keys, copies: u8, env: Environment) -> Runner {
        Runner::new(Box::new(FanOut::new(keys, EachKey::Exists(ReadFor::Copies(copies)))), env)
    }

    /// The turn of a blocking pop at the span of the key with this index.
    pub fn of_turn(pop: &Pop, key: usize, env: Environment) -> Runner {
        match &pop.streams {
            Some(read) => Runner::new(Box::new(stream_turn::StreamTurn::new(pop, read, Some(key))), env),
            None if let Some(moving) = pop.moving.clone() => {
                Runner::new(Box::new(pop::MoveTurn { moving, is_moving: false }), env)
            }
            None => Runner::new(Box::new(pop::PopTurn::new(pop.of_span(key))), env),
        }
    }

    /// Puts back what a turn has taken for a client that has gone. `None`: the result has removed no element.
    pub fn of_push_back(pop: &Pop, result: ChangeResult, env: Environment) -> Option<Runner> {
        let expires_ms = if let ChangeResult::Expiring(popped) = &result { Some(popped.1) } else { None };
        let (key, change) = pop.push_back(result.into_reply())?;
        let push = pop::PushBack {
            key,
            change: Change::PushBack { change: change.into(), expires_ms },
            since_ms: None,
        };
        Some(Runner::new(Box::new(push), Environment { deadline_ms: None, ..env }))
    }
}
