//! The other keys of a slot while one change reads and writes them: keys of clients, and pages. Nothing is stored here.

pub(crate) use crate::fault::Fault;
use crate::{
    fault::Exceeded,
    limits::{ChangeLimits, USED_BYTES},
    listing::Listings,
    read_ahead::ReadAhead,
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Channel, Conditions, Effect, Entry, KeyHistory, Unavailable, View},
    changes::flush::DatabaseSet,
    records::{key, slot::Slot},
};
use clockwise_wire::error::WireError;
use core::{
    any::Any,
    cell::{Cell, RefCell, RefMut},
    fmt,
};

/// What a change consists of. A read that the client's server can answer in another way has lower limits, so that it holds its shard for less time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ChangeScope {
    /// A script, a transaction, or a command with a retry token.
    Indivisible,
    Write,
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

/// The decoded trees of a collection. Their type is in `collection`, which builds on this module.
pub(crate) trait DecodedTree: Any + Send + fmt::Debug {
    fn boxed_clone(&self) -> Box<dyn DecodedTree>;
}

impl Clone for Box<dyn DecodedTree> {
    fn clone(&self) -> Self {
        (**self).boxed_clone()
    }
}

/// The collections in pages that stay decoded from one command of a change to the next, by generation.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptTrees {
    pub(crate) decoded: BTreeMap<u64, Box<dyn DecodedTree>>,
    /// The keys of the changed ones. Until the pages are written, such a key holds only the head of its root.
    pub(crate) unwritten: BTreeMap<u64, Bytes>,
    /// By how many bytes their items have grown.
    pub(crate) growth: isize,
    /// The [work](ChangeLimits::work) on pages.
    work: usize,
}

/// The contents of a [`SlotDraft`], without what it borrows.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedKeys {
    used: BTreeMap<Bytes, Used>,
    used_bytes: usize,
    peeked_bytes: usize,
    /// The values that [`SlotDraft::get`] has read, ...
    read_bytes: usize,
    /// ... and the most that one [`SlotDraft::load`] has. These are usually the same values.
    loaded_bytes: usize,
    overwritten: Vec<(Bytes, Option<Entry>)>,
    trees: KeptTrees,
    /// The change has found a header for each generation from its time up to this one.
    next_generation: u64,
    exceeded: Option<Exceeded>,
    listings: Option<Arc<Listings>>,
    /// For a script with listings: the keys that the earlier commands of its transaction have written, and whether each exists.
    written_before: BTreeMap<Bytes, bool>,
    /// The databases that the change has flushed. Their keys in `used` are from after the flush.
    flushed: DatabaseSet,
    /// For a script: those that the earlier commands of its transaction have flushed.
    flushed_before: DatabaseSet,
    ahead: ReadAhead,
    /// For a script: the keys of which it has read one sibling.
    partly_read: BTreeSet<Bytes>,
}

impl UsedKeys {
    pub(crate) fn count(&self) -> usize {
        self.used.len()
    }
}

/// What one change has read and written beside the key of its request.
pub struct SlotDraft<'a> {
    view: &'a dyn View,
    /// The key of the request.
    anchor: &'a Bytes,
    conditions: Conditions,
    /// `None` until it is needed: most changes use only the key of their request.
    contents: RefCell<Option<Box<UsedKeys>>>,
    fault: Cell<Option<Fault>>,
    pub(crate) scope: ChangeScope,
    /// The change has several commands, and ends with [`Draft::write_trees`](crate::Draft::write_trees).
    pub(crate) keeps_trees: Cell<bool>,
    /// These commands only happen to share the change, and can be sent apart.
    pub(crate) is_round: Cell<bool>,
}

impl fmt::Debug for SlotDraft<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SlotDraft").field("contents", &self.contents).field("fault", &self.fault).finish()
    }
}

/// The keys as the earlier commands of a transaction have left them. The draft notes why a key is unavailable.
impl View for SlotDraft<'_> {
    fn subscribers(&self, channel: &Channel) -> Result<u32, Unavailable> {
        self.view.subscribers(channel)
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.view.begin_long_run()
    }

    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        SlotDraft::get(self, key).map_err(|_| Unavailable)
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.known(key).map_or_else(|| self.view.peek(key), Ok)
    }

    fn exists(&self, key: &Bytes) -> Result<bool, Unavailable> {
        self.known(key).map_or_else(|| self.view.exists(key), |entry| Ok(entry.is_some()))
    }

    fn preload(&self, keys: &[&Bytes]) -> Result<(), Unavailable> {
        self.view.preload(keys)
    }
}

