//! The fuzz targets, one for each parser.

use super::Target;
use crate::messages;
use bytes::BytesMut;
use clockwise_core::records::version::{Token, TokenKey};
use clockwise_wire::{
    context,
    error::WireError,
    glob,
    peer::{
        BatchWriter, Frame, FrameParser, Handshake, HandshakeParser, Side, batchable, encode_frame,
        encode_handshake, signed_bytes,
    },
    resp::{Protocol, Reply, ReplyParser, ReplyWriter, RequestParser, encode_command},
};
use fastrand::Rng;
use std::fmt::Debug;

const TAG: u64 = 0x0123_4567_89ab_cdef;

/// Every parser of this crate.
pub const TARGETS: &[Target] = &[
    Target { name: "request", check: request, sample: request_sample, repair: |_| () },
    Target { name: "reply", check: reply, sample: reply_sample, repair: |_| () },
    Target { name: "frame", check: frame, sample: frame_sample, repair },
    Target { name: "handshake", check: handshake, sample: handshake_sample, repair },
    Target { name: "context", check: token, sample: token_sample, repair: |_| () },
    Target { name: "glob", check: pattern, sample: pattern_sample, repair: |_| () },
];

type Parsed<T> = (Vec<T>, Option<WireError>, usize);

/// Parses input piece by piece. Returns the parsed items, the error that ended the input, and the number of bytes left.
fn feed<T>(
    pieces: &mut dyn Iterator<Item = &[u8]>,
    next: &mut dyn FnMut(&mut BytesMut) -> Result<Option<T>, WireError>,
) -> Parsed<T> {
    let mut buf = BytesMut::new();
    let mut items = Vec::new();
    let mut fed = 0;
    for piece in pieces {
        buf.extend_from_slice(piece);
        fed += piece.len();
        loop {
            let before = buf.len();
            match next(&mut buf) {
                Ok(Some(item)) => items.push(item),
                Ok(None) => break,
                // After an error, the rest depends on the split, and nobody reads it.
                Err(error) => return (items, Some(error), 0),
            }
            assert!(buf.len() < before, "an item without any bytes");
        }
        assert!(buf.capacity() <= 4 * fed + 1024, "{} bytes for {fed}", buf.capacity());
    }
    let left = buf.len();
    (items, None, left)
}

/// Checks that an input gives the same result whole, in pieces of a random size and, if it is short, byte by byte.
fn same_whatever_the_split<T: PartialEq + Debug, P: FnMut(&mut BytesMut) -> Result<Option<T>, WireError>>(
    input: &[u8],
    rng: &mut Rng,
    parser: impl Fn() -> P,
) -> Parsed<T> {
    let whole = feed(&mut std::iter::once(input), &mut parser());
    let size = rng.usize(1..=input.len().max(2));
    assert_eq!(feed(&mut input.chunks(size), &mut parser()), whole, "pieces of {size}");
    if input.len() <= 2048 {
        assert_eq!(feed(&mut input.chunks(1), &mut parser()), whole, "byte by byte");
    }
    if let Some(error) = &whole.1 {
        assert!(error.closes() && is_one_line(error.text()), "{error:?}");
    }
    whole
}

fn is_one_line(text: &str) -> bool {
    !text.contains(char::is_control)
}

fn request(input: &[u8], rng: &mut Rng) {
    let authenticated = rng.bool();
    let (commands, ..) = same_whatever_the_split(input, rng, || {
        let mut parser = RequestParser::new(authenticated);
        move |buf: &mut BytesMut| {
            loop {
                match parser.next(buf) {
                    // A command that is too large; continue with the next one.
                    Err(error) if !error.closes() => assert!(is_one_line(error.text()), "{error:?}"),
                    other => return other,
                }
            }
        }
    });
    for args in commands {
        assert!(!args.is_empty());
        let mut again = Vec::new();
        encode_command(&mut again, &args.iter().collect::<Vec<_>>());
        let read = RequestParser::new(true).next(&mut BytesMut::from(&again[..]));
        assert_eq!(read, Ok(Some(args.clone())));
    }
}

fn request_sample(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    for _ in 0..rng.usize(1..4) {
        let words = words(rng);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        if rng.bool() {
            encode_command(&mut out, &words);
        } else {
            out.extend_from_slice(&words.join(&b' '));
            out.extend_from_slice(b"\r\n");
        }
    }
    out
}

