//! A prepare: runs a change on the keys as its attempt has left them, and stores each write as a lock.
//!
//! The writes of pages wait in the lock of their header. So the old pages stay readable, and the sweep waits at the header.

use super::SlotStep;
use crate::{
    ChangeResult, Exceeded, Watch, WatchedState,
    change::lock_step::{LockAnswer, Locking, Prepare, SlotLoad, UsedKey},
    limits::{ChangeLimits, LOCKED_BYTES},
    reply::HAS_SIBLINGS,
};
use alloc::{collections::BTreeMap, rc::Rc, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::change::{Changed, Channel, Effect, Entry, KeyHistory, Target, Unavailable, View},
    changes::pages::PageId,
    changes::transaction::{AttemptId, Lock},
    limits::LOCK_BYTES,
    records::slot::Slot,
    records::version::Revision,
};
use core::cell::RefCell;

/// A key that is no page, as the change has found it.
#[derive(Clone)]
struct OpenKey {
    value: Option<Entry>,
    /// That of an earlier prepare of this attempt, with its length.
    lock: Option<Rc<(Lock, usize)>>,
}

/// What a change does to such a key, and to its pages if it is a header.
#[derive(Default)]
struct KeyWrites {
    own: Option<Effect>,
    pages: Vec<(u64, Effect)>,
}

/// The keys of the slot with the writes of the attempt's earlier prepares.
struct AttemptView<'a, 'b> {
    step: &'a SlotStep<'b>,
    /// The attempt has no lock anywhere, so no transaction waits for it.
    may_always_wait: bool,
    open: RefCell<BTreeMap<Bytes, OpenKey>>,
    /// A key that an older transaction has locked.
    blocked: RefCell<Option<Bytes>>,
}

fn page_of(key: &Bytes) -> Option<PageId> {
    clockwise_core::records::key::is_hidden(key).then(|| PageId::parse(Slot::of(key), key))?
}

/// The key of the header and the number, for a page that is no header.
fn place_of(key: &Bytes) -> Option<(Bytes, u64)> {
    let page = page_of(key).filter(|page| page.number != 0)?;
    Some((PageId::header(page.generation).key(Slot::of(key)), page.number))
}

impl AttemptView<'_, '_> {
    fn open(&self, key: &Bytes) -> Result<OpenKey, Unavailable> {
        if let Some(known) = BTreeMap::get(&self.open.borrow(), key) {
            return Ok(known.clone());
        }
        let (SlotStep { attempt, target, conditions, .. }, value) = (self.step, self.step.stored(key)?);
        let open = match value.as_ref().and_then(|value| Some((AttemptId::of_lock(value)?, value))) {
            None => OpenKey { value, lock: None },
            Some((holder, value)) if holder == *attempt => {
                let lock = Lock::of(value).ok_or(Unavailable)?;
                let after =
                    if conditions.bug.is(Bug::StepReadsOldValue) { Effect::None } else { lock.after.clone() };
                let current = self.step.unexpired(after.on(|| lock.old_record().value(conditions.wall_ms)));
                OpenKey { value: current, lock: Some(Rc::new((lock, value.bytes.len()))) }
            }
            Some((holder, _)) => {
                match self.may_always_wait
                    || attempt.may_wait_for(holder)
                    || conditions.bug.is(Bug::EveryoneWaits)
                {
                    true => target.others.wait_at_lock(key),
                    false => *self.blocked.borrow_mut() = Some(key.clone()),
                }
                return Err(Unavailable);
            }
        };
        self.open.borrow_mut().insert(key.clone(), open.clone());
        Ok(open)
    }

    fn read(
        &self,
        key: &Bytes,
        stored_page: impl FnOnce() -> Result<Option<Entry>, Unavailable>,
    ) -> Result<Option<Entry>, Unavailable> {
        let Some((header, number)) = place_of(key) else { return self.open(key).map(|it| it.value) };
        let lock = self.open(&header)?.lock;
        let pages = lock.as_ref().map_or(&[][..], |it| &it.0.pages);
        match pages.binary_search_by_key(&number, |page| page.0) {
            Ok(at) => Ok(pages[at].1.clone().on(|| None)),
            Err(_) => stored_page(),
        }
    }

    /// Sorts the effects of a change by the keys that get a lock. The resolve loads the pages that it writes, so they count now.
    fn sort(
        &self,
        effects: impl Iterator<Item = (Bytes, Effect)>,
        load: &mut SlotLoad,
    ) -> Result<BTreeMap<Bytes, KeyWrites>, Unavailable> {
        let (mut writes, mut loaded) = (BTreeMap::<_, KeyWrites>::new(), Ok(()));
        for (key, effect) in effects.filter(|(_, effect)| *effect != Effect::None) {
            let Some((header, number)) = place_of(&key) else {
                writes.entry(key).or_default().own = Some(effect);
                continue;
            };
            let old = self.step.target.others.peek(&key);
            loaded = loaded.and(old.map(|page| load.bytes += page.map_or(0, |it| it.bytes.len())));
            writes.entry(header).or_default().pages.push((number, effect));
        }
        writes.keys().map(|key| self.open(key).map(drop)).fold(loaded, Result::and).map(|()| writes)
    }
}

