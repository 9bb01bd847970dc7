//! A shard's part in change feeds: it passes their requests and their holds to `core`.

use super::{Driver, Requester};
use crate::background::feeds::Feeds;
use clockwise_commands::feed::FeedRequest;
use clockwise_core::{
    protocol::request::{Detail, Outcome},
    shard::FeedHold,
};
use std::sync::Arc;
use tokio::{
    sync::oneshot,
    task::{JoinHandle, spawn_local},
};

/// The task of shard 0 that watches the positions.
#[derive(Default)]
pub(super) struct FeedWatch(Option<JoinHandle<()>>);

impl FeedWatch {
    /// To be called when the policy changes, and once a second.
    pub(super) fn follow(driver: &mut Driver) {
        let (policy, known) = (driver.shared.policy.current(), driver.shared.feeds.get());
        // Until its position is known, a feed holds all.
        let holds = Vec::from_iter(policy.feeds.iter().filter(|it| it.ended.is_none()).map(|it| FeedHold {
            slot: it.namespace().map(Into::into),
            time: known.get(&it.id).map_or_default(|progress| progress.hold),
        }));
        if driver.id == 0
            && !holds.is_empty()
            && driver.feed_watch.0.as_ref().is_none_or(JoinHandle::is_finished)
        {
            driver.feed_watch.0 = Some(spawn_local(Feeds(Arc::clone(&driver.shared)).watch()));
        }
        if let Some(core) = &mut driver.core {
            core.hold_for_feeds(holds);
        }
    }
}

/// Starts requests for cells of this shard.
pub(crate) fn submit(driver: &mut Driver, requests: Vec<(FeedRequest, oneshot::Sender<Outcome>)>) {
    for (request, reply) in requests {
        match request {
            FeedRequest::Key(request) => _ = driver.submit(Detail::Full, Requester::Task(reply), request),
            // Without a reply, the reader learns that the server is not ready.
            FeedRequest::Changes(_) if driver.stopping || driver.core.is_none() => {}
            FeedRequest::Changes(query) => {
                let (ticket, now) = (driver.open_ticket(Requester::Task(reply), None), driver.reading.now);
                let core = driver.core.as_mut().expect("checked above");
                core.on_changes(ticket, query, now, &mut driver.store, &mut driver.outbox);
            }
        }
    }
}
