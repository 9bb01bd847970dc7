//! Eviction (rule R48): a thread that keeps space free on the disk by deleting the keys that the policy ranks lowest.
//!
//! A delete frees nothing by itself. So the thread works in *turns*: it deletes in one cell, has the tables of that cell merged, and
//! measures the disk again. Replaced records count towards what a turn frees, so deletes of other servers, and deletes whose space has
//! not come back, are never made up for by more deletes.
//!
//! | file | owns |
//! |---|---|
//! | `space` | whether space is short, and which cell is next |
//! | `turn` | reading, deleting and merging. [`clockwise_core::local::eviction`] decides which keys go |
//! | `reader` | the records of a cell |
//! | `pace` | backpressure on clients |
//! | `shards` | requests to the shards |

mod pace;
mod reader;
mod shards;
mod space;
mod turn;

use crate::{
    folder::kept::BACKUP,
    settings::{DiskReserve, Eviction},
    state::{Shared, queues::ShardMessage},
};
use clockwise_core::{
    limits::CELLS,
    local::eviction::{Blocked, Rank},
};
use clockwise_store::Disk;
use shards::{Interrupted, ShardAccess};
use space::{DiskUse, Remedy, Round};
use std::{
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The bounds of the pause between two looks at the disk.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));
/// The pause is so short that writes at this many times the present rate would not use up the slack meanwhile.
const BURST_FACTOR: f64 = 16.0;
/// Nor would a burst at this rate, which an idle server must expect at any time.
const BURST_BYTES_PER_S: f64 = 1e9;
/// While turns free nothing, each is followed by a pause that is this many times as long.
const BACKOFF_FACTOR: u32 = 4;
/// The bounds of that pause.
const BACKOFF_BOUNDS: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(300));
/// The rate of writes is averaged over about this time.
const RATE_TIME: Duration = Duration::from_secs(1);
/// Writes are fast if they would use up the margin within a round of turns, or within this time.
const FAST_WITHIN: Duration = Duration::from_secs(8);
/// While the log takes the space, the shards are asked to flush this often.
const FLUSH_EVERY: Duration = Duration::from_millis(200);
/// The least time between two flushes that only make room for an import or a restore, ...
const EARLY_FLUSH_EVERY: Duration = Duration::from_secs(1);
/// ... and between a turn and such a flush. A cache that stays full would only get smaller tables.
const EARLY_FLUSH_AFTER_TURN: Duration = Duration::from_secs(30);
/// The log has at most one line about evicted keys in this time.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// Starts the thread. It sleeps while eviction is off, and ends when it is woken after a stop.
pub(crate) fn start_eviction_thread(shared: &Arc<Shared>, disk: Arc<dyn Disk>) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name("eviction".to_owned()).spawn(move || {
        let _guard = shared.panic_guard("the eviction thread");
        shared.eviction.register();
        while !shared.lifecycle.stopping() {
            match inputs(&shared) {
                (Eviction::None, _) => thread::park(),
                (eviction, _) => Evictor::new(&shared, &*disk, eviction).run(),
            }
        }
    })
}

/// The settings after whose change eviction begins anew.
fn inputs(shared: &Shared) -> (Eviction, Option<DiskReserve>) {
    let values = &shared.run_time.current().values;
    (values.eviction, values.disk_reserve)
}

/// What follows a step.
enum Next {
    /// The next step, at once.
    Turn,
    /// A pause, in which writes keep their pace.
    Watch(Duration),
    /// A pause in which no space comes back, so no write waits.
    Stuck(Duration),
}

/// Evicts until the settings change.
struct Evictor<'a> {
    shared: &'a Shared,
    shards: ShardAccess<'a>,
    eviction: Eviction,
    round: Round,
    /// See [`DiskUse::remedy`].
    most_own_bytes: u64,
    /// When the disk was last measured, and [`DiskUse::logged`] at that time.
    last_look: (Instant, u64),
    bytes_per_s: f64,
    last_turn: Duration,
    last_flush: Option<Instant>,
    next_early_flush: Instant,
    /// The turns in a row that have freed nothing.
    failed_turns: u16,
    /// The highest rank that the last turn with deletes has evicted.
    reached: Rank,
    /// When evicted keys were last logged, and their number until then.
    logged: (Option<Instant>, u64),
}

