//! The large frames that wait for one link. They keep their order, and small messages overtake them.

use crate::limits::{FRAGMENTED_BYTES, LINK_FRAGMENTED_BYTES, LINK_LARGE_BYTES, LINK_NEXT_BYTES};
use bytes::Bytes;
use clockwise_wire::peer::encode_fragment;
use std::collections::VecDeque;

/// A queue of frames. Links share the bytes of a frame.
#[derive(Debug, Default)]
pub(super) struct LargeFrames {
    /// The rest of each frame. A frame that leaves in fragments has the cluster tag for them.
    frames: VecDeque<(Bytes, Option<u64>)>,
    bytes: usize,
    /// The part of `bytes` that leaves in fragments. It has its own limit, so that one batch does not fill the link for others.
    fragmented_bytes: usize,
}

impl LargeFrames {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Queues a frame, unless the queue is full.
    pub(super) fn push(&mut self, frame: &Bytes, is_answer: bool, cluster_tag: u64) -> bool {
        let tag = (frame.len() > FRAGMENTED_BYTES).then_some(cluster_tag);
        let (queued, most) = match tag {
            Some(_) => (self.fragmented_bytes, LINK_FRAGMENTED_BYTES),
            None => (self.bytes - self.fragmented_bytes, LINK_LARGE_BYTES),
        };
        if queued >= most + if is_answer { LINK_LARGE_BYTES } else { 0 } {
            return false;
        }
        self.bytes += frame.len();
        if tag.is_some() {
            self.fragmented_bytes += frame.len();
        }
        self.frames.push_back((frame.clone(), tag));
        true
    }

    /// Appends the next frame or fragment, if there is one.
    #[inline(never)]
    pub(super) fn write_next(&mut self, out: &mut Vec<u8>) {
        let Some((rest, tag)) = self.frames.front_mut() else { return };
        let next = rest.split_to(rest.len().min(tag.map_or(usize::MAX, |_| LINK_NEXT_BYTES)));
        self.bytes -= next.len();
        match *tag {
            Some(tag) => {
                self.fragmented_bytes -= next.len();
                encode_fragment(&next, tag, out);
            }
            None => out.extend_from_slice(&next),
        }
        if rest.is_empty() {
            self.frames.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_frames_leave_in_fragments_and_do_not_fill_the_link_for_others() {
        let long = Bytes::from(vec![0; LINK_FRAGMENTED_BYTES / 32]);
        let mut queue = LargeFrames::default();
        assert_eq!((0..40).filter(|_| queue.push(&long, false, 7)).count(), 32);
        assert!(queue.push(&long, true, 7), "answers have a higher limit");
        assert!(queue.push(&long.slice(..FRAGMENTED_BYTES), false, 7));
        let (before, mut out) = (queue.bytes(), Vec::new());
        queue.write_next(&mut out);
        assert_eq!(before - queue.bytes(), LINK_NEXT_BYTES);

        let (mut queue, mut out, whole) =
            (LargeFrames::default(), Vec::new(), long.slice(..FRAGMENTED_BYTES));
        assert!(queue.push(&whole, false, 7));
        queue.write_next(&mut out);
        assert!(out == whole && queue.bytes() == 0);
    }
}
