//! Frames with several messages.

use super::{TAG, feed, messages, ping};
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    protocol::message::{BatchId, BodyRef, Message, MessageRef, OpId, OpRef, Stamp, Terms, Watermarks},
    protocol::request::{Ack, Level},
    records::slot::Slot,
    records::tree::{Fingerprint, ReadProof},
    time::hlc::Hlc,
};
use clockwise_wire::{
    error::WireError,
    limits::{BATCH_BYTES, BATCHED_BYTES},
    peer::{BatchWriter, batchable, encode_frame},
};
use fastrand::Rng;

const STAMP: Stamp =
    Stamp { epoch: Epoch(1), sender: MemberNumber(2), incarnation: 3, fence: Hlc(4), watermark: Hlc(5) };
const BODIES: [BodyRef<'_>; 13] = [
    BodyRef::Taken { durable: false },
    BodyRef::Taken { durable: true },
    BodyRef::Overwrite { terms: Terms::Store, key: b"k", over: b"ov", change: 6, record: b"rec" },
    BodyRef::Read { key: b"key", digest: Fingerprint::Digest(7), durable: false },
    BodyRef::Read { key: b"key", digest: Fingerprint::Proof(ReadProof(7)), durable: false },
    BodyRef::Same(STAMP),
    BodyRef::Attached {
        watermarks: Watermarks { fence: Hlc(4), watermark: Hlc(5) },
        digest: 7,
        write: b"write",
    },
    BodyRef::Stored,
    BodyRef::Overwrite { terms: Terms::Offer, key: b"k", over: b"ov", change: 6, record: b"rec" },
    BodyRef::Overwrite { terms: Terms::EagerOffer, key: b"k", over: b"ov", change: 6, record: b"rec" },
    BodyRef::Accepted,
    BodyRef::Read { key: b"key", digest: Fingerprint::Digest(7), durable: true },
    BodyRef::Read { key: b"key", digest: Fingerprint::Proof(ReadProof(7)), durable: true },
];

fn message(body: BodyRef<'_>) -> Message {
    let slot = Slot::new(258).expect("a slot");
    MessageRef { epoch: Epoch(3), deadline_ms: 9, time: Hlc(10), slot, op: OpId(11), body }.to_message()
}

fn encode(messages: &[Message]) -> Vec<u8> {
    let (mut batch, mut out) = (BatchWriter::default(), Vec::new());
    for message in messages {
        if let Some(message) = batchable(message) {
            batch.push(&message, TAG, &mut out);
        } else {
            batch.close(&mut out);
            encode_frame(message, TAG, &mut out).expect("a small message");
        }
    }
    batch.close(&mut out);
    out
}

