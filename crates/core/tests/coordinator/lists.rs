//! Lists of keys: every key that exists is listed once, whatever the owners disagree about.

use crate::cluster::{BLIND, Cluster, layout, level, plain};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    limits::{CELLS, HEDGE_MS, LIST_KEYS, LIST_READS},
    protocol::message::Body,
    protocol::request::{Basis, Detail, KeyPage, Level, ListRequest, Op, Outcome, Rejected, Request, Ticket},
    records::key::{self, Database},
    records::{point::Point, slot::Slot},
};
use std::collections::BTreeSet;

const ALL: (Slot, Slot) = (Slot::FIRST, Slot::LAST);

/// One page. The disks of all servers answer.
pub(super) fn page(cluster: &mut Cluster, at: u32, from: Point, wanted: usize, level: Level) -> Outcome {
    page_of(cluster, at, from, wanted, level, Some(Database::ZERO))
}

fn page_of(
    cluster: &mut Cluster,
    at: u32,
    from: Point,
    wanted: usize,
    level: Level,
    database: Option<Database>,
) -> Outcome {
    // Other requests of the harness count from 1.
    let ticket = Ticket(u64::MAX - cluster.mono_ms - cluster.replies.len() as u64 * 1_000_000);
    let request = ListRequest {
        names: None,
        from,
        ranges: vec![ALL],
        scope: database.into(),
        wanted,
        level,
        timeout_ms: 1_000,
    };
    cluster.with(at, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
    for _ in 0..200 {
        cluster.settle_with_disks();
        if let Some(outcome) = cluster.replies.remove(&ticket) {
            // The next page gets another ticket.
            cluster.mono_ms += 1;
            return outcome;
        }
        cluster.pass(10);
    }
    panic!("a list has no answer")
}

/// Goes through all cells. `between` runs after each page.
pub(super) fn scan(
    cluster: &mut Cluster,
    at: u32,
    wanted: usize,
    mut between: impl FnMut(&mut Cluster),
) -> Vec<Bytes> {
    let mut found = Vec::new();
    for cell in 0..CELLS {
        let mut next = Slot::new(cell).map(Point::first);
        while let Some(from) = next {
            match page(cluster, at, from, wanted, Level::SLOPPY) {
                Outcome::Listed(KeyPage { keys, next: then, .. }) => {
                    assert!(then.is_none_or(|then| then > from), "each page gets further");
                    assert!(keys.len() <= LIST_KEYS.real + LIST_READS.real);
                    found.extend(keys);
                    next = then;
                }
                other => panic!("{other:?}"),
            }
            between(cluster);
        }
    }
    found
}

fn fill(cluster: &mut Cluster, keys: usize) -> BTreeSet<Bytes> {
    let names: Vec<String> = (0..keys).map(|key| format!("key:{key}")).collect();
    for (number, name) in names.iter().enumerate() {
        let at = number % cluster.servers.len() + 1;
        cluster.set(at as u32, name, "v", Basis::Plain, Level::SLOPPY);
    }
    names.into_iter().map(Bytes::from).collect()
}

fn set_of(keys: Vec<Bytes>) -> BTreeSet<Bytes> {
    let count = keys.len();
    let set: BTreeSet<Bytes> = keys.into_iter().collect();
    assert_eq!(set.len(), count, "each key is listed once");
    set
}

#[test]
fn every_key_is_listed_once_through_any_server() {
    for (servers, replicas) in [(3, 3), (6, 3), (1, 1)] {
        let mut cluster = Cluster::new(servers, replicas, Bug::None);
        let keys = fill(&mut cluster, 300);
        for number in 1..=servers {
            cluster.servers[number as usize - 1].store.flush();
        }
        for (at, wanted) in [(1, 1), (servers, 10), (1, 1_000)] {
            assert_eq!(set_of(scan(&mut cluster, at, wanted, |_| {})), keys, "{servers} servers, {wanted}");
        }
    }
}

#[test]
fn a_page_tells_strings_from_typed_values() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    for (name, is_typed) in [("{a}1", true), ("{a}2", false), ("{a}3", true), ("{a}4", false)] {
        let change = if is_typed { "#value" } else { "?value" };
        cluster.run(1, name, Op::Rmw { change: change.into() }, level(3, false));
    }
    cluster.pass(1_000);
    let outcome = page(&mut cluster, 2, Point::first(Slot::of(b"a")), 10, Level::SLOPPY);
    let Outcome::Listed(KeyPage { mut keys, strings, .. }) = outcome else { panic!("{outcome:?}") };
    let others = keys.split_off(strings);
    let expected = [["{a}2", "{a}4"], ["{a}1", "{a}3"]].map(|names| BTreeSet::from(names.map(Bytes::from)));
    assert_eq!([set_of(keys), set_of(others)], expected);
}

