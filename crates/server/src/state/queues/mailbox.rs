//! The mailbox in which messages wait for a shard.

use super::message::ShardMessage;
use crate::{limits::MAILBOX_REQUESTS, system::sync::Mutex};
use std::{
    ops::Deref,
    sync::{Arc, MutexGuard},
};
use tokio::sync::Notify;

/// The mailbox of a shard. At each wake-up the shard takes all waiting messages as one batch.
///
/// The number of requests is limited, and they are refused when the mailbox is full. Other messages need no limit here:
/// most of them answer something that the shard has asked for. Senders never wait for the shard.
pub(crate) struct Mailbox<L> {
    messages: Mutex<MailboxContents<L>>,
    arrived: Notify,
    /// The most requests that may wait.
    capacity: usize,
}

struct MailboxContents<L> {
    waiting: Vec<L>,
    requests: usize,
    takes_requests: bool,
    closed: bool,
}

impl<L> Mailbox<L> {
    pub(crate) fn new(capacity: usize) -> Mailbox<L> {
        let messages =
            MailboxContents { waiting: Vec::new(), requests: 0, takes_requests: true, closed: false };
        Mailbox { messages: Mutex::new(messages), arrived: Notify::new(), capacity }
    }

    /// Adds a request, or returns it if the mailbox is full or closed.
    pub(crate) fn request(&self, message: L) -> Result<(), L> {
        let mut messages = self.messages.lock();
        if !messages.takes_requests || messages.requests >= self.capacity {
            return Err(message);
        }
        messages.requests += 1;
        self.deliver(messages, |waiting| waiting.push(message));
        Ok(())
    }

    /// Adds all `answers`, and as many `requests` as the capacity allows, with one wake-up. The other requests stay in their list.
    pub(crate) fn post_all(&self, answers: &mut Vec<L>, requests: &mut Vec<L>) {
        let mut messages = self.messages.lock();
        let free = if messages.takes_requests { self.capacity.saturating_sub(messages.requests) } else { 0 };
        let taken = requests.len().min(free);
        messages.requests += taken;
        self.deliver(messages, |waiting| {
            waiting.append(answers);
            waiting.extend(requests.drain(..taken));
        });
    }

    /// Adds a message that is not a request.
    pub(crate) fn post(&self, message: L) {
        self.deliver(self.messages.lock(), |waiting| waiting.push(message));
    }

    /// Wakes the shard only if the mailbox was empty. Otherwise the shard is awake or was already woken.
    fn deliver(&self, mut messages: MutexGuard<'_, MailboxContents<L>>, put: impl FnOnce(&mut Vec<L>)) {
        if messages.closed {
            return;
        }
        let was_empty = messages.waiting.is_empty();
        put(&mut messages.waiting);
        let sleeping = was_empty && !messages.waiting.is_empty();
        drop(messages);
        if sleeping {
            self.arrived.notify_one();
        }
    }

    /// Waits for messages and swaps them all with the empty `batch`.
    pub(crate) async fn take(&self, batch: &mut Vec<L>) {
        loop {
            {
                let mut messages = self.messages.lock();
                if !messages.waiting.is_empty() {
                    messages.requests = 0;
                    std::mem::swap(&mut messages.waiting, batch);
                    return;
                }
            }
            self.arrived.notified().await;
        }
    }

    /// Swaps all messages with the empty `batch`, without waiting.
    pub(crate) fn take_now(&self, batch: &mut Vec<L>) {
        std::mem::swap(&mut self.messages.lock().waiting, batch);
    }

    /// Accepts no more requests, only other messages.
    pub(crate) fn refuse_requests(&self) {
        self.messages.lock().takes_requests = false;
    }

    /// Accepts no more messages, and drops those that are waiting.
    pub(crate) fn close(&self) {
        let mut messages = self.messages.lock();
        (messages.takes_requests, messages.closed) = (false, true);
        messages.waiting.clear();
    }
}

/// The mailboxes of all shards, by shard number.
#[derive(Clone)]
pub(crate) struct Mailboxes(Arc<[Mailbox<ShardMessage>]>);

impl Mailboxes {
    pub(crate) fn new(shards: u16) -> Mailboxes {
        Mailboxes((0..shards).map(|_| Mailbox::new(MAILBOX_REQUESTS)).collect())
    }

    /// Posts a message to every shard.
    pub(crate) fn broadcast(&self, message: impl Fn() -> ShardMessage) {
        self.iter().for_each(|mailbox| mailbox.post(message()));
    }
}

impl Deref for Mailboxes {
    type Target = [Mailbox<ShardMessage>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::Mailbox;

    #[test]
    fn requests_are_bounded_and_answers_are_not() {
        let mailbox = Mailbox::new(2);
        assert_eq!(mailbox.request(1), Ok(()));
        let mut batch = vec![2, 3];
        mailbox.post_all(&mut Vec::new(), &mut batch);
        assert_eq!(batch, [3]);
        assert_eq!(mailbox.request(4), Err(4));
        mailbox.post(5);
        mailbox.post_all(&mut vec![6, 7], &mut batch);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let mut taken = Vec::new();
        runtime.block_on(mailbox.take(&mut taken));
        assert_eq!(taken, [1, 2, 5, 6, 7]);
        assert_eq!(mailbox.request(8), Ok(()));
        mailbox.close();
        assert_eq!(mailbox.request(9), Err(9));
    }
}
