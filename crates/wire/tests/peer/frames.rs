//! Encoded messages are decoded whatever the split, and damaged ones are refused.

use super::{TAG, feed, frame, messages, ping};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    limits::{GOSSIP_BYTES, RECORD_BYTES},
    protocol::message::{Body, GossipMessage, Message, OpId, ReadVerdict, Stamp, StampedRecord},
    time::hlc::Hlc,
};
use clockwise_wire::{
    error::WireError,
    limits::FRAME_BYTES,
    peer::{Frame, FrameParser, PEER_VERSION, Reassembly, TooLarge, encode_fragment, encode_frame},
};
use fastrand::Rng;

/// The kind of gossip in `messages`.
const GOSSIP: u8 = 23;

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
        (21, &[0; GOSSIP_BYTES.real + 1][..]),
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
fn a_frame_over_the_limit_appends_nothing() {
    let big = StampedRecord {
        stamp: Stamp {
            epoch: Epoch(1),
            sender: MemberNumber(1),
            incarnation: 1,
            fence: Hlc::ZERO,
            watermark: Hlc::ZERO,
        },
        record: Bytes::from(vec![1; RECORD_BYTES]),
    };
    let repair = |count: usize| Message {
        body: Body::Repair { op: None, key: "k".into(), records: vec![big.clone(); count] },
        ..ping()
    };
    let mut out = frame(&ping());
    let before = out.clone();
    assert_eq!(encode_frame(&repair(FRAME_BYTES / RECORD_BYTES), TAG, &mut out), Err(TooLarge));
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

#[test]
fn fragments_join_to_exactly_one_message() {
    let (whole, mut parser) = (frame(&ping()), FrameParser::new(TAG));
    let mut reassembly = Reassembly::default();
    for length in 1..=whole.len() {
        let mut joined = Vec::new();
        for bytes in whole.chunks(length) {
            let mut out = Vec::new();
            encode_fragment(bytes, TAG, &mut out);
            let golden = [&[14 + bytes.len() as u8, 0, 0, 0, 3, 76], &TAG.to_le_bytes()[..], bytes].concat();
            assert_eq!(out[..out.len() - 4], golden);
            let Ok(Some(Frame::Fragment(fragment))) = parser.next(&mut out[..].into()) else {
                panic!("{out:?}")
            };
            joined.extend(reassembly.push(&fragment, parser).unwrap());
        }
        assert_eq!((joined, reassembly.is_open()), (vec![(ping(), whole.len())], false));
    }
    let mut nested = Vec::new();
    encode_fragment(&whole, TAG, &mut nested);
    for wrong in [nested, [&whole[..], &[0]].concat(), vec![0xff; 4]] {
        assert!(Reassembly::default().push(&wrong, parser).is_err());
    }
}