impl<'a> Evictor<'a> {
    fn new(shared: &'a Shared, disk: &'a dyn Disk, eviction: Eviction) -> Evictor<'a> {
        Evictor {
            shared,
            shards: ShardAccess::new(shared, disk, eviction),
            eviction,
            round: Round::default(),
            most_own_bytes: 0,
            last_look: (Instant::now(), u64::MAX),
            bytes_per_s: 0.0,
            last_turn: Duration::ZERO,
            last_flush: None,
            next_early_flush: Instant::now(),
            failed_turns: 0,
            reached: Rank::default(),
            logged: (None, shared.metrics.evicted_keys()),
        }
    }

    fn run(mut self) {
        let settings = (self.eviction, inputs(self.shared).1);
        while !self.shared.lifecycle.stopping() && inputs(self.shared) == settings {
            let next = self.step().unwrap_or(Next::Stuck(BACKOFF_BOUNDS.0));
            self.log_evicted_keys();
            match next {
                Next::Turn => {}
                Next::Watch(_) if self.shards.holds_writes() => thread::park_timeout(PAUSE.0),
                Next::Watch(pause) => thread::park_timeout(pause),
                Next::Stuck(pause) => {
                    self.shards.release_writes();
                    thread::park_timeout(pause);
                }
            }
        }
        self.shared.eviction.room_bytes.set(None);
        self.publish(None);
    }

    /// Looks at the disk, and takes a turn if space is short.
    fn step(&mut self) -> Result<Next, Interrupted> {
        let (disk, _) = self.shards.poll()?;
        self.shared.eviction.room_bytes.set(Some(disk.room_before_eviction()));
        let (looked, logged_before) = std::mem::replace(&mut self.last_look, (Instant::now(), disk.logged));
        self.most_own_bytes = self.most_own_bytes.max(disk.own());
        let passed_s = looked.elapsed().as_secs_f64().max(1e-3);
        let bytes_per_s = disk.logged.saturating_sub(logged_before) as f64 / passed_s;
        self.bytes_per_s += (bytes_per_s - self.bytes_per_s) * (passed_s / RATE_TIME.as_secs_f64()).min(1.0);
        let remedy = match disk.remedy(self.most_own_bytes) {
            Remedy::Nothing
                if self.writes_are_fast(&disk)
                    && disk.is_short_for_fast_writes()
                    && self.failed_turns < CELLS / 4 =>
            {
                Remedy::Evict
            }
            remedy => remedy,
        };
        let blocked = match remedy {
            Remedy::Nothing => {
                if Instant::now() >= self.next_early_flush && disk.may_gain_room_by_flush() {
                    self.next_early_flush = Instant::now() + EARLY_FLUSH_EVERY;
                    self.shared.mailboxes.broadcast(|| ShardMessage::Flush);
                }
                self.failed_turns = 0;
                self.publish(None);
                self.shards.pace_writes(&disk, None);
                let pause_s = disk.slack() as f64 / (BURST_FACTOR * bytes_per_s).max(BURST_BYTES_PER_S);
                return Ok(Next::Watch(Duration::from_secs_f64(pause_s).clamp(PAUSE.0, PAUSE.1)));
            }
            Remedy::Flush => {
                if self.last_flush.is_none_or(|at| at.elapsed() >= FLUSH_EVERY) {
                    self.last_flush = Some(Instant::now());
                    self.shared.mailboxes.broadcast(|| ShardMessage::Flush);
                }
                self.shards.pace_writes(&disk, None);
                return Ok(Next::Watch(PAUSE.0));
            }
            Remedy::Blocked(blocked) => blocked,
            // A server that has just started cannot write yet.
            Remedy::Evict if !self.shared.identity.is_confirmed() => {
                return Ok(Next::Stuck(BACKOFF_BOUNDS.0));
            }
            // The backup has hard links to the tables, so a merge would take space instead of freeing it.
            Remedy::Evict if self.shared.settings.data_dir.join(BACKUP).exists() => Blocked::Backup,
            Remedy::Evict => return self.take_turn(&disk),
        };
        self.publish(Some(blocked));
        Ok(Next::Stuck(PAUSE.1))
    }

    fn writes_are_fast(&self, disk: &DiskUse) -> bool {
        self.bytes_per_s * (self.last_turn * CELLS.into()).max(FAST_WITHIN).as_secs_f64()
            > disk.margin() as f64
    }

    fn take_turn(&mut self, disk: &DiskUse) -> Result<Next, Interrupted> {
        let Some(cell) = self.round.next(disk).or_else(|| self.round.next(disk)) else {
            self.publish(Some(Blocked::NoKeys));
            return Ok(Next::Stuck(PAUSE.1));
        };
        let began = Instant::now();
        // Clients wait only for space that will come.
        match self.failed_turns < CELLS {
            true => self.shards.pace_writes(disk, Some(self.last_turn)),
            false => self.shards.release_writes(),
        }
        // If the other keys bring no space, even a new collection must go.
        let spares = self.failed_turns < CELLS / 2;
        let hurries = self.writes_are_fast(disk);
        let result =
            turn::run(&mut self.shards, cell.cell, self.eviction, (&mut self.reached, spares), hurries)?;
        self.last_turn = began.elapsed();
        self.next_early_flush = Instant::now() + EARLY_FLUSH_AFTER_TURN;
        tracing::debug!(cell = cell.cell, ?result, took = ?self.last_turn, disk.free, "a turn of eviction has ended");
        self.failed_turns = if result.is_ok() { 0 } else { self.failed_turns.saturating_add(1) };
        let blocked = if self.failed_turns >= CELLS { result.err() } else { None };
        self.publish(blocked);
        let pause = (self.last_turn * BACKOFF_FACTOR).clamp(BACKOFF_BOUNDS.0, BACKOFF_BOUNDS.1);
        Ok(blocked.map_or(Next::Turn, |_| Next::Stuck(pause)))
    }

    fn publish(&self, blocked: Option<Blocked>) {
        self.shared
            .metrics
            .shards
            .iter()
            .for_each(|it| it.eviction_blocked.set(u64::from(blocked.is_some())));
        match (self.shared.eviction.set_blocked(blocked), blocked) {
            (None, Some(blocked)) => tracing::warn!("disk space is short: {}", blocked.text()),
            (Some(_), None) => tracing::info!("eviction is not blocked any more"),
            _ => {}
        }
    }

    fn log_evicted_keys(&mut self) {
        let ((at, before), total) = (self.logged, self.shared.metrics.evicted_keys());
        if total > before && at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            let (keys, eviction) = (total - before, self.eviction.text());
            tracing::info!(keys, eviction, "keys were evicted, because disk space is short");
            self.logged = (Some(Instant::now()), total);
        }
    }
}
