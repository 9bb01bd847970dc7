//! The arguments of one command.

use bytes::{Bytes, BytesMut};
use smallvec::SmallVec;

/// The position of an argument in the bytes of its command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Span {
    pub(super) start: u32,
    pub(super) end: u32,
}

/// Spans of one command. Up to four need no allocation.
pub(super) type Spans = SmallVec<Span, 4>;

/// The arguments of one command: a slice of the connection's buffer with the position of each argument. Argument 0 is
/// the command's name. Extracting an argument shares the buffer and copies nothing.
#[derive(Clone, Debug)]
pub struct Args {
    frame: Bytes,
    spans: Spans,
}

impl Args {
    pub(super) fn new(frame: Bytes, spans: Spans) -> Args {
        clockwise_core::slow_assert!(
            spans.iter().all(|span| span.start <= span.end && span.end as usize <= frame.len())
        );
        Args { frame, spans }
    }

    /// Copies arguments that did not come from a socket into one buffer.
    pub fn from_slices(arguments: &[&[u8]]) -> Args {
        let mut frame = BytesMut::with_capacity(arguments.iter().map(|argument| argument.len()).sum());
        let mut spans = Spans::new();
        for argument in arguments {
            let start = frame.len() as u32;
            frame.extend_from_slice(argument);
            spans.push(Span { start, end: frame.len() as u32 });
        }
        Args { frame: frame.freeze(), spans }
    }

    /// The number of arguments, including the command's name.
    #[inline]
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether there are no arguments. Parsers never return such a value.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The bytes of an argument.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&[u8]> {
        let span = self.spans.get(index)?;
        self.frame.get(span.start as usize..span.end as usize)
    }

    /// The bytes of an argument, without a copy: they share the buffer.
    #[inline]
    pub fn bytes(&self, index: usize) -> Option<Bytes> {
        let span = self.spans.get(index)?;
        Some(self.frame.slice(span.start as usize..span.end as usize))
    }

    /// The arguments from index `at` on, as a command of their own.
    pub fn tail(&self, at: usize) -> Args {
        Args { frame: self.frame.clone(), spans: self.spans.iter().skip(at).copied().collect() }
    }

    /// All arguments in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.spans.iter().map(|span| &self.frame[span.start as usize..span.end as usize])
    }

    /// Length of the command in the connection's input, in bytes; for limits on memory.
    pub fn frame_bytes(&self) -> usize {
        self.frame.len()
    }
}

impl PartialEq for Args {
    fn eq(&self, other: &Args) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Args {}
