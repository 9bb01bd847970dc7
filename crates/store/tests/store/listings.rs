//! Listings of a large slot that read ahead, compared with a model. These records cannot be decoded, so they keep their bytes.

use crate::harness::Server;
use bytes::Bytes;
use clockwise_core::records::{
    slot::Slot,
    storage::{HashSelection, KeyScope, Mutation, PageEnd, PageLimit, Storage},
    tree::{HashSpan, POINT_HASH_BITS, RangeSums, point_hash},
    version::DigestKey,
};
use clockwise_store::{Options, SimDisk};
use fastrand::Rng;
use std::collections::BTreeMap;

const SLOT: Slot = Slot::FIRST;
const DIGEST_KEY: DigestKey = DigestKey([3; 16]);
const END: u32 = 1 << POINT_HASH_BITS;

struct Listed {
    disk: SimDisk,
    server: Server,
    model: BTreeMap<(u32, Bytes), Bytes>,
    rng: Rng,
}

impl Listed {
    fn new(keys: u32, most_bytes: usize) -> Listed {
        let (disk, mut server) = Server::on_empty_disk(&Options::default());
        server.engine(SLOT).apply(SLOT, &[Mutation::Ranges(Some(&RangeSums::new(DIGEST_KEY, 7)))]);
        let mut listed = Listed { disk, server, model: BTreeMap::new(), rng: Rng::with_seed(1) };
        (0..keys).for_each(|number| listed.write(number, Some(most_bytes)));
        listed.server.flush();
        listed
    }

    fn write(&mut self, number: u32, most_bytes: Option<usize>) {
        let key = Bytes::from(format!("key:{number}"));
        let at = (point_hash(&DIGEST_KEY, &key), key.clone());
        let Some(most_bytes) = most_bytes else {
            self.server.engine(SLOT).apply(SLOT, &[Mutation::Forget { key: &key, live: 0, sums: &[] }]);
            return drop(self.model.remove(&at));
        };
        let record = Bytes::from(vec![self.rng.u8(3..); self.rng.usize(1..=most_bytes)]);
        self.server
            .engine(SLOT)
            .apply(SLOT, &[Mutation::Put { key: &key, record: &record, live: 0, sums: &[] }]);
        self.model.insert(at, record);
    }

    /// Checks a page, and returns where it ends.
    fn page(&mut self, from: u32, records: usize) -> u32 {
        let selection = HashSelection {
            digest_key: DIGEST_KEY,
            spans: vec![HashSpan::starting_at(from)],
            scope: KeyScope::All,
        };
        self.server.engine(SLOT).page_of_names(SLOT, selection, PageLimit { records, bytes: 1 << 20 });
        self.server.settle();
        let mut page = self.server.take_pages().pop().expect("the job has run");
        let end = if let PageEnd::Before(end) = page.result.expect("no fault") { end } else { END };
        page.records.sort_by_cached_key(|(key, _)| (point_hash(&DIGEST_KEY, key), key.clone()));
        let expected = self.model.range((from, Bytes::new())..(end, Bytes::new()));
        assert!(
            from < end && page.records.iter().map(|it| (&it.0, &it.1)).eq(expected.map(|it| (&it.0.1, it.1)))
        );
        end
    }
}

#[test]
fn a_listing_beyond_one_window_reads_few_blocks() {
    const KEYS: u32 = 40_000;
    let (mut listed, mut cursor) = (Listed::new(KEYS, 500), 0);
    let before = listed.disk.traffic();
    while cursor < END {
        cursor = listed.page(cursor, 100);
    }
    let reads = listed.disk.traffic().reads - before.reads;
    assert!(reads < u64::from(KEYS) / 5, "{reads}");
}

#[test]
fn a_cursor_that_does_not_return_reads_nothing_ahead() {
    let mut listed = Listed::new(5_000, 100);
    for from in [0, 0, END / 2, END / 4] {
        let before = listed.disk.traffic().reads;
        listed.page(from, 10);
        assert!(listed.disk.traffic().reads - before <= 12);
    }
}

#[test]
fn more_cursors_than_windows_see_writes_flushes_merges_and_a_drop() {
    const KEYS: u32 = 3_000;
    let (mut listed, mut cursors) = (Listed::new(KEYS, 100), [0; 3]);
    for round in 0..1_000 {
        let (cursor, records) = (&mut cursors[listed.rng.usize(..3)], listed.rng.usize(1..60));
        let end = listed.page(*cursor, records);
        *cursor = if listed.rng.bool() { end } else { listed.rng.u32(*cursor..=end) } % END;
        for _ in 0..10 {
            let (number, is_put) = (listed.rng.u32(..KEYS), listed.rng.u8(..3) > 0);
            listed.write(number, is_put.then_some(100));
        }
        if round == 700 {
            listed.server.engine(SLOT).apply(SLOT, &[Mutation::DropSlot]);
            listed.model.clear();
        } else if round % 17 == 0 {
            listed.server.engine(SLOT).tick();
            listed.server.flush();
        }
    }
}