/// A valid envelope around the bytes of messages.
fn envelope(messages: &[u8]) -> Vec<u8> {
    let length = (22 + messages.len() as u32).to_le_bytes();
    let bytes = [&length[..], &[3, 35], &TAG.to_le_bytes(), &3u64.to_le_bytes(), messages].concat();
    [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat()
}

fn golden() -> [Vec<u8>; 13] {
    let entry = |code, rest: &[&[u8]]| {
        [&[code, 2, 1, 9, 0, 0, 0][..], &10u64.to_le_bytes(), &11u64.to_le_bytes(), &rest.concat()].concat()
    };
    [
        entry(0, &[]),
        entry(1, &[]),
        entry(2, &[&6u128.to_le_bytes(), &[1, 0, 2, 0, 3, 0], b"kovrec"]),
        entry(3, &[&7u128.to_le_bytes(), &[3, 0], b"key"]),
        entry(44, &[&7u128.to_le_bytes(), &[3, 0], b"key"]),
        entry(4, &[&1u64.to_le_bytes(), &[2, 0, 0, 0, 3, 0, 0, 0], &4u64.to_le_bytes(), &5u64.to_le_bytes()]),
        entry(5, &[&4u64.to_le_bytes(), &5u64.to_le_bytes(), &7u128.to_le_bytes(), &[5, 0], b"write"]),
        entry(6, &[]),
        entry(7, &[&6u128.to_le_bytes(), &[1, 0, 2, 0, 3, 0], b"kovrec"]),
        entry(8, &[&6u128.to_le_bytes(), &[1, 0, 2, 0, 3, 0], b"kovrec"]),
        entry(9, &[]),
        entry(67, &[&7u128.to_le_bytes(), &[3, 0], b"key"]),
        entry(108, &[&7u128.to_le_bytes(), &[3, 0], b"key"]),
    ]
}

#[test]
fn golden_batch() {
    assert_eq!(encode(&BODIES.map(message)), envelope(&golden().concat()));
}

#[test]
fn golden_forwarded_requests_and_their_answer() {
    let forward = |request| BodyRef::Forward { key: b"k", request, level: Level::MAJORITY, timeout_ms: 7 };
    let acks = [(1, false), (3, true)].map(|(member, durable)| Ack {
        member: MemberNumber(member),
        owner: true,
        durable,
    });
    let read = |is_whole| BodyRef::DirectReadAck { watermark: Hlc(5), is_whole, record: b"r" };
    let ask = |is_whole, durable| BodyRef::DirectRead { key: b"k", is_whole, durable };
    let written = |existed| BodyRef::Written { acks, existed, head: b"h" };
    let cases: [(u8, BodyRef<'_>, &[u8]); 14] = [
        (32, BodyRef::Changed { reply: b"r", acks }, b"\x01\0\0\0\x01\x03\0\0\0\x03\x01\0r"),
        (33, forward(OpRef::Get), b"\x05\0\x07\0\0\0\x01\0\0\0k"),
        (34, forward(OpRef::Set(b"v", None)), b"\x05\0\x07\0\0\0\x01\0\x01\0kv"),
        (35, forward(OpRef::Set(b"v", Some(8))), b"\x05\0\x07\0\0\0\x01\0\x01\0kv\x08\0\0\0\0\0\0\0"),
        (36, forward(OpRef::Delete), b"\x05\0\x07\0\0\0\x01\0\0\0k"),
        (37, forward(OpRef::Rmw(b"ch")), b"\x05\0\x07\0\0\0\x01\0\x02\0kch"),
        (38, written(false), b"\x01\0\0\0\x01\x03\0\0\0\x03\x01\0h"),
        (39, written(true), b"\x01\0\0\0\x01\x03\0\0\0\x03\x01\0h"),
        (40, read(false), b"\x05\0\0\0\0\0\0\0\x01\0r"),
        (41, read(true), b"\x05\0\0\0\0\0\0\0\x01\0r"),
        (42, ask(false, false), b"\x01\0k"),
        (43, ask(true, false), b"\x01\0k"),
        (106, ask(false, true), b"\x01\0k"),
        (107, ask(true, true), b"\x01\0k"),
    ];
    for (code, body, rest) in cases {
        let entry = [&[code], &golden()[0][1..], rest].concat();
        assert_eq!(encode(&[message(body)]), envelope(&entry));
        assert_eq!(feed([&envelope(&entry)[..]]), (vec![message(body)], None));
        assert!((1..entry.len()).all(|end| feed([&envelope(&entry[..end])[..]]).1.is_some()), "{code}");
    }
    for (kind, body, end) in [
        (70, read(true), &b"\x05\0\0\0\0\0\0\0\x01r"[..]),
        (79, ask(true, false), b"\x01k\x01\0"),
        (71, written(true), b"\x02\x01\x01\x03\x03\x01h"),
    ] {
        let bytes = super::frame(&message(body));
        assert!(bytes[5] == kind && bytes[..bytes.len() - 4].ends_with(end), "{bytes:?}");
        assert_eq!(feed([&bytes[..]]), (vec![message(body)], None));
    }
}

#[test]
fn messages_keep_their_order_among_other_frames_and_epochs() {
    let mut rng = Rng::with_seed(35);
    let mut sent = Vec::new();
    for _ in 0..3_000 {
        let kind = rng.u8(..messages::KINDS);
        sent.push(match rng.u8(..8) {
            0 | 1 => messages::message(&mut rng, kind),
            2 => Message { epoch: Epoch(4), ..message(BODIES[rng.usize(..BODIES.len())]) },
            _ => message(BODIES[rng.usize(..BODIES.len())]),
        });
    }
    let bytes = encode(&sent);
    for piece in [1, 7, 4_096] {
        assert_eq!(feed(bytes.chunks(piece)), (sent.clone(), None));
    }
}

#[test]
fn batches_and_their_messages_have_limits() {
    let write = |length| {
        message(BodyRef::Overwrite {
            terms: Terms::Store,
            key: b"",
            over: b"",
            change: 0,
            record: &vec![1; length],
        })
    };
    assert_eq!((batchable(&write(BATCHED_BYTES.real + 1)), batchable(&ping())), (None, None));
    let sent = vec![write(BATCHED_BYTES.real); 50];
    let bytes = encode(&sent);
    assert_eq!(
        feed([&bytes[..BATCH_BYTES.real + BATCHED_BYTES.real]]).0.len(),
        BATCH_BYTES.real / BATCHED_BYTES.real
    );
    assert_eq!(feed([&bytes[..]]), (sent, None));
}

#[test]
fn a_malformed_batch_closes_the_link() {
    let golden = golden();
    let mut wrong: Vec<_> =
        golden.iter().flat_map(|entry| (1..entry.len()).map(|end| entry[..end].to_vec())).collect();
    // An unknown code, no slot, and a key over the limit.
    wrong.push([&[255], &golden[0][1..]].concat());
    wrong.push([&[0, 0, 0x40], &golden[0][3..]].concat());
    wrong.push([&golden[3][..39], &[1, 0x10], &[0; 0x1001]].concat());
    for bytes in wrong {
        let error = WireError::Close("peer frame of kind 35 is malformed".into());
        assert_eq!(feed([&envelope(&bytes)[..]]), (vec![], Some(error)), "{bytes:?}");
    }
}

#[test]
fn golden_commits() {
    let dot = Dot { actor: Actor { member: MemberNumber(4), incarnation: 5 }, counter: 6 };
    for (code, is_last) in [(16, false), (17, true)] {
        let decided =
            message(BodyRef::Decided { origin: BatchId { dot, proposer: MemberNumber(7) }, is_last });
        let entry =
            [&[code], &golden()[0][1..], &[4, 0, 0, 0, 5, 0, 0, 0], &6u64.to_le_bytes(), &[7, 0, 0, 0]]
                .concat();
        assert_eq!(encode(std::slice::from_ref(&decided)), envelope(&entry));
        assert_eq!(feed([&envelope(&entry)[..]]), (vec![decided], None));
    }
}
