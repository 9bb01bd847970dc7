//! Tests of collections in pages, through the commands. This file has a slot in memory, and the checks of its pages.

mod costs;
mod forms;
mod model;
mod removals;
mod streams;
mod transfer;

use crate::{
    Draft, Fault, SlotDraft,
    collection::{Collection, Root, Snapshot, build, page_entry, page_version},
    command::Handler,
    sorted_sets::tests::args,
    table::resolve,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Conditions, Effect, Entry, Target, Unavailable, View},
    changes::pages::{PageId, RECLAIM, RECLAIM_FEW},
    records::slot::Slot,
};
use clockwise_wire::resp::{Args, Reply};
use core::cell::{Cell, RefCell};

static KEY: Bytes = Bytes::from_static(b"k");

fn page_key(generation: u64, number: u64) -> Bytes {
    PageId { generation, number }.key(Slot::of(&KEY))
}

fn execute(args: &Args, draft: &mut Draft) -> Reply {
    let reply = match resolve(args).unwrap().handler {
        Handler::Read(function) => function(args, draft),
        Handler::Write(function) => function(args, draft),
        Handler::Parse(_) => panic!("no command on one key"),
    };
    reply.unwrap_or_else(|error| Reply::from(&error))
}

/// The keys of one slot at a proposer.
#[derive(Default)]
struct Shelf {
    keys: BTreeMap<Bytes, Entry>,
    /// Keys that are unavailable until a run has asked for them.
    cold: BTreeSet<Bytes>,
    asked: RefCell<Vec<Bytes>>,
    /// What `peek` finds in place of the agreed values.
    stale: BTreeMap<Bytes, Entry>,
    reads: Cell<usize>,
    /// Of the last command.
    runs: usize,
    writes: usize,
    wall_ms: u64,
}

impl View for Shelf {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.reads.set(self.reads.get() + 1);
        if self.cold.contains(key) {
            self.asked.borrow_mut().push(key.clone());
            return Err(Unavailable);
        }
        Ok(BTreeMap::get(&self.keys, key).cloned())
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        BTreeMap::get(&self.stale, key).map_or_else(|| self.get(key), |stale| Ok(Some(stale.clone())))
    }
}

impl Shelf {
    /// A slot whose key holds this collection in pages.
    fn with(collection: &Collection) -> Shelf {
        let (root, pages) = build(collection, 7);
        let pages = pages.into_iter().map(|(number, page)| (page_key(7, number), page_entry(page)));
        let header = (page_key(7, 0), Entry::string(KEY.clone(), None));
        Shelf { keys: pages.chain([header, (KEY.clone(), root)]).collect(), ..Shelf::default() }
    }

    fn entry(&self, key: &Bytes) -> Option<Entry> {
        BTreeMap::get(&self.keys, key).cloned()
    }

    fn root(&self) -> Option<Root> {
        Root::of(&self.entry(&KEY)?)
    }

    fn cool(&mut self) {
        self.cold = self.keys.keys().cloned().collect();
    }

    /// Runs a change as a proposer does: again and again, until it has all values.
    fn change<T>(&mut self, change: impl Fn(&mut Draft) -> T) -> Result<T, Fault> {
        self.wall_ms += 1;
        self.runs = 0;
        loop {
            self.runs += 1;
            self.reads.set(0);
            let slot = SlotDraft::new(&KEY, self, Conditions::at(self.wall_ms));
            let mut draft = Draft::new(self.entry(&KEY), self.wall_ms).in_slot(&slot, &KEY);
            let result = change(&mut draft);
            let (own, fault) = ((KEY.clone(), draft.effect()), slot.fault());
            let effects = slot.effects();
            match fault {
                Some(Fault::Unavailable) => {
                    assert!(!self.asked.borrow().is_empty());
                    self.asked.take().iter().for_each(|key| _ = self.cold.remove(key));
                }
                Some(fault) => return Err(fault),
                None => {
                    self.writes = effects.len();
                    self.store(effects.into_iter().chain([own]));
                    return Ok(result);
                }
            }
        }
    }

