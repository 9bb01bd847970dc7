//! The replies that a connection owes, in the order of its commands.
//!
//! Every command that is not answered immediately takes a *place* in the queue. Its reply is sent when all earlier
//! replies have been sent. The queue counts the
//! bytes that its places hold or are expected to need. It does not render replies and does not use the socket.

use crate::state::queues::Seq;
use std::collections::VecDeque;

/// Places for which an empty queue keeps memory.
const KEPT_PLACES: usize = 16;

/// The place of a command. `O` is the state of an open command, `D` a reply that waits for its turn.
#[derive(Debug)]
struct ReplyPlace<O, D> {
    state: ReplyState<O, D>,
    /// The expected bytes of an open command's reply, or those of a finished reply.
    bytes: usize,
}

#[derive(Debug)]
enum ReplyState<O, D> {
    Open(O),
    Done(D),
    /// A placeholder while `finish` turns the command into its reply.
    Moved,
}

/// The places of the replies that a connection owes.
#[derive(Debug)]
pub(crate) struct ReplyQueue<O, D> {
    first: Seq,
    places: VecDeque<ReplyPlace<O, D>>,
    /// Commands without a result yet.
    open: usize,
    bytes: usize,
    /// Bytes of the replies that wait for their turn.
    finished_bytes: usize,
}

impl<O, D> ReplyQueue<O, D> {
    pub(crate) fn new() -> ReplyQueue<O, D> {
        ReplyQueue { first: 0, places: VecDeque::new(), open: 0, bytes: 0, finished_bytes: 0 }
    }

    /// The most memory that an empty queue uses, in bytes.
    pub(crate) const EMPTY_BYTES: usize = KEPT_PLACES * size_of::<ReplyPlace<O, D>>();

    /// Whether no reply is owed, so that the next reply may be written immediately.
    pub(crate) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The number of places, including those of finished replies that wait for their turn.
    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    /// Commands that have no result yet.
    pub(crate) fn open(&self) -> usize {
        self.open
    }

    /// Bytes that all places hold or are expected to need.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the queue, including the replies that wait in it.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.finished_bytes + self.places.capacity() * size_of::<ReplyPlace<O, D>>()
    }

    /// The size of the first reply, if it is finished.
    pub(super) fn next_bytes(&self) -> Option<usize> {
        let place = self.places.front()?;
        matches!(place.state, ReplyState::Done(_)).then_some(place.bytes)
    }

    /// Takes a place for a command that is about to start.
    pub(crate) fn start(&mut self, open: O) -> Seq {
        self.open += 1;
        self.places.push_back(ReplyPlace { state: ReplyState::Open(open), bytes: 0 });
        self.first + self.places.len() as u64 - 1
    }

    /// Notes how many bytes a place holds or is expected to need.
    pub(crate) fn charge(&mut self, seq: Seq, bytes: usize) {
        if let Some(place) = self.place(seq) {
            let before = std::mem::replace(&mut place.bytes, bytes);
            self.bytes = self.bytes - before + bytes;
        }
    }

    /// Takes a place for a reply that is already known, of this many bytes.
    pub(crate) fn push(&mut self, done: D, bytes: usize) {
        self.bytes += bytes;
        self.finished_bytes += bytes;
        self.places.push_back(ReplyPlace { state: ReplyState::Done(done), bytes });
    }

    /// The number of the next place.
    pub(crate) fn next_seq(&self) -> Seq {
        self.first + self.places.len() as u64
    }

    /// Whether all replies before this place have left.
    pub(crate) fn is_first(&self, seq: Seq) -> bool {
        seq == self.first
    }

    /// The state of the first command, if it is open.
    #[inline]
    pub(crate) fn first(&self) -> Option<&O> {
        self.get(self.first)
    }

    /// The state of an open command.
    pub(crate) fn get(&self, seq: Seq) -> Option<&O> {
        let index = usize::try_from(seq.checked_sub(self.first)?).ok()?;
        match &self.places.get(index)?.state {
            ReplyState::Open(open) => Some(open),
            _ => None,
        }
    }

    /// The state of an open command, to change it. `None` if the place is not open.
    pub(crate) fn get_mut(&mut self, seq: Seq) -> Option<&mut O> {
        match &mut self.place(seq)?.state {
            ReplyState::Open(open) => Some(open),
            _ => None,
        }
    }

    /// Finishes an open command, whose state becomes a reply of this many bytes. If it is the first one and
    /// `may_leave`, the reply is returned: the caller sends it now and continues with [`ReplyQueue::next`]. Otherwise
    /// it is kept until its turn.
    pub(crate) fn finish(
        &mut self,
        seq: Seq,
        may_leave: bool,
        bytes: usize,
        reply: impl FnOnce(O) -> D,
    ) -> Option<D> {
        let first = may_leave && self.is_first(seq);
        let place = self.place(seq)?;
        let ReplyState::Open(open) = std::mem::replace(&mut place.state, ReplyState::Moved) else {
            return None;
        };

        let done = reply(open);
        self.open -= 1;
        if first {
            self.pop();
            return Some(done);
        }
        self.charge(seq, bytes);
        self.finished_bytes += bytes;
        self.place(seq)?.state = ReplyState::Done(done);
        None
    }

    /// The next reply whose turn it is.
    pub(crate) fn next(&mut self) -> Option<D> {
        self.next_bytes()?;
        let place = self.pop()?;
        let ReplyState::Done(done) = place.state else { return None };
        self.finished_bytes -= place.bytes;
        Some(done)
    }

    fn pop(&mut self) -> Option<ReplyPlace<O, D>> {
        let place = self.places.pop_front()?;
        self.first += 1;
        self.bytes -= place.bytes;
        if self.places.is_empty() {
            // Frees the memory after a long pipeline.
            self.places.shrink_to(KEPT_PLACES);
        }
        Some(place)
    }

    fn place(&mut self, seq: Seq) -> Option<&mut ReplyPlace<O, D>> {
        let index = usize::try_from(seq.checked_sub(self.first)?).ok()?;
        self.places.get_mut(index)
    }
}

