//! Frames and handshake between servers: encoded messages are decoded whatever the split, damaged ones are refused.

mod batches;
mod messages;

use bytes::{Bytes, BytesMut};
use clockwise_core::{
    anti_entropy::{Exchange, Watermarks},
    gossip::{Beat, GossipEntry, GossipMessage, GossipState, MemberProgress, Suspicion},
    hlc::Hlc,
    ids::{Epoch, MemberNumber, NodeId},
    layout::Addresses,
    limits::GOSSIP_BYTES,
    message::RoundStep,
    message::{Body, KeyList, Message, OpId, ReadVerdict, Stamp, StampedRecord},
    point::{POINT_HASH_BITS, Point},
    request::{Level, Need, Op, Outcome, Rejected, Request},
    slot::Slot,
    tree::Sum,
    witness::Process,
};
use clockwise_wire::{
    error::WireError,
    limits::{FRAME_BYTES, HANDSHAKE_BYTES},
    peer::{
        Frame, FrameParser, Handshake, HandshakeParser, Hello, LinkPurpose, PEER_VERSION, PlainMark,
        SecretProofs, Side, TooLarge, Transcript, cluster_tag, encode_frame, encode_handshake, signed_bytes,
    },
};
use fastrand::Rng;

const TAG: u64 = 0x0123_4567_89ab_cdef;
/// The kind of gossip in `messages`.
const GOSSIP: u8 = 23;

fn frame(message: &Message) -> Vec<u8> {
    let mut out = Vec::new();
    encode_frame(message, TAG, &mut out).expect("a small message");
    out
}

fn feed<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<Message>, Option<WireError>) {
    let mut parser = FrameParser::new(TAG);
    let mut buf = BytesMut::new();
    let mut messages = Vec::new();
    for piece in pieces {
        buf.extend_from_slice(piece);
        loop {
            match parser.next(&mut buf) {
                Ok(Some(frame)) => match frame.into_messages() {
                    Ok(more) => messages.extend(more),
                    Err(error) => return (messages, Some(error)),
                },
                Ok(None) => break,
                Err(error) => return (messages, Some(error)),
            }
        }
    }
    (messages, None)
}

fn ping() -> Message {
    Message {
        epoch: Epoch(3),
        deadline_ms: 0,
        time: Hlc(0x0102_0304_0506_0708),
        slot: None,
        body: Body::Ping { sent_ms: 300 },
    }
}

#[test]
fn every_message_is_decoded_as_encoded() {
    let mut rng = Rng::with_seed(7);
    for round in 0..300 {
        for kind in 0..messages::KINDS {
            let message = messages::message(&mut rng, kind);
            assert_eq!(feed([&frame(&message)[..]]), (vec![message], None), "round {round} kind {kind}");
        }
    }
}

#[test]
fn coalesced_frames_are_decoded_whatever_the_split() {
    let mut rng = Rng::with_seed(8);
    let sent: Vec<Message> = (0..messages::KINDS).map(|kind| messages::message(&mut rng, kind)).collect();
    let mut bytes = Vec::new();
    sent.iter().for_each(|message| encode_frame(message, TAG, &mut bytes).unwrap());
    for at in 0..bytes.len() {
        assert_eq!(feed([&bytes[..at], &bytes[at..]]), (sent.clone(), None), "split at {at}");
    }
    assert_eq!(feed(bytes.chunks(1)), (sent, None));
}

#[test]
fn every_damaged_byte_is_detected() {
    let mut rng = Rng::with_seed(9);
    for kind in 0..messages::KINDS {
        let bytes = frame(&messages::message(&mut rng, kind));
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                let (messages, error) = feed([&damaged[..]]);
                assert!(messages.is_empty(), "kind {kind}, byte {at}, bit {bit}");
                // With a larger length, the parser may wait for more bytes. All other damage is an error at once.
                assert!(error.is_some() || at < 4, "kind {kind}, byte {at}, bit {bit}");
            }
        }
    }
}

