//! Deletes the pages that a large removal has detached from a live tree (rule R93). Only the program knows the form of a tree, so it does each
//! step as a change.

use super::{keys::Keys, pace::takes_short_steps};
use crate::{
    Knob,
    changes::change::{Changed, Effect, Target, Unavailable, View},
    changes::pages::{PageId, RECLAIM, RECLAIM_FEW, generation_of},
    knob,
    local::replica::Context,
    local::replica::proposals::loaded::{NotLoaded, load},
    records::key::StoredKey,
    records::slot::Slot,
    records::version::{Entry, Version},
};
use bytes::Bytes;
use core::cell::RefCell;

/// The sweep goes on to the next generation after this many steps, ...
const STEPS: Knob<u32> = knob!(STEPS, 4_096, 1..=4);
/// ... or after this many in a row without an effect. A step may end before its writes are in the records.
const IDLE_STEPS: u32 = 8;

/// The steps for one generation in one pass of the sweep.
#[derive(Debug, Default)]
pub(crate) struct ReclaimProgress {
    free_list: Option<Entry>,
    steps: u32,
    idle_steps: u32,
}

impl ReclaimProgress {
    /// Whether another step is due, by this server's records.
    pub(crate) fn needs_step(
        &mut self,
        slot: Slot,
        generation: u64,
        cx: &mut Context<'_>,
    ) -> Result<bool, NotLoaded> {
        let record = load(slot, &PageId::free_list(generation).key(slot), cx)?.record;
        let free_list = record.plain(cx.now.wall_ms).and_then(Version::entry);
        self.steps += 1;
        self.idle_steps = if free_list == self.free_list { self.idle_steps + 1 } else { 0 };
        self.free_list = free_list;
        Ok(self.free_list.is_some() && self.steps <= STEPS.get() && self.idle_steps < IDLE_STEPS)
    }
}

/// Runs one step. It adds no data, so the size limit of a namespace does not apply.
pub(crate) fn step(keys: &RefCell<Keys<'_, '_>>, generation: u64) -> Result<(), Unavailable> {
    let (slot, function, conditions) = {
        let source = &keys.borrow().source;
        (source.slot, source.cx.config.apply, source.cx.conditions())
    };
    let header = keys.get(&PageId::header(generation).key(slot))?.map(|header| header.bytes);
    // A root under a temporary key is still being loaded or moved.
    let is_of_client = |key: &Bytes| Slot::of(key) == slot && StoredKey::parse(key) != StoredKey::Internal;
    let Some(key) = header.filter(is_of_client) else { return Ok(()) };
    let root = keys.get(&key)?;
    // A write of the root would replace its siblings.
    let has_siblings = keys.borrow_mut().state(&key)?.record.versions.len() > 1;
    if has_siblings || root.as_ref().and_then(generation_of) != Some(generation) {
        return Ok(());
    }
    let target = Target { key: &key, old: root.as_ref(), others: keys };
    let change = if takes_short_steps(keys.borrow().source.cx) { RECLAIM_FEW } else { RECLAIM };
    let Changed { effect, others, .. } = function(&Bytes::from_static(change), target, conditions);
    let keys = &mut *keys.borrow_mut();
    let is_reorganized = matches!(effect, Effect::Set(_))
        && keys.state(&key).is_ok_and(|it| !it.is_changed || it.is_reorganized);
    let effects = others.into_iter().chain([(key.clone(), effect)]);
    effects.map(|(key, effect)| keys.write(&key, effect)).fold(Ok(()), Result::and)?;
    keys.state(&key).map(|state| state.is_reorganized |= is_reorganized)
}
