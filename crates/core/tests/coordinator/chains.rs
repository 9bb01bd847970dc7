//! A proposer in doubt needs every later proposal of its key (rule R39), also one that has reached it only as a commit (rule R44).

use super::{
    cluster::{Cluster, Sent},
    commits::start_of,
    paxos::{change, rmw_reply, settle_without},
};
use clockwise_core::{
    bug::Bug,
    protocol::message::{Body, Vote},
    protocol::request::Level,
    shard::LinkState,
};

/// Why a proposal does not reach an owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Miss {
    /// The link is down, and returns before the decision.
    LinkDown,
    LinkFull,
}

/// How a commit with the write arrives.
type Relay = fn(Sent) -> Sent;

/// The second owner decides a change whose proposal the first owner misses. A request for the write would be answered too late.
fn decide_unseen(cluster: &mut Cluster, [first, second, third]: [u32; 3], miss: Miss, relay: Relay) {
    let client = (1..=5).find(|at| ![first, second, third].contains(at)).expect("five servers");
    cluster.mono_ms += 1;
    cluster.link(client, first, LinkState::Down);
    if miss == Miss::LinkDown {
        cluster.link(second, first, LinkState::Down);
    }
    let ticket = cluster.begin(client, "k", change("+10"), Level::SLOPPY);
    while let Some((from, to, message)) = cluster.queue.front().cloned() {
        match message.body {
            Body::Attached { .. } | Body::Accept { .. } | Body::Prepare { .. } if to.0 == first => {
                cluster.queue.pop_front();
                cluster.with(from.0, |shard, now, store, out| {
                    shard.on_send_failed(to, &message, now, store, out)
                });
                continue;
            }
            Body::NotHeld { .. } => {
                cluster.queue.pop_front();
                continue;
            }
            Body::AttachedAck { .. } | Body::Vote { vote: Vote::Accepted, .. } => {
                cluster.link(second, first, LinkState::Up);
            }
            Body::Write { .. } if to.0 == first => cluster.queue[0] = relay((from, to, message)),
            _ => {}
        }
        cluster.deliver();
    }
    rmw_reply(cluster, ticket);
}

/// The reply to an increment whose proposer gets no vote, and then misses two proposals. If the third owner holds the increment, the
/// second owner adopts it in an accept phase. Otherwise the second owner's attached proposal is accepted.
fn reply_in_doubt(is_held: bool, miss: Miss, relay: Relay) -> String {
    let (mut cluster, owners @ [first, second, third]) = start_of(5, Bug::None);
    cluster.cut = if is_held { vec![(first, second)] } else { vec![(first, second), (first, third)] };
    let ticket = cluster.begin(first, "k", change("+1"), Level::SLOPPY);
    settle_without(&mut cluster, |body| matches!(body, Body::AttachedAck { .. }));
    cluster.cut.clear();
    (0..2).for_each(|_| decide_unseen(&mut cluster, owners, miss, relay));
    for state in [LinkState::Down, LinkState::Up] {
        [second, third].into_iter().for_each(|other| cluster.link(first, other, state));
    }
    cluster.pass(2_000);
    rmw_reply(&cluster, ticket)
}

#[test]
fn an_owner_behind_a_full_link_gets_the_write() {
    assert_eq!([false, true].map(|is_held| reply_in_doubt(is_held, Miss::LinkFull, |it| it)), ["21", "1"]);
}

#[test]
fn an_owner_that_was_not_sent_an_attached_proposal_gets_the_write() {
    assert_eq!(reply_in_doubt(false, Miss::LinkDown, |it| it), "21");
}

#[test]
fn an_owner_that_was_not_sent_an_accept_gets_the_write() {
    assert_eq!(reply_in_doubt(true, Miss::LinkDown, |it| it), "1");
}

#[test]
fn a_commit_that_its_receiver_passes_on_fills_the_chain() {
    let shared: Relay = |(from, to, mut message)| {
        let Body::Write { op, write, .. } = message.body else { panic!("a write") };
        message.body = Body::SharedWrite { op, pass_to: Default::default(), write };
        (from, to, message)
    };
    assert_eq!(reply_in_doubt(true, Miss::LinkFull, shared), "1");
}

#[test]
fn a_commit_that_was_passed_on_fills_the_chain() {
    let passed: Relay = |(from, to, mut message)| {
        let Body::Write { op, write, .. } = message.body else { panic!("a write") };
        message.body = Body::PassedWrite { op, coordinator: from, write };
        (from, to, message)
    };
    assert_eq!(reply_in_doubt(true, Miss::LinkFull, passed), "1");
}
