//! What the publishers and subscribers of a shard share.

use super::{
    inbox::{Inbox, Recipient},
    publish::PublishQueue,
    query::Questions,
    subscriptions::{SubscriptionIndex, Subscriptions},
    time_slice::TimeSlice,
    tracked::TrackedKeys,
};
use crate::{driver::Driver, state::queues::ConnectionId};
use clockwise_core::records::key::Namespace;
use std::{collections::VecDeque, rc::Rc};
use tokio::sync::Notify;

/// The state of publish and subscribe in a shard.
#[derive(Default)]
pub(crate) struct ShardPubSub {
    pub(crate) outgoing: PublishQueue,
    pub(super) index: SubscriptionIndex,
    pub(crate) inbox: Inbox,
    pub(crate) tracked: TrackedKeys,
    pub(crate) questions: Questions,
    /// The connections with a command that is not finished, in the order of their next turns.
    pub(crate) busy: VecDeque<ConnectionId>,
    /// Subscriptions that have ended with their connection, and are still in the index.
    pub(super) ended: Vec<(Option<Namespace>, ConnectionId, Subscriptions)>,
    pub(crate) has_work: Rc<Notify>,
}

impl ShardPubSub {
    /// Who is next for the first batch of the inbox. `None`: the time slice is over, or else the batch is delivered.
    pub(crate) fn next_recipient(&mut self, slice: &mut TimeSlice) -> Option<Recipient> {
        self.inbox.next_recipient(&self.index, slice)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.ended.is_empty()
            && self.busy.is_empty()
            && self.inbox.batches.is_empty()
            && !self.questions.owes_answers()
    }

    /// Takes the subscriptions of connections that have ended out of the index.
    pub(crate) fn remove_ended(&mut self, driver: &mut Driver, mut slice: TimeSlice) {
        while !slice.is_over()
            && let Some((namespace, connection, subscriptions)) = self.ended.last_mut()
        {
            slice.spend(TimeSlice::NAME);
            match subscriptions.pop() {
                Some(subscription) => self.index.remove(driver, *namespace, *connection, subscription),
                None => drop(self.ended.pop()),
            }
        }
    }
}
