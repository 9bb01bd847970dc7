//! Reads the folder of a stopped server with the storage engine alone, so no other owner can fill a gap.

use crate::ledger::{Content, DISTANT_MS};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, Item, Root, Snapshot, ValueType};
use clockwise_core::{
    changes::pages::PageId,
    records::version::{Entry, Record},
    records::{key::StoredKey, slot::Slot},
};
use clockwise_store::{Opened, Options, RealDisk, ScanRange};
use std::{collections::BTreeMap, path::Path, sync::Arc};

type Pages = BTreeMap<(Slot, PageId), Bytes>;

pub struct Folder(Opened);

impl Folder {
    pub fn open(path: &Path) -> Folder {
        let disk = Arc::new(RealDisk::open(path).unwrap());
        let opened = clockwise_store::open(disk, Options::with_memory(1 << 30)).unwrap();
        assert!(opened.report.clean, "{}: {:?}", path.display(), opened.report);
        Folder(opened)
    }

    /// The live keys of clients in a cell, as they are stored, each with its content or its defect.
    pub fn read_cell(&mut self, cell: u16) -> BTreeMap<Bytes, Result<Content, String>> {
        let (first, last) = (Slot::of_cell(cell).next().unwrap(), Slot::of_cell(cell).last().unwrap());
        let mut scan = self.0.engines[0].scan(ScanRange { first, last, after: None });
        let mut records = Vec::new();
        while scan.next_page(usize::MAX, &mut records).unwrap() {}

        let (mut keys, mut pages) = (Vec::new(), Pages::new());
        for stored in records {
            let is_of_client = StoredKey::parse(&stored.key).database().is_some();
            if let Some(id) = PageId::parse(stored.slot, &stored.key) {
                pages.extend(live(stored.record).pop().map(|page| ((stored.slot, id), page.bytes)));
            } else if is_of_client {
                keys.push((stored.slot, stored.key, live(stored.record)));
            }
        }
        let contents = keys.into_iter().filter_map(|(slot, key, entries)| match &entries[..] {
            [] => None,
            [entry] => Some((key, content(entry, slot, &pages))),
            _ => Some((key, Err(format!("{} siblings", entries.len())))),
        });
        contents.collect()
    }
}

fn live(record: Bytes) -> Vec<Entry> {
    Record::decode(record).unwrap().siblings(DISTANT_MS).iter().filter_map(|it| it.entry()).collect()
}

fn content(entry: &Entry, slot: Slot, pages: &Pages) -> Result<Content, String> {
    let kind = ValueType::of(entry);
    if kind == ValueType::String {
        return Ok(Content::string(entry.bytes.clone(), entry.expires_ms));
    }
    let parts = match Root::of(entry) {
        Some(root) => leaves(root, slot, pages)?,
        None => vec![Collection::of(entry).ok_or("a malformed collection")?],
    };
    let copy = |item: Item<'_>| match kind {
        ValueType::SortedSet => (Bytes::copy_from_slice(item.key), item.score().to_string().into()),
        _ => (Bytes::copy_from_slice(item.key), Bytes::copy_from_slice(item.value)),
    };
    Ok(Content::new(kind, parts.iter().flat_map(Collection::iter).map(copy).collect(), entry.expires_ms))
}

fn leaves(root: Root, slot: Slot, pages: &Pages) -> Result<Vec<Collection>, String> {
    let (generation, needed) = (root.generation(), root.pages() + 1);
    let own = pages.range((slot, PageId::header(generation))..(slot, PageId::free_list(generation)));
    // The count also covers the header, and the second tree of a sorted set.
    let count = own.clone().count();
    if count < needed {
        return Err(format!("{count} of {needed} pages"));
    }
    let mut snapshot = Snapshot::new(root);
    own.skip(1).for_each(|((_, id), page)| snapshot.add(id.number, page.clone()));
    snapshot.leaves().map_err(|_| format!("pages are missing or outdated: {:?}", snapshot.missing(4)))
}
