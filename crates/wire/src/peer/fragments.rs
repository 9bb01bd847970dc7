//! A long frame travels in fragments, so that other frames can pass between them. A link carries one such frame at a time.

use super::{
    envelope::{self, LENGTH_BYTES, malformed},
    frame::{FRAGMENT, Frame, FrameParser},
};
use crate::{error::WireError, limits::FRAME_BYTES};
use alloc::vec::Vec;
use bytes::BytesMut;
use clockwise_core::protocol::message::Message;

/// Once so many bytes of a frame have arrived, all its memory is allocated, so that they are not copied again.
const PROVEN_BYTES: usize = 1024 * 1024;

/// Appends a frame that carries the next bytes of a long frame.
pub fn encode_fragment(bytes: &[u8], cluster_tag: u64, out: &mut Vec<u8>) {
    let start = envelope::open(out, FRAGMENT);
    out.extend_from_slice(&cluster_tag.to_le_bytes());
    out.extend_from_slice(bytes);
    envelope::close(out, start, FRAME_BYTES).expect("a fragment is shorter than its frame");
}

/// The fragments that have arrived of a link's long frame.
#[derive(Debug, Default)]
pub struct Reassembly(BytesMut);

impl Reassembly {
    /// Whether a frame has begun and is not complete.
    pub fn is_open(&self) -> bool {
        !self.0.is_empty()
    }

    /// Adds a fragment. The last one returns the message and the length of its frame. After an error the link must be closed.
    #[inline(never)]
    pub fn push(
        &mut self,
        fragment: &[u8],
        mut parser: FrameParser,
    ) -> Result<Option<(Message, usize)>, WireError> {
        self.0.extend_from_slice(fragment);
        let arrived = self.0.len();
        match parser.next(&mut self.0)? {
            None => {
                // The parser has checked the length.
                if let Some(length) = self.0.first_chunk()
                    && arrived >= PROVEN_BYTES
                {
                    self.0.reserve(LENGTH_BYTES + u32::from_le_bytes(*length) as usize - arrived);
                }
                Ok(None)
            }
            Some(Frame::One(message)) if self.0.is_empty() => {
                // Only the message keeps the memory.
                self.0 = BytesMut::new();
                Ok(Some((message, arrived)))
            }
            Some(_) => Err(malformed(FRAGMENT)),
        }
    }
}