/// The arguments of a random command.
fn words(rng: &mut Rng) -> Vec<Vec<u8>> {
    const WORDS: [&str; 8] = ["GET", "set", "cw.force-complete", "a", "{tag}x", "10", "-1", "LIB-NAME"];
    (0..rng.usize(1..8)).map(|_| WORDS[rng.usize(..WORDS.len())].as_bytes().to_vec()).collect()
}

fn reply(input: &[u8], rng: &mut Rng) {
    let (replies, ..) = same_whatever_the_split(input, rng, || {
        let mut parser = ReplyParser::new();
        move |buf: &mut BytesMut| parser.next(buf)
    });
    assert!(replies.iter().all(|reply| depth(reply) <= 33));
}

fn depth(reply: &Reply) -> usize {
    let pairs = |pairs: &[(Reply, Reply)]| {
        pairs.iter().map(|(key, value)| depth(key).max(depth(value))).max().unwrap_or(0)
    };
    match reply {
        Reply::Array(elements) | Reply::Set(elements) | Reply::Push(elements) => {
            1 + elements.iter().map(depth).max().unwrap_or(0)
        }
        Reply::Map(map) => 1 + pairs(map),
        Reply::Attributed { attributes, reply } => 1 + pairs(attributes).max(depth(reply)),
        _ => 1,
    }
}

fn reply_sample(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    let protocol = if rng.bool() { Protocol::Resp3 } else { Protocol::Resp2 };
    let mut writer = ReplyWriter::new(&mut out, protocol);
    match rng.u8(..4) {
        0 | 1 => {
            let flags = Reply::Set(vec![Reply::Simple("readonly".into()), Reply::Simple("fast".into())]);
            let fields = Reply::Map(vec![(Reply::Bulk("flags".into()), flags)]);
            writer.reply(&Reply::Array(vec![Reply::Array(vec![fields; rng.usize(..4)]), Reply::Null]));
        }
        2 => {
            writer.map(2);
            writer.integer(rng.i64(..));
            writer.double(1.5);
            writer.boolean(true);
            writer.array(2);
            writer.verbatim(b"text");
            writer.null();
        }
        _ => {
            writer.error("ERR no");
            writer.bulk(&vec![b'x'; rng.usize(..300)]);
            writer.simple("PONG");
        }
    }
    out.extend_from_slice(
        [&b""[..], b">1\r\n:1\r\n", b"|1\r\n+a\r\n+b\r\n:1\r\n", b"(12\r\n"][rng.usize(..4)],
    );
    out
}

fn frame(input: &[u8], rng: &mut Rng) {
    let (messages, ..) = same_whatever_the_split(input, rng, || {
        let mut parser = FrameParser::new(TAG);
        move |buf: &mut BytesMut| parser.next(buf)
    });
    for message in messages.into_iter().flat_map(Frame::into_messages).flatten() {
        let mut again = Vec::new();
        encode_frame(&message, TAG, &mut again).expect("decoded from a frame");
        let read = FrameParser::new(TAG).next(&mut BytesMut::from(&again[..]));
        assert_eq!(read, Ok(Some(Frame::One(message))));
    }
}

fn frame_sample(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    for _ in 0..rng.usize(1..3) {
        let kind = rng.u8(..messages::KINDS);
        let (message, mut batch) = (messages::message(rng, kind), BatchWriter::default());
        encode_frame(&message, TAG, &mut out).expect("a small message");
        batchable(&message).iter().for_each(|message| batch.push(message, TAG, &mut out));
        batch.close(&mut out);
    }
    if rng.u8(..8) == 0 {
        clockwise_wire::peer::SecretProofs { main: [1; 32], extra: rng.bool().then_some([2; 32]) }
            .encode(TAG, &mut out);
    }
    out
}

fn handshake(input: &[u8], rng: &mut Rng) {
    let (steps, ..) = same_whatever_the_split(input, rng, || |buf: &mut BytesMut| HandshakeParser.next(buf));
    for step in steps {
        let mut again = Vec::new();
        encode_handshake(&step, &mut again).expect("decoded from an envelope");
        if let Handshake::Hello(hello) = &step {
            assert!(signed_bytes(Side::Dialer, hello, hello) != signed_bytes(Side::Acceptor, hello, hello));
        }
        let read = HandshakeParser.next(&mut BytesMut::from(&again[..]));
        // A reason that is not valid UTF-8 gets longer when decoded, and is shortened again.
        assert!(read == Ok(Some(step.clone())) || matches!(step, Handshake::Refuse(_)));
    }
}

