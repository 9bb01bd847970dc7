//! Starts the commands that go through all keys, as a server does.

use clockwise_commands::{
    Cursor, Environment, KeyFilter, KeySelection, KeyspaceCommand, Permits, Runner, ScanGoal,
};
use clockwise_core::{
    records::key::{Database, Databases},
    records::slot::Slot,
};
use clockwise_wire::glob::Pattern;

#[derive(Debug)]
struct AllRights;

impl KeyFilter for AllRights {
    fn allows(&self, _: &[u8], _: bool) -> bool {
        true
    }

    fn allows_database(&self, _: Database) -> bool {
        true
    }
}

/// The runner of `KEYS`, `RANDOMKEY`, `SCAN 0`, `FLUSHDB`, `FLUSHALL`, or of `DBSIZE` in a namespace.
pub(super) fn runner(command: KeyspaceCommand, slots: (Slot, Slot), env: Environment) -> Runner {
    let own = Databases::One(env.database);
    let (goal, databases, pattern) = match (command, env.database.namespace()) {
        (KeyspaceCommand::CountKeys, Some(namespace)) => {
            return Runner::of_namespace_count(namespace, false, env);
        }
        (KeyspaceCommand::Keys { pattern }, _) => (ScanGoal::All, own, Some(Pattern::new(pattern))),
        (KeyspaceCommand::Delete, _) => (ScanGoal::Delete, own, None),
        (KeyspaceCommand::DeleteAll, namespace) => (ScanGoal::DeleteAll, Databases::All(namespace), None),
        (KeyspaceCommand::RandomKey, _) => (ScanGoal::Random, own, None),
        (KeyspaceCommand::Scan(scan), _) if scan.from == Some(Cursor::START) => {
            (ScanGoal::Some(scan.count, scan.value_type), own, scan.pattern.map(Pattern::new))
        }
        (other, _) => unreachable!("no client sends {other:?}"),
    };
    let selection = KeySelection { ranges: vec![slots], databases, pattern, rights: Box::new(AllRights) };
    Runner::of_scan(goal, selection, Cursor::START, &Permits::default(), env)
}
