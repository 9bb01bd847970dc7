//! The other keys of a slot while one change reads and writes them: keys of clients, and pages. Nothing is stored here.

use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    change::{Conditions, Effect, Entry, Unavailable, View},
    limits::{BATCH_BYTES, BATCH_KEYS},
    slot::Slot,
};
use clockwise_wire::error::WireError;
use core::{
    cell::{Cell, RefCell},
    fmt,
};

/// Most bytes that one change may read with [`SlotDraft::peek`]. Searching that much takes some milliseconds.
const PEEKED_BYTES: usize = 24 * 1024 * 1024;

/// Why a whole change ends with nothing applied. A script cannot catch it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The view lacks a value. The proposer discards the result, and runs the change again.
    Unavailable,
    /// The change reads or writes more than a batch may hold.
    TooLarge,
    /// The change names a key of another slot.
    OtherSlot,
    /// A page is missing, or is not the one that its parent names.
    Damaged,
    /// The change needs a batch, and the cluster allows none.
    NoBatches,
}

impl Fault {
    /// The error for the client.
    pub fn text(self) -> &'static str {
        match self {
            Fault::Unavailable => "TRYAGAIN a value is not in memory yet; nothing was applied",
            Fault::TooLarge => {
                "TOOLARGE one atomic change may use at most 1024 keys and pages, and write at most 4 MiB; nothing was applied"
            }
            Fault::OtherSlot => "CROSSSLOT Keys in request don't hash to the same slot",
            Fault::Damaged => {
                "DAMAGED a page of this collection is missing or outdated; DEL removes the collection"
            }
            Fault::NoBatches => {
                "ERR several keys and large collections need the setting rmw = linearizable, and this version on all servers"
            }
        }
    }
}

// The text above contains these numbers.
const _: () = assert!(BATCH_KEYS == 131_072 && BATCH_BYTES == 128 << 20);

/// What a change consists of. If the client's server can divide it, it has lower limits, so that it holds its shard for less time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeScope {
    /// A script, a transaction, or a command with a retry token.
    Indivisible,
    Write,
    /// A piece of a write.
    Piece,
    Read,
}

/// A key that is a part of the batch.
#[derive(Clone, Debug)]
struct Used {
    entry: Option<Entry>,
    is_written: bool,
}

impl Used {
    /// What the key adds to the batch. A string that is only read may be written again, to seal it.
    fn bytes(&self, key: &[u8]) -> usize {
        let counted = self.entry.as_ref().filter(|entry| self.is_written || !entry.typed);
        key.len() + counted.map_or(0, |entry| entry.bytes.len())
    }
}

/// The contents of a [`SlotDraft`], without what it borrows.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedKeys {
    used: BTreeMap<Bytes, Used>,
    used_bytes: usize,
    peeked_bytes: usize,
}

/// What one change has read and written beside the key of its request.
pub struct SlotDraft<'a> {
    view: &'a dyn View,
    /// The key of the request.
    anchor: &'a Bytes,
    conditions: Conditions,
    used: RefCell<BTreeMap<Bytes, Used>>,
    used_bytes: Cell<usize>,
    peeked_bytes: Cell<usize>,
    fault: Cell<Option<Fault>>,
    overwritten: RefCell<Vec<Bytes>>,
    pub(crate) scope: ChangeScope,
}

impl fmt::Debug for SlotDraft<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SlotDraft").field("used", &self.used).field("fault", &self.fault).finish()
    }
}