#[test]
fn other_versions_and_clusters_are_refused_before_the_whole_frame_arrives() {
    let bytes = frame(&ping());
    let refused = |bytes: &[u8]| feed([bytes]).1.map(|error| (error.closes(), error.text().to_string()));
    let mut version = bytes.clone();
    version[4] = 9;
    let text = format!("peer speaks protocol version 9, this server speaks {PEER_VERSION}");
    assert_eq!(refused(&version[..5]), Some((true, text.clone())));
    assert_eq!(refused(&version), Some((true, text)));
    let mut other = Vec::new();
    encode_frame(&ping(), TAG ^ 1, &mut other).unwrap();
    assert_eq!(refused(&other[..13]), None);
    assert_eq!(refused(&other[..14]), Some((true, "peer frame is of another cluster".into())));
    let huge = (1u32 << 30).to_le_bytes();
    assert_eq!(
        refused(&huge),
        Some((true, format!("peer frame announces 1073741824 bytes (6 to {FRAME_BYTES} are allowed)")))
    );
    assert!(refused(&[5, 0, 0, 0]).is_some());
    assert!(refused(b"GET / HTTP/1.1\r\n").is_some());
}

#[test]
fn announced_lengths_allocate_nothing() {
    let mut buf = BytesMut::from(&(FRAME_BYTES as u32).to_le_bytes()[..]);
    buf.extend_from_slice(&[PEER_VERSION, 1]);
    let before = buf.capacity();
    assert_eq!(FrameParser::new(TAG).next(&mut buf), Ok(None));
    assert_eq!(buf.capacity(), before);
}

