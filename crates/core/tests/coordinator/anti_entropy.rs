//! Anti-entropy on a cluster without delay or loss: a server fetches what it lacks, without any read.

mod cost;

use crate::exchanges::has_records;
use crate::{
    cluster::{Cluster, kinds::is_write, level},
    gc::{MAJORITY, away, back, set},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{
        BUSY_OPERATIONS, RESIZE_RECORDS_PER_MS, SCRUB_PAUSE_MS, SCRUB_RECORDS, SCRUB_WAITS, SERVING_MS,
    },
    protocol::message::{Body, Message},
    protocol::outbox::Event,
    protocol::request::{Basis, Op},
    records::storage::{Mutation, Storage},
    records::{counts::HiddenCounts, slot::Slot, tree, version::SlotMeta},
    time::hlc::Hlc,
};

/// Longer than it takes to compare all cells with both other servers.
const ROUND_MS: u64 = 32 * 110 + 3_000;

/// Three servers that run anti-entropy.
fn cluster(bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.exchange(bug);
    cluster
}

/// Server 1 tells another server that it is behind in a slot.
fn say_behind(cluster: &mut Cluster, to: u32, slot: Slot) {
    let (epoch, time) = (cluster.servers[0].shard.layout().epoch(), Hlc::ZERO);
    let message = Message { epoch, deadline_ms: 0, time, slot: Some(slot), body: Body::Behind };
    cluster.with(to, |shard, now, store, out| shard.on_message(MemberNumber(1), message, now, store, out));
}

fn are_the_same(cluster: &Cluster) -> bool {
    let first = cluster.servers[0].store.records();
    cluster.servers[1..].iter().all(|server| server.store.records() == first)
}

/// Checks that the sums of every server match its records.
fn trees_are_right(cluster: &Cluster) {
    for server in &cluster.servers {
        let digest_key = server.shard.layout().spec().digest_key;
        let mut rebuilt = std::collections::BTreeMap::<Slot, tree::Sums>::new();
        for ((slot, key), record) in server.store.records() {
            let record = clockwise_core::records::version::Record::decode(record).expect("it was encoded");
            let item = tree::Item::new(&digest_key, slot, &key, &record);
            let hash = tree::key_hash(&digest_key, &key);
            let depth = tree::depth(&server.store.sums(slot).unwrap_or_default());
            for sum in tree::delta(tree::Item::default(), item, hash, depth) {
                rebuilt.entry(slot).or_default().add(sum);
            }
        }
        for slot in Slot::all() {
            let expected = rebuilt.get(&slot).map_or(&[][..], tree::Sums::list);
            assert_eq!(server.store.sums(slot).as_deref(), Some(expected), "{slot:?}");
        }
    }
}

#[test]
fn writes_that_a_server_missed_arrive_without_a_read() {
    let mut cluster = cluster(Bug::None);
    for number in 0..300 {
        set(&mut cluster, 1, &format!("key-{number}"), "old");
    }
    away(&mut cluster, 3);
    for number in 0..40 {
        set(&mut cluster, 1, &format!("key-{number}"), "new");
        set(&mut cluster, 2, &format!("more-{number}"), "new");
    }
    for number in 40..60 {
        let op = Op::Delete { basis: Basis::Plain };
        cluster.run(2, &format!("key-{number}"), op, MAJORITY);
    }
    assert!(!are_the_same(&cluster));
    back(&mut cluster, 3);
    cluster.pass_with_disks(ROUND_MS);
    assert!(are_the_same(&cluster));
    trees_are_right(&cluster);
    cluster.pass_with_disks(2 * ROUND_MS);
    let stats = cluster.servers[2].shard.stats().exchange;
    assert_eq!((stats.slots_in_doubt, stats.oldest_doubt_ms), (0, 0), "{stats:?}");
    assert!(stats.records_fetched >= 100 && stats.round_age_ms < 2 * ROUND_MS, "{stats:?}");
}

/// The age of the oldest write that each server may lack, as the server reports it.
fn oldest_lacks(cluster: &Cluster) -> Vec<u64> {
    cluster.servers.iter().map(|server| server.shard.stats().exchange.oldest_lack_ms).collect()
}

