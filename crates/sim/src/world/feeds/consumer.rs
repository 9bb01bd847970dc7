//! One consumer of a feed: reads through any server, applies the changes, acknowledges, and crashes.

use super::{FIRST_TICKET, copy::FeedCopy, port::FeedPort};
use crate::{random::chance, server::ProcessState, world::World};
use clockwise_commands::feed::{Acknowledged, Feed, FeedBatch, FeedError, FeedPosition, FeedRead};
use clockwise_core::{protocol::request::Ticket, records::slot::Slot, time::hlc::Hlc};
use fastrand::Rng;
use std::{
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
};

/// A consumer leaves a server that has not run for this long, in microseconds.
const PATIENCE_US: u64 = 2_000_000;

/// What a call has achieved.
enum FeedStep {
    Read(FeedBatch),
    Acknowledged(FeedPosition),
    /// After a crash: the stored position.
    Resumed(FeedPosition),
}

/// A call that a process works on.
struct FeedCall {
    server: usize,
    process_number: u64,
    polled_us: u64,
    port: Rc<FeedPort>,
    future: Pin<Box<dyn Future<Output = Result<FeedStep, FeedError>>>>,
}

/// A consumer of some slots of a feed.
pub struct FeedConsumer {
    pub(super) feed: Feed,
    slots: (Slot, Slot),
    /// When its next call begins.
    pub due_us: u64,
    /// The only server that it uses.
    pub through: Option<usize>,
    pub(super) crashes: bool,
    /// What its last acknowledgement allows GC.
    pub(super) hold: Hlc,
    /// `None`: it begins at the start.
    position: Option<FeedPosition>,
    /// Whether its stored position belongs to its copy.
    has_acknowledged: bool,
    has_crashed: bool,
    copy: FeedCopy,
    call: Option<FeedCall>,
    last_error: Option<FeedError>,
    /// How many changes it has got.
    pub changes: u64,
    rng: Rng,
}

fn floor_of(position: &FeedPosition) -> Hlc {
    position.cells.iter().map(|cell| cell.hold()).min().unwrap_or_default()
}

impl FeedConsumer {
    pub(super) fn new(feed: Feed, slots: (Slot, Slot), is_from_start: bool, rng: Rng) -> FeedConsumer {
        FeedConsumer {
            position: (!is_from_start).then(|| FeedPosition::first(&feed, slots)),
            feed,
            slots,
            due_us: 0,
            through: None,
            crashes: false,
            hold: Hlc::ZERO,
            has_acknowledged: !is_from_start,
            has_crashed: false,
            copy: FeedCopy::default(),
            call: None,
            last_error: None,
            changes: 0,
            rng,
        }
    }

    pub(super) fn port(&self) -> Option<&FeedPort> {
        self.call.as_ref().map(|call| &*call.port)
    }

    /// The time up to which no change is still due.
    pub fn floor_ms(&self) -> u64 {
        self.position.as_ref().map_or(0, |it| floor_of(it).wall_ms())
    }

    /// The values of a stored key in its copy.
    pub fn values(&self, key: &[u8]) -> Vec<bytes::Bytes> {
        self.copy.values(key).iter().map(|(entry, _)| entry.bytes.clone()).collect()
    }

    pub(super) fn describe(&self) -> String {
        format!("{:?}, last error {:?}", self.position, self.last_error)
    }

