//! The eviction thread's access to the shards. While the thread waits for them, it keeps the pace of clients' writes.

use super::{
    pace::{LONGEST_HOLD, WritePace},
    space::DiskUse,
};
use crate::{
    settings::Eviction,
    state::Shared,
    state::queues::{
        ShardMessage,
        copy_reads::{CopyRead, CopyState},
        eviction::{EvictionRequest, ShardUsage},
    },
};
use clockwise_core::records::{key::namespace_of, slot::Slot};
use clockwise_store::Disk;
use std::{
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    thread,
    time::{Duration, Instant},
};

/// How often the thread measures the disk during a turn.
const POLL: Duration = Duration::from_millis(10);
/// A shard that does not answer within this time ends the turn.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// The longest wait for replaced tables to leave the disk. A slow reader may keep them.
const REMOVAL_LIMIT: Duration = Duration::from_secs(5);

/// The work must end: the server stops, the setting has changed, or a shard or the disk does not answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interrupted;

/// Asks the shards on behalf of one policy. Dropping it releases the writes that it holds.
pub(super) struct ShardAccess<'a> {
    pub(super) shared: &'a Shared,
    disk: &'a dyn Disk,
    eviction: Eviction,
    pace: Option<WritePace>,
    polled: Instant,
}

impl<'a> ShardAccess<'a> {
    pub(super) fn new(shared: &'a Shared, disk: &'a dyn Disk, eviction: Eviction) -> ShardAccess<'a> {
        ShardAccess { shared, disk, eviction, pace: None, polled: Instant::now() }
    }

    /// Keeps the pace of writes from now on. `turn`: how long the turn that begins may take.
    pub(super) fn pace_writes(&mut self, disk: &DiskUse, turn: Option<Duration>) {
        let now = Instant::now();
        self.pace.get_or_insert_with(|| WritePace::new(disk, now)).set_turn(disk, turn, now);
    }

    /// Lets all writes pass, because waiting brings no space.
    pub(super) fn release_writes(&mut self) {
        self.shared.crowding.set_short_of_space(false);
        self.shared.eviction.set_too_slow(false);
        self.pace = None;
    }

    pub(super) fn holds_writes(&self) -> bool {
        self.pace.as_ref().is_some_and(WritePace::is_holding)
    }

    /// The policy of a key's namespace. One that this server does not know keeps its keys.
    pub(super) fn eviction_in_namespace(&self, key: &[u8]) -> Eviction {
        let of = |namespace| Some(self.shared.policy.current().namespaces.find(namespace)?.eviction);
        namespace_of(key).and_then(of).unwrap_or(Eviction::None)
    }

    pub(super) fn wall_ms(&self) -> u64 {
        self.shared.clock.read().now.wall_ms
    }

    /// A full mailbox drops the message with its sender, which the receiver notices.
    fn send(&self, shard: u16, message: ShardMessage) {
        let _ = self.shared.mailboxes[usize::from(shard)].request(message);
    }

    /// Sends a request to the shard of a slot.
    pub(super) fn request(&self, slot: Slot, request: EvictionRequest) {
        self.send(slot.cell() % self.shared.shards, ShardMessage::Eviction(Box::new(request)));
    }

    /// What this server has of some slots in the cell of `of`.
    pub(super) fn copy_states(
        &mut self,
        of: Slot,
        slots: Vec<Slot>,
    ) -> Result<Vec<(Slot, CopyState)>, Interrupted> {
        let (reply, states) = channel();
        let read = Box::new(CopyRead::States { slots, database: None, reply });
        self.send(of.cell() % self.shared.shards, ShardMessage::CopyRead(read));
        self.receive(&states)?.ok_or(Interrupted)
    }

    /// Measures the disk if that is due. Long work must call this often.
    pub(super) fn keep_pace(&mut self) -> Result<(), Interrupted> {
        if self.polled.elapsed() >= POLL { self.poll().map(drop) } else { Ok(()) }
    }

    /// `None`: the shard has refused the request.
    pub(super) fn receive<T>(&mut self, answer: &Receiver<T>) -> Result<Option<T>, Interrupted> {
        let until = Instant::now() + ANSWER_LIMIT;
        while Instant::now() < until {
            self.keep_pace()?;
            match answer.recv_timeout(POLL) {
                Ok(answer) => return Ok(Some(answer)),
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
        Err(Interrupted)
    }

    /// Flushes the cell of a slot, and with `merges` merges its tables. Returns when the space has come back.
    pub(super) fn shrink(&mut self, of: Slot, merges: bool) -> Result<DiskUse, Interrupted> {
        self.request(of, EvictionRequest::Shrink { of, merges });
        let mut ended = None;
        loop {
            thread::sleep(POLL / 2);
            let (disk, shards) = self.poll()?;
            let shard = &shards[usize::from(of.cell() % self.shared.shards)];
            if shard.is_shrinking {
                thread::sleep(POLL / 2);
            } else if !(merges && shard.has_replaced_tables)
                || ended.get_or_insert_with(Instant::now).elapsed() > REMOVAL_LIMIT
            {
                return Ok(disk);
            }
        }
    }

    pub(super) fn poll(&mut self) -> Result<(DiskUse, Vec<ShardUsage>), Interrupted> {
        let ask = |shard| {
            let (reply, usage) = channel();
            self.send(shard, ShardMessage::Eviction(Box::new(EvictionRequest::Usage { reply })));
            usage
        };
        let answers: Vec<_> = (0..self.shared.shards).map(ask).collect();
        let shards = answers.iter().map(|usage| self.await_usage(usage)).collect::<Result<Vec<_>, _>>()?;
        let sum = |part: fn(&ShardUsage) -> u64| shards.iter().map(part).sum();
        let disk = DiskUse {
            free: self.disk.space().or(Err(Interrupted))?.available_bytes,
            reserve: shards[0].engine.disk_reserve_bytes,
            limit: self.shared.run_time.current().values.evict_above_bytes,
            log: self.shared.metrics.log.get().kept_bytes,
            memtables: sum(|shard| shard.engine.unflushed_bytes),
            hints: self.shared.metrics.hint_bytes(),
            cells: shards.iter().flat_map(|shard| &shard.cells).copied().collect(),
            logged: sum(|shard| shard.engine.logged_bytes),
        };
        self.polled = Instant::now();
        let holds = self.pace.as_mut().is_some_and(|pace| pace.holds(&disk, self.polled));
        self.shared.crowding.set_short_of_space(holds);
        // Gossip takes a moment, so the other servers are asked while most of the margin is left.
        let is_losing = self.pace.as_ref().is_some_and(WritePace::has_turn)
            && disk.free >= disk.reserve
            && disk.slack() < disk.margin() / 4 * 3;
        self.shared.eviction.set_too_slow(is_losing);
        Ok((disk, shards))
    }

    fn await_usage(&self, usage: &Receiver<ShardUsage>) -> Result<ShardUsage, Interrupted> {
        let began = Instant::now();
        while !self.shared.lifecycle.stopping()
            && self.shared.run_time.current().values.eviction == self.eviction
            && began.elapsed() < ANSWER_LIMIT
        {
            match usage.recv_timeout(POLL) {
                // A stalled shard must not keep the writes of the other shards waiting.
                Err(RecvTimeoutError::Timeout) if began.elapsed() >= LONGEST_HOLD => {
                    self.shared.crowding.set_short_of_space(false);
                }
                Err(RecvTimeoutError::Timeout) => {}
                answer => return answer.or(Err(Interrupted)),
            }
        }
        Err(Interrupted)
    }
}

impl Drop for ShardAccess<'_> {
    fn drop(&mut self) {
        self.release_writes();
    }
}
