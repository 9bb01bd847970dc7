//! What the proposer of a slot does for a transaction across slots: prepare, validate, end and resolve (rules R123 to R127).

mod prepare;

use crate::{
    WatchedState,
    change::lock_step::{End, LockAnswer, LockStep, UsedKey},
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::change::{Changed, Conditions, Effect, Entry, Target, Unavailable},
    changes::pages::PageId,
    changes::transaction::{AttemptId, AttemptState, Lock, TransactionRecord},
    records::slot::Slot,
};

/// One step of an attempt at the proposer.
struct SlotStep<'a> {
    attempt: AttemptId,
    target: Target<'a>,
    conditions: Conditions,
    writes: Vec<(Bytes, Effect)>,
}

/// `apply_change` applies the change in a prepare.
pub(super) fn apply(
    (attempt, step): (AttemptId, LockStep),
    target: Target<'_>,
    conditions: Conditions,
    apply_change: &dyn Fn(&Bytes, Target<'_>) -> Changed,
) -> Changed {
    let mut slot = SlotStep { attempt, target, conditions, writes: Vec::new() };
    let answer = match step {
        LockStep::Prepare(prepare) => prepare::apply(&mut slot, prepare, apply_change),
        LockStep::Validate(used) => {
            slot.validate(&used).map(|it| it.map_or(LockAnswer::Done, LockAnswer::Blocked))
        }
        LockStep::Renew => {
            let pending =
                target.old.and_then(TransactionRecord::of).filter(|it| it.state == AttemptState::Pending);
            slot.writes.extend(pending.map(|it| (target.key.clone(), Effect::Set(it.entry()))));
            Ok(LockAnswer::Done)
        }
        LockStep::End(end) => slot.end(end),
        LockStep::Resolve(is_committed, keys) => slot.resolve(is_committed, &keys).map(|()| LockAnswer::Done),
    };
    // The proposer discards a run that has lacked a value.
    let Ok(answer) = answer else { return Changed::new(Effect::None, Bytes::new()) };
    let own = slot.writes.iter().position(|(key, _)| key == target.key);
    let effect = own.map_or(Effect::None, |at| slot.writes.swap_remove(at).1);
    Changed { others: slot.writes, ..Changed::new(effect, answer.encode()) }
}

impl SlotStep<'_> {
    /// The value of a key, which may be a lock.
    fn stored(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        if key == self.target.key { Ok(self.target.old.cloned()) } else { self.target.others.get(key) }
    }

    /// The same for several keys, which are loaded at the same time.
    fn all_stored<'k>(
        &self,
        keys: impl Iterator<Item = &'k Bytes>,
    ) -> Result<Vec<Option<Entry>>, Unavailable> {
        Vec::from_iter(keys.map(|key| self.stored(key))).into_iter().collect()
    }

    fn unexpired(&self, value: Option<Entry>) -> Option<Entry> {
        value.filter(|it| it.expires_ms.is_none_or(|at_ms| at_ms > self.conditions.wall_ms))
    }

    /// The first key that is not as its prepare has left it.
    fn validate(&self, used: &[UsedKey]) -> Result<Option<Bytes>, Unavailable> {
        for (used, value) in used.iter().zip(self.all_stored(used.iter().map(|it| &it.key))?) {
            let holds = match value.as_ref().and_then(AttemptId::of_lock) {
                holder if used.is_locked => holder == Some(self.attempt),
                Some(_) => self.conditions.bug.is(Bug::ValidationOverlooksLocks),
                None => {
                    value.as_ref().map(WatchedState::digest_of) == used.state.digest
                        && used.state.is_latest(self.target.others.history(&used.key)?)
                }
            };
            if !holds {
                return Ok(Some(used.key.clone()));
            }
        }
        Ok(None)
    }

    fn end(&mut self, End { commits, used, locked, is_complete }: End) -> Result<LockAnswer, Unavailable> {
        let bug = self.conditions.bug;
        let Some(mut record) = self.target.old.and_then(TransactionRecord::of) else {
            let is_unconditional = commits && bug.is(Bug::CommitUnconditional);
            return Ok(LockAnswer::Ended(is_unconditional.then_some(AttemptState::Committed)));
        };
        if record.state != AttemptState::Pending && !bug.is(Bug::CommitUnconditional) {
            return Ok(LockAnswer::Ended(Some(record.state)));
        }
        let invalid = if bug.is(Bug::PrimaryNotValidated) { None } else { self.validate(&used)? };
        let is_committed = commits && invalid.is_none();
        let keys =
            BTreeSet::from_iter(locked.into_iter().chain(record.keys.into_iter().filter(|_| !is_complete)));
        let (here, elsewhere): (Vec<_>, _) =
            keys.into_iter().partition(|key| Slot::of(key) == self.attempt.primary);
        self.resolve(is_committed, &here)?;
        record.keys = elsewhere;
        record.state = if is_committed { AttemptState::Committed } else { AttemptState::Aborted };
        let is_needed = !record.keys.is_empty();
        self.writes.push((self.target.key.clone(), is_needed.then(|| record.entry()).into()));
        Ok(invalid.map_or(LockAnswer::Ended(Some(record.state)), LockAnswer::Blocked))
    }

    fn resolve(&mut self, is_committed: bool, keys: &[Bytes]) -> Result<(), Unavailable> {
        let is_own =
            |lock: &Lock| lock.attempt == self.attempt || self.conditions.bug.is(Bug::ResolveIgnoresId);
        let values = self.all_stored(keys.iter())?;
        let locks =
            keys.iter().zip(values).filter_map(|(key, value)| Some((key, Lock::of(&value?).filter(is_own)?)));
        for (key, mut lock) in Vec::from_iter(locks) {
            if is_committed && let Some(header) = PageId::parse(Slot::of(key), key) {
                let page_key = |number| PageId { number, ..header }.key(Slot::of(key));
                self.writes.extend(lock.pages.drain(..).map(|(number, effect)| (page_key(number), effect)));
            }
            let after = if is_committed { lock.after.clone() } else { Effect::None };
            let value = after.on(|| {
                self.target.others.restore(key);
                lock.old_value()
            });
            self.writes.push((key.clone(), self.unexpired(value).into()));
        }
        Ok(())
    }
}
