//! Publish and subscribe, in one shard.
//!
//! | module | task |
//! |---|---|
//! | `subscriptions` | what one connection has subscribed to, and the shard's index of all subscriptions |
//! | `subscriber` | a connection with subscriptions: which commands it may send, and when it gets its messages |
//! | `commands` | `SUBSCRIBE` and `UNSUBSCRIBE`, and the steps of all long commands |
//! | `query` | `PUBSUB`, with the questions between servers |
//! | `publish` | collects the messages of this shard's clients, and sends them |
//! | `delivery` | hands the messages of all shards and servers to this shard's subscribers |
//!
//! One message may have many thousand receivers, and one command as many names. So one task does all this work, in
//! [time slices](TimeSlice), and the shard serves its sockets between two of them.

mod commands;
mod delivery;
mod publish;
mod query;
mod subscriber;
mod subscriptions;

pub(crate) use delivery::on_published;
pub(super) use publish::{PublishQueue, must_wait};
pub(crate) use publish::{on_delivered, send_published};
pub(crate) use query::on_peer_query;
pub(super) use subscriber::{
    Subscriber, check_command, follow_rights, leave, on_transaction_end, reply, settle,
};

use super::{Clients, ClientsRef, handler::Handler};
use crate::{driver::Driver, limits::PUBSUB_ANSWER_MS, shared::ConnectionId};
use clockwise_commands::PubSubCommand;
use std::{collections::VecDeque, rc::Rc, time::Duration};
use subscriptions::{SubscriptionIndex, Subscriptions};
use tokio::{sync::Notify, task::yield_now, time::timeout};

/// The state of publish and subscribe in a shard.
#[derive(Default)]
pub(super) struct ShardPubSub {
    pub(super) outgoing: PublishQueue,
    index: SubscriptionIndex,
    inbox: delivery::Inbox,
    questions: query::Questions,
    /// The connections with a command that is not finished, in the order of their next turns.
    busy: VecDeque<ConnectionId>,
    /// Subscriptions that have ended with their connection, and are still in the index.
    ended: Vec<(ConnectionId, Subscriptions)>,
    has_work: Rc<Notify>,
}

/// The work that may still be done before other tasks run. A unit is about a nanosecond.
struct TimeSlice(usize);

impl TimeSlice {
    const WHOLE: usize = 500_000;
    /// Looking up, adding or removing one name, besides its bytes.
    const NAME: usize = 500;
    /// The system call for a connection that had nothing to send.
    const WRITE: usize = 5_000;

    fn spend(&mut self, units: usize) {
        self.0 = self.0.saturating_sub(units);
    }

    fn is_over(&self) -> bool {
        self.0 == 0
    }
}

/// Starts a command whose turn has come.
pub(super) fn execute(handler: &mut Handler<'_>, command: PubSubCommand) {
    match command {
        PubSubCommand::Publish(message) => publish::publish(handler, &message),
        PubSubCommand::ScriptResult(result) => {
            handler.queues.pubsub.outgoing.push_all(handler.driver, &result.0);
            handler.reply(|writer| writer.reply(&result.1));
        }
        command => commands::start(handler, command),
    }
}

/// The task of a shard that delivers messages and changes subscriptions.
pub(crate) async fn pubsub_loop(shard: ClientsRef) {
    let has_work = Rc::clone(&shard.borrow_mut().queues.pubsub.has_work);
    loop {
        let awaits_answers = shard.borrow_mut().queues.pubsub.questions.awaits_answers();
        match awaits_answers {
            true => _ = timeout(Duration::from_millis(PUBSUB_ANSWER_MS / 10), has_work.notified()).await,
            false => has_work.notified().await,
        }
        while work(&shard) {
            yield_now().await;
        }
    }
}

/// Gives each kind of work one time slice. Returns whether work is left.
fn work(shard: &ClientsRef) -> bool {
    let (driver, clients) = (&mut *shard.driver.borrow_mut(), &mut *shard.borrow_mut());
    driver.begin();
    query::end_late_waits(clients, driver);
    clients.queues.pubsub.questions.answer(driver, TimeSlice(TimeSlice::WHOLE));
    remove_ended(&mut clients.queues.pubsub, driver, TimeSlice(TimeSlice::WHOLE));
    continue_commands(clients, driver, TimeSlice(TimeSlice::WHOLE));
    delivery::deliver(clients, driver, TimeSlice(TimeSlice::WHOLE));
    let pubsub = &clients.queues.pubsub;
    !(pubsub.ended.is_empty() && pubsub.busy.is_empty() && pubsub.inbox.is_empty())
        || pubsub.questions.owes_answers()
}

fn continue_commands(clients: &mut Clients, driver: &mut Driver, mut slice: TimeSlice) {
    while !slice.is_over()
        && let Some(connection) = clients.queues.pubsub.busy.pop_front()
    {
        slice.spend(TimeSlice::WRITE);
        clients.with(driver, connection, |handler| commands::advance(handler, &mut slice));
    }
}

fn remove_ended(pubsub: &mut ShardPubSub, driver: &Driver, mut slice: TimeSlice) {
    while !slice.is_over()
        && let Some((connection, subscriptions)) = pubsub.ended.last_mut()
    {
        slice.spend(TimeSlice::NAME);
        match subscriptions.pop() {
            Some(subscription) => pubsub.index.remove(driver, *connection, subscription),
            None => drop(pubsub.ended.pop()),
        }
    }
}
