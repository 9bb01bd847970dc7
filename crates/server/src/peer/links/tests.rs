//! What happens to connections when the other members change. Shard 0 of 5 has links to a peer with 3 shards: three in
//! a cluster of five servers, one in a cluster of six.

use super::{LinkChange, LinkPlan, Links};
use crate::system::transport::{Output, Transport};
use bytes::BytesMut;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    protocol::message::{Body, Message, OpId, WriteVerdict},
    protocol::request::{Level, Op, Request},
    records::slot::Slot,
    shard::LinkState::{Down, Up},
    time::hlc::Hlc,
};
use clockwise_wire::peer::{Frame, FrameParser};
use std::net::Ipv4Addr;
use tokio::net::{TcpListener, TcpStream};

const PEER: MemberNumber = MemberNumber(2);

fn follow(links: &mut Links, others: u16, shards: u16) -> LinkPlan {
    let members: Vec<_> = (2..2 + others).map(|member| (MemberNumber(member.into()), Some(shards))).collect();
    links.follow(7, &members)
}

/// The remote shards of [`PEER`] in a list.
fn of_peer(list: &[(MemberNumber, u16)]) -> Vec<u16> {
    list.iter().filter(|(peer, _)| *peer == PEER).map(|&(_, shard)| shard).collect()
}

/// Outputs of open connections, with their other ends.
async fn outputs(count: usize) -> (Vec<Output>, Vec<TcpStream>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port is free");
    let (mut outputs, mut others) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let stream = TcpStream::connect(listener.local_addr().expect("it listens")).await;
        outputs.push(Output::new(Transport::new(stream.expect("somebody listens"))));
        others.push(listener.accept().await.expect("somebody connects").0);
    }
    (outputs, others)
}

/// The link that a message about a cell takes.
fn taken(links: &mut Links, cell: u16) -> Option<u16> {
    let message = Message {
        epoch: Epoch(1),
        deadline_ms: 0,
        time: Hlc(1),
        slot: Slot::new(cell),
        body: Body::Ping { sent_ms: 1 },
    };
    let (mut dirty, mut failed) = (Vec::new(), Vec::new());
    links.send(&[PEER], &message, &mut dirty, &mut failed);
    assert_eq!(dirty.len() + failed.len(), 1);
    for &(peer, shard) in &dirty {
        links.output(peer, shard).expect("it was just used").dirty = false;
    }
    dirty.first().map(|&(_, shard)| shard)
}

#[test]
fn links_that_are_no_longer_needed_still_carry_messages_under_way() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let (outputs, _others) = outputs(3).await;
        let mut links = Links::new(0, 5);
        assert_eq!(of_peer(&follow(&mut links, 4, 3).needed), [0, 1, 2]);
        let mut states = Vec::new();
        for (shard, output) in (0..).zip(outputs) {
            states.extend(links.connect(PEER, shard, 1, output).expect("it is needed").states);
        }
        assert_eq!(states, [Up]);
        assert_eq!([0, 5, 10, 15].map(|cell| taken(&mut links, cell)), [0, 2, 1, 0].map(Some));

        // One more server.
        let plan = follow(&mut links, 5, 3);
        assert_eq!((of_peer(&plan.needed), of_peer(&plan.leaving)), (vec![0], vec![1, 2]));
        assert!(plan.changes.is_empty() && links.is_up(PEER));
        assert!((0..3).all(|shard| links.is_current(PEER, shard, 1)), "what arrives is still read");
        assert_eq!([0, 5, 10, 15].map(|cell| taken(&mut links, cell)), [0; 4].map(Some));
        assert!(follow(&mut links, 5, 3).leaving.is_empty(), "it is reported only once");

        // The peer closes one connection, and answers on it may be lost. This side closes the other one.
        let lost = LinkChange { states: vec![Down, Up], concerns_all: true };
        assert_eq!(links.disconnect(PEER, 2, 1), lost);
        links.close_leaving(PEER, 1);
        links.close_leaving(PEER, 0);
        assert_eq!([0, 1, 2].map(|shard| links.is_current(PEER, shard, 1)), [true, false, false]);
        assert!(links.is_up(PEER));

        // Back to five servers: until the links are connected, the peer forwards the messages between its shards.
        let plan = follow(&mut links, 4, 3);
        assert_eq!(of_peer(&plan.needed), [0, 1, 2]);
        assert!(plan.changes.contains(&(PEER, Down)) && !links.is_up(PEER));
        assert_eq!([0, 5, 10, 15].map(|cell| taken(&mut links, cell)), [0; 4].map(Some));
        assert_eq!(links.disconnect(PEER, 0, 1).states, []);
        assert_eq!(taken(&mut links, 0), None);
    });
}

#[test]
fn a_leaving_link_takes_no_new_connection_and_stays_if_it_is_needed_again() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let (mut outputs, _others) = outputs(3).await;
        let mut links = Links::new(0, 5);
        follow(&mut links, 4, 3);
        links.connect(PEER, 1, 1, outputs.remove(0)).expect("it is needed");
        follow(&mut links, 5, 3);
        assert!(links.connect(PEER, 1, 2, outputs.remove(0)).is_err());
        follow(&mut links, 4, 3);
        links.close_leaving(PEER, 1);
        assert!(links.is_connected(PEER, 1), "it is needed again");
        // A peer with a different number of shards is a new process, so its old links are useless.
        let plan = follow(&mut links, 4, 5);
        assert_eq!(of_peer(&plan.needed), [0]);
        assert!(plan.leaving.is_empty() && !links.is_connected(PEER, 1));
    });
}

/// Whether an acknowledgement and a forwarded request leave in a batch.
fn are_batched(links: &mut Links) -> [bool; 2] {
    let (op, verdict) = (OpId(1), WriteVerdict::Taken { durable: false, is_beaten: false });
    let request = Box::new(Request { key: "k".into(), op: Op::Get, level: Level::SLOPPY, timeout_ms: 1 });
    [Body::WriteAck { op, verdict }, Body::Forward { op, request }].map(|body| is_batched(links, body))
}

fn is_batched(links: &mut Links, body: Body) -> bool {
    let message = Message { epoch: Epoch(1), deadline_ms: 0, time: Hlc(1), slot: Slot::new(0), body };
    links.send(&[PEER], &message, &mut Vec::new(), &mut Vec::new());
    let sent = std::mem::take(links.output(PEER, 0).expect("it is connected").buffer());
    let frame = FrameParser::new(links.cluster_tag()).next(&mut BytesMut::from(&sent[..]));
    matches!(frame.expect("it is sound").expect("it is whole"), Frame::Batch(_))
}

#[test]
fn answers_and_forwarded_requests_leave_in_batches() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let (mut outputs, _others) = outputs(1).await;
        let mut links = Links::new(0, 1);
        follow(&mut links, 2, 1);
        links.connect(PEER, 0, 1, outputs.remove(0)).expect("it is needed");
        assert_eq!(are_batched(&mut links), [true, true]);
    });
}