#[test]
fn the_oldest_write_that_a_server_may_lack_has_an_age() {
    let mut cluster = cluster(Bug::None);
    cluster.pass_with_disks(1_000);
    assert!(oldest_lacks(&cluster).iter().all(|age| *age >= 990), "since the start, before all was compared");
    cluster.pass_with_disks(3 * ROUND_MS);
    assert!(oldest_lacks(&cluster).iter().all(|age| *age < 2 * ROUND_MS), "{:?}", oldest_lacks(&cluster));
    away(&mut cluster, 3);
    set(&mut cluster, 1, "key", "value");
    let written_ms = cluster.mono_ms;
    cluster.pass_with_disks(60_000);
    assert!(oldest_lacks(&cluster).iter().all(|age| *age > 60_000), "{:?}", oldest_lacks(&cluster));
    // The server is back, but the records that it lacks do not arrive.
    back(&mut cluster, 3);
    cluster.lost = Some(|_, body| has_records(body));
    cluster.pass_with_disks(10 * ROUND_MS);
    assert!(oldest_lacks(&cluster)[2] >= cluster.mono_ms - written_ms, "{:?}", oldest_lacks(&cluster));
    cluster.lost = None;
    // Afterwards the ages rise again, because rounds without a difference slow down.
    let deadline_ms = cluster.mono_ms + 3 * ROUND_MS;
    while oldest_lacks(&cluster).iter().any(|age| *age >= 2 * ROUND_MS) {
        assert!(cluster.mono_ms < deadline_ms, "{:?}", oldest_lacks(&cluster));
        cluster.pass_with_disks(100);
    }
    // A slot that always differs because it is written all the time must not count as old.
    for _ in 0..6 * ROUND_MS / 10 {
        cluster.lost = Some(|to, body| to.0 == 3 && is_write(body));
        set(&mut cluster, 1, "key", "again");
        cluster.lost = None;
        cluster.pass_with_disks(10);
    }
    assert!(oldest_lacks(&cluster).iter().all(|age| *age < 3 * ROUND_MS), "{:?}", oldest_lacks(&cluster));
}

#[test]
fn a_backlog_stays_until_the_records_have_arrived() {
    let mut cluster = cluster(Bug::None);
    let behind = |cluster: &Cluster| [0, 1, 2].map(|at| cluster.servers[at].shard.awaits_resync());
    cluster.pass_with_disks(100);
    away(&mut cluster, 3);
    set(&mut cluster, 1, "key", "value");
    cluster.pass_with_disks(3_000);
    cluster.lost = Some(|_, body| has_records(body));
    back(&mut cluster, 3);
    cluster.pass_with_disks(100);
    assert_eq!(behind(&cluster), [false, false, true]);
    // Too short for another absence, and long enough for many rounds without a peer.
    away(&mut cluster, 3);
    cluster.pass_with_disks(1_000);
    assert_eq!(behind(&cluster), [false, false, true]);
    cluster.lost = None;
    back(&mut cluster, 3);
    cluster.pass_with_disks(500);
    assert!(are_the_same(&cluster) && behind(&cluster) == [false; 3]);
}

#[test]
fn a_stalled_resync_reports_its_backlog_until_the_records_have_arrived() {
    let mut cluster = cluster(Bug::None);
    let report = |cluster: &Cluster| cluster.servers[2].shard.shard_fitness();
    cluster.pass_with_disks(100);
    away(&mut cluster, 3);
    set(&mut cluster, 1, "key", "value");
    cluster.pass_with_disks(3_000);
    cluster.lost = Some(|_, body| has_records(body));
    back(&mut cluster, 3);
    cluster.pass_with_disks(12 * ROUND_MS);
    assert!(report(&cluster).fitness.name() == "fit" && report(&cluster).backlog_slots > 0);
    cluster.lost = None;
    cluster.pass_with_disks(2 * ROUND_MS);
    assert!(are_the_same(&cluster) && report(&cluster).backlog_slots == 0);
}

#[test]
fn what_is_sent_is_counted_where_it_leaves() {
    let mut cluster = cluster(Bug::None);
    away(&mut cluster, 3);
    let value = "v".repeat(100_000);
    set(&mut cluster, 1, "key", &value);
    back(&mut cluster, 3);
    cluster.pass_with_disks(2 * ROUND_MS);
    let stats: Vec<_> = cluster.servers.iter().map(|server| server.shard.stats().exchange).collect();
    assert!(stats[0].sent_bytes.max(stats[1].sent_bytes) > 100_000, "{stats:?}");
    assert!((1..100_000).contains(&stats[2].sent_bytes), "{stats:?}");
}

