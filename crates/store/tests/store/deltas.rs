//! Records that are logged as deltas (rule R81). Power losses during writes are in `crash`.

use crate::{
    damage::{Outcome, Values, look},
    harness::{Change, Op, Server, dump, key, similar_op, similar_record, small},
};
use clockwise_store::{Options, SimDisk, bulk, disk::Loss};
use fastrand::Rng;
use std::sync::Arc;

const LOG: &str = "log/0000000000000001.log";
const HEADER_BYTES: u64 = 4096;

#[test]
fn damage_to_a_base_or_a_delta_is_reported_and_shows_no_wrong_data() {
    let (disk, mut values) = (SimDisk::new(1), Values::new());
    let mut server = Server::open(Arc::new(disk.clone()), &small(1)).unwrap();
    for (serial, (name, base)) in
        (1..).zip([(b"a", b"a"), (b"a", b"a"), (b"b", b"a"), (b"a", b"b"), (b"b", b"b")])
    {
        let (slot, record) = (key(0).0, similar_record(base, serial));
        values.entry((slot, name.into())).or_default().push(record.clone());
        server.apply(&Op { slot, changes: vec![Change::Put(name.into(), record, 1)] });
        server.commit().unwrap();
    }
    let logged = server.engines[0].stats().logged_bytes;
    assert!(logged < 1_600, "only the first record is logged whole: {logged}");
    assert_eq!(look(&disk.fork(0), &values, "sound"), Outcome::Right);
    let mut losses = 0;
    for at in HEADER_BYTES..HEADER_BYTES + server.log.stats().bytes {
        let (flipped, cut) = (disk.fork(0), disk.fork(0));
        assert!(flipped.bit_flip(LOG, at, at as u8 % 8));
        cut.truncate(LOG, at);
        losses += u64::from(look(&flipped, &values, &format!("byte {at}")) == Outcome::Older);
        look(&cut, &values, &format!("cut to {at}"));
    }
    assert!(losses > logged / 2, "{losses}");
}

/// With less memory, recovery flushes bases before it has replayed their deltas.
#[test]
fn a_recovery_that_flushes_bases_can_be_interrupted_at_any_change() {
    let (disk, mut rng) = (SimDisk::new(1), Rng::with_seed(1));
    let mut server = Server::open(
        Arc::new(disk.clone()),
        &Options { memtable_bytes: 8 << 20, log_bytes: 8 << 20, ..small(1) },
    )
    .unwrap();
    for serial in 0..100 {
        server.apply(&similar_op(&mut rng, serial));
        server.commit().unwrap();
    }
    let (written, tight) =
        (dump(&mut server).unwrap(), Options { memtable_bytes: 4 << 10, log_bytes: 4 << 10, ..small(2) });
    let whole = disk.snapshot(0);
    drop(Server::open(Arc::new(whole.clone()), &tight).unwrap());
    assert!(whole.paths().iter().any(|path| path.ends_with(".sst")), "recovery has flushed");
    for cut in 0..=whole.mutation_count() {
        let again = disk.snapshot(cut);
        again.halt_after(cut);
        drop(Server::open(Arc::new(again.clone()), &tight));
        for _ in 0..2 {
            again.power_loss_as(Loss::Random);
            let mut server = Server::open(Arc::new(again.clone()), &small(1)).unwrap();
            assert!(
                server.report.damaged_slots.is_empty() && dump(&mut server).unwrap() == written,
                "cut after {cut}"
            );
        }
    }
}

/// Rule R109.
#[test]
fn a_record_without_a_log_entry_is_no_base_and_is_durable_after_its_flush() {
    for flushes in [false, true] {
        let options = Options { memtable_bytes: 1 << 20, ..small(1) };
        let ((disk, mut server), slot) = (Server::on_empty_disk(&options), key(0).0);
        let put = |name: &[u8], serial| Op {
            slot,
            changes: vec![Change::Put(name.into(), similar_record(b"a", serial), 1)],
        };
        assert!(bulk::skip_log(slot, true, server.engine(slot)));
        let lsn = server.apply(&put(b"a", 1));
        bulk::skip_log(slot, false, server.engine(slot));
        server.apply(&put(b"b", 2));
        if flushes {
            bulk::flush_unlogged(slot, server.engine(slot));
        }
        server.commit_and_settle();
        assert_eq!(bulk::flushed(slot, server.engine(slot)) >= lsn, flushes);
        let mut again = Server::open(Arc::new(disk.fork(0)), &options).unwrap();
        assert!(again.report.damaged_slots.is_empty());
        assert_eq!(again.get(slot, b"a").unwrap().is_some(), flushes);
        assert_eq!(again.get(slot, b"b").unwrap().unwrap(), similar_record(b"a", 2));
    }
}