    /// A server's timer has fired.
    pub(super) fn advance(world: &mut World, at: usize, server: usize) {
        let (now_us, count) = (world.queue.now_us(), world.servers.len());
        let (me, host) = (&mut world.feeds.all[at], &mut world.servers[server]);
        let is_lost = |call: &mut FeedCall| match call.server == server {
            true => call.process_number != host.process_number,
            false => call.polled_us + PATIENCE_US < now_us,
        };
        me.call.take_if(is_lost);
        let wall_ms = host.clock.steady_ms(now_us);
        if me.call.is_none()
            && now_us >= me.due_us
            && me.through.unwrap_or_else(|| me.rng.usize(..count)) == server
        {
            let port = Rc::new(FeedPort::default());
            let future = me.begin(Rc::clone(&port), wall_ms, world.healing, world.plan.bug);
            me.call = Some(FeedCall {
                server,
                process_number: host.process_number,
                polled_us: now_us,
                port,
                future,
            });
        }
        let Some(call) = me.call.as_mut().filter(|call| call.server == server) else { return };
        call.polled_us = now_us;
        call.port.wall_ms.set(wall_ms);
        if let Poll::Ready(result) = call.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            me.call = None;
            return FeedConsumer::end(world, at, result);
        }
        let tickets = &mut world.feeds.tickets;
        let inputs = call.port.take_inputs(|| {
            *tickets += 1;
            Ticket(FIRST_TICKET + *tickets)
        });
        for (slot, input) in inputs {
            world.note(|| format!("s{} takes of consumer {at}: {input:?}", server + 1));
            world.drive(server, world.servers[server].shard_of(Some(slot)), input);
        }
    }

    fn begin(
        &mut self,
        port: Rc<FeedPort>,
        wall_ms: u64,
        is_healing: bool,
        bug: clockwise_core::bug::Bug,
    ) -> Pin<Box<dyn Future<Output = Result<FeedStep, FeedError>>>> {
        let (feed, slots) = (self.feed.clone(), self.slots);
        if self.has_crashed {
            return Box::pin(async move {
                Ok(FeedStep::Resumed(Acknowledged::read(&*port, &feed).await?.position_for(&feed, slots)))
            });
        }
        let text = self.position.get_or_insert_with(|| FeedPosition::start(&feed, slots, wall_ms)).to_text();
        let position = FeedPosition::parse(text.as_bytes()).expect("a position keeps its text");
        // The last checks of a run need a cluster without writes.
        if self.crashes && !is_healing && chance(&mut self.rng, 150) {
            return Box::pin(async move {
                Acknowledged::add(&*port, &feed, &position).await.map(|()| FeedStep::Acknowledged(position))
            });
        }
        let count = [16, 64, 1_000, 1_000][self.rng.usize(..4)];
        Box::pin(async move {
            let read = FeedRead { cluster: &*port, feed: &feed, may_read: &|_, _| true, count, bug };
            read.after(position).await.map(FeedStep::Read)
        })
    }

    fn end(world: &mut World, at: usize, result: Result<FeedStep, FeedError>) {
        let (now_us, is_healing) = (world.queue.now_us(), world.healing);
        let me = &mut world.feeds.all[at];
        let pause_us = if world.idle { 1_000_000 } else { me.rng.u64(..400_000) };
        me.due_us = me.due_us.max(now_us + pause_us);
        match result {
            Ok(FeedStep::Read(FeedBatch { mut changes, position })) => {
                let (floor, crashes) =
                    (floor_of(&position), me.crashes && !is_healing && chance(&mut me.rng, 30));
                if crashes {
                    changes.truncate(me.rng.usize(..=changes.len()));
                }
                world.trace.line(now_us, || format!("consumer {at} gets {changes:?} and {position:?}"));
                me.changes += changes.len() as u64;
                changes.into_iter().for_each(|change| me.copy.apply(change));
                if crashes {
                    return me.crash();
                }
                if position.is_in_pass() {
                    me.due_us -= pause_us.min(me.due_us);
                }
                let has_risen =
                    me.position.replace(position).is_some_and(|earlier| floor_of(&earlier) < floor);
                if is_healing || !me.crashes {
                    me.hold = floor;
                }
                if has_risen && !world.idle {
                    FeedConsumer::compare(world, at, Some(floor));
                }
            }
            Ok(FeedStep::Acknowledged(position)) => {
                (me.hold, me.has_acknowledged) = (floor_of(&position), true)
            }
            Ok(FeedStep::Resumed(position)) => (me.position, me.has_crashed) = (Some(position), false),
            // Only clocks that were wrong by more than the servers can tell may end a feed that is read.
            Err(FeedError::Lost(why)) if why.contains("clocks") && world.plan.beyond_per_mille > 0 => {
                me.has_acknowledged = false;
                me.crash();
            }
            Err(error @ FeedError::Failed(_)) => {
                world.trace.line(now_us, || format!("consumer {at} gets {error:?}"));
                me.last_error = Some(error);
            }
            Err(error) => {
                me.due_us = u64::MAX;
                world.feeds.difference.get_or_insert(format!("a consumer gets {error:?}"));
            }
        }
    }

    /// The copy stays, and the position in memory is lost.
    fn crash(&mut self) {
        self.has_crashed = self.has_acknowledged;
        if !self.has_acknowledged {
            (self.position, self.copy, self.hold) = (None, FeedCopy::default(), Hlc::ZERO);
        }
    }

    /// Compares the copy with the records whose time is at most `until`, in each slot whose owners all run.
    pub(super) fn compare(world: &mut World, at: usize, until: Option<Hlc>) {
        let (now_us, me) = (world.queue.now_us(), &world.feeds.all[at]);
        let steady = |server: &crate::server::SimServer| {
            server.process.as_ref().is_none_or(|it| it.record.epoch() == world.record.epoch())
        };
        if until.is_some()
            && (world.record.next().is_some()
                || !world.servers.iter().all(steady)
                || world.slots_to_rebuild() > 0)
        {
            return;
        }
        for &slot in world.feeds.slots.range(me.slots.0..=me.slots.1) {
            let owners = world.record.layout().owners(slot).iter().map(|owner| {
                let server = &mut world.servers[owner.0 as usize - 1];
                (server.state == ProcessState::Running).then(|| server.records_of(slot, now_us)).flatten()
            });
            if let Some(records) = owners.collect::<Option<Vec<_>>>()
                && let Err(difference) =
                    me.copy.compare((me.feed.namespace, slot), records.concat(), until, now_us)
            {
                world
                    .feeds
                    .difference
                    .get_or_insert(format!("at {now_us} us, final up to {until:?}: {difference}"));
            }
        }
    }
}