impl<'a> SlotDraft<'a> {
    /// Begins with the values of `view`. `anchor`: the stored key of the request.
    #[inline]
    pub fn new(anchor: &'a Bytes, view: &'a dyn View, conditions: Conditions) -> SlotDraft<'a> {
        let (contents, fault, keeps_trees, is_round) = Default::default();
        SlotDraft {
            view,
            anchor,
            conditions,
            contents,
            fault,
            scope: ChangeScope::Indivisible,
            keeps_trees,
            is_round,
        }
    }

    fn contents(&self) -> RefMut<'_, UsedKeys> {
        RefMut::map(self.contents.borrow_mut(), |contents| &mut **contents.get_or_insert_default())
    }

    /// The value of a key that is a part of the batch.
    fn known(&self, key: &Bytes) -> Option<Option<Entry>> {
        let contents = self.contents.borrow();
        let all = contents.as_ref()?;
        match all.used.get(key) {
            Some(used) => Some(used.entry.clone()),
            None if all.flushed.has_key(key) => Some(None),
            None => None,
        }
    }

    pub(crate) fn limits(&self) -> &'static ChangeLimits {
        ChangeLimits::get()
    }

    pub(crate) fn trees(&self) -> RefMut<'_, KeptTrees> {
        RefMut::map(self.contents(), |contents| &mut contents.trees)
    }

    pub(crate) fn partly_read(&self) -> RefMut<'_, BTreeSet<Bytes>> {
        RefMut::map(self.contents(), |contents| &mut contents.partly_read)
    }

    /// Where the search for a free generation goes on.
    pub(crate) fn next_generation(&self) -> RefMut<'_, u64> {
        RefMut::map(self.contents(), |contents| &mut contents.next_generation)
    }

    fn has_keys(&self) -> bool {
        self.contents.borrow().as_ref().is_some_and(|all| !all.used.is_empty() || !all.overwritten.is_empty())
    }

    /// Whether the change has used nothing but the key of its request.
    #[inline]
    pub(crate) fn is_unused(&self) -> bool {
        self.contents.borrow().is_none()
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

    /// What a script reads. Its own writes are kept apart until [`SlotDraft::merge`], because they may have to be dropped.
    pub(crate) fn view(&self) -> &dyn View {
        if self.has_keys() { self } else { self.view }
    }

    /// The contents with which a script begins.
    pub(crate) fn branch(&self) -> Option<Box<UsedKeys>> {
        let next_generation = self.contents.borrow().as_ref()?.next_generation;
        let listings = self.listings().clone();
        let written_before = if listings.is_some() { self.written() } else { BTreeMap::new() };
        let flushed_before = self.flushed();
        Some(Box::new(UsedKeys {
            next_generation,
            listings,
            written_before,
            flushed_before,
            ..UsedKeys::default()
        }))
    }

    /// The listings that the change carries.
    pub(crate) fn listings(&self) -> RefMut<'_, Option<Arc<Listings>>> {
        RefMut::map(self.contents(), |contents| &mut contents.listings)
    }

    /// The stored keys that the change has written or found absent so far, and whether each exists.
    pub(crate) fn written(&self) -> BTreeMap<Bytes, bool> {
        let all = self.contents();
        let own = all.used.iter().filter(|(_, used)| used.is_written || used.entry.is_none());
        let mut written = all.written_before.clone();
        written.extend(own.map(|(key, used)| (key.clone(), used.entry.is_some())));
        written
    }

    /// Whether [`SlotDraft::written`] has a key as absent.
    pub(crate) fn is_deleted(&self, key: &Bytes) -> bool {
        let all = self.contents();
        all.used
            .get(key)
            .map_or_else(|| all.written_before.get(key) == Some(&false), |used| used.entry.is_none())
    }

    /// The databases in which only the keys exist that the change has written.
    pub(crate) fn flushed(&self) -> DatabaseSet {
        let all = self.contents();
        all.flushed.union(all.flushed_before)
    }

    /// Deletes all keys of some databases of a namespace, except the key of the request (rule R88).
    pub(crate) fn flush(&self, databases: DatabaseSet) -> Result<(), WireError> {
        let mut all = self.contents();
        let UsedKeys { used, used_bytes, flushed, written_before, trees, .. } = &mut *all;
        for (key, used) in used.iter_mut().filter(|(key, _)| databases.has_key(key)) {
            *used_bytes -= used.bytes(key) - key.len();
            used.entry = None;
        }
        written_before.retain(|key, _| !databases.has_key(key));
        *flushed = flushed.union(databases);
        trees.work += used.len() + written_before.len();
        let request = flushed.to_request();
        drop(all);
        self.charge(0).and_then(|()| self.put(&key::flush_marker(self.slot().number()), Some(request)))
    }

    /// Says which keys [`SlotDraft::exists`] is likely to get next.
    pub(crate) fn expect(&self, keys: Vec<Bytes>) {
        self.contents().ahead = ReadAhead::new(keys);
    }

    /// Like [`SlotDraft::get`] for a key of a namespace, whose value then counts against no limit (rule R89).
    pub(crate) fn exists(&self, key: &Bytes) -> Result<bool, WireError> {
        if let Some(entry) = self.known(key) {
            return Ok(entry.is_some());
        }
        self.check(key)?;
        let keys = self.contents().used.len();
        self.limit_keys(keys + 1)?;
        let exists = self.contents().ahead.exists(key, self.view);
        match exists {
            Ok(true) => Ok(true),
            Ok(false) => self.insert(key, Used { entry: None, is_written: false }).map(|()| false),
            Err(Unavailable) => Err(self.fail(Fault::Unavailable)),
        }
    }

    /// Takes over what a script has done. This draft must keep no trees.
    pub(crate) fn merge(&self, script: Option<Box<UsedKeys>>) -> Result<(), WireError> {
        match script {
            Some(script) if self.has_keys() => {
                let work = self.trees().work;
                *self.trees() = KeptTrees { work, ..script.trees };
                *self.next_generation() = script.next_generation;
                if !script.flushed.is_empty() {
                    self.flush(script.flushed)?;
                }
                let mut written = script
                    .used
                    .into_iter()
                    .filter(|(key, used)| used.is_written && !key::is_flush_marker(key));
                return written.try_for_each(|(key, used)| self.insert(&key, used));
            }
            Some(_) => _ = self.swap_used_keys(script),
            None => {}
        }
        Ok(())
    }

    /// Replaces the contents, and returns the old ones.
    pub(crate) fn swap_used_keys(&self, new: Option<Box<UsedKeys>>) -> Option<Box<UsedKeys>> {
        self.contents.replace(new)
    }

    /// The change has [so many commands](crate::limits::LONG_RUN_COMMANDS) that it needs the time of a large change.
    #[cold]
    pub(crate) fn ask_for_time(&self) -> Result<(), Fault> {
        self.view.begin_long_run().or(Err(Fault::Unavailable))
    }

    /// Asks for stored keys that the change is likely to use, so that the proposer loads them together.
    pub(crate) fn load(&self, keys: &[Bytes]) -> Result<(), WireError> {
        let (mut is_complete, mut bytes) = (true, 0);
        self.view.prefetch(keys);
        let mut distinct: Vec<&Bytes> = keys.iter().filter(|key| *key != self.anchor).collect();
        distinct.sort_unstable();
        distinct.dedup();
        distinct.truncate(self.limits().batch_keys);
        if key::is_namespaced(self.anchor) && !distinct.is_empty() {
            distinct.iter().try_for_each(|key| self.check(key))?;
            return self.view.preload(&distinct).map_err(|Unavailable| self.fail(Fault::Unavailable));
        }
        for key in distinct {
            self.check(key)?;
            match View::peek(self, key) {
                Ok(None) => {}
                Ok(Some(entry)) => {
                    bytes += entry.bytes.len();
                    self.count_read(|all| all.loaded_bytes = all.loaded_bytes.max(bytes))?;
                }
                Err(Unavailable) => is_complete = false,
            }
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

    /// Ends the change with [`Fault::TooLarge`] if `count` is above `most`.
    pub(crate) fn limit(
        &self,
        count: usize,
        most: usize,
        of: fn(usize) -> Exceeded,
    ) -> Result<(), WireError> {
        if count <= most { Ok(()) } else { Err(self.exceed(of(most))) }
    }

    #[cold]
    pub(crate) fn exceed(&self, limit: Exceeded) -> WireError {
        if self.fault().is_none() {
            self.contents().exceeded = Some(limit);
        }
        self.fail(Fault::TooLarge)
    }

    /// The limit behind [`Fault::TooLarge`].
    pub(crate) fn exceeded(&self) -> Option<Exceeded> {
        self.contents.borrow().as_ref()?.exceeded
    }

    /// Counts [work](ChangeLimits::work) on pages, which may be decoded already.
    pub(crate) fn charge(&self, work: usize) -> Result<(), WireError> {
        let total = self.trees().work + work;
        self.trees().work = total;
        self.limit(total, self.limits().work, Exceeded::Work)
    }

    /// The value of a stored key. The key becomes a part of the batch.
    pub(crate) fn get(&self, key: &Bytes) -> Result<Option<Entry>, WireError> {
        if let Some(entry) = self.known(key) {
            return Ok(entry);
        }
        self.check(key)?;
        // The view must not hear of a key too many: the proposer would refuse the batch, and the change could not be divided.
        let keys = self.contents().used.len();
        self.limit_keys(keys + 1)?;
        let entry = self.view.get(key).map_err(|Unavailable| self.fail(Fault::Unavailable))?;
        self.count_read(|all| all.read_bytes += entry.as_ref().map_or(0, |entry| entry.bytes.len()))?;
        self.insert(key, Used { entry: entry.clone(), is_written: false }).map(|()| entry)
    }

    /// Like [`SlotDraft::get`], but no majority confirms the value: see [`View::peek`].
    pub(crate) fn peek(&self, key: &Bytes) -> Result<Option<Entry>, WireError> {
        self.check(key)?;
        let entry = View::peek(self, key).map_err(|Unavailable| self.fail(Fault::Unavailable))?;
        self.count_read(|all| all.peeked_bytes += entry.as_ref().map_or(0, |entry| entry.bytes.len()))?;
        Ok(entry)
    }

    /// See [`View::history`].
    pub(crate) fn history(&self, key: &Bytes) -> Result<KeyHistory, Fault> {
        self.view.history(key).or(Err(Fault::Unavailable))
    }

    fn count_read(&self, count: impl FnOnce(&mut UsedKeys)) -> Result<(), WireError> {
        let (pages, values) = {
            let mut all = self.contents();
            count(&mut all);
            (all.peeked_bytes, all.read_bytes.max(all.loaded_bytes))
        };
        self.limit(pages, self.limits().read_bytes, Exceeded::ReadBytes)?;
        self.limit(pages + values, USED_BYTES, Exceeded::ReadBytes)
    }

    /// Writes a stored key, or with `None` deletes it.
    pub(crate) fn put(&self, key: &Bytes, entry: Option<Entry>) -> Result<(), WireError> {
        self.check(key)?;
        self.insert(key, Used { entry, is_written: true })
    }

    /// Notes a key for [`View::overwrite`], which must not hear of a change that is aborted later.
    pub(crate) fn overwrite(&self, key: &Bytes, value: Option<Entry>) {
        self.contents().overwritten.push((key.clone(), value));
    }

    fn check(&self, key: &[u8]) -> Result<(), WireError> {
        if self.contains(key) { Ok(()) } else { Err(self.fail(Fault::OtherSlot)) }
    }

    /// Checks the number of keys beside that of the request.
    pub(crate) fn limit_keys(&self, others: usize) -> Result<(), WireError> {
        self.limit(others + 1, self.limits().batch_keys, Exceeded::Keys)
    }

    pub(crate) fn limit_written(&self, bytes: usize) -> Result<(), WireError> {
        self.limit(bytes, self.limits().written_bytes, Exceeded::WrittenBytes)
    }

    fn insert(&self, key: &Bytes, used: Used) -> Result<(), WireError> {
        let (keys, bytes) = {
            let (mut all, added) = (self.contents(), used.bytes(key));
            let removed = all.used.insert(key.clone(), used).map_or(0, |old| old.bytes(key));
            all.used_bytes = all.used_bytes + added - removed;
            (all.used.len(), all.used_bytes)
        };
        self.limit_keys(keys).and_then(|()| self.limit_written(bytes))
    }

    /// What the change does to the keys that it has written.
    #[inline]
    pub fn effects(self) -> Vec<(Bytes, Effect)> {
        let Some(contents) = self.contents.into_inner() else { return Vec::new() };
        assert!(contents.trees.unwritten.is_empty(), "a root is never stored without its pages");
        contents.overwritten.into_iter().for_each(|(key, value)| self.view.overwrite(&key, value));
        let written = contents.used.into_iter().filter(|(_, used)| used.is_written);
        written.map(|(key, used)| (key, used.entry.map_or(Effect::Delete, Effect::Set))).collect()
    }
}
