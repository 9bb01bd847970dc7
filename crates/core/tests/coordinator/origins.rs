//! A value that is decided again stays the same value for clients (rule R68).

use super::{
    cluster::{BLIND, Cluster, level},
    paxos::{change, owners},
    values,
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Op, Outcome},
    records::version::{Record, RetryToken, Token, Version},
};

/// A key with the plain value 1, and the context of a client that has read it.
fn start(bug: Bug) -> (Cluster, Token) {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.pass(100);
    cluster.set(1, "k", "1", Basis::Plain, level(3, false));
    let context = read(&mut cluster).token();
    (cluster, context)
}

fn read(cluster: &mut Cluster) -> Record {
    cluster.get(2, "k", level(3, true)).record
}

/// Has the value decided again: a new retry token must be stored, although its change only reads.
fn repeat(cluster: &mut Cluster, number: u64) {
    let token = RetryToken { name: 1_000_001 << 80 | 1, number };
    let op = Op::Once { token, change: Bytes::from_static(b"=") };
    let outcome = cluster.run(owners(cluster, "k")[0], "k", op, level(2, false));
    assert!(matches!(outcome, Outcome::Changed(_)), "{outcome:?}");
}

fn set(basis: Basis) -> Op {
    Op::Set { basis, value: "new".into(), expires_ms: None }
}

#[test]
fn an_earlier_context_covers_the_repeats() {
    let left = |bug, op: fn(Token) -> Op| {
        let (mut cluster, context) = start(bug);
        (1..=3).for_each(|number| repeat(&mut cluster, number));
        cluster.run(3, "k", op(context), level(3, false));
        values(&read(&mut cluster)).join(",")
    };
    let both = |op| [Bug::None, Bug::OriginNotNamed].map(|bug| left(bug, op));
    assert_eq!(both(|context| Op::Delete { basis: Basis::Causal(context) }), ["", "1"]);
    assert_eq!(both(|context| set(Basis::Causal(context))), ["new", "1,new"]);
    assert_eq!(both(|context| set(Basis::Checked(context))), ["new", "1"]);
}

#[test]
fn a_concurrent_repeat_does_not_undo_a_delete() {
    let left = |bug| {
        let (mut cluster, context) = start(bug);
        let owners = owners(&cluster, "k");
        cluster.cut = owners[..2].iter().flat_map(|&it| [(it, owners[2]), (owners[2], it)]).collect();
        cluster.run(owners[2], "k", Op::Delete { basis: Basis::Causal(context) }, level(1, false));
        repeat(&mut cluster, 1);
        cluster.cut.clear();
        values(&read(&mut cluster)).join(",")
    };
    assert_eq!([Bug::None, Bug::OriginNotNamed].map(left), ["", "1"]);
}

#[test]
fn an_earlier_context_does_not_cover_a_changed_value() {
    let (mut cluster, context) = start(Bug::None);
    repeat(&mut cluster, 1);
    cluster.run(1, "k", change("+1"), level(3, false));
    repeat(&mut cluster, 2);
    cluster.run(3, "k", set(Basis::Checked(context.clone())), level(3, false));
    cluster.run(3, "k", Op::Delete { basis: Basis::Causal(context) }, level(3, false));
    assert_eq!(values(&read(&mut cluster)), ["2"]);
}

#[test]
fn a_repeat_does_not_hide_a_later_sibling_from_get() {
    let got = |bug| {
        let (mut cluster, _) = start(bug);
        cluster.run(3, "k", set(BLIND), level(3, false));
        repeat(&mut cluster, 1);
        read(&mut cluster).plain(0).and_then(Version::entry).expect("it has values").bytes
    };
    assert_eq!([Bug::None, Bug::OriginNotNamed].map(got), ["new", "1"]);
}
