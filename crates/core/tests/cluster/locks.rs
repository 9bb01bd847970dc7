//! Changes for tests that lock a key as a transaction across slots does.

use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    changes::change::{Changed, Effect, Entry, Target},
    changes::transaction::{AttemptId, AttemptState, Lock, TransactionRecord},
    records::slot::Slot,
};

/// `lock` locks the key of the request for a longer value, and `commit` or `abort` resolves it. `pending`, `committed` and `aborted`
/// write the record of that attempt, which server 2 coordinates, and `forget` deletes it. `backlog` and a byte write 128 other committed records.
pub fn apply(step: &[u8], target: Target<'_>) -> Changed {
    let attempt = AttemptId { id: 1_000_000 << 64, primary: Slot::of(target.key) };
    let mut changed = Changed::new(Effect::None, Bytes::new());
    let record = |attempt: AttemptId, state| {
        let keys = vec![target.key.clone()];
        let record = TransactionRecord { state, coordinator: MemberNumber(2), patience_ms: 2_500, keys };
        (attempt.record_key(), Effect::Set(record.entry()))
    };
    match (step, target.old.and_then(Lock::of)) {
        (b"lock" | b"lock to delete", None) => {
            let after = (step == b"lock").then(|| Entry::string("new".repeat(1_000).into(), None)).into();
            if let Ok(before) = target.others.before_lock(target.key) {
                changed.effect = Effect::Set(Lock { attempt, before, after, pages: Vec::new() }.entry());
            }
        }
        (b"commit", Some(lock)) => changed.effect = lock.after,
        (b"abort", Some(lock)) => {
            target.others.restore(target.key);
            changed.effect = lock.old_value().into();
        }
        (b"pending", _) => changed.others.push(record(attempt, AttemptState::Pending)),
        (b"committed", _) => changed.others.push(record(attempt, AttemptState::Committed)),
        (b"aborted", _) => changed.others.push(record(attempt, AttemptState::Aborted)),
        ([name @ .., number], _) if name == b"backlog" => {
            let other = |at: u128| AttemptId { id: u128::from(*number) << 32 | at << 16, ..attempt };
            changed.others.extend((0..128).map(|at| record(other(at), AttemptState::Committed)));
        }
        (b"forget", _) => changed.others.push((attempt.record_key(), Effect::Delete)),
        _ => changed.reply = "not done".into(),
    }
    changed
}