#[test]
fn a_large_slot_is_listed_in_parts_while_it_changes() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let name = |number: usize| format!("{{tag}}{number}");
    let kept = LIST_KEYS.real + 200;
    for number in 0..kept {
        cluster.set(1, &name(number), "v", Basis::Plain, level(3, false));
    }
    let mut round = 0;
    let found = scan(&mut cluster, 2, 10, |cluster| {
        // Keys that come and go do not move the others.
        round += 1;
        cluster.set(3, &name(kept + round), "new", Basis::Plain, level(3, false));
        if round % 2 == 0 {
            cluster.run(3, &name(kept + round / 2), Op::Delete { basis: Basis::Plain }, level(3, false));
        }
    });
    let found = set_of(found);
    assert!((0..kept).all(|number| found.contains(name(number).as_bytes())));
}

#[test]
fn owners_that_missed_a_write_or_a_delete_do_not_matter() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let mut keys = fill(&mut cluster, 200);
    // From here on s3 misses everything.
    cluster.cut = vec![(1, 3), (2, 3)];
    // Until it gets no deletes to propose.
    cluster.pass(2_000);
    for number in 0..100 {
        let key = format!("key:{number}");
        let outcome = cluster.run(1, &key, Op::Delete { basis: Basis::Plain }, Level::SLOPPY);
        assert!(matches!(outcome, Outcome::Written(_)), "{outcome:?}");
        keys.remove(key.as_bytes());
    }
    for number in 200..250 {
        let key = format!("key:{number}");
        cluster.set(2, &key, "v", BLIND, Level::SLOPPY);
        keys.insert(key.into());
    }
    cluster.cut.clear();
    // After the next pings s3 is asked again.
    cluster.pass(300);
    assert_eq!(cluster.servers[2].store.records().len(), 200, "s3 is still behind");
    for at in 1..=3 {
        assert_eq!(set_of(scan(&mut cluster, at, 50, |_| {})), keys, "through s{at}");
    }
}

#[test]
fn a_scan_goes_on_when_a_server_dies_and_needs_a_quorum() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let keys = fill(&mut cluster, 200);
    let mut pages = 0;
    let found = scan(&mut cluster, 1, 5, |cluster| {
        pages += 1;
        if pages == 5 {
            cluster.stop(2);
        }
    });
    assert_eq!(set_of(found), keys);
    cluster.stop(3);
    let none = page(&mut cluster, 1, Point::first(Slot::FIRST), 10, Level::SLOPPY);
    assert_eq!(none, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }));
    let one = page(&mut cluster, 1, Point::first(Slot::FIRST), 10, level(1, false));
    assert!(matches!(one, Outcome::Listed(_)), "R = 1 needs only this server");
    let many = page(&mut cluster, 1, Point::first(Slot::FIRST), 10, level(4, false));
    assert_eq!(many, Outcome::Rejected(Rejected::AboveReplicas { required: 4, replicas: 3 }));
}

#[test]
fn a_server_that_hangs_is_replaced_by_another_owner() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let keys = fill(&mut cluster, 50);
    // s2 gets no questions and does not say so.
    cluster.lost = Some(|to, body| to.0 == 2 && matches!(body, Body::List { .. }));
    assert_eq!(set_of(scan(&mut cluster, 1, 1_000, |_| {})), keys);
}

#[test]
fn keys_that_only_stand_ins_have_are_listed_at_sloppy_levels() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    let owners = layout(1, &[1, 2, 3, 4, 5], 3).owners(Slot::of(b"key")).to_vec();
    let other = (1..=5).find(|number| owners.iter().all(|owner| owner.0 != *number)).expect("there are two");
    cluster.stop(owners[0].0);
    cluster.stop(owners[1].0);
    cluster.pass(4_000);
    cluster.set(other, "key", "v", Basis::Plain, Level::SLOPPY);
    let from = Point::first(Slot::of(b"key"));
    let sloppy = page(&mut cluster, other, from, 1, Level::SLOPPY);
    assert!(matches!(&sloppy, Outcome::Listed(page) if page.keys == ["key"]), "{sloppy:?}");
    let strict = page(&mut cluster, other, from, 1, level(2, true));
    assert!(matches!(strict, Outcome::Rejected(Rejected::NoQuorum { .. })), "{strict:?}");
}

#[test]
fn a_damaged_or_new_copy_is_not_asked() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let keys = fill(&mut cluster, 60);
    let lost = Slot::of(b"key:7");
    cluster.servers[0].store.damage(lost, b"key:7");
    assert_eq!(set_of(scan(&mut cluster, 1, 10, |_| {})), keys);
}

#[test]
fn only_the_wanted_slots_are_listed() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    fill(&mut cluster, 100);
    let slot = Slot::of(b"key:7");
    let ticket = Ticket(u64::MAX);
    let request = ListRequest {
        names: None,
        from: Point::first(Slot::new(slot.cell()).expect("a slot")),
        ranges: vec![(slot, slot)],
        scope: Some(Database::ZERO).into(),
        wanted: 100,
        level: Level::SLOPPY,
        timeout_ms: 1_000,
    };
    cluster.with(1, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
    cluster.settle_with_disks();
    let Some(Outcome::Listed(page)) = cluster.replies.remove(&ticket) else { panic!("no page") };
    assert!(page.keys.contains(&Bytes::from("key:7")));
    assert!(page.keys.iter().all(|key| Slot::of(key) == slot));
}

