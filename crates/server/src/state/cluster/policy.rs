//! The policy that this server enforces, and the queue of the thread that keeps the policy up to date.

use crate::{
    state::queues::{Mailboxes, ShardMessage},
    system::sync::{Mutex, Published},
};
use bytes::Bytes;
use clockwise_admin::view::PolicyCounts;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::SILENT_MS,
    protocol::request::Outcome,
};
use clockwise_policy::{ClusterPolicy, EditError, EditResult, PolicyEdit, PolicyRecord, PolicyVersion};
use std::sync::{
    Arc,
    atomic::{
        AtomicU64, AtomicUsize,
        Ordering::{Acquire, Relaxed, Release},
    },
    mpsc::{self, Receiver, Sender},
};

/// How long the copy stays current after a shard's last tick, in milliseconds. Peers stop waiting for a server that is
/// silent for this long, so it may miss an edit.
pub(crate) const LEASE_MS: u64 = SILENT_MS;
/// The lease is extended in steps of at least this, because all shards read it with each request.
const LEASE_STEP_MS: u64 = 50;
/// The most edits that may be open.
const OPEN_EDITS: usize = 128;
/// The most bytes of peers' messages that wait for the thread. Further messages are dropped.
const QUEUE_BYTES: usize = 32 * 1024 * 1024;
/// What a waiting message counts beyond its length.
const MESSAGE_BYTES: usize = 4 * 1024;

/// Takes the result of an edit.
pub(crate) type EditReply = Box<dyn FnOnce(EditResult) + Send>;

/// Who asks for an edit.
#[derive(Debug, Default)]
pub(crate) struct EditAuthor {
    pub(crate) name: String,
    /// The generation of the policy that has allowed the edit.
    pub(crate) generation: u64,
}

/// An input of the policy thread. Edits and peers' events are limited here. The others answer what the thread has asked for.
pub(crate) enum PolicyEvent {
    /// The lease has ended, or the server has become a member.
    Wake,
    /// A peer's message, or `None` for a new link to the peer.
    Peer(MemberNumber, Option<Bytes>),
    /// An edit, its author, and who gets the result.
    Edit(PolicyEdit, EditAuthor, EditReply),
    /// The outcome of the thread's request for the key.
    Outcome(Box<Outcome>),
    /// The record with this version is on the disk.
    Stored(PolicyVersion),
    /// End the thread.
    End,
}

/// This server's copy of the policy.
pub(crate) struct PolicyCopy {
    record: Published<PolicyRecord>,
    policy: Published<Arc<ClusterPolicy>>,
    generation: AtomicU64,
    /// The first generation after this process has joined a cluster. 0 if it has not.
    joined_generation: AtomicU64,
    /// The end of the lease, in monotonic milliseconds. 0 during a check. The maximum on a server without peers.
    current_until_ms: AtomicU64,
    /// The version that each peer has reported last.
    pub(crate) peer_versions: Published<SmallMap<MemberNumber, PolicyVersion>>,
    counts: Mutex<PolicyCounts>,
    events: Sender<PolicyEvent>,
    /// The other end of `events`, until the thread takes it.
    queue: Mutex<Option<Receiver<PolicyEvent>>>,
    queued_bytes: AtomicUsize,
    open_edits: Arc<()>,
    mailboxes: Mailboxes,
}

impl PolicyCopy {
    pub(crate) fn new(mailboxes: Mailboxes) -> PolicyCopy {
        let (events, queue) = mpsc::channel();
        PolicyCopy {
            record: Published::default(),
            policy: Published::default(),
            generation: AtomicU64::new(0),
            joined_generation: AtomicU64::new(0),
            current_until_ms: AtomicU64::new(u64::MAX),
            peer_versions: Published::default(),
            counts: Mutex::default(),
            events,
            queue: Mutex::new(Some(queue)),
            queued_bytes: AtomicUsize::new(0),
            open_edits: Arc::new(()),
            mailboxes,
        }
    }

    /// The newest policy that this server has. Takes a lock, so requests compare [`Self::generation`] first.
    pub(crate) fn current(&self) -> Arc<ClusterPolicy> {
        self.policy.get()
    }

