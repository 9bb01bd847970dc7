//! Which keys a change names, and what it does with them, without running it.

use crate::{Change, Flag, KeyFlag, PagedChange, SetReply, change::KeyUse, table::resolve};
use bytes::Bytes;
use clockwise_core::records::key::{self, Database, StoredKey};

/// The commands that can use keys of another database, or keys that a pattern names.
const WITH_UNNAMED_KEYS: [&str; 4] = ["copy", "move", "sort", "sort_ro"];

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
pub(crate) fn named_keys(key: &Bytes, change: &Change, visit: &mut dyn FnMut(&Bytes, KeyUse)) {
    let plain = |reads, writes| KeyUse { reads, writes, has_unnamed_keys: false, is_script: false };
    match change {
        Change::Transaction(changes) => changes.iter().for_each(|change| named_keys(key, change, visit)),
        Change::On { key, change } => named_keys(key, change, visit),
        Change::Once { change, .. } | Change::Listed { change, .. } => named_keys(key, change, visit),
        Change::Error { .. } | Change::IfResultsFit { .. } => {}
        Change::IfUnchanged { .. } | Change::IfUnwritten(_) => visit(key, plain(false, false)),
        Change::Eval(script) => {
            let uses =
                KeyUse { reads: true, writes: !script.reads_only, has_unnamed_keys: true, is_script: true };
            visit(key, uses);
            script.names().iter().for_each(|name| visit(&key::stored(database_of(key), name.clone()), uses));
        }
        Change::Command(args) => {
            let Ok(spec) = resolve(args) else { return };
            let (writes, has_unnamed_keys) =
                (!spec.has_flag(Flag::ReadOnly), WITH_UNNAMED_KEYS.contains(&spec.name));
            for index in spec.key_indices(args, 0) {
                let reads = !writes || spec.flags_of_key(args, index).contains(&KeyFlag::Access);
                let uses = KeyUse { has_unnamed_keys, ..plain(reads, writes) };
                // The encoding of some reads leaves out their only key.
                match args.bytes(index) {
                    Some(name) if spec.has_several_keys() && args.len() > 2 => {
                        visit(&key::stored(database_of(key), name), uses)
                    }
                    _ => visit(key, uses),
                }
            }
        }
        Change::Set { reply, only_if, .. } | Change::Put { reply, only_if, .. } => {
            visit(key, plain(*reply == SetReply::Old || only_if.is_some(), true))
        }
        Change::Append { .. }
        | Change::SetRange { .. }
        | Change::Expire { .. }
        | Change::Persist
        | Change::Delete
        | Change::Overwrite { .. }
        | Change::Paged(_) => visit(key, plain(false, true)),
        _ => visit(key, plain(true, true)),
    }
}
