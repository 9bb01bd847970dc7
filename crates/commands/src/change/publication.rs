//! A published message, and its encoding in the result of a script and between servers (`docs/internals/formats/peer.md`).

use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    limits::{KEY_BYTES, VALUE_BYTES},
    varint::{Reader, put_bytes},
};

/// A message with its channel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Publication {
    /// From `SPUBLISH`. Shard channels have names of their own, and no pattern matches them.
    pub is_sharded: bool,
    /// The name of the channel.
    pub channel: Bytes,
    /// The content.
    pub message: Bytes,
}

impl Publication {
    /// An upper limit for the length of the encoding, in bytes.
    pub fn encoded_bytes(&self) -> usize {
        self.channel.len() + self.message.len() + 8
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_sharded));
        put_bytes(out, &self.channel);
        put_bytes(out, &self.message);
    }

    /// Reads one message. `None`: the bytes are malformed, or over a limit.
    pub fn decode(input: &mut Reader) -> Option<Publication> {
        Some(Publication {
            is_sharded: input.u8().ok().filter(|kind| *kind <= 1)? == 1,
            channel: input.bytes().ok().filter(|channel| channel.len() <= KEY_BYTES)?,
            message: input.bytes().ok().filter(|message| message.len() <= VALUE_BYTES)?,
        })
    }
}
