//! The handshake: its steps, their golden bytes, and what the servers sign.

use super::{frame, messages, ping};
use bytes::BytesMut;
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    membership::witness::Process,
    placement::layout::Addresses,
};
use clockwise_wire::{
    error::WireError,
    limits::HANDSHAKE_BYTES,
    peer::{
        Frame, FrameParser, Handshake, HandshakeParser, Hello, PEER_VERSION, SecretProofs, Side, TooLarge,
        Transcript, encode_handshake, encode_refusal, signed_bytes,
    },
};
use fastrand::Rng;

fn hello() -> Hello {
    Hello {
        cluster: [0xc1; 16],
        node: NodeId([0xd2; 20]),
        member: Some(MemberNumber(5)),
        shards: 2,
        shard: 1,
        to_shard: 0,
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
    let mut expected = vec![113, 0, 0, 0, 3, 0xF0];
    expected.extend_from_slice(&[0xc1; 16]);
    expected.extend_from_slice(&[0xd2; 20]);
    expected.extend_from_slice(&[0xe3; 32]);
    expected.extend_from_slice(&[77, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend_from_slice(&[2, 0, 1, 0, 0, 0]);
    expected.extend_from_slice(&[0xac, 0x02, 9, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend_from_slice(&[1, 5]);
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
        (Handshake::UseTls, vec![6, 0, 0, 0, 3, 0xFA]),
        (Handshake::ExtraProof([7; 32]), [&[38, 0, 0, 0, 3, 0xF9][..], &[7; 32]].concat()),
    ] {
        let mut bytes = Vec::new();
        encode_handshake(&step, &mut bytes).unwrap();
        assert_eq!(bytes[..bytes.len() - 4], expected);
    }
}

#[test]
fn a_server_of_another_version_is_recognised_and_refused_in_its_own() {
    let mut bytes = Vec::new();
    encode_refusal(1, "no", &mut bytes);
    assert_eq!(bytes[..bytes.len() - 4], [8, 0, 0, 0, 1, 0xF3, b'n', b'o']);
    assert_eq!([5, 4].map(|length| HandshakeParser.other_version(&bytes[..length])), [Some(1), None]);
    assert_eq!(HandshakeParser.other_version(b"GET / HTTP/1.1"), None);
    bytes.clear();
    encode_refusal(PEER_VERSION, "no", &mut bytes);
    assert_eq!(steps([&bytes[..]]), (vec![Handshake::Refuse("no".into())], None));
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
        let mut expected = [&[length, 0, 0, 0, 3, 0xE0, 7, 0, 0, 0, 0, 0, 0, 0][..], &[1; 32]].concat();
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
    assert_eq!(dialer[25..29], 107u32.to_le_bytes());
    assert_eq!(dialer[29..29 + 107], sent[6..sent.len() - 4]);
}
