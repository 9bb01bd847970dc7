//! Large slots: pages in the order of hashes and range sums, compared with a model, and how many reads a page takes.

use crate::{
    harness::{Server, small},
    tap::{Op, Tap, Tapped},
};
use bytes::Bytes;
use clockwise_core::{
    protocol::message::ListEnd,
    records::key::{self, Database},
    records::storage::{HashSelection, KeyScope, LoadError, Mutation, Page, PageLimit, Storage},
    records::tree::{HashSpan, RangeSums, Sum},
    records::{slot::Slot, version::DigestKey},
};
use clockwise_store::{Options, SimDisk};
use fastrand::Rng;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

const SLOT: Slot = Slot::FIRST;
const DIGEST_KEY: DigestKey = DigestKey([3; 16]);

fn selection(spans: Vec<HashSpan>, scope: KeyScope) -> HashSelection {
    HashSelection { digest_key: DIGEST_KEY, spans, scope }
}

fn page(server: &mut Server, selection: HashSelection, limit: PageLimit) -> Page {
    server.engine(SLOT).page_by_hash(SLOT, selection, limit);
    server.settle();
    server.take_pages().pop().expect("the job has run")
}

fn check_pages(server: &mut Server, model: &BTreeMap<Bytes, Bytes>, rng: &mut Rng) {
    let spans =
        vec![HashSpan { from: 0, to: rng.u32(1..1 << 28) }, HashSpan::starting_at(rng.u32(1 << 28..1 << 29))];
    let scopes = [
        KeyScope::All,
        KeyScope::Clients(None.into()),
        KeyScope::Clients(Database::new(1).into()),
        KeyScope::Clients(key::Databases::All(key::Namespace::new(1, 0))),
    ];
    let mut rest = selection(spans, scopes[rng.usize(..4)]);
    let mut expected: Vec<_> =
        model.clone().into_iter().filter(|(key, _)| rest.hash_of(key).is_some()).collect();
    expected.sort_by_cached_key(|(key, _)| rest.hash_of(key));
    let mut found = Vec::new();
    loop {
        let limit = PageLimit { records: rng.usize(1..200), bytes: rng.usize(1..4_000) };
        let page = page(server, rest.clone(), limit);
        assert!(page.records.len() <= limit.records);
        let end = page.end_by_hash().expect("no fault");
        found.extend(page.records);
        let ListEnd::More(next) = end else { break };
        rest.spans.retain(|span| span.to > next);
        rest.spans[0].from = next;
    }
    assert_eq!(found, expected);
}

#[test]
fn pages_and_range_sums_follow_changes_merges_drops_and_restarts() {
    let (disk, mut rng) = (SimDisk::new(1), Rng::with_seed(1));
    let mut server = Server::open(Arc::new(disk.clone()), &small(1)).unwrap();
    let (mut model, mut ranges) = (BTreeMap::new(), None);
    for round in 0..24 {
        if round == 12 {
            server.engine(SLOT).apply(SLOT, &[Mutation::DropSlot]);
            (model, ranges) = (BTreeMap::new(), None);
        } else if [3, 14, 21].contains(&round) {
            ranges = (round < 21).then(|| RangeSums::new(DIGEST_KEY, 4));
            server.engine(SLOT).apply(SLOT, &[Mutation::Ranges(ranges.as_ref())]);
        }
        for _ in 0..200 {
            let key = match rng.u32(..1_200) {
                number @ ..100 => key::temporary(0, number.into()),
                number => key::stored(
                    Database::new(number / 800)
                        .unwrap()
                        .within(key::Namespace::new((number % 3 == 0).into(), 0)),
                    number.to_string().into(),
                ),
            };
            let (record, sums) =
                (Bytes::from(rng.u64(..).to_string()), &[Sum { name: 4, value: rng.u128(..) << 32 }]);
            ranges.iter_mut().for_each(|ranges| ranges.add(&key, sums));
            if rng.u8(..4) == 0 {
                server.engine(SLOT).apply(SLOT, &[Mutation::Forget { key: &key, live: 0, sums }]);
                model.remove(&key);
            } else {
                server
                    .engine(SLOT)
                    .apply(SLOT, &[Mutation::Put { key: &key, record: &record, live: 0, sums }]);
                model.insert(key, record);
            }
        }
        server.commit().unwrap();
        if round % 3 == 0 {
            disk.kill();
            server = Server::open(Arc::new(disk.clone()), &small(1)).unwrap();
        }
        assert_eq!(server.engine(SLOT).range_sums(SLOT), ranges.as_ref());
        check_pages(&mut server, &model, &mut rng);
    }
}