#[test]
fn a_list_without_deleted_keys_leaves_them_undeleted() {
    let mut cluster = cluster(Bug::ExchangeIgnoresTombstones);
    set(&mut cluster, 1, "key", "value");
    away(&mut cluster, 3);
    cluster.run(1, "key", Op::Delete { basis: Basis::Plain }, MAJORITY);
    back(&mut cluster, 3);
    cluster.pass_with_disks(2 * ROUND_MS);
    assert!(!are_the_same(&cluster));
}

#[test]
fn a_slot_that_is_said_to_be_behind_goes_first() {
    let mut cluster = cluster(Bug::None);
    away(&mut cluster, 3);
    set(&mut cluster, 1, "key", "value");
    back(&mut cluster, 3);
    say_behind(&mut cluster, 3, Slot::of(b"key"));
    cluster.pass_with_disks(500);
    assert!(are_the_same(&cluster));
}

#[test]
fn sums_that_are_not_known_are_counted_while_writes_go_on() {
    let mut cluster = cluster(Bug::None);
    let slot = Slot::of(b"tag");
    for number in 0..2_500 {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), "value");
    }
    for server in &mut cluster.servers {
        server.store.unknown.insert(slot);
    }
    cluster.pass(10);
    for number in 0..40 {
        // Writes between the pages of the count, both in front of and behind the current page.
        set(&mut cluster, 1, &format!("{{tag}}{}", number * 60), "newer");
        set(&mut cluster, 1, &format!("{{tag}}{number}a"), "more");
        let op = Op::Delete { basis: Basis::Plain };
        cluster.run(1, &format!("{{tag}}{}", number * 61), op, MAJORITY);
        if number % 10 == 0 {
            for server in 1..=3 {
                cluster.load(server);
            }
        }
    }
    cluster.pass_with_disks(1_000);
    trees_are_right(&cluster);
    let live = cluster.servers[0].store.live(slot);
    assert_eq!(live, 2_500);
}

#[test]
fn a_slot_with_many_keys_is_counted_no_faster_than_many_slots_with_few() {
    let mut cluster = cluster(Bug::None);
    for key in 0..SCRUB_RECORDS.real * 7 / 2 {
        set(&mut cluster, 1, &format!("{{tag}}{key}"), "1");
    }
    cluster.pass_with_disks(1_000);
    let counted = |cluster: &Cluster| cluster.servers[0].shard.stats().exchange.slots_counted;
    let before = counted(&cluster);
    cluster.pass_with_disks(12 * SCRUB_PAUSE_MS);
    let times = counted(&cluster) - before;
    assert!((2..=4).contains(&times), "four pages each, {times} times in twelve pauses");
    trees_are_right(&cluster);
}

#[test]
fn a_slot_that_has_grown_is_counted_slowly_only_beside_clients() {
    let (slot, keys) = (Slot::of(b"tag"), SCRUB_RECORDS.real * 7 / 2);
    let limited_ms = (3 * SCRUB_RECORDS.real / RESIZE_RECORDS_PER_MS.real) as u64;
    for (has_clients, expected_ms) in [(false, 0..20), (true, limited_ms..2 * limited_ms)] {
        let mut cluster = cluster(Bug::None);
        (0..keys).for_each(|key| set(&mut cluster, 1, &format!("{{tag}}{key}"), "1"));
        cluster.mono_ms += SERVING_MS;
        let (began_ms, depth) = (cluster.mono_ms, cluster.servers[0].store.tree_depth(slot));
        while cluster.servers[0].store.tree_depth(slot) == depth && cluster.mono_ms < began_ms + 1_000 {
            if has_clients {
                set(&mut cluster, 1, "{tag}0", "2");
            }
            cluster.pass_with_disks(10);
        }
        assert!(expected_ms.contains(&(cluster.mono_ms - began_ms)), "{} ms", cluster.mono_ms - began_ms);
        trees_are_right(&cluster);
    }
}

#[test]
fn a_regular_count_waits_for_a_page_that_is_costly_but_not_forever() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "key", "value");
    let counted = |cluster: &Cluster| cluster.servers[0].shard.stats().exchange.slots_counted;
    cluster.servers[0].store.pages_are_costly = true;
    cluster.pass_with_disks(2 * SCRUB_PAUSE_MS);
    let before = counted(&cluster);
    cluster.pass_with_disks((u64::from(SCRUB_WAITS.real) - 5) * SCRUB_PAUSE_MS);
    assert_eq!(counted(&cluster), before);
    cluster.pass_with_disks(10 * SCRUB_PAUSE_MS);
    assert_eq!(counted(&cluster), before + 1);
    cluster.servers[0].store.pages_are_costly = false;
    cluster.pass_with_disks(5 * SCRUB_PAUSE_MS);
    assert!(counted(&cluster) > before + 2, "as often as usual again");
}