impl<'a> SlotDraft<'a> {
    /// Begins with the values of `view`. `anchor`: the stored key of the request.
    #[inline]
    pub fn new(anchor: &'a Bytes, view: &'a dyn View, conditions: Conditions) -> SlotDraft<'a> {
        let (used_bytes, peeked_bytes, fault) = Default::default();
        SlotDraft {
            view,
            anchor,
            conditions,
            used: RefCell::default(),
            overwritten: RefCell::default(),
            used_bytes,
            peeked_bytes,
            fault,
            scope: ChangeScope::Indivisible,
        }
    }

    pub(crate) fn slot(&self) -> Slot {
        Slot::of(self.anchor)
    }

    /// Whether a stored key is in the slot.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        Slot::of(key) == self.slot()
    }

    /// The stored key of the request.
    pub(crate) fn anchor(&self) -> &'a Bytes {
        self.anchor
    }

    pub(crate) fn view(&self) -> &'a dyn View {
        self.view
    }

    /// A copy of the contents.
    pub(crate) fn used_keys(&self) -> UsedKeys {
        let (used_bytes, peeked_bytes) = (self.used_bytes.get(), self.peeked_bytes.get());
        UsedKeys { used: self.used.borrow().clone(), used_bytes, peeked_bytes }
    }

    /// Replaces the contents, and returns the old ones.
    pub(crate) fn swap_used_keys(&self, new: UsedKeys) -> UsedKeys {
        UsedKeys {
            used: self.used.replace(new.used),
            used_bytes: self.used_bytes.replace(new.used_bytes),
            peeked_bytes: self.peeked_bytes.replace(new.peeked_bytes),
        }
    }

    /// Asks for stored keys that the change is likely to use, so that the proposer loads them together.
    pub(crate) fn load(&self, keys: &[Bytes]) -> Result<(), WireError> {
        let mut is_complete = true;
        for key in keys.iter().filter(|key| *key != self.anchor).take(BATCH_KEYS) {
            self.check(key)?;
            is_complete &= self.used.borrow().contains_key(key) || self.view.peek(key).is_ok();
        }
        if is_complete { Ok(()) } else { Err(self.fail(Fault::Unavailable)) }
    }

    pub(crate) fn conditions(&self) -> Conditions {
        self.conditions
    }

    /// The first fault of the change.
    #[inline]
    pub fn fault(&self) -> Option<Fault> {
        self.fault.get()
    }

    /// Ends the change. The error only makes the present command return.
    #[cold]
    pub(crate) fn fail(&self, fault: Fault) -> WireError {
        self.fault.set(self.fault().or(Some(fault)));
        WireError::answer(fault.text())
    }

    /// The value of a stored key. The key becomes a part of the batch.
    pub(crate) fn get(&self, key: &Bytes) -> Result<Option<Entry>, WireError> {
        if let Some(used) = self.used.borrow().get(key) {
            return Ok(used.entry.clone());
        }
        self.check(key)?;
        let entry = self.view.get(key).map_err(|Unavailable| self.fail(Fault::Unavailable))?;
        self.insert(key, Used { entry: entry.clone(), is_written: false }).map(|()| entry)
    }

    /// Like [`SlotDraft::get`], but no majority confirms the value: see [`View::peek`].
    pub(crate) fn peek(&self, key: &Bytes) -> Result<Option<Entry>, WireError> {
        let entry = match self.used.borrow().get(key) {
            Some(used) => used.entry.clone(),
            None => {
                self.check(key)?;
                self.view.peek(key).map_err(|Unavailable| self.fail(Fault::Unavailable))?
            }
        };
        self.peeked_bytes.set(self.peeked_bytes.get() + entry.as_ref().map_or(0, |entry| entry.bytes.len()));
        if self.peeked_bytes.get() > PEEKED_BYTES { Err(self.fail(Fault::TooLarge)) } else { Ok(entry) }
    }

    /// Writes a stored key, or with `None` deletes it.
    pub(crate) fn put(&self, key: &Bytes, entry: Option<Entry>) -> Result<(), WireError> {
        self.check(key)?;
        self.insert(key, Used { entry, is_written: true })
    }

    /// Notes a key for [`View::overwrite`], which must not hear of a change that is aborted later.
    pub(crate) fn overwrite(&self, key: &Bytes) {
        self.overwritten.borrow_mut().push(key.clone());
    }

    fn check(&self, key: &[u8]) -> Result<(), WireError> {
        match () {
            () if !self.conditions.allows_batches => Err(self.fail(Fault::NoBatches)),
            () if !self.contains(key) => Err(self.fail(Fault::OtherSlot)),
            () => Ok(()),
        }
    }

    fn insert(&self, key: &Bytes, used: Used) -> Result<(), WireError> {
        let (mut all, added) = (self.used.borrow_mut(), used.bytes(key));
        let removed = all.insert(key.clone(), used).map_or(0, |old| old.bytes(key));
        self.used_bytes.set(self.used_bytes.get() + added - removed);
        // The key of the request is in the batch too.
        let fits = all.len() < BATCH_KEYS && self.used_bytes.get() <= BATCH_BYTES;
        if fits { Ok(()) } else { Err(self.fail(Fault::TooLarge)) }
    }

    /// What the change does to the keys that it has written.
    #[inline]
    pub fn effects(self) -> Vec<(Bytes, Effect)> {
        self.overwritten.into_inner().iter().for_each(|key| self.view.overwrite(key));
        let written = self.used.into_inner().into_iter().filter(|(_, used)| used.is_written);
        written.map(|(key, used)| (key, used.entry.map_or(Effect::Delete, Effect::Set))).collect()
    }
}