    /// Rises after each change of [`Self::current`]. Read it before the policy.
    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Acquire)
    }

    /// False while the copy may be outdated. Logins and requests must wait then. Ask before [`Self::generation`].
    #[inline]
    pub(crate) fn is_current(&self, now_ms: u64) -> bool {
        now_ms < self.current_until_ms.load(Acquire)
    }

    /// Why the copy is not current. `None` if it is.
    pub(crate) fn waits_for(&self, now_ms: u64) -> Option<&'static str> {
        (!self.is_current(now_ms)).then(|| match self.record() {
            PolicyRecord::Damaged => {
                "the record `policy` with the users and settings is damaged, and no other copy has been found yet"
            }
            PolicyRecord::Awaited => "this server has not got the users and settings of its cluster yet",
            _ => "this server is comparing its users and settings with those of the others",
        })
    }

    /// Starts an edit. `reply` is called once, on any thread, perhaps before this returns. It must not block.
    pub(crate) fn submit(
        &self,
        edit: PolicyEdit,
        author: EditAuthor,
        reply: impl FnOnce(EditResult) + Send + 'static,
    ) {
        let permit = Arc::clone(&self.open_edits);
        // The users of namespaces must leave room for operators.
        let is_tenant = matches!(edit, PolicyEdit::Namespace(clockwise_policy::NamespaceEdit::SetEvents(..)));
        if Arc::strong_count(&permit) > 1 + if is_tenant { OPEN_EDITS / 2 } else { OPEN_EDITS } {
            self.count(|counts| counts.edits_rejected += 1);
            return reply(Err(EditError::TryAgain("too many edits are waiting".to_owned())));
        }
        let reply = Box::new(move |result| {
            drop(permit);
            reply(result);
        });
        if let Err(mpsc::SendError(PolicyEvent::Edit(_, _, reply))) =
            self.events.send(PolicyEvent::Edit(edit, author, reply))
        {
            reply(Err(EditError::TryAgain("the server is stopping".to_owned())));
        }
    }

    /// The copy as it is stored.
    pub(crate) fn record(&self) -> PolicyRecord {
        self.record.get()
    }

    /// Enforces another copy.
    pub(crate) fn publish(&self, record: PolicyRecord) {
        self.policy.set(record.policy());
        self.record.set(record);
        self.review_logins();
    }

    /// Makes every connection check its login again.
    pub(crate) fn review_logins(&self) {
        self.generation.fetch_add(1, Release);
        self.mailboxes.broadcast(|| ShardMessage::PolicyChanged);
    }

    /// The server becomes a member of an existing cluster, and waits for the policy of that cluster.
    pub(crate) fn join(&self) {
        self.suspend();
        self.joined_generation.store(self.generation() + 1, Release);
        self.publish(PolicyRecord::Awaited);
    }

    /// Whether this generation is from before [`Self::join`]. Its verdicts mean nothing in the cluster: a server outside a
    /// cluster gives all rights for its start-up password.
    pub(crate) fn precedes_join(&self, generation: u64) -> bool {
        generation < self.joined_generation.load(Acquire)
    }

    /// Makes logins and requests wait until [`Self::resume`].
    pub(crate) fn suspend(&self) {
        self.current_until_ms.store(0, Release);
    }

    /// The copy was current at this time. Wakes the connections that wait.
    pub(crate) fn resume(&self, now_ms: u64) {
        self.current_until_ms.store(now_ms + LEASE_MS, Release);
        self.mailboxes.broadcast(|| ShardMessage::PolicyChanged);
    }

    /// A server without peers cannot miss an edit, so its lease does not end.
    pub(crate) fn set_alone(&self, is_alone: bool, now_ms: u64) {
        let _unchanged = self.current_until_ms.try_update(Release, Acquire, |until_ms| match until_ms {
            u64::MAX if is_alone => None,
            u64::MAX => Some(now_ms + LEASE_MS),
            _ if is_alone && now_ms < until_ms => Some(u64::MAX),
            _ => None,
        });
    }

    /// Extends the lease, or has the copy checked if the lease has ended. Each shard calls this with each tick, so that a
    /// late policy thread holds up no request.
    pub(crate) fn on_tick(&self, now_ms: u64) {
        let next = |until_ms: u64| match until_ms {
            0 => None,
            _ if until_ms <= now_ms => Some(0),
            _ if until_ms <= now_ms + LEASE_MS - LEASE_STEP_MS => Some(now_ms + LEASE_MS),
            _ => None,
        };
        if self.current_until_ms.try_update(Release, Acquire, next).is_ok_and(|until_ms| until_ms <= now_ms) {
            self.send(PolicyEvent::Wake);
        }
    }

    /// Queues an event for the thread. After the thread's end nobody needs the event.
    pub(crate) fn send(&self, event: PolicyEvent) {
        let _ = self.events.send(event);
    }

    /// Queues a peer's message, or `None` for a new link. Either may be dropped, because peers compare again.
    pub(crate) fn on_peer(&self, peer: MemberNumber, message: Option<Bytes>) {
        let bytes = queued_bytes(message.as_ref());
        let add = |queued: usize| Some(queued + bytes).filter(|sum| *sum <= QUEUE_BYTES);
        if self.queued_bytes.try_update(Relaxed, Relaxed, add).is_ok() {
            self.send(PolicyEvent::Peer(peer, message));
        }
    }

    /// Notes that the thread has taken a [`PolicyEvent::Peer`].
    pub(crate) fn note_taken(&self, message: Option<&Bytes>) {
        self.queued_bytes.fetch_sub(queued_bytes(message), Relaxed);
    }

    /// The queue of events, for the one policy thread.
    pub(crate) fn take_queue(&self) -> Receiver<PolicyEvent> {
        self.queue.lock().take().expect("a server starts one policy thread")
    }

    /// Changes the numbers for the metrics.
    pub(crate) fn count(&self, change: impl FnOnce(&mut PolicyCounts)) {
        change(&mut self.counts.lock());
    }

    /// The numbers for the metrics.
    pub(crate) fn counts(&self, now_ms: u64) -> PolicyCounts {
        PolicyCounts { is_current: self.is_current(now_ms), ..*self.counts.lock() }
    }
}