impl View for AttemptView<'_, '_> {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.read(key, || self.step.target.others.get(key))
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.read(key, || self.step.target.others.peek(key))
    }

    /// The guards of `WATCH` are in the first prepare of their slot, so the key has no lock of the attempt.
    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        self.open(key)?;
        match self.step.target.others.history(key)? {
            // The write may only end a lock, so the change waits for its revision.
            KeyHistory::JustWritten => {
                self.step.target.others.before_lock(key).map(|_| KeyHistory::JustWritten)
            }
            history => Ok(history),
        }
    }

    fn prefetch(&self, keys: &[Bytes]) {
        self.step.target.others.prefetch(keys);
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.step.target.others.begin_long_run()
    }

    fn subscribers(&self, channel: &Channel) -> Result<u32, Unavailable> {
        self.step.target.others.subscribers(channel)
    }

    fn note_time(&self, us: u64) {
        self.step.target.others.note_time(us);
    }
}

pub(super) fn apply(
    step: &mut SlotStep<'_>,
    prepare: Prepare,
    apply_change: &dyn Fn(&Bytes, Target<'_>) -> Changed,
) -> Result<LockAnswer, Unavailable> {
    let may_always_wait = !prepare.record.is_empty() || prepare.locking == Locking::Nothing;
    let view = AttemptView { step, may_always_wait, open: RefCell::default(), blocked: RefCell::default() };
    let mut locks = Vec::new();
    let answer = run(&view, &prepare, apply_change, &mut locks);
    if let Some(key) = view.blocked.take() {
        return Ok(LockAnswer::Blocked(key));
    }
    if let Ok(LockAnswer::Prepared { reply, .. }) = &answer
        && *reply != ChangeResult::Conflict.encode()
    {
        step.writes = locks;
        if !prepare.record.is_empty() {
            step.writes.push((step.attempt.record_key(), Effect::Set(Entry::string(prepare.record, None))));
        }
    }
    answer
}

fn run(
    view: &AttemptView<'_, '_>,
    Prepare { locking, load, change, .. }: &Prepare,
    apply_change: &dyn Fn(&Bytes, Target<'_>) -> Changed,
    locks: &mut Vec<(Bytes, Effect)>,
) -> Result<LockAnswer, Unavailable> {
    let SlotStep { attempt, target, conditions, .. } = view.step;
    let (old, mut load, mut used) = (view.get(target.key)?, *load, Vec::new());
    let Changed { effect, others, reply, .. } = if change.is_empty() {
        let mut value = Vec::new();
        Effect::from(old).encode(&mut value);
        Changed::new(Effect::None, value.into())
    } else {
        apply_change(change, Target { key: target.key, old: old.as_ref(), others: view })
    };
    let mut writes = view.sort(others.into_iter().chain([(target.key.clone(), effect)]), &mut load)?;
    let has_writes = !writes.is_empty();
    if has_writes && *locking == Locking::Nothing {
        return Ok(LockAnswer::Blocked(target.key.clone()));
    }
    for (key, OpenKey { value, lock: earlier }) in view.open.clone().into_inner() {
        let (is_header, was_locked) = (page_of(&key).is_some(), earlier.is_some());
        let written = writes
            .remove(&key)
            .or_else(|| (*locking == Locking::All && !is_header && !was_locked).then(KeyWrites::default));
        let is_locked = was_locked || written.is_some();
        // Each write of a page changes its root, which is validated.
        if is_header && !is_locked {
            continue;
        }
        let revision = if !was_locked && let KeyHistory::At(it) = view.history(&key)? {
            it
        } else {
            Revision::default()
        };
        if let Some(KeyWrites { own, pages }) = written {
            let mut lock = match earlier.as_deref() {
                Some((lock, bytes)) => {
                    (load.keys, load.bytes) =
                        (load.keys.saturating_sub(1 + lock.pages.len()), load.bytes.saturating_sub(*bytes));
                    lock.clone()
                }
                None => Lock {
                    attempt: *attempt,
                    before: target.others.before_lock(&key)?,
                    after: Effect::None,
                    pages: Vec::new(),
                },
            };
            lock.after = own.unwrap_or(lock.after);
            lock.pages = BTreeMap::from_iter(lock.pages.into_iter().chain(pages)).into_iter().collect();
            let entry = lock.entry();
            (load.keys, load.bytes) = (load.keys + 1 + lock.pages.len(), load.bytes + entry.bytes.len());
            if let Some(error) = refusal(&lock, &entry, load) {
                return Ok(LockAnswer::Refused(error));
            }
            locks.push((key.clone(), Effect::Set(entry)));
        }
        let digest = value.as_ref().filter(|_| !is_locked).map(WatchedState::digest_of);
        let state =
            WatchedState { digest, revision, traced_until_ms: Watch::traced_until_ms(conditions.wall_ms) };
        used.push(UsedKey { key, state, was_locked, is_locked });
    }
    Ok(LockAnswer::Prepared { used, load, writes: has_writes, reply })
}

/// The error for a lock that could not be stored or resolved.
fn refusal(lock: &Lock, entry: &Entry, load: SlotLoad) -> Option<Bytes> {
    // The batch that ends an attempt has its record too.
    let most_keys = ChangeLimits::get().batch_keys - 1;
    let exceeded = match &lock.after {
        // A new expiry for all siblings needs those that the key has at the resolve.
        Effect::Set(new) if new.has_siblings => return Some(HAS_SIBLINGS.into()),
        _ if entry.bytes.len() > LOCK_BYTES => Exceeded::LockBytes(LOCK_BYTES),
        _ if load.keys > most_keys => Exceeded::Keys(most_keys),
        _ if load.bytes > LOCKED_BYTES => Exceeded::LockedBytes(LOCKED_BYTES),
        _ => return None,
    };
    Some(exceeded.text().into())
}
