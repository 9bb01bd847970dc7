//! The replies that a connection owes, in the order of its commands.
//!
//! Every command that is not answered immediately takes a *place* in the queue. Its reply is sent when all earlier
//! replies have been sent. The queue also knows which keys are being written and read: a read waits for earlier writes
//! of its key, and a write waits for earlier reads, which could otherwise return the new value. The queue counts the
//! bytes that its places hold or are expected to need. It does not render replies and does not use the socket.

use crate::shared::Seq;
use clockwise_core::request::Op;
use std::collections::VecDeque;

/// Places for which an empty queue keeps memory.
const KEPT_PLACES: usize = 16;

/// What a command does with its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    /// A plain `SET`.
    Set,
    /// Any other write.
    Change,
}

impl Access {
    pub(crate) fn of(op: &Op) -> Access {
        match () {
            () if op.may_overlap() => Access::Set,
            () if op.is_write() => Access::Change,
            () => Access::Read,
        }
    }

    /// Whether two commands on one key must not run at the same time. `core` keeps plain `SET`s in order. But a change or a read that
    /// waits for a slow server could find the value of a later write.
    fn excludes(self, other: Access) -> bool {
        self != other || self == Access::Change
    }
}

/// How a command uses its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeyUse {
    access: Access,
    /// A collision only causes an unnecessary wait.
    pub(super) hash: u32,
}

impl KeyUse {
    #[inline]
    pub(crate) fn new(access: Access, key: &[u8]) -> KeyUse {
        let mix = |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
        let (words, rest) = key.as_chunks::<8>();
        let hash = words.iter().fold(key.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
        let hash = rest.iter().fold(hash, |hash, &byte| mix(hash, u64::from(byte)));
        KeyUse { access, hash: (hash >> 32) as u32 }
    }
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
    /// How many of these have each kind of [`Access`].
    unfinished: [usize; 3],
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
            unfinished: [0; 3],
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
        if let Some(uses) = uses {
            self.unfinished[uses.access as usize] += 1;
        }
        self.places.push_back(ReplyPlace { state: ReplyState::Open(open), uses, bytes: 0 });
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
        self.places.push_back(ReplyPlace { state: ReplyState::Done(done), uses: None, bytes });
    }

    /// The latest unfinished command that a new command must wait for.
    #[inline]
    pub(crate) fn blocker(&self, access: Access, key: &[u8]) -> Option<Seq> {
        let alike = if access.excludes(access) { 0 } else { self.unfinished[access as usize] };
        if self.open == alike { None } else { self.blocker_before(self.next_seq(), KeyUse::new(access, key)) }
    }

    /// The latest unfinished command that the command at `seq` must wait for.
    pub(crate) fn blocker_before(&self, seq: Seq, uses: KeyUse) -> Option<Seq> {
        let blocks = |other: KeyUse| other.hash == uses.hash && other.access.excludes(uses.access);
        let mut earlier = self.places.range(..(seq - self.first) as usize);
        Some(self.first + earlier.rposition(|place| place.uses.is_some_and(blocks))? as Seq)
    }

    /// The number of the next place.
    pub(crate) fn next_seq(&self) -> Seq {
        self.first + self.places.len() as u64
    }

    /// Whether all replies before this place have left.
    pub(crate) fn is_first(&self, seq: Seq) -> bool {
        seq == self.first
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
        if let Some(used) = used {
            self.unfinished[used.access as usize] -= 1;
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
    use super::{Access, KeyUse, ReplyQueue};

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
        let mut start = |access, key: &[u8]| queue.start("", Some(KeyUse::new(access, key)));
        let (first, second) = (start(Access::Set, b"set"), start(Access::Set, b"set"));
        let (read, change) = (start(Access::Read, b"read"), start(Access::Change, b"change"));
        let blockers = |queue: &ReplyQueue<_, _>, key: &[u8]| {
            [Access::Read, Access::Set, Access::Change].map(|access| queue.blocker(access, key))
        };
        assert_eq!(blockers(&queue, b"set"), [Some(second), None, Some(second)]);
        assert_eq!(blockers(&queue, b"read"), [None, Some(read), Some(read)]);
        assert_eq!(blockers(&queue, b"change"), [Some(change); 3]);
        assert_eq!(blockers(&queue, b"other"), [None; 3]);
        assert_eq!(queue.blocker_before(change, KeyUse::new(Access::Change, b"change")), None);
        finish(&mut queue, second);
        assert_eq!(queue.blocker(Access::Read, b"set"), Some(first));
        finish(&mut queue, first);
        assert_eq!(blockers(&queue, b"set"), [None; 3]);
    }

    #[test]
    fn similar_keys_have_different_hashes() {
        let hash = |key| KeyUse::new(Access::Read, key).hash;
        assert_ne!(hash(b"key:000000000001"), hash(b"key:000000000002"));
    }
}