fn queued_bytes(message: Option<&Bytes>) -> usize {
    MESSAGE_BYTES + message.map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_extend_the_lease_but_do_not_revive_it() {
        let copy = PolicyCopy::new(Mailboxes::new(1));
        let queue = copy.take_queue();
        copy.on_tick(5_000);
        assert!(copy.is_current(60_000), "without peers there is no lease");
        copy.set_alone(false, 5_000);
        copy.on_tick(5_900);
        assert!(copy.is_current(6_899) && !copy.is_current(6_900) && queue.try_recv().is_err());
        copy.on_tick(6_900);
        copy.on_tick(6_910);
        copy.set_alone(true, 6_910);
        assert!(!copy.is_current(6_910));
        assert_eq!(queue.try_iter().count(), 1, "the thread is woken once");
        copy.resume(7_000);
        assert!(copy.is_current(7_000));
    }

    #[test]
    fn edits_and_messages_are_limited() {
        let copy = PolicyCopy::new(Mailboxes::new(1));
        let (queue, (sender, results)) = (copy.take_queue(), mpsc::channel());
        let submit = || {
            let sender = sender.clone();
            copy.submit(PolicyEdit::DeleteUsers(Vec::new()), EditAuthor::default(), move |it| {
                sender.send(it).unwrap()
            });
        };
        (0..=OPEN_EDITS).for_each(|_| submit());
        assert!(matches!(results.try_iter().collect::<Vec<_>>()[..], [Err(EditError::TryAgain(_))]));
        assert_eq!(queue.try_iter().count(), OPEN_EDITS);
        submit();
        assert_eq!((results.try_iter().count(), queue.try_iter().count()), (0, 1));
        let large = Bytes::from(vec![0; QUEUE_BYTES / 2]);
        (0..3).for_each(|_| copy.on_peer(MemberNumber(2), Some(large.clone())));
        assert_eq!(queue.try_iter().count(), 1);
    }
}
