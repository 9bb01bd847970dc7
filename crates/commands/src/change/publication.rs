//! A published message, and its encoding in the result of a script and between servers (`docs/internals/formats/peer.md`).

use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Reader, put_bytes},
    changes::events::{CHANNEL_PREFIX_BYTES, INVALIDATIONS, encode_message},
    limits::{KEY_BYTES, VALUE_BYTES},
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

/// The keys that the script of a tracking client has read or written. They travel in its result, as a message that is never published.
#[derive(Default, Debug)]
pub struct ScriptKeys {
    /// Whether the key was only read, and its name. So written keys come first.
    keys: BTreeSet<(bool, Bytes)>,
    bytes: usize,
}

impl ScriptKeys {
    /// A longer report becomes an empty one, which stands for all keys.
    const MOST_BYTES: usize = 64 << 10;

    /// Notes a key of a command.
    pub fn add(&mut self, is_read: bool, name: &[u8]) {
        if self.bytes <= ScriptKeys::MOST_BYTES && self.keys.insert((is_read, Bytes::copy_from_slice(name))) {
            self.bytes += name.len() + 3;
        }
    }

    /// `None`: the script has used no key.
    pub fn into_message(self) -> Option<Publication> {
        let mut list = Vec::new();
        if self.bytes <= ScriptKeys::MOST_BYTES {
            for (is_read, name) in &self.keys {
                list.push((*is_read).into());
                put_bytes(&mut list, name);
            }
        }
        (self.bytes > 0).then(|| Publication {
            is_sharded: true,
            channel: INVALIDATIONS.into(),
            message: list.into(),
        })
    }

    /// The arguments of [`Self::add`] in a message.
    pub fn keys(message: &Bytes) -> impl Iterator<Item = (bool, Bytes)> + use<> {
        let mut input = Reader::new(message.clone());
        core::iter::from_fn(move || Some((input.u8().ok()? > 0, input.bytes().ok()?)))
    }
}
