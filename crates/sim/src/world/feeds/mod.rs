//! Consumers of change feeds. They run the production reader through any server, crash, and keep a copy that must equal the cluster.
//!
//! | file | owns |
//! |---|---|
//! | `consumer` | one consumer: its reads, acknowledgements and crashes |
//! | `copy` | what a consumer has applied, and its comparison with the owners' records |
//! | `port` | passes the requests of the asynchronous reader to a simulated server |

mod consumer;
mod copy;
mod port;

use crate::{clock::WALL_BASE_MS, random::stream, server::ProcessState, world::World};
use clockwise_commands::feed::Feed;
use clockwise_core::{
    protocol::request::{Outcome, Request, Ticket},
    records::{
        key::{self, Namespace},
        slot::Slot,
    },
    shard::FeedHold,
};
pub use consumer::FeedConsumer;
use std::collections::BTreeSet;

/// The tickets from here on, and below those of duties, belong to consumers.
const FIRST_TICKET: u64 = 1 << 55;
/// How long the consumers of a healed cluster may take until their positions are final, in microseconds.
const FINAL_US: u64 = 60_000_000;

/// The consumers of a run.
#[derive(Default)]
pub struct FeedConsumers {
    /// A scenario may steer them.
    pub all: Vec<FeedConsumer>,
    /// The slots that clients have used.
    slots: BTreeSet<Slot>,
    tickets: u64,
    /// The first difference between a copy and the cluster.
    pub difference: Option<String>,
}

impl FeedConsumers {
    /// Adds a feed that is read from the start, or else from now on.
    pub fn add(world: &mut World, namespace: Option<Namespace>, is_from_start: bool) {
        let (id, now_us) = (world.feeds.all.len() as u64, world.queue.now_us());
        // The servers' clocks may be behind.
        let added_ms = WALL_BASE_MS + now_us / 1_000 - world.plan.skew_us / 1_000 - 1;
        let (feed, mut rng) =
            (Feed { id, namespace, pattern: None, added_ms }, stream(world.plan.seed, "feed", id));
        let (first, last) = feed.slots();
        let slot = |number| Slot::new(number).expect("it lies between two slots");
        let ranges = match world.plan.has_feeds && namespace.is_none() && rng.bool() {
            true => vec![(first, slot(8_191)), (slot(8_192), last)],
            false => vec![(first, last)],
        };
        for slots in ranges {
            let mut consumer = FeedConsumer::new(feed.clone(), slots, is_from_start, rng.fork());
            consumer.crashes = world.plan.has_feeds;
            if world.plan.has_feeds && is_from_start {
                consumer.due_us = now_us + rng.u64(..8_000_000);
            }
            world.feeds.all.push(consumer);
        }
        (0..world.servers.len()).for_each(|server| FeedConsumers::hold(world, server));
    }

    /// A shard is about to get this request. A namespace gets its feed when it is first used.
    pub(crate) fn note_request(world: &mut World, ticket: Ticket, request: &Request) {
        if (FIRST_TICKET..2 * FIRST_TICKET).contains(&ticket.0) {
            return;
        }
        world.feeds.slots.insert(request.slot());
        if let Some(namespace) = key::namespace_of(&request.key).filter(|_| world.plan.has_feeds)
            && world.feeds.all.iter().all(|it| it.feed.namespace != Some(namespace))
        {
            FeedConsumers::add(world, Some(namespace), true);
        }
    }

    /// Returns the outcome if the request is not that of a consumer.
    pub(crate) fn reply(&mut self, ticket: Ticket, outcome: Outcome) -> Option<Outcome> {
        if !(FIRST_TICKET..2 * FIRST_TICKET).contains(&ticket.0) {
            return Some(outcome);
        }
        if let Some(port) = self.all.iter().filter_map(FeedConsumer::port).find(|it| it.awaits(ticket)) {
            port.answer(ticket, outcome);
        }
        None
    }

    /// Tells the shards of a server how far the consumers have come.
    pub(crate) fn hold(world: &mut World, server: usize) {
        let hold = |it: &FeedConsumer| FeedHold { slot: it.feed.namespace.map(Into::into), time: it.hold };
        for unit in world.servers[server].process.iter_mut().flat_map(|process| &mut process.units) {
            unit.shard.hold_for_feeds(world.feeds.all.iter().map(hold).collect());
        }
    }

    /// A server's timer fires: its consumers go on.
    pub(crate) fn on_tick(world: &mut World, server: usize) {
        if world.feeds.all.is_empty() || world.servers[server].is_stopping() {
            return;
        }
        FeedConsumers::hold(world, server);
        for at in 0..world.feeds.all.len() {
            FeedConsumer::advance(world, at, server);
        }
    }

    /// In a healed cluster: waits until no write so far is still due, and compares all copies. Returns the first difference of the run.
    pub fn finish(world: &mut World) -> Option<String> {
        let began_us = world.queue.now_us();
        // A clock that was ahead has left later times.
        let now_ms = WALL_BASE_MS + (began_us + 2 * world.plan.skew_us) / 1_000;
        let behind = |world: &World| world.feeds.all.iter().position(|it| it.floor_ms() <= now_ms);
        let rests = |world: &World| {
            world
                .servers
                .iter()
                .filter_map(|it| it.process.as_ref())
                .any(|it| it.timekeeper.judgement().leapt)
        };
        world.idle = true;
        // With tiny pages a call delivers one change, so the time counts from the last change. The cap ends endless repeats.
        let delivered = |world: &World| world.feeds.all.iter().map(|it| it.changes).sum::<u64>();
        let mut deadline_us = began_us + FINAL_US;
        while behind(world).is_some() && world.broken.is_none() && world.queue.now_us() < deadline_us {
            let before = delivered(world);
            world.run_for(500_000);
            if delivered(world) > before {
                deadline_us = (world.queue.now_us() + FINAL_US).min(began_us + 10 * FINAL_US);
            }
        }
        // After its time has jumped ahead, a server vouches for no time for an hour. Changes must arrive all the same.
        if let Some(at) = behind(world).filter(|_| world.broken.is_none() && !rests(world)) {
            let state = world.feeds.all[at].describe();
            world
                .feeds
                .difference
                .get_or_insert(format!("a position does not become final long after healing: {state}"));
        }
        let runs = world.servers.iter().all(|it| it.state != ProcessState::Paused);
        for at in (0..world.feeds.all.len()).filter(|_| runs) {
            FeedConsumer::compare(world, at, None);
        }
        world.feeds.difference.take()
    }
}
