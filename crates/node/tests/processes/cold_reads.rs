//! Keys that are only on the disk, with and without io_uring.

use crate::harness::{Client, TestCluster, add_namespace, namespace_client, skipped, wait_until};
use rustix::fs::{Advice, fadvise};
use std::fs;

const KEYS: usize = 600;

/// Some values are longer than the blocks that io_uring reads.
fn value(key: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(key as u64);
    (0..rng.usize(1..if key.is_multiple_of(10) { 100_000 } else { 10_000 }))
        .map(|_| rng.alphanumeric())
        .collect()
}

#[test]
fn pipelines_get_their_values_from_the_disk_in_both_keyspaces() {
    let mut cluster = TestCluster::ready(1, &["--memory", "10MiB"]);
    for mut client in [Client::connect(cluster.plain(0)), add_namespace(cluster.plain(0), "app")] {
        let sets = Vec::from_iter((0..KEYS).map(|key| format!("SET {key} {}", value(key))));
        sets.chunks(20).for_each(|sets| assert_eq!(client.texts(sets), ["OK"; 20]));
    }
    for io_uring in ["false", "true"] {
        cluster.stop(0);
        cluster.start(0, &["--io-uring", io_uring]);
        cluster.wait_until_ready();
        for table in fs::read_dir(cluster.data(0).join("cells"))
            .unwrap()
            .flatten()
            .flat_map(|it| fs::File::open(it.path()))
        {
            fadvise(table, 0, None, Advice::DontNeed).unwrap();
        }
        for mut client in [Client::connect(cluster.plain(0)), namespace_client(cluster.plain(0), "app")] {
            let values = client.texts(&Vec::from_iter((0..KEYS).map(|key| format!("GET {key}"))));
            assert!(values.into_iter().eq((0..KEYS).map(value)));
        }
        let metric = |name| cluster.metric(0, name);
        wait_until("the reads are counted", || {
            metric("clockwise_engine_cold_reads_total") >= KEYS as f64 / 2.0
        });
        let from_disk =
            metric("clockwise_engine_cold_reads_total") - metric("clockwise_engine_page_cache_reads_total");
        if cluster.log(0).contains("io_uring is not available") || from_disk < KEYS as f64 / 4.0 {
            return skipped(
                "reads through io_uring",
                "the system refuses io_uring, or the files stay in memory",
            );
        }
        assert_eq!(metric("clockwise_io_uring_reads_total") > 0.0, io_uring == "true");
    }
}
