//! Which keys a change names, and whether it writes, without running it.

use crate::{Change, Flag, PagedChange, table::resolve};
use bytes::Bytes;
use clockwise_core::records::key::{self, Database, StoredKey};

/// The database of a stored key.
pub(crate) fn database_of(key: &[u8]) -> Database {
    StoredKey::parse(key).database().unwrap_or_default()
}

/// Whether a change certainly writes nothing.
pub(super) fn only_reads(change: &Change) -> bool {
    match change.target().1 {
        Change::Transaction(changes) => changes.iter().all(only_reads),
        Change::Command(args) => resolve(args).is_ok_and(|spec| spec.has_flag(Flag::ReadOnly)),
        Change::Paged(paged) => matches!(**paged, PagedChange::Read { .. } | PagedChange::Fetch { .. }),
        _ => false,
    }
}

/// Visits the stored keys that a change of `key` names, in the order of its commands.
pub(super) fn named_keys(key: &Bytes, change: &Change, visit: &mut dyn FnMut(&Bytes)) {
    let mut visit_name = |name| visit(&key::stored(database_of(key), name));
    match change {
        Change::On { key, change } => named_keys(key, change, visit),
        Change::Listed { change, .. } => named_keys(key, change, visit),
        Change::Error { .. } | Change::IfResultsFit { .. } => {}
        Change::Eval(script) if script.has_names => script.names().iter().cloned().for_each(visit_name),
        // The encoding of some reads leaves out their only key.
        Change::Command(args)
            if args.len() > 2
                && let Some(spec) = resolve(args).ok().filter(|it| it.has_several_keys()) =>
        {
            spec.key_indices(args, 0).filter_map(|index| args.bytes(index)).for_each(&mut visit_name)
        }
        _ => visit(key),
    }
}
