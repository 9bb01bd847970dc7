//! The sending side of one connection to a peer: what waits for its socket, in which order, and how much may wait.

use super::{large_frames::LargeFrames, trust::Trust};
use crate::{
    limits::{
        KEEP_BUFFER_BYTES, LARGE_BYTES, LINK_ANSWER_BYTES, LINK_BYTES, LINK_NEXT_BYTES, LINK_PATIENCE,
        LINK_PUBSUB_BYTES, LINK_WRITE_BYTES,
    },
    system::transport::{Output, WriteResult},
};
use bytes::Bytes;
use clockwise_core::protocol::message::{Message, MessageRef};
use clockwise_wire::peer::{BatchWriter, encode_frame};
use std::collections::VecDeque;

/// An open connection.
#[derive(Debug)]
pub(super) struct Link {
    output: Output,
    /// The batch at the end of the output.
    batch: BatchWriter,
    pub(super) session: u64,
    /// Large frames that are not in the output yet.
    pub(super) large: LargeFrames,
    /// Frames of publish and subscribe, large and small in their order. They wait for all other messages.
    pubsub: VecDeque<Bytes>,
    pubsub_bytes: usize,
    /// Writes since the last large frame went into the output.
    writes: u8,
    /// Set as soon as the connection is adopted.
    pub(super) trust: Option<Box<Trust>>,
}

/// Why a message could not be queued on a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unsent {
    /// There is no link, or the message is too long for a frame.
    Missing,
    /// The link is full.
    Full,
}

/// An encoded message.
#[derive(Debug, Default)]
pub(super) struct Encoded {
    /// The frame if it is small; else empty.
    small: Vec<u8>,
    /// The frame if it is large.
    large: Option<Bytes>,
}

impl Encoded {
    /// Encodes a message, unless that is done already.
    pub(super) fn fill(&mut self, message: &Message, cluster_tag: u64) -> Result<&Encoded, Unsent> {
        if self.small.is_empty() && self.large.is_none() {
            encode_frame(message, cluster_tag, &mut self.small).map_err(|_| Unsent::Missing)?;
            if self.small.len() >= LARGE_BYTES {
                self.large = Some(Bytes::from(std::mem::take(&mut self.small)));
            }
        }
        Ok(self)
    }

    /// Forgets the message.
    #[inline]
    pub(super) fn clear(&mut self) {
        self.large = None;
        if self.small.capacity() > KEEP_BUFFER_BYTES {
            self.small = Vec::new();
        } else if !self.small.is_empty() {
            // Wiped like an empty output, so that no deleted value is left in it.
            self.small.fill(0);
            self.small.clear();
        }
    }
}

impl Link {
    pub(super) fn new(output: Output, session: u64) -> Link {
        Link {
            output,
            batch: BatchWriter::default(),
            session,
            large: LargeFrames::default(),
            pubsub: VecDeque::new(),
            pubsub_bytes: 0,
            writes: 0,
            trust: None,
        }
    }

    /// Closes the open batch, so that the output ends with a whole frame, and returns the output.
    pub(super) fn output(&mut self) -> &mut Output {
        self.batch.close(self.output.buffer());
        &mut self.output
    }

    /// The output, for a batch of writes. Nothing may have been queued since [`Link::output`].
    pub(super) fn framed_output(&self) -> &Output {
        &self.output
    }

    /// Writes as much as the socket accepts. Returns how many bytes that was.
    pub(super) fn write(&mut self) -> (WriteResult, usize) {
        let (mut result, mut bytes) = self.output().write();
        // One by one, so that new messages wait behind one large frame only.
        while result != WriteResult::Broken
            && (self.next_large() || self.next_pubsub())
            && result == WriteResult::Done
        {
            if bytes >= LINK_WRITE_BYTES {
                // The task that waits for the socket writes the rest, after other tasks have run.
                result = WriteResult::Blocked;
                break;
            }
            let (next, more) = self.output.write();
            (result, bytes) = (next, bytes + more);
        }
        self.output.blocked = result == WriteResult::Blocked;
        (result, bytes)
    }

    /// Marks the link for the next flush. False if it is marked already.
    pub(super) fn mark(&mut self) -> bool {
        !std::mem::replace(&mut self.output.dirty, true)
    }

    /// Queues a message in a batch.
    #[inline]
    pub(super) fn push(
        &mut self,
        message: &MessageRef<'_>,
        is_answer: bool,
        cluster_tag: u64,
    ) -> Result<(), Unsent> {
        self.check_capacity(is_answer)?;
        self.batch.push(message, cluster_tag, self.output.buffer());
        Ok(())
    }

    fn check_capacity(&self, is_answer: bool) -> Result<(), Unsent> {
        let most = if is_answer { LINK_BYTES + LINK_ANSWER_BYTES } else { LINK_BYTES };
        if self.output.waiting() < most { Ok(()) } else { Err(Unsent::Full) }
    }

    /// Queues a frame for the socket.
    pub(super) fn append(
        &mut self,
        frame: &Encoded,
        is_answer: bool,
        cluster_tag: u64,
    ) -> Result<(), Unsent> {
        // A peer that was down comes back to a full link, and its requests must still be answered. So answers have a
        // higher limit.
        match &frame.large {
            Some(frame) => {
                if !self.large.push(frame, is_answer, cluster_tag) {
                    return Err(Unsent::Full);
                }
            }
            None => {
                self.check_capacity(is_answer)?;
                self.output().buffer().extend_from_slice(&frame.small);
            }
        }
        Ok(())
    }

    /// Queues a frame of publish and subscribe. Such frames have a limit of their own, so that they never fill the link.
    #[inline(never)]
    pub(super) fn append_pubsub(&mut self, frame: &Encoded) -> Result<(), Unsent> {
        if self.pubsub_bytes >= LINK_PUBSUB_BYTES {
            return Err(Unsent::Full);
        }
        let frame = frame.large.clone().unwrap_or_else(|| Bytes::copy_from_slice(&frame.small));
        self.pubsub_bytes += frame.len();
        self.pubsub.push_back(frame);
        Ok(())
    }

    /// Moves frames of publish and subscribe into the output while little waits there.
    fn next_pubsub(&mut self) -> bool {
        let before = self.pubsub_bytes;
        while !self.pubsub.is_empty() && self.output.waiting() < LINK_NEXT_BYTES {
            let frame = self.pubsub.pop_front().expect("it is not empty");
            self.pubsub_bytes -= frame.len();
            self.output().buffer().extend_from_slice(&frame);
        }
        self.pubsub_bytes < before
    }

    /// Moves the next large frame into the output if it is its turn.
    fn next_large(&mut self) -> bool {
        let waits = self.output.waiting() >= LINK_NEXT_BYTES && self.writes < LINK_PATIENCE;
        self.writes = self.writes.saturating_add(1);
        if waits || self.large.bytes() == 0 {
            return false;
        }
        self.writes = 0;
        self.batch.close(self.output.buffer());
        self.large.write_next(self.output.buffer());
        true
    }
}