    fn try_run(&mut self, line: &str) -> Result<Reply, Fault> {
        let args = args(line);
        self.change(|draft| execute(&args, draft))
    }

    fn run(&mut self, line: &str) -> Reply {
        self.try_run(line).unwrap_or_else(|fault| panic!("{fault:?} from {line:.100}"))
    }

    /// Gives a snapshot up to `most` of the pages that it lacks. Returns whether it lacked any.
    fn feed(&self, snapshot: &mut Snapshot, most: usize) -> bool {
        let missing = snapshot.missing(most);
        for (number, version) in &missing {
            let page = self.entry(&page_key(snapshot.root().generation(), *number)).unwrap().bytes;
            assert_eq!(page_version(&page), Some(*version));
            snapshot.add(*number, page);
        }
        !missing.is_empty()
    }

    /// One step of the sweep on the detached pages. False if there are none.
    fn reclaim(&mut self) -> bool {
        let free_list = self.root().map(|root| PageId::free_list(root.generation()).key(Slot::of(&KEY)));
        if !free_list.is_some_and(|key| self.keys.contains_key(&key)) {
            return false;
        }
        let target = Target { key: &KEY, old: BTreeMap::get(&self.keys, &KEY), others: &self.keys };
        let change = if self.writes.is_multiple_of(3) { RECLAIM_FEW } else { RECLAIM };
        let changed = crate::apply(&change.into(), target, Conditions::at(self.wall_ms), crate::no_scripts);
        assert!((1..1_024).contains(&changed.others.len()), "a step is a small batch");
        self.store(changed.others.into_iter().chain([(KEY.clone(), changed.effect)]));
        true
    }

    fn store(&mut self, effects: impl Iterator<Item = (Bytes, Effect)>) {
        for (key, effect) in effects {
            match effect {
                Effect::Set(entry) => drop(self.keys.insert(key, entry)),
                Effect::Delete => drop(self.keys.remove(&key)),
                Effect::None => {}
            }
        }
    }

    /// All items. Checks the root's numbers against the pages, and deletes the pages of other generations as the sweep does.
    fn items(&mut self) -> Option<Collection> {
        while self.reclaim() {}
        let generation = self.root().map(|root| root.generation());
        let page = |key: &Bytes| PageId::parse(Slot::of(&KEY), key);
        self.keys.retain(|key, _| page(key).is_none_or(|page| Some(page.generation) == generation));
        let Some(root) = self.root() else { return Collection::of(&self.entry(&KEY)?) };
        assert_eq!(self.entry(&page_key(root.generation(), 0)).unwrap().bytes, KEY);
        assert_eq!(self.keys.len(), root.pages() + 2, "a page is lost or left over");
        let mut snapshot = Snapshot::new(root.clone());
        while self.feed(&mut snapshot, 1_000) {}
        assert!(snapshot.leaves().unwrap().iter().all(|leaf| leaf.len() == 1 || leaf.item_bytes() <= 4_096));
        let all = snapshot.into_collection(usize::MAX).unwrap();
        assert_eq!((all.len(), all.item_bytes()), (root.len(), root.item_bytes()));
        Some(all)
    }

    /// The number of levels, with the root.
    fn levels(&self) -> u8 {
        let generation = self.root().map_or(0, |root| root.generation());
        let pages = self.keys.range(page_key(generation, 1)..page_key(generation + 1, 0));
        pages.map(|(_, page)| page.bytes[0] - 0x40 + 2).max().unwrap_or(1)
    }
}

/// The strings of a reply, in order.
fn strings(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Bulk(bytes) => alloc::vec![String::from_utf8(bytes.to_vec()).unwrap()],
        Reply::Array(all) | Reply::Set(all) => all.iter().flat_map(strings).collect(),
        Reply::Null => Vec::new(),
        other => panic!("{other:?} has no strings"),
    }
}
