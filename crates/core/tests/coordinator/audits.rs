//! Transfers at the real sizes of lists and pages, and their audit (rule R105): a bug in a transfer is reported, and loses nothing.

use crate::exchanges::asks_roots;
use crate::{
    cluster::Cluster,
    gc::{COLLECTED_MS, away, back, delete, held, set},
    layout_changes::Change,
};
use clockwise_core::{
    bug::Bug,
    limits::{CELLS, EXCHANGE_KEYS, REBUILD_FEW_RECORDS, REBUILD_RECORDS, REBUILD_TIMEOUT_MS},
    protocol::message::Body,
    protocol::outbox::Event,
    records::storage::{Mutation, Refusal, Storage},
    records::{slot::Slot, tree::Sum},
};
use std::sync::LazyLock;

const LIST: usize = EXCHANGE_KEYS.real;
const PAGE: usize = REBUILD_FEW_RECORDS;

/// A hash tag in whose slot server 1 prefers server 2 as the source of all records.
static TAG: LazyLock<String> = LazyLock::new(|| {
    let layout = Cluster::new(3, 3, Bug::None).servers[0].shard.layout().clone();
    let fits = |slot: Slot| layout.owners(slot).is_sorted() && (slot.number() / CELLS).is_multiple_of(2);
    (100..999)
        .map(|tag| tag.to_string())
        .find(|tag| fits(Slot::of(tag.as_bytes())))
        .expect("one in twelve fits")
});

fn key(number: usize) -> String {
    format!("{{{}}}{number:04}", *TAG)
}

fn slot() -> Slot {
    Slot::of(TAG.as_bytes())
}

/// As with values of 4 KB: eight pages of storage fill a list exactly.
fn shorten_pages(cluster: &mut Cluster) {
    cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = Some(LIST / 8));
}

fn has_event(cluster: &Cluster) -> bool {
    cluster.events.iter().any(|(_, event)| matches!(event, Event::TransferMismatch { .. }))
}

fn mismatches(cluster: &Cluster) -> u64 {
    cluster.servers.iter().map(|server| server.shard.stats().exchange.mismatches).sum()
}

/// What has become of a step that relies on a transfer.
#[derive(PartialEq, Eq, Debug)]
enum Ending {
    Right,
    /// The step was not taken, and the mismatch is reported.
    Stopped,
    Wrong,
}

fn ending(cluster: &Cluster, is_taken: bool, is_right: bool) -> Ending {
    assert_eq!((has_event(cluster), mismatches(cluster) > 0), (!is_taken, !is_taken));
    match (is_taken, is_right) {
        (false, _) => Ending::Stopped,
        (true, true) => Ending::Right,
        (true, false) => Ending::Wrong,
    }
}

