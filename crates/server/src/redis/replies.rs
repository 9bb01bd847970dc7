//! The replies that a connection owes, in the order of its commands.
//!
//! Every command that is not answered immediately takes a *place* in the queue. Its reply is sent when all earlier
//! replies have been sent. The queue also knows which keys are being written and read: a read waits for earlier writes
//! of its key, and a write waits for earlier reads, which could otherwise return the new value. The queue counts the
//! bytes that its places hold or are expected to need. It does not render replies and does not use the socket.

use crate::shared::Seq;
use std::collections::VecDeque;

/// Places for which an empty queue keeps memory.
const KEPT_PLACES: usize = 16;

/// The hash of the key that a command uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyUse {
    Reads(u32),
    Writes(u32),
}

/// The place of a command. `O` is the state of an open command, `D` a reply that waits for its turn.
#[derive(Debug)]
struct ReplyPlace<O, D> {
    state: ReplyState<O, D>,
    /// The key that the command reads or writes. Cleared when the command is finished.
    uses: Option<KeyUse>,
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
    unfinished_reads: usize,
    unfinished_writes: usize,
    bytes: usize,
    /// Bytes of the replies that wait for their turn.
    finished_bytes: usize,
}

impl<O, D> ReplyQueue<O, D> {
    pub(crate) fn new() -> ReplyQueue<O, D> {
        ReplyQueue {
            first: 0,
            places: VecDeque::new(),
            open: 0,
            unfinished_reads: 0,
            unfinished_writes: 0,
            bytes: 0,
            finished_bytes: 0,
        }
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
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        let place = self.places.front()?;
        matches!(place.state, ReplyState::Done(_)).then_some(place.bytes)
    }

    /// Takes a place for a command that is about to start.
    pub(crate) fn start(&mut self, open: O, uses: Option<KeyUse>) -> Seq {
        self.open += 1;
        if let Some(unfinished) = self.unfinished(uses) {
            *unfinished += 1;
        }
        self.places.push_back(ReplyPlace { state: ReplyState::Open(open), uses, bytes: 0 });
        self.first + self.places.len() as u64 - 1
    }

    /// The counter of unfinished reads or of unfinished writes, depending on `uses`.
    fn unfinished(&mut self, uses: Option<KeyUse>) -> Option<&mut usize> {
        match uses? {
            KeyUse::Reads(_) => Some(&mut self.unfinished_reads),
            KeyUse::Writes(_) => Some(&mut self.unfinished_writes),
        }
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
        self.places.push_back(ReplyPlace { state: ReplyState::Done(done), uses: None, bytes });
    }

    /// Whether an unfinished write has this key hash.
    pub(crate) fn writes(&self, hash: u32) -> bool {
        self.unfinished_writes > 0 && self.uses(KeyUse::Writes(hash))
    }

    /// Whether an unfinished read has this key hash.
    pub(crate) fn reads(&self, hash: u32) -> bool {
        self.unfinished_reads > 0 && self.uses(KeyUse::Reads(hash))
    }

    fn uses(&self, uses: KeyUse) -> bool {
        self.places.iter().any(|place| place.uses == Some(uses))
    }

    /// The number of the next place.
    pub(crate) fn next_seq(&self) -> Seq {
        self.first + self.places.len() as u64
    }

    /// Whether all replies before this place have left.
    pub(crate) fn is_first(&self, seq: Seq) -> bool {
        seq == self.first
    }

    /// Whether the reply of this place has not left yet.
    pub(crate) fn has(&self, seq: Seq) -> bool {
        seq.checked_sub(self.first).is_some_and(|index| index < self.places.len() as u64)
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
        let used = place.uses.take();
        let done = reply(open);
        self.open -= 1;
        if let Some(unfinished) = self.unfinished(used) {
            *unfinished -= 1;
        }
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
        match self.places.front()?.state {
            ReplyState::Done(_) => {}
            _ => return None,
        }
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
    use super::{KeyUse, ReplyQueue};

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
        let a = queue.start("a", None);
        let b = queue.start("b", None);
        queue.push("ping", 4);
        let c = queue.start("c", None);
        assert_eq!(queue.len(), 4);
        assert!(finish(&mut queue, b).is_empty());
        assert!(queue.has(b) && queue.get(b).is_none());
        assert_eq!(finish(&mut queue, a), ["a", "b", "ping"]);
        assert!(queue.finish(b, true, 1, |open| open).is_none());
        assert!(!queue.has(b) && queue.has(c));
        assert_eq!(finish(&mut queue, c), ["c"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn bytes_are_counted_from_the_start_of_a_command_until_its_reply_is_sent() {
        let mut queue = ReplyQueue::new();
        let a = queue.start("a", None);
        let b = queue.start("bb", None);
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
        let a = queue.start("a", None);
        let b = queue.start("b", None);
        assert_eq!(queue.finish(a, false, 1, |open| open), None);
        assert!(finish(&mut queue, b).is_empty());
        assert_eq!((queue.next(), queue.next(), queue.next()), (Some("a"), Some("b"), None));
        assert_eq!(queue.bytes(), 0);
    }

    #[test]
    fn a_key_is_in_use_until_its_last_command_is_finished() {
        let mut queue = ReplyQueue::new();
        let first = queue.start("w", Some(KeyUse::Writes(7)));
        let second = queue.start("w", Some(KeyUse::Writes(7)));
        let read = queue.start("r", Some(KeyUse::Reads(8)));
        assert!(queue.writes(7) && !queue.writes(8));
        assert!(queue.reads(8) && !queue.reads(7));
        finish(&mut queue, second);
        assert!(queue.writes(7));
        finish(&mut queue, first);
        assert!(!queue.writes(7) && queue.reads(8));
        finish(&mut queue, read);
        assert!(!queue.reads(8));
    }
}