#[test]
fn each_database_lists_and_counts_only_its_keys() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    let in_database =
        |number, name: &'static [u8]| key::stored(Database::new(number).unwrap(), Bytes::from(name));
    // All in the slot of the policy.
    let keys = [
        in_database(0, b"policy"),
        in_database(2, b"policy"),
        in_database(2, b"{policy}2"),
        key::POLICY.into(),
    ];
    let slot = Slot::of(key::POLICY);
    let owner = cluster.record(1).layout().owners(slot)[0];
    let through = owner.0 % 5 + 1;
    for (number, key) in (1 << 40..).zip(keys.clone()) {
        let op = plain("v");
        let (ticket, request) =
            (Ticket(number), Request { key, op, level: level(3, true), timeout_ms: 1_000 });
        cluster.with(through, |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), slot, request, now, store, out)
        });
        cluster.settle();
        assert!(matches!(cluster.replies.remove(&ticket), Some(Outcome::Written(_))));
    }
    for (database, expected) in
        [(Some(0), &keys[..1]), (Some(1), &[]), (Some(2), &keys[1..3]), (None, &keys[..3])]
    {
        let listed = page_of(
            &mut cluster,
            through,
            Point::first(slot),
            10,
            Level::SLOPPY,
            database.and_then(Database::new),
        );
        let Outcome::Listed(page) = listed else { panic!("{listed:?}") };
        assert_eq!(set_of(page.keys), set_of(expected.to_vec()), "{database:?}");
    }
    let targets = [(owner, vec![ALL])];
    cluster.with(through, |shard, now, store, out| {
        shard.on_count(Ticket(0), slot.cell(), &targets, now, store, out)
    });
    cluster.settle();
    let Some(Outcome::Counted(counts)) = cluster.replies.remove(&Ticket(0)) else { panic!("no count") };
    assert_eq!(counts.numbers(), [1, 0, 2]);
}

#[test]
fn a_page_does_not_wait_for_an_owner_that_requests_do_not_reach() {
    for unreached in [2, 3] {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.pass_with_disks(2_000);
        cluster.cut.push((1, unreached));
        cluster.pass_with_disks(2_000);
        let began_ms = cluster.mono_ms;
        let outcome = page(&mut cluster, 1, Point::first(Slot::FIRST), 10, Level::MAJORITY);
        assert!(matches!(outcome, Outcome::Listed(_)) && cluster.mono_ms < began_ms + 10, "{outcome:?}");
    }
}

#[test]
fn only_the_first_page_waits_for_a_hung_disk() {
    for hung in 1..=3 {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.pass_with_disks(2_000);
        cluster.set(1, "k", "v", Basis::Plain, level(3, true));
        let (slot, began_ms) = (Slot::of(b"k"), cluster.mono_ms);
        for ticket in (1_000..1_005).map(Ticket) {
            let request = ListRequest {
                names: None,
                from: Point::first(slot),
                ranges: vec![(slot, slot)],
                scope: Some(Database::ZERO).into(),
                wanted: 10,
                level: Level::MAJORITY,
                timeout_ms: 1_000,
            };
            cluster.with(1, |shard, now, store, out| shard.on_list(ticket, request, now, store, out));
            while !cluster.replies.contains_key(&ticket) {
                cluster.pass(10);
                (1..=3).filter(|it| *it != hung).for_each(|it| cluster.settle_with_disk(it));
            }
            assert!(matches!(&cluster.replies[&ticket], Outcome::Listed(page) if page.keys == ["k"]));
        }
        let took_ms = cluster.mono_ms - began_ms;
        assert!(took_ms < 2 * HEDGE_MS && (hung > 1 || took_ms >= HEDGE_MS), "s{hung}: {took_ms} ms");
    }
}

#[test]
fn a_list_skips_the_internal_keys_of_a_slot() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass_with_disks(4_000);
    cluster.set(1, "k", "1", Basis::Plain, Level::MAJORITY);
    cluster.run(1, "k", crate::paxos::change(">receipt 0 200"), Level::MAJORITY);
    cluster.pass_with_disks(20);
    for server in &mut cluster.servers {
        (server.store.most_page_records, server.store.paged_records) = (Some(2), 0);
    }
    let outcome = page(&mut cluster, 1, Point::first(Slot::of(b"k")), 10, Level::MAJORITY);
    assert!(matches!(&outcome, Outcome::Listed(page) if page.keys == ["k"]), "{outcome:?}");
    assert_eq!(cluster.servers.iter().map(|it| it.store.paged_records).max(), Some(2));
}