/// The only owner gets keys after the new one has copied the slot.
fn move_slot(bug: Bug, keys: usize) -> Ending {
    let mut change = Change::begin(&[1], &[2], (1, 1), bug);
    shorten_pages(&mut change.cluster);
    change.copy();
    assert!((0..keys).all(|number| change.writes(1, &key(number), "v")));
    change.join();
    change.cluster.pass_with_disks(500);
    ending(&change.cluster, change.is_ready(), held(&change.cluster) == [keys; 2])
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_move_ends_only_when_the_new_owner_has_all_keys() {
    let moved = |bug| move_slot(bug, LIST + 1);
    assert_eq!([moved(Bug::None), move_slot(Bug::None, LIST)], [Ending::Right, Ending::Right]);
    assert_eq!(moved(Bug::FullListEndsUnaudited), Ending::Wrong);
    for bug in [Bug::FullListEnds, Bug::CursorDropped, Bug::RecordNotStored] {
        assert_eq!(moved(bug), Ending::Stopped, "{bug:?}");
    }
}

/// Server 3 misses the deletes of the first keys, and only GC rounds bring them.
fn missed_deletes(bug: Bug, large_slot_keys: u64, keys: usize, deleted: usize) -> Cluster {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.collect_large(large_slot_keys, bug);
    cluster.lost = Some(|_, body| asks_roots(body) || *body == Body::Behind);
    shorten_pages(&mut cluster);
    (0..keys).for_each(|number| set(&mut cluster, 1, &key(number), "v"));
    cluster.pass_with_disks(1_100);
    away(&mut cluster, 3);
    (0..deleted).for_each(|number| delete(&mut cluster, 1, &key(number)));
    cluster.mono_ms += COLLECTED_MS;
    back(&mut cluster, 3);
    cluster
}

fn collect(bug: Bug, large_slot_keys: u64, keys: usize, deleted: usize) -> Ending {
    let mut cluster = missed_deletes(bug, large_slot_keys, keys, deleted);
    cluster.pass_with_disks(6_000);
    ending(&cluster, held(&cluster) != [keys; 3], held(&cluster) == [keys - deleted; 3])
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_tombstones_go_only_when_every_owner_has_them() {
    for keys in [LIST - 1, LIST, LIST + 1, 2 * LIST] {
        assert_eq!(collect(Bug::None, u64::MAX, keys, keys), Ending::Right, "{keys}");
    }
    let collected = |bug| collect(bug, u64::MAX, LIST + 1, LIST + 1);
    assert_eq!(collected(Bug::FullListEndsUnaudited), Ending::Wrong);
    for bug in [Bug::FullListEnds, Bug::CursorDropped, Bug::RecordNotStored] {
        assert_eq!(collected(bug), Ending::Stopped, "{bug:?}");
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_the_ranges_of_a_large_slot_are_audited() {
    assert_eq!(collect(Bug::None, 128, 1_200, 90), Ending::Right);
    for bug in [Bug::RecordNotSent, Bug::CursorDropped, Bug::RecordNotStored] {
        assert_eq!(collect(bug, 128, 1_200, 90), Ending::Stopped, "{bug:?}");
    }
}

/// Server 1 has lost the slot, and is about to ask for it.
fn rebuilding(bug: Bug, keys: usize) -> Cluster {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.pass_with_disks(20);
    (0..keys).for_each(|number| set(&mut cluster, 2, &key(number), "v"));
    lose_slot(&mut cluster);
    cluster
}

fn lose_slot(cluster: &mut Cluster) {
    cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = Some(PAGE));
    cluster.with(1, |shard, now, store, out| {
        store.apply(slot(), &[Mutation::DropSlot]);
        shard.on_slots_damaged([slot()].into_iter(), now, store, out);
    });
}

fn is_rebuilt(cluster: &Cluster) -> bool {
    cluster.servers[0].shard.stats().rebuild.slots_rebuilt == 1
}

fn finish(cluster: &mut Cluster) -> Ending {
    cluster.pass_with_disks(1_000);
    ending(
        cluster,
        is_rebuilt(cluster),
        cluster.servers[0].store.records() == cluster.servers[1].store.records(),
    )
}

/// The source sends one page, and begins to read the next.
fn send_page(cluster: &mut Cluster) {
    while cluster.servers[1].store.jobs.is_empty() {
        assert!(!is_rebuilt(cluster), "no page is left");
        cluster.pass(10);
        cluster.settle_with_disk(1);
    }
    (2..=3).for_each(|source| _ = cluster.load(source));
    cluster.settle();
}

#[test]
fn a_rebuilt_owner_counts_only_with_all_records() {
    for keys in [PAGE - 1, PAGE, PAGE + 1] {
        assert_eq!(finish(&mut rebuilding(Bug::None, keys)), Ending::Right, "{keys}");
    }
    for bug in [Bug::RecordNotSent, Bug::CursorDropped, Bug::RecordNotStored] {
        assert_eq!(finish(&mut rebuilding(bug, PAGE + 1)), Ending::Stopped, "{bug:?}");
    }
}

#[test]
fn writes_before_at_and_behind_the_cursor_cause_no_mismatch() {
    let mut cluster = rebuilding(Bug::None, 3 * PAGE + 9);
    for page in 1..=3 {
        send_page(&mut cluster);
        for border in [PAGE, 2 * PAGE, 3 * PAGE] {
            (border - 2..border + 2).for_each(|number| set(&mut cluster, 2, &key(number), "new"));
            delete(&mut cluster, 2, &key(border + 2 + page));
        }
        set(&mut cluster, 3, &key(9_000 + page), "new");
    }
    assert_eq!(finish(&mut cluster), Ending::Right);
    assert_eq!(cluster.servers[1].store.paged_records, 3 * PAGE + 11, "each record is read once");
}

#[test]
fn a_repeated_request_costs_only_its_page() {
    for refused in 1..=2 {
        let mut cluster = rebuilding(Bug::None, 2 * PAGE + 9);
        (0..refused).for_each(|_| send_page(&mut cluster));
        cluster.servers[0].store.refusal = Some(Refusal::Backlog);
        send_page(&mut cluster);
        cluster.servers[0].store.refusal = None;
        set(&mut cluster, 2, &key(refused * PAGE), "new");
        assert_eq!(finish(&mut cluster), Ending::Right);
        assert!(cluster.servers[1].store.paged_records <= 3 * PAGE + 9);
    }
}

#[test]
fn a_source_that_has_lost_its_audit_starts_again() {
    let mut cluster = rebuilding(Bug::None, 2 * PAGE + 9);
    (0..2).for_each(|_| send_page(&mut cluster));
    cluster.restart(2);
    cluster.servers[1].store.paged_records = 0;
    cluster.pass_with_disks(REBUILD_TIMEOUT_MS);
    assert_eq!(finish(&mut cluster), Ending::Right);
    assert_eq!(cluster.servers[1].store.paged_records, 2 * PAGE + 9);
}

#[test]
fn records_of_a_source_that_turns_out_damaged_are_discarded() {
    let mut cluster = rebuilding(Bug::None, 2 * PAGE + 9);
    send_page(&mut cluster);
    // Without server 3, the second source stays incomplete, and sends its buffer.
    cluster.stop(3);
    cluster.with(2, |shard, now, store, out| {
        store.apply(slot(), &[Mutation::DropSlot]);
        shard.on_slots_damaged([slot()].into_iter(), now, store, out);
    });
    cluster.pass_with_disks(REBUILD_TIMEOUT_MS + 1_000);
    assert_eq!(held(&cluster)[0], 0);
    crate::hints::back(&mut cluster, 3);
    assert_eq!(finish(&mut cluster), Ending::Right);
    assert_eq!(held(&cluster), [2 * PAGE + 9; 3]);
}

#[test]
fn lookups_that_outlast_the_timeout_do_not_end_a_source() {
    let mut cluster = rebuilding(Bug::None, PAGE + 9);
    // Only server 3 has this key, in its second page.
    away(&mut cluster, 3);
    cluster.set(3, &key(9_000), "v", crate::cluster::BLIND, crate::cluster::level(1, false));
    back(&mut cluster, 3);
    for _ in 0..30 {
        cluster.pass(10);
        (1..=2).for_each(|number| cluster.settle_with_disk(number));
    }
    cluster.servers[0].store.flush();
    assert!(cluster.load(3));
    cluster.pass(REBUILD_TIMEOUT_MS + 20);
    assert_eq!(
        cluster.servers[0].store.jobs.len(),
        EXCHANGE_KEYS.real / 4,
        "the lookups for the first page of server 3"
    );
    cluster.pass_with_disks(1_000);
    assert_eq!(ending(&cluster, is_rebuilt(&cluster), held(&cluster)[0] == PAGE + 10), Ending::Right);
}

#[test]
fn wrong_or_unknown_sums_are_counted_again() {
    let mut cluster = rebuilding(Bug::None, 9);
    let none = key(99);
    let wrong = Mutation::Forget { key: none.as_bytes(), live: 0, sums: &[Sum { name: 4, value: 1 << 40 }] };
    cluster.servers[1].store.apply(slot(), &[wrong]);
    cluster.servers[2].store.unknown.insert(slot());
    cluster.pass_with_disks(1_000);
    assert!(is_rebuilt(&cluster) && has_event(&cluster));
    assert_eq!((held(&cluster), mismatches(&cluster)), (vec![9; 3], 0));
}

fn fetched(cluster: &Cluster) -> usize {
    cluster.servers[0].shard.stats().rebuild.records_fetched as usize
}

#[test]
fn a_complete_source_sends_long_pages() {
    let mut cluster = rebuilding(Bug::None, REBUILD_RECORDS.real + 1);
    cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = None);
    send_page(&mut cluster);
    assert_eq!(fetched(&cluster), REBUILD_RECORDS.real);
    assert_eq!(finish(&mut cluster), Ending::Right);
}

/// The write that only the second source has is recent, or older than what that source sends first.
#[test]
fn the_second_source_sends_what_the_first_one_lacks() {
    const KEYS: usize = PAGE + 9;
    for age_ms in [1_000, 4_000] {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        (0..KEYS).for_each(|number| set(&mut cluster, 2, &key(number), "v"));
        cluster.pass_with_disks(4_000);
        away(&mut cluster, 2);
        set(&mut cluster, 3, &key(7), "new");
        back(&mut cluster, 2);
        cluster.pass_with_disks(age_ms);
        lose_slot(&mut cluster);
        cluster.pass_with_disks(1_000);
        assert!(is_rebuilt(&cluster) && !has_event(&cluster));
        assert_eq!(cluster.servers[0].store.records(), cluster.servers[2].store.records());
        assert_eq!(fetched(&cluster), KEYS + 1);
    }
}

#[test]
fn a_page_that_was_read_ahead_is_audited() {
    for (refusal, pages) in [(None, 3), (Some(Refusal::Backlog), 5)] {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        (0..3 * PAGE).for_each(|number| set(&mut cluster, 2, &key(number), &"v".repeat(200)));
        lose_slot(&mut cluster);
        send_page(&mut cluster);
        cluster.servers[0].store.refusal = refusal;
        assert!(cluster.load(2));
        assert_eq!(cluster.servers[1].store.paged_records, 3 * PAGE, "before the third request");
        cluster.settle_with_disk(3);
        cluster.servers[0].store.refusal = None;
        [1, PAGE + 1, 2 * PAGE + 1].into_iter().for_each(|number| set(&mut cluster, 2, &key(number), "new"));
        assert_eq!(finish(&mut cluster), Ending::Right);
        assert_eq!(cluster.servers[1].store.paged_records, pages * PAGE);
    }
}