#[derive(Default)]
struct ReadCount(AtomicUsize);

impl Tap for ReadCount {
    fn after(&self, op: Op) {
        self.0.fetch_add(usize::from(op == Op::Read), Relaxed);
    }
}

#[test]
fn an_old_table_gets_an_index_whose_damage_loses_nothing() {
    let (disk, reads) = (SimDisk::new(1), Arc::new(ReadCount::default()));
    let options = Options { shards: 1, ..Options::default() };
    let open = || Server::open(Arc::new(Tapped::new(disk.clone(), reads.clone())), &options).unwrap();
    let mut server = open();
    for number in 0..10_000 {
        let key = format!("key:{number}");
        server
            .engine(SLOT)
            .apply(SLOT, &[Mutation::Put { key: key.as_bytes(), record: &[7; 40], live: 1, sums: &[] }]);
    }
    server.commit().unwrap();
    let first_page = |server: &mut Server| {
        let all = selection(vec![HashSpan::starting_at(0)], KeyScope::All);
        reads.0.store(0, Relaxed);
        let page = page(server, all, PageLimit { records: 20, bytes: 1 << 20 });
        (page.result.map(|_| page.records), reads.0.load(Relaxed))
    };
    let (expected, _) = first_page(&mut server);
    assert_eq!(server.engine(SLOT).large_slots(9_999), [SLOT]);
    assert_eq!(server.engine(SLOT).large_slots(10_000), []);
    server.engine(SLOT).apply(SLOT, &[Mutation::Ranges(Some(&RangeSums::new(DIGEST_KEY, 7)))]);
    server.commit().unwrap();
    let tick = |server: &mut Server| {
        server.engine(SLOT).tick();
        server.settle();
    };
    tick(&mut server);
    disk.kill();
    server = open();
    assert_eq!(first_page(&mut server), (expected.clone(), 21), "one chunk, and a block for each record");

    let table = || disk.paths().into_iter().find(|path| path.ends_with(".sst")).unwrap();
    let bytes = disk.bytes(&table()).unwrap();
    let footer = |at: usize| u64::from_le_bytes(*bytes[bytes.len() - 64 + at..].first_chunk().unwrap());
    assert!(disk.bit_flip(&table(), footer(16) + footer(24) + 20, 0), "the first chunk follows the filter");
    assert_eq!(first_page(&mut server).0, expected);
    tick(&mut server);
    assert_eq!(first_page(&mut server), (expected, 21), "the table is rewritten");

    (100..footer(0)).step_by(100).for_each(|offset| assert!(disk.bit_flip(&table(), offset, 0)));
    assert_eq!(first_page(&mut server).0, Err(LoadError::Damaged));
}

#[test]
fn slots_that_become_large_in_turn_cause_one_rewrite() {
    let (_disk, mut server) = Server::on_empty_disk(&Options::default());
    let slots = Vec::from_iter(Slot::of_cell(0).take(6));
    for (slot, number) in slots.iter().flat_map(|slot| (0..2_000u32).map(|number| (*slot, number))) {
        let put = Mutation::Put { key: &number.to_be_bytes(), record: b"value", live: 1, sums: &[] };
        server.engine(slot).apply(slot, &[put]);
    }
    server.flush();
    for slot in slots {
        server.engine(slot).apply(slot, &[Mutation::Ranges(Some(&RangeSums::new(DIGEST_KEY, 4)))]);
        server.engine(slot).tick();
        server.commit_and_settle();
        assert_eq!(server.engine(slot).stats().compactions, 1);
    }
}