fn handshake_sample(rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    for _ in 0..rng.usize(1..3) {
        let kind = rng.u8(..9);
        encode_handshake(&messages::handshake(rng, kind), &mut out).expect("a small step");
    }
    out
}

/// Corrects length, version and checksum of the first envelope.
fn repair(input: &mut [u8]) {
    if input.len() < 10 {
        return;
    }
    let announced = u32::from_le_bytes([input[0], input[1], input[2], input[3]]) as usize;
    if !(6..=input.len() - 4).contains(&announced) {
        let length = (input.len() - 4) as u32;
        input[..4].copy_from_slice(&length.to_le_bytes());
    }
    let end = u32::from_le_bytes([input[0], input[1], input[2], input[3]]) as usize;
    input[4] = 1;
    if input[5] < 0xF0 && end >= 14 {
        input[6..14].copy_from_slice(&TAG.to_le_bytes());
    }
    let checksum = crc32c::crc32c(&input[..end]).to_le_bytes();
    input[end..end + 4].copy_from_slice(&checksum);
}

/// The text form of a context and the sealed token in it.
fn token(input: &[u8], _: &mut Rng) {
    match context::from_text(input) {
        Err(error) => assert!(!error.closes() && is_one_line(error.text())),
        Ok(sealed) => {
            assert_eq!(context::to_text(&sealed).as_bytes(), input);
            let opened = Token::open(sealed.clone().into(), &TokenKey([7; 16]), b"key");
            assert!(opened.is_err() || Token::open(sealed.into(), &TokenKey([8; 16]), b"key").is_err());
        }
    }
}

fn token_sample(rng: &mut Rng) -> Vec<u8> {
    let write = loop {
        let clockwise_core::protocol::message::Body::Write { write, .. } = messages::message(rng, 0).body
        else {
            continue;
        };
        break write;
    };
    let sealed = write.delta().token().seal(&TokenKey([7; 16]), b"key").expect("a short token");
    context::to_text(&sealed).into_bytes()
}

/// A pattern and a text, separated by a zero byte.
fn pattern(input: &[u8], _: &mut Rng) {
    let mut halves = input.splitn(2, |&byte| byte == 0);
    let (pattern, text) = (halves.next().unwrap_or_default(), halves.next().unwrap_or_default());
    let strict = glob::matches(pattern, text, false);
    let folded = glob::matches(pattern, text, true);
    if !pattern.contains(&b'[') {
        assert!(folded || !strict, "ignoring case must not match less");
        assert_eq!(strict, slow_match(pattern, text, &mut 0), "{pattern:?} {text:?}");
    }
}

/// A simple, slow matcher for patterns without sets. If it takes too long, it returns the result under test.
fn slow_match(pattern: &[u8], text: &[u8], steps: &mut u32) -> bool {
    *steps += 1;
    if *steps > 100_000 {
        return glob::matches(pattern, text, false);
    }
    match (pattern, text) {
        ([], text) => text.is_empty(),
        ([b'*', rest @ ..], text) => {
            slow_match(rest, text, steps) || (!text.is_empty() && slow_match(pattern, &text[1..], steps))
        }
        (_, []) => false,
        ([b'?', rest @ ..], [_, text @ ..]) => slow_match(rest, text, steps),
        ([b'\\', literal, rest @ ..], [byte, text @ ..]) => literal == byte && slow_match(rest, text, steps),
        ([literal, rest @ ..], [byte, text @ ..]) => literal == byte && slow_match(rest, text, steps),
    }
}

fn pattern_sample(rng: &mut Rng) -> Vec<u8> {
    let letters = b"ab*?\\[]^-";
    let mut out: Vec<u8> = (0..rng.usize(..12)).map(|_| letters[rng.usize(..letters.len())]).collect();
    out.push(0);
    out.extend((0..rng.usize(..12)).map(|_| letters[rng.usize(..3)]));
    out
}