#[cfg(test)]
mod tests {
    use super::ReplyQueue;

    /// Finishes a place and returns the replies that are sent because of it.
    fn finish(queue: &mut ReplyQueue<&'static str, &'static str>, seq: u64) -> Vec<&'static str> {
        let bytes = queue.get(seq).expect("an open place").len();
        let mut next = queue.finish(seq, true, bytes, |open| open);
        let mut left = Vec::new();
        while let Some(done) = next {
            left.push(done);
            next = queue.next();
        }
        left
    }

    #[test]
    fn replies_leave_in_the_order_of_the_commands() {
        let mut queue = ReplyQueue::new();
        let a = queue.start("a");
        let b = queue.start("b");
        queue.push("ping", 4);
        let c = queue.start("c");
        assert_eq!(queue.len(), 4);
        assert!(finish(&mut queue, b).is_empty());
        assert!(queue.len() == 4 && queue.get(b).is_none());
        assert_eq!(finish(&mut queue, a), ["a", "b", "ping"]);
        assert!(queue.finish(b, true, 1, |open| open).is_none());
        assert!(queue.len() == 1 && queue.is_first(c));
        assert_eq!(finish(&mut queue, c), ["c"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn bytes_are_counted_from_the_start_of_a_command_until_its_reply_is_sent() {
        let mut queue = ReplyQueue::new();
        let a = queue.start("a");
        let b = queue.start("bb");
        queue.charge(a, 100);
        queue.charge(b, 50);
        queue.push("ping", 4);
        assert_eq!(queue.bytes(), 154);
        finish(&mut queue, b);
        assert_eq!(queue.bytes(), 106, "the real size counts, not the expected one");
        assert_eq!((queue.finished_bytes, queue.next_bytes()), (6, None));
        finish(&mut queue, a);
        assert_eq!((queue.bytes(), queue.finished_bytes), (0, 0));
    }

    #[test]
    fn the_first_reply_is_kept_while_nothing_may_be_sent() {
        let mut queue = ReplyQueue::new();
        let a = queue.start("a");
        let b = queue.start("b");
        assert_eq!(queue.finish(a, false, 1, |open| open), None);
        assert!(finish(&mut queue, b).is_empty());
        assert_eq!((queue.next(), queue.next(), queue.next()), (Some("a"), Some("b"), None));
        assert_eq!(queue.bytes(), 0);
    }
}
