//! A clean stop leaves little of the commit log, which the next start would read whole.

use super::harness::{TestCluster, ok};
use clockwise_wire::resp::Reply;
use std::fs;

#[test]
#[ignore = "long: restarts a server"]
fn a_few_megabytes_do_not_stay_in_the_log() {
    let (mut cluster, value) = (TestCluster::ready(1, &[]), "v".repeat(50_000));
    for key in 0..80 {
        assert_eq!(cluster.call(0, &["SET", &key.to_string(), &value]), ok());
    }
    cluster.stop(0);
    let segments = fs::read_dir(cluster.data(0).join("log")).unwrap();
    let bytes: u64 = segments.map(|entry| entry.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes <= 1 << 20, "{bytes} bytes");
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call(0, &["GET", "79"]), Reply::Bulk(value.into()));
}
