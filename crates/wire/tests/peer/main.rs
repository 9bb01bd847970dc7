//! Frames and handshake between servers.

mod batches;
mod frames;
mod golden;
mod handshake;
#[path = "../messages/mod.rs"]
mod messages;
mod proposals;

use bytes::BytesMut;
use clockwise_core::{
    base::ids::Epoch,
    protocol::message::{Body, Message},
    time::hlc::Hlc,
};
use clockwise_wire::{
    error::WireError,
    peer::{FrameParser, encode_frame},
};

const TAG: u64 = 0x0123_4567_89ab_cdef;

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
