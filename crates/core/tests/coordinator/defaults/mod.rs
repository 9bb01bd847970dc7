//! What the sloppy level promises for locks, counters and pipelines. Each bug of [`Bug::OF_DEFAULTS`] has a scene here that
//! ends differently with it.

mod deletes;
mod order;
mod outcomes;
mod plain;
mod stand_ins;

use super::{
    cluster::{Cluster, kinds::*, level, plain},
    paxos::{change, owners, rmw_reply, settle_without},
};
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Level, Op, Outcome, Ticket},
    shard::LinkState,
};

const DELETE: Op = Op::Delete { basis: Basis::Plain };

/// A cluster of present servers that have met, with the owners of the key `k`, the proposer first, and the other servers.
fn start(servers: u32, bug: Bug) -> (Cluster, [u32; 3], Vec<u32>) {
    let mut cluster = Cluster::attaching(servers, 3, bug);
    cluster.pass(5_000);
    let owners: [u32; 3] = owners(&cluster, "k").try_into().expect("three owners");
    (cluster, owners, (1..=servers).filter(|server| !owners.contains(server)).collect())
}

fn begin(cluster: &mut Cluster, at: u32, op: Op) -> Ticket {
    cluster.begin(at, "k", op, Level::SLOPPY)
}

/// How a request ends, in a word: the answer of a change, whether a write has found a value, or the failure.
fn end(cluster: &mut Cluster, ticket: Ticket) -> String {
    cluster.settle();
    while !cluster.replies.contains_key(&ticket) {
        cluster.pass(10);
    }
    match &cluster.replies[&ticket] {
        Outcome::Changed(_) => rmw_reply(cluster, ticket),
        Outcome::Written(answer) => if answer.existed { "replaced" } else { "new" }.to_owned(),
        Outcome::Rejected(reason) => format!("{reason:?}").split(' ').take(1).collect(),
        Outcome::Unknown { .. } => "Unknown".to_owned(),
        other => panic!("{other:?}"),
    }
}

fn run(cluster: &mut Cluster, at: u32, op: Op) -> String {
    let ticket = begin(cluster, at, op);
    end(cluster, ticket)
}

/// The value that all owners together have.
fn value(cluster: &mut Cluster, at: u32) -> Option<String> {
    cluster.value(at, "k", level(3, true))
}

/// Breaks the links between two groups of servers, or mends them.
fn link(cluster: &mut Cluster, these: &[u32], those: &[u32], state: LinkState) {
    for (one, other) in these.iter().flat_map(|one| those.iter().map(move |other| (*one, *other))) {
        for pair in [(one, other), (other, one)] {
            cluster.cut.retain(|cut| *cut != pair);
            cluster.cut.extend((state == LinkState::Down).then_some(pair));
            cluster.link(pair.0, pair.1, state);
        }
    }
}
