//! Messages of publish and subscribe pass through `core` unchanged.

use super::cluster::{Cluster, layout};
use bytes::Bytes;
use clockwise_core::{base::ids::MemberNumber, bug::Bug, records::slot::Slot};

#[test]
fn a_message_arrives_once_under_any_layout_and_is_never_sent_again() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    cluster.pass(100);
    cluster.install(3, layout(2, &[1, 2, 3, 4], 3));
    cluster.cut = vec![(1, 4), (4, 1)];
    let (to, slot, bytes) = ([2, 3, 4].map(MemberNumber), Slot::of(b"k"), Bytes::from("batch"));
    cluster.with(1, |shard, now, store, out| shard.send_pubsub((&to, slot), bytes.clone(), now, store, out));
    cluster.settle();
    cluster.cut.clear();
    cluster.pass(2_000);
    assert_eq!(cluster.published, [2, 3].map(|receiver| (receiver, 1, slot, bytes.clone())));
}