#[test]
fn malformed_content_in_a_valid_envelope_closes_the_link() {
    // A valid envelope around any body.
    let envelope = |kind: u8, body: &[u8]| {
        let mut bytes = frame(&ping());
        bytes.truncate(bytes.len() - 4 - 2);
        bytes[5] = kind;
        bytes.extend_from_slice(body);
        let length = bytes.len() as u32;
        bytes[..4].copy_from_slice(&length.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        bytes
    };
    assert_eq!(feed([&envelope(16, &[0xac, 0x02])[..]]).0, vec![ping()]);
    for (kind, body) in [
        (0, &[][..]),
        (22, &[][..]),
        (21, &[][..]),
        (21, &[3, 0][..]),
        // Announced marks that are missing, and a body over the limit.
        (21, &[0, 0xff, 0xff, 0xff, 0xff, 0x0f][..]),
        (21, &[0; GOSSIP_BYTES + 1][..]),
        (0xF0, &[][..]),
        (16, &[][..]),
        (16, &[0xac][..]),
        (16, &[1, 2][..]),
        (3, &[0; 9][..]),
        (3, &[0, 0, 0, 0, 0, 0, 0, 0, 4, 0][..]),
        // Keys and lists that are announced but missing, out of order or over their limits.
        (9, &[0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f][..]),
        (14, &[0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f][..]),
        (14, &[0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 1, 0][..]),
        (5, &[0, 0, 17][..]),
    ] {
        let (messages, error) = feed([&envelope(kind, body)[..]]);
        let text = format!("peer frame of kind {kind} is malformed");
        assert_eq!((messages, error), (vec![], Some(WireError::Close(text.into()))), "{body:?}");
    }
}

/// The frame with another byte at this place and a valid checksum.
fn changed(message: &Message, at: usize, byte: u8) -> Vec<u8> {
    let mut bytes = frame(message);
    bytes.truncate(bytes.len() - 4);
    bytes[at] = byte;
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

#[test]
fn another_set_of_replicas_closes_the_link() {
    assert_eq!(feed([&changed(&ping(), 24, 0)[..]]), (vec![ping()], None));
    let text = "peer frame of kind 16 is malformed";
    assert_eq!(feed([&changed(&ping(), 24, 1)[..]]), (vec![], Some(WireError::Close(text.into()))));
}

#[test]
fn a_wrong_clock_at_the_first_release_is_read_as_not_ready() {
    let outcome = Outcome::Rejected(Rejected::NotReady);
    let answer = Message { body: Body::ForwardAck { op: OpId(1), outcome: outcome.into() }, ..ping() };
    let code = frame(&answer).len() - 4 - 1;
    assert_eq!(frame(&answer)[code], 8);
    assert_eq!(feed([&changed(&answer, code, 7)[..]]), (vec![answer], None));
}

#[test]
fn a_frame_over_the_limit_appends_nothing() {
    let big = StampedRecord {
        stamp: Stamp {
            epoch: Epoch(1),
            sender: MemberNumber(1),
            incarnation: 1,
            fence: Hlc::ZERO,
            watermark: Hlc::ZERO,
        },
        record: Bytes::from(vec![1; 8 * 1024 * 1024]),
    };
    let repair = |count: usize| Message {
        body: Body::Repair { op: None, key: "k".into(), records: vec![big.clone(); count] },
        ..ping()
    };
    let mut out = frame(&ping());
    let before = out.clone();
    assert_eq!(encode_frame(&repair(4), TAG, &mut out), Err(TooLarge));
    assert_eq!(out, before);
    encode_frame(&repair(3), TAG, &mut out).unwrap();
    assert_eq!(feed([&out[..]]).0.len(), 2);
}

#[test]
fn records_share_the_buffer() {
    let record = Bytes::from(vec![7; 1000]);
    let stamp = Stamp {
        epoch: Epoch(1),
        sender: MemberNumber(1),
        incarnation: 1,
        fence: Hlc::ZERO,
        watermark: Hlc::ZERO,
    };
    let verdict = ReadVerdict::Record(StampedRecord { stamp, record: record.clone() });
    let bytes = frame(&Message { body: Body::ReadAck { op: OpId(1), verdict }, ..ping() });
    let mut buf = BytesMut::from(&bytes[..]);
    let range = buf.as_ptr_range();
    let Some(Frame::One(Message { body: Body::ReadAck { verdict: ReadVerdict::Record(read), .. }, .. })) =
        FrameParser::new(TAG).next(&mut buf).unwrap()
    else {
        panic!("not a record")
    };
    assert_eq!(read.record, record);
    assert!(range.contains(&read.record.as_ptr()));
}

/// Checksums of random frames, by kind. They reveal a change of the encoding, which passes every test that only decodes
/// what it has encoded. The checksums also change with the generator in `messages`: then take new ones from a version
/// whose encoding is unchanged.
#[test]
fn frames_of_every_kind_keep_their_bytes() {
    let expected: [u32; messages::KINDS as usize] = [
        0x84e60224, 0x5b6a50bb, 0x71c006b9, 0x1c884497, 0x54abde74, 0x7ba05577, 0x7323eb77, 0xea115dcf,
        0x0adece2c, 0x781e8c98, 0xae799c93, 0x99f552fb, 0xf4420fb2, 0x7f06bd6c, 0xaa336949, 0x29f15341,
        0xab6d45e1, 0xb0201b3e, 0xc05777a6, 0x0510ebb2, 0xeed5398c, 0x34ad7aa3, 0xf0f4da35, 0x022ef1ea,
        0x5c1e9457, 0xc5c354e8, 0xbb210e7a, 0x53e25b0c, 0xa101add8, 0xad72eaae, 0x573aa5c0, 0x422e53c6,
        0x23af1879, 0xa5d43125, 0x6bf0d32d, 0xcb702988, 0x4bb2271a, 0xe7cbb4c4, 0x37769bbf, 0x6740fc6d,
        0x0fd866fc, 0x8cecb988,
    ];
    let checksum = |kind| {
        let mut rng = Rng::with_seed(12);
        let frames = (0..200).map(|_| frame(&messages::message(&mut rng, kind)));
        frames.fold(0, |sum, bytes| crc32c::crc32c_append(sum, &bytes[..bytes.len() - 4]))
    };
    let sums: Vec<u32> = (0..messages::KINDS).map(checksum).collect();
    assert_eq!(sums, expected, "{sums:#010x?}");
}

#[test]
fn levels_keep_their_bytes() {
    let needs = [
        (Need::Count(3), [0, 3]),
        (Need::One, [2, 0]),
        (Need::Quorum, [4, 0]),
        (Need::All, [6, 0]),
        (Need::LocalQuorum, [8, 0]),
        (Need::EachQuorum, [10, 0]),
    ];
    for (need, [flags, count]) in needs {
        let level = Level { need, strict: true };
        let request = Request { key: "ab".into(), level, timeout_ms: 5, op: Op::Get };
        let message = Message { body: Body::Forward { op: OpId(1), request: request.into() }, ..ping() };
        let bytes = frame(&message);
        assert!(bytes[..bytes.len() - 4].ends_with(&[2, b'a', b'b', flags | 1, count, 5, 0]), "{need:?}");
        assert_eq!(feed([&bytes[..]]).0, [message]);
    }
}

#[test]
fn golden_frames() {
    let expected = [
        &[29, 0, 0, 0, 1, 16][..],
        &[0xef, 0xcd, 0xab, 0x89, 0x67, 0x45, 0x23, 0x01],
        &[8, 7, 6, 5, 4, 3, 2, 1],
        &[0xff, 0xff, 0],
        &[3, 0, 0xac, 0x02],
    ];
    let bytes = frame(&ping());
    let (content, checksum) = bytes.split_at(bytes.len() - 4);
    assert_eq!(content, expected.concat());
    assert_eq!(checksum, crc32c::crc32c(content).to_le_bytes());

    let read = Body::Read { op: OpId(258), key: "ab".into(), digest: Some(5), durable: true };
    let bytes = frame(&Message { body: read, slot: Slot::new(12182), deadline_ms: 5000, ..ping() });
    let tail = [
        &[0x96, 0x2f, 0, 3, 0x88, 0x27][..],
        &[2, 1, 0, 0, 0, 0, 0, 0, 3, 2, b'a', b'b'],
        &[5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
    ];
    assert_eq!(bytes[22..bytes.len() - 4], tail.concat());
    let sums = Some(vec![Sum { name: 17, value: 3 }]);
    let watermarks = Watermarks { fence: Hlc(2), watermark: Hlc(1) };
    let answer = Body::Exchange(Exchange::SlotSums { session: 300, watermarks, sums });
    let bytes = frame(&Message { body: answer, slot: Slot::new(12182), deadline_ms: 0, ..ping() });
    let tail = [
        &[0x96, 0x2f, 0, 3, 0][..],
        &[5, 0xac, 0x02, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0],
        &[1, 1, 17, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
    ];
    assert_eq!(bytes[5], 22);
    assert_eq!(bytes[22..bytes.len() - 4], tail.concat());
    golden_rounds();
    assert_eq!(cluster_tag(&[1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]), 3);
}

/// Every step of a GC round once.
fn golden_rounds() {
    let (round, incarnation, root) = (300, 2, Some(3));
    let watermarks = Watermarks { fence: Hlc(2), watermark: Hlc(1) };
    let incarnations = vec![(MemberNumber(5), 2)];
    let steps = [
        RoundStep::Ask { round },
        RoundStep::Floor { round, incarnation, floor: Some(Hlc(9)) },
        RoundStep::Pull { round, upto: Hlc(9), watermark: Hlc(1), incarnations },
        RoundStep::Pulled { round, incarnation, watermarks, root: None },
        RoundStep::Push { round, watermarks, root },
        RoundStep::Confirm { round, incarnation },
        RoundStep::Void { round },
        RoundStep::Fact { watermarks },
    ];
    let slot = Slot::new(12182).expect("a slot");
    let body = Body::Rounds(steps.into_iter().map(|step| (slot, step)).collect());
    let bytes = frame(&Message { body, slot: Some(slot), deadline_ms: 0, ..ping() });
    let (name, one, two, nine) =
        ([0xac, 0x02], [1, 0, 0, 0, 0, 0, 0, 0], [2, 0, 0, 0, 0, 0, 0, 0], [9, 0, 0, 0, 0, 0, 0, 0]);
    let step = |code: u8, parts: &[&[u8]]| [&[0x96, 0x2f, code][..], &parts.concat()].concat();
    let expected = [
        vec![0x96, 0x2f, 0, 3, 0, 8],
        step(0, &[&name]),
        step(1, &[&name, &[2, 1], &nine]),
        step(2, &[&name, &nine, &one, &[1, 5, 2]]),
        step(3, &[&name, &[2], &two, &one, &[0]]),
        step(4, &[&name, &two, &one, &[1, 3], &[0; 15]]),
        step(5, &[&name, &[2]]),
        step(6, &[&name]),
        step(7, &[&two, &one]),
    ];
    assert_eq!(bytes[5], 24);
    assert_eq!(bytes[22..bytes.len() - 4], expected.concat());
}

#[test]
fn golden_lists() {
    let [first, last] = [12182, 12198].map(|number| Slot::new(number).expect("a slot"));
    let from = Point { slot: first, hash: 0x0102_0304 };
    let body = |body: Body| {
        let bytes = frame(&Message { body, slot: Some(first), deadline_ms: 0, ..ping() });
        (bytes[5], bytes[27..bytes.len() - 4].to_vec())
    };
    let ask = Body::List { op: OpId(258), from, wanted: 300, ranges: vec![(first, last)] };
    let (op, point) = ([2, 1, 0, 0, 0, 0, 0, 0], [0x96, 0x2f, 4, 3, 2, 1]);
    let content = [&op[..], &point, &[0xac, 2, 1, 0x96, 0x2f, 0xa6, 0x2f]].concat();
    assert_eq!(body(ask), (28, content));
    let (ranges, database) = (vec![], clockwise_core::key::Database::new(3));
    let ask = Body::ListDatabase { op: OpId(258), from, wanted: 1, ranges, database };
    assert_eq!(body(ask), (61, [&op[..], &point, &[1, 0, 1, 3]].concat()));
    let keys = clockwise_core::counts::DatabaseCounts::new(&[0, 300, 0]);
    assert_eq!(body(Body::DatabasesAck { op: OpId(258), keys }), (60, [&op[..], &[2, 0, 0xac, 2]].concat()));
    let list = KeyList { keys: vec![("ab".into(), 5)], upto: Some(from), lacking: vec![last] };
    let keys = [1, 2, b'a', b'b', 5, 0, 0, 0, 0, 0, 0, 0];
    let content = [&op[..], &[1], &keys, &[1], &point, &[1, 0xa6, 0x2f]].concat();
    assert_eq!(body(Body::ListAck { op: OpId(258), list: Some(list) }), (29, content));
    assert_eq!(body(Body::ListAck { op: OpId(258), list: None }), (29, [&op[..], &[0]].concat()));
    // A hash with more bits than there are.
    let beyond = Point { hash: 1 << POINT_HASH_BITS, ..from };
    let ask = Body::List { op: OpId(1), from: beyond, wanted: 1, ranges: vec![] };
    assert!(feed([&frame(&Message { body: ask, ..ping() })[..]]).1.is_some());
}

#[test]
fn golden_gossip() {
    let body = |said: GossipMessage| {
        let long = said.bytes();
        let bytes = frame(&Message { body: Body::Gossip(said), ..ping() });
        let body = bytes[27..bytes.len() - 4].to_vec();
        assert_eq!(bytes[5..6], [21]);
        assert!(body.len() <= long, "gossip is longer than computed");
        body
    };
    let (member, beat) = (MemberNumber(5), Beat { generation: 2, heartbeat: 300 });
    let mark = MemberProgress { member, beat, held: 7 };
    assert_eq!(
        body(GossipMessage::Digest { marks: vec![mark; 2] }),
        [0, 2, 5, 2, 0xac, 2, 7, 5, 2, 0xac, 2, 7]
    );
    let contents = GossipState {
        epoch: Epoch(3),
        layout: 0x0102_0304_0506_0708,
        load: [1, 300].into_iter().collect(),
        addresses: Addresses { peer: "a:1".into(), ..Addresses::default() },
        suspects: vec![Suspicion { member: MemberNumber(6), beat }],
    };
    let entry = GossipEntry { member, written: beat, contents };
    let written = [
        &[5, 2, 0xac, 2, 3, 8, 7, 6, 5, 4, 3, 2, 1, 2, 1, 0xac, 2][..],
        &[3, b'a', b':', b'1', 0, 0, 0, 1, 6, 2, 0xac, 2],
    ]
    .concat();
    let news = GossipMessage::News { marks: vec![], entries: vec![entry.clone()], wants: vec![member] };
    assert_eq!(body(news), [&[1, 0, 1][..], &written, &[1, 5]].concat());
    let entries = GossipMessage::Entries { entries: vec![entry] };
    assert_eq!(body(entries), [&[2, 1][..], &written].concat());
}

#[test]
fn gossip_is_about_as_long_as_computed() {
    let mut rng = Rng::with_seed(11);
    for _ in 0..2_000 {
        let message = messages::message(&mut rng, GOSSIP);
        let Body::Gossip(said) = &message.body else { panic!("not gossip") };
        let long = said.bytes();
        let with = frame(&message).len();
        let without =
            frame(&Message { body: Body::Gossip(GossipMessage::Entries { entries: vec![] }), ..message });
        assert!(with - without.len() + 2 <= long && with + 20 > without.len() + long, "{with} {long}");
    }
}

fn hello() -> Hello {
    Hello {
        cluster: [0xc1; 16],
        node: NodeId([0xd2; 20]),
        member: Some(MemberNumber(5)),
        shards: 2,
        shard: 1,
        to_shard: 0,
        purpose: LinkPurpose::Bulk,
        process: Process { starts: 300, run: 9 },
        session: 77,
        nonce: [0xe3; 32],
        addresses: Addresses {
            peer: "a:1".into(),
            cluster: "b:2".into(),
            plain: "c:3".into(),
            http: "".into(),
        },
    }
}

fn steps<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<Handshake>, Option<WireError>) {
    let mut buf = BytesMut::new();
    let mut steps = Vec::new();
    for piece in pieces {
        buf.extend_from_slice(piece);
        loop {
            match HandshakeParser.next(&mut buf) {
                Ok(Some(step)) => steps.push(step),
                Ok(None) => break,
                Err(error) => return (steps, Some(error)),
            }
        }
    }
    (steps, None)
}

#[test]
fn the_handshake_is_decoded_whatever_the_split() {
    let sent = vec![
        Handshake::Hello(hello()),
        Handshake::Proof([1; 32]),
        Handshake::Welcome([2; 32]),
        Handshake::Outlived([3; 32]),
        Handshake::Awaited(MemberNumber(300), [4; 32]),
        Handshake::Doubted([5; 32]),
        Handshake::Refuse("another secret".into()),
    ];
    let mut bytes = Vec::new();
    sent.iter().for_each(|step| encode_handshake(step, &mut bytes).unwrap());
    for at in 0..bytes.len() {
        assert_eq!(steps([&bytes[..at], &bytes[at..]]), (sent.clone(), None), "split at {at}");
    }
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        assert_ne!(steps([&damaged[..]]), (sent.clone(), None), "byte {at}");
    }
}

#[test]
fn every_handshake_step_is_decoded_as_encoded() {
    let mut rng = Rng::with_seed(10);
    for round in 0..=255 {
        let step = messages::handshake(&mut rng, round % 9);
        let mut bytes = Vec::new();
        encode_handshake(&step, &mut bytes).unwrap();
        assert_eq!(steps([&bytes[..]]), (vec![step], None), "round {round}");
    }
}

#[test]
fn golden_hello() {
    let mut bytes = Vec::new();
    encode_handshake(&Handshake::Hello(hello()), &mut bytes).unwrap();
    let mut expected = vec![114, 0, 0, 0, 1, 0xF0];
    expected.extend_from_slice(&[0xc1; 16]);
    expected.extend_from_slice(&[0xd2; 20]);
    expected.extend_from_slice(&[0xe3; 32]);
    expected.extend_from_slice(&[77, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend_from_slice(&[2, 0, 1, 0, 0, 0]);
    expected.extend_from_slice(&[0xac, 0x02, 9, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend_from_slice(&[1, 1, 5]);
    expected.extend_from_slice(b"\x03a:1\x03b:2\x03c:3\x00");
    assert_eq!(bytes[..bytes.len() - 4], expected);
}

#[test]
fn invalid_hellos_close_the_link() {
    let encoded = |hello: Hello| {
        let mut bytes = Vec::new();
        encode_handshake(&Handshake::Hello(hello), &mut bytes).unwrap();
        steps([&bytes[..]])
    };
    for hello in [
        Hello { shards: 0, shard: 0, ..hello() },
        Hello { shards: 17, ..hello() },
        Hello { shard: 2, ..hello() },
        Hello { to_shard: 16, ..hello() },
        Hello { addresses: Addresses { http: "a b".into(), ..Addresses::default() }, ..hello() },
        Hello { addresses: Addresses { http: "a".repeat(256), ..Addresses::default() }, ..hello() },
    ] {
        let text = "peer frame of kind 240 is malformed".into();
        assert_eq!(encoded(hello), (vec![], Some(WireError::Close(text))));
    }
    let endless =
        Hello { addresses: Addresses { http: "a".repeat(9000), ..Addresses::default() }, ..hello() };
    assert_eq!(encode_handshake(&Handshake::Hello(endless), &mut Vec::new()), Err(TooLarge));
    let length = (HANDSHAKE_BYTES as u32 + 1).to_le_bytes();
    assert!(steps([&length[..]]).1.is_some());
    // A frame is not accepted as a step of the handshake.
    assert!(steps([&frame(&ping())[..]]).1.is_some());
}

#[test]
fn a_long_reason_is_shortened_and_has_no_line_breaks() {
    let mut bytes = Vec::new();
    encode_handshake(&Handshake::Refuse(format!("a\r\n{}", "ä".repeat(600))), &mut bytes).unwrap();
    let (steps, error) = steps([&bytes[..]]);
    let [Handshake::Refuse(reason)] = &steps[..] else { panic!("{error:?}") };
    assert!(reason.starts_with("a  ää") && reason.len() <= 512 && reason.ends_with('ä'));
}

#[test]
fn golden_steps_and_marks_for_tls() {
    for (step, expected) in [
        (Handshake::UseTls, vec![6, 0, 0, 0, 1, 0xFA]),
        (Handshake::ExtraProof([7; 32]), [&[38, 0, 0, 0, 1, 0xF9][..], &[7; 32]].concat()),
    ] {
        let mut bytes = Vec::new();
        encode_handshake(&step, &mut bytes).unwrap();
        assert_eq!(bytes[..bytes.len() - 4], expected);
    }
    assert_eq!(hello().mark(), None);
    for (mark, end) in [(PlainMark::Optional, b"cw-plain"), (PlainMark::Fallback, b"cw-notls")] {
        let mut marked = hello();
        marked.set_mark(mark);
        assert_eq!((marked.mark(), &marked.nonce[..]), (Some(mark), &[&[0xe3; 24][..], end].concat()[..]));
    }
}

#[test]
fn golden_signed_bytes_inside_tls() {
    let plain = Transcript { dialer: hello(), acceptor: Hello { nonce: [9; 32], ..hello() }, exporter: None };
    let tls = Transcript { exporter: Some([5; 32]), ..plain.clone() };
    for (side, label) in [
        (Side::Dialer, b"clockwise peer 2 dialer\0\0"),
        (Side::Awaiting(MemberNumber(3)), b"clockwise peer 2 awaiting"),
        (Side::HoldingDialer, b"clockwise peer 2 holder d"),
        (Side::HoldingAcceptor, b"clockwise peer 2 holder a"),
    ] {
        let released = signed_bytes(side, &plain.dialer, &plain.acceptor);
        assert_eq!(plain.signed_bytes(side), released);
        assert_eq!(tls.signed_bytes(side), [label, &released[25..], &[5; 32]].concat());
    }
}

#[test]
fn golden_proofs_of_secrets() {
    for (extra, length) in [(None, 46), (Some([2; 32]), 78)] {
        let (proofs, mut bytes) = (SecretProofs { main: [1; 32], extra }, Vec::new());
        proofs.encode(7, &mut bytes);
        let mut expected = [&[length, 0, 0, 0, 1, 0xE0, 7, 0, 0, 0, 0, 0, 0, 0][..], &[1; 32]].concat();
        expected.extend(extra.iter().flatten());
        assert_eq!(bytes[..bytes.len() - 4], expected);
        assert_eq!(FrameParser::new(7).next(&mut bytes[..].into()), Ok(Some(Frame::Proofs(proofs))));
    }
}

#[test]
fn signed_bytes_contain_the_side_and_both_hellos() {
    let other = Hello { nonce: [9; 32], ..hello() };
    let dialer = signed_bytes(Side::Dialer, &hello(), &other);
    let acceptor = signed_bytes(Side::Acceptor, &hello(), &other);
    assert_ne!(dialer, acceptor);
    assert_eq!(dialer[25..], acceptor[25..]);
    assert_ne!(dialer, signed_bytes(Side::Dialer, &other, &hello()));
    let mut sent = Vec::new();
    encode_handshake(&Handshake::Hello(hello()), &mut sent).unwrap();
    assert_eq!(dialer[25..29], 108u32.to_le_bytes());
    assert_eq!(dialer[29..29 + 108], sent[6..sent.len() - 4]);
}
