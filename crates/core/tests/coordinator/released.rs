//! The proposals for single keys that releases up to 0.6 have stored. `docs/internals/formats/hints.md` describes the bytes.

use super::{
    cluster::{Cluster, level},
    commits::start,
    paxos::{change, rmw_reply},
};
use clockwise_core::{
    base::varint::Reader,
    bug::Bug,
    protocol::request::Level,
    records::slot::Slot,
    records::storage::{Mutation, Storage},
    records::version::{Entry, Write},
};

/// The first increment of `k`, as 0.6 has stored it.
const STORED: &[u8] = b"\x02\
    \x01\x01\x01k\xfe\xff\xff\xff\x1f\x84\x80\x90\x95\xf4\x01\x83\x80\x90\x95\xf4\x01\x01\0\
    \xa4B\x0f\0\0\0\x01\0\0\x011";

/// The next increment, computed from that proposal.
fn successor() -> Vec<u8> {
    let mut write = Write::decode(&mut Reader::new(STORED[1..].into())).expect("a write");
    write.ctx.add_range(write.dot.actor, write.lo, write.dot.counter);
    (write.lo, write.dot.counter) = (write.dot.counter + 1, write.dot.counter + 256);
    (write.time, write.payload) = (write.time.next(), Entry::string("2".into(), None).into());
    let mut stored = vec![STORED[0]];
    write.encode(&mut stored);
    stored
}

fn restart_with(cluster: &mut Cluster, at: u32, record: &[u8], bug: Bug) {
    let put = Mutation::Put { key: &[0; 17], record, live: 1, sums: &[] };
    cluster.servers[at as usize - 1].store.apply(Slot::of(b"k").hints(), &[put]);
    cluster.stop(at);
    cluster.start_again(at, bug);
}

fn increment(cluster: &mut Cluster, at: u32) -> String {
    let ticket = cluster.begin(at, "k", change("+1"), Level::SLOPPY);
    cluster.pass_with_disks(3_000);
    rmw_reply(cluster, ticket)
}

#[test]
fn a_stored_proposal_is_decided_and_removed() {
    let (mut cluster, owners) = start(Bug::None);
    owners[1..].iter().for_each(|at| restart_with(&mut cluster, *at, STORED, Bug::None));
    cluster.pass_with_disks(4_000);
    for server in &cluster.servers {
        assert_eq!((server.shard.stats().proposals, server.store.live(Slot::of(b"k").hints())), (0, 0));
    }
    assert_eq!(cluster.value(owners[0], "k", level(1, false)).as_deref(), Some("1"));
    assert_eq!(increment(&mut cluster, owners[0]), "2");
}

/// Two owners have accepted the second increment, which was answered. The one that is left meets an owner with the first.
#[test]
fn the_later_of_two_stored_proposals_wins() {
    let count = |bug, holder: usize| {
        let (mut cluster, owners) = start(bug);
        cluster.stop(owners[2]);
        restart_with(&mut cluster, owners[holder], &successor(), bug);
        restart_with(&mut cluster, owners[1 - holder], STORED, bug);
        cluster.pass_with_disks(20);
        // The owner with the earlier proposal settles first.
        for _ in 0..300 {
            cluster.tick_alone(owners[1 - holder]);
            cluster.settle_with_disks();
        }
        increment(&mut cluster, owners[0])
    };
    assert_eq!([0, 1].map(|holder| count(Bug::None, holder)), ["3", "3"]);
    assert_ne!([0, 1].map(|holder| count(Bug::LowerProposalAdopted, holder)), ["3", "3"], "the bug shows");
}
