//! A published message, and its encoding in the result of a script and between servers (`docs/internals/formats/peer.md`).

use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    events::{CHANNEL_PREFIX_BYTES, INVALIDATIONS, encode_message},
    limits::{KEY_BYTES, VALUE_BYTES},
    varint::Reader,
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

    /// Whether it has the invalidations of client tracking, if it is a message of a namespace.
    pub fn is_invalidation(&self) -> bool {
        self.is_sharded && self.channel == INVALIDATIONS
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encode_message(self.is_sharded, &self.channel, &self.message, out);
    }

    /// Reads one message. `None`: the bytes are malformed, or over a limit.
    pub fn decode(input: &mut Reader) -> Option<Publication> {
        Some(Publication {
            is_sharded: input.u8().ok().filter(|kind| *kind <= 1)? == 1,
            channel: input
                .bytes()
                .ok()
                .filter(|channel| channel.len() <= KEY_BYTES + CHANNEL_PREFIX_BYTES)?,
            message: input.bytes().ok().filter(|message| message.len() <= VALUE_BYTES)?,
        })
    }
}