#[test]
fn sums_that_are_wrong_are_found_and_counted() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "key", "value");
    let slot = Slot::of(b"key");
    let wrong = [tree::Sum { name: 17, value: 5 }];
    cluster.servers[1]
        .store
        .apply(slot, &[Mutation::Tree { live: 1, hidden: HiddenCounts::NONE, sums: &wrong }]);
    cluster.pass_with_disks(5_000);
    trees_are_right(&cluster);
    assert!(cluster.events.contains(&(MemberNumber(2), Event::TreeRepaired)));
    assert_eq!(cluster.servers[1].shard.stats().exchange.trees_repaired, 1);
}

#[test]
fn slots_that_cannot_be_read_do_not_keep_the_others_from_their_turn() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "key", "value");
    // No other server can repair them.
    away(&mut cluster, 2);
    for number in 0..40 {
        let key = format!("bad-{number}");
        cluster.servers[1].store.damage(Slot::of(key.as_bytes()), key.as_bytes());
    }
    let wrong = [tree::Sum { name: 17, value: 5 }];
    cluster.servers[1]
        .store
        .apply(Slot::of(b"key"), &[Mutation::Tree { live: 1, hidden: HiddenCounts::NONE, sums: &wrong }]);
    cluster.pass_with_disks(60_000);
    assert_eq!(cluster.servers[1].shard.stats().exchange.trees_repaired, 1);
}

#[test]
fn watermarks_are_raised_before_anything_is_read() {
    let mut cluster = cluster(Bug::None);
    away(&mut cluster, 3);
    set(&mut cluster, 1, "key", "value");
    let slot = Slot::of(b"key");
    let raised = SlotMeta { fence: Hlc(5 << 16), watermark: Hlc(4 << 16), ..SlotMeta::default() };
    let mut encoded = Vec::new();
    raised.encode(&mut encoded);
    cluster.servers[2].store.apply(slot, &[Mutation::SlotMeta(&encoded)]);
    back(&mut cluster, 3);
    cluster.pass_with_disks(ROUND_MS);
    assert!(are_the_same(&cluster));
    let slot_meta = |number: usize| {
        let bytes: Option<Bytes> = cluster.servers[number].store.slot_meta(slot);
        bytes.map_or(SlotMeta::default(), |bytes| SlotMeta::decode(bytes).expect("they were encoded"))
    };
    assert!(
        (0..2).any(|number| (slot_meta(number).fence, slot_meta(number).watermark)
            == (raised.fence, raised.watermark))
    );
}

#[test]
fn comparisons_yield_to_slow_requests_and_go_on_afterwards() {
    const KEYS: usize = 3_000;
    let mut cluster = cluster(Bug::None);
    away(&mut cluster, 3);
    let value = "v".repeat(10_000);
    for number in 0..KEYS {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), &value);
    }
    cluster.servers[2].shard.note_latency(1);
    cluster.pass_with_disks(100);
    back(&mut cluster, 3);
    // These requests are never answered, which keeps the server busy.
    cluster.lost = Some(|_, body| matches!(body, Body::Read { .. }));
    for _ in 0..=BUSY_OPERATIONS.real {
        cluster.begin(3, "other", Op::Get, level(3, true));
    }
    say_behind(&mut cluster, 3, Slot::of(b"tag"));
    let fetched = |cluster: &Cluster| cluster.servers[2].shard.stats().exchange.records_fetched as usize;
    // Requests are slow if more than 5 MB a second arrive.
    for _ in 0..60 {
        let before = fetched(&cluster);
        cluster.pass_with_disks(50);
        let took_ms = if fetched(&cluster) - before > 25 { 100 } else { 1 };
        cluster.servers[2].shard.note_latency(took_ms);
    }
    let busy = fetched(&cluster);
    assert!((KEYS / 10..KEYS * 3 / 4).contains(&busy), "slowly, but it goes on: {busy}");
    // These requests have ended by now.
    cluster.pass_with_disks(2_100);
    cluster.pass_with_disks(1_000);
    assert_eq!(fetched(&cluster), KEYS);
    assert!(are_the_same(&cluster));
}
