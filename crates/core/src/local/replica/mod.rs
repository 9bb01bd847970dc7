//! The replica: the only access to storage, and the context that all state machines of a shard work with.
//!
//! Every change of a record passes through [`Context::keep`], which sees the old and the new record. Every lookup of a
//! record begins with [`Context::look_up`]. If the disk must be read, the task waits. Tasks for one key never overtake
//! each other.
//!
//! | file | owns |
//! |---|---|
//! | `context` | what each state machine gets: time, configuration, layout, clock, liveness, storage and outbox |
//! | `record` | changing a record, together with the sums of its slot |
//! | `slot_meta` | slot metadata, and which slots are not complete |
//! | `join` | writes and records of other servers, under the rules R4 and R5 |
//! | `fast`, `slow_reason` | the fast path, its guard, and why requests leave it |
//! | `proposals` | the promises of Paxos, and accepted batches that are not in the records yet |
//! | `growth` | which changes shrink collections, and may use the reserve of the disk |
//! | `offers` | whether an owner accepts an offered write, and the dots of its own offers |
//! | `key_hash` | the hash by which tables in memory know a key |
//! | `quorum` | how many answers a level needs, also by data centre |
//! | `trees` | the sums of slots, which are counted again from time to time |
//! | `size`, `quota` | the bytes of namespaces; their limits and their eviction |
//! | `freed` | taking expired values out of their records |
//! | `flushes`, `flush_removal`, `names` | the flush markers of namespaces; the removal of their flushed records; the names of their keys, in memory |
//! | `uses` | which keys were used, for LRU and LFU |
//! | `observers`, `expiries` | the namespaces with notifications or tracking, and when their keys expire |
//! | `range_sums` | which slots have range sums, and reading them by hash |
//! | `waiting` | tasks that wait for the disk or for a Paxos decision, and answers that wait for the commit log |
//! | `transactions` | which transactions across slots have a record here |
//! | `reader` | reading a slot page by page, past damage |
//! | `bulk` | filling an empty slot without lookups and log entries |
//! | `transfers` | the budget of background transfers |
//! | `questions` | what repair has asked of other owners, and how much their links take |
//! | `audited` | reading pages for a peer under an audit |
//! | `backlog` | the slots that lack writes after an absence |
//! | `arrivals` | when records have changed here, for change feeds |
//! | `pinning` | what a snapshot pins |
//! | `places` | the slots of this shard, in scan order |
//!
//! The replica does not know the purpose of a task.

mod context;
mod proven_reads;
pub(crate) mod quorum;

pub(crate) mod arrivals;
mod audited;
mod backlog;
pub(crate) mod bulk;
mod expiries;
pub(crate) mod fast;
mod flush_removal;
mod flushes;
pub(crate) mod freed;
mod growth;
mod join;
mod key_hash;
mod names;
mod observers;
mod offers;
mod pinning;
pub(crate) mod places;
mod questions;
pub(crate) mod quota;
mod range_sums;
mod reader;
mod record;
mod scrub_pace;
pub(crate) mod size;
mod slot_meta;
mod slow_reason;
mod transactions;
pub(crate) mod uses;

pub(crate) mod proposals;
pub(crate) mod transfers;
mod trees;
mod waiting;

pub(crate) use context::{Context, Load, ShardEnv};

pub(crate) use arrivals::Arrivals;
pub(crate) use audited::report_receipt;
pub(crate) use fast::{Overwrite, RecordUse};
pub(crate) use flush_removal::FlushRemovals;
pub(crate) use flushes::{FlushMarkers, KnownFlushes};
pub(crate) use growth::Growth;
pub(crate) use key_hash::key_hash;
pub(crate) use names::{IndexState, KeySummary, NameIndexes};
pub(crate) use observers::{ObservedSlots, UNCHANGED};
pub(crate) use offers::Offers;
pub(crate) use places::summed_slots;
pub(crate) use proposals::Leases;
pub use proposals::NamespaceReadStats;
pub(crate) use questions::{Questions, Throttle, is_moving_here};
pub(crate) use reader::{Cursor, Progress};
pub(crate) use record::Current;
pub(crate) use slot_meta::Partial;
pub use slow_reason::{SlowCounts, SlowPathStats, SlowReason};
pub(crate) use transactions::{NotedRecord, NotedTransactions, has_lasting_internal_keys};
pub(crate) use waiting::{DecisionWaiters, LookupResult, Parked, refusal};

use super::{audit::Audits, config::ShardConfig};
use crate::{
    base::copies::Copies, base::small_map::SmallMap, base::transfers::TransferScheduler,
    records::key::Namespace,
};
use alloc::vec::Vec;
use proposals::Acceptor;
use slot_meta::Partials;
pub(crate) use trees::Trees;
use waiting::LogWaiters;

/// The state of a shard's replica.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    parked: Parked,
    waiting: LogWaiters,
    partials: Partials,
    trees: Trees,
    pub(crate) transfers: TransferScheduler,
    pub(crate) audits: Audits,
    pub(crate) arrivals: Arrivals,
    pub(crate) questions: Questions,
    pub(crate) backlog: backlog::Backlog,
    pub(crate) acceptor: Acceptor,
    pub(crate) leases: Leases,
    awaited: DecisionWaiters,
    pub(crate) offers: Offers,
    pub(crate) quotas: quota::Quotas,
    pub(crate) uses: uses::UseTracker,
    pub(crate) transactions: NotedTransactions,
    flushes: FlushMarkers,
    pub(crate) removals: FlushRemovals,
    names: NameIndexes,
    observed_slots: ObservedSlots,
    /// The expired keys that this shard has counted, and not reported yet.
    pub(crate) expired: SmallMap<Namespace, u64>,
    pub(crate) subscriptions: Option<alloc::rc::Rc<dyn crate::changes::change::Subscriptions>>,
    /// Since when the disk is known to be full, in monotonic milliseconds.
    full_since_ms: Option<u64>,
    /// Memory for encoding the next record.
    scratch: Vec<u8>,
    /// The buffer for records that the fast path sends to other owners.
    copies: Copies,
    /// The last number that [`Context::next_request_id`] has used.
    last_request: u32,
    /// Why requests of other servers have taken the slow path.
    pub(crate) slow_path: SlowCounts,
    /// How many writes of other servers were stored without a lookup (rule R56).
    pub(crate) writes_without_lookup: u64,
    /// The same for reads (rule R111).
    pub(crate) reads_without_lookup: u64,
}

impl Replica {
    /// Whether transactions across slots have a record here.
    pub(crate) fn has_transactions(&self) -> bool {
        !self.transactions.records.is_empty()
    }

    pub(crate) fn new(config: &ShardConfig) -> Replica {
        Replica {
            acceptor: Acceptor::new(config.clock_floor),
            leases: if config.allows_leases { Leases::after_start(config.bug) } else { Leases::default() },
            transfers: TransferScheduler::new(),
            ..Replica::default()
        }
    }

    /// Drops what is kept in memory of a slot's records.
    fn records_lost(&mut self, slot: crate::records::slot::Slot) {
        self.acceptor.records_lost(slot);
        self.leases.end(slot);
        self.audits.records_lost(slot);
        self.flushes.forget(slot);
        self.removals.forget(slot);
        self.names.forget(slot);
        self.observed_slots.records_lost(slot);
    }

    /// How many tasks wait for the disk.
    pub(crate) fn parked(&self) -> usize {
        self.parked.tasks
    }

    /// How many reads of other servers were not answered, because the other server had stopped waiting.
    pub(crate) fn late_reads(&self) -> u64 {
        self.parked.late
    }

    /// How many slots were recounted, how many of these had wrong sums, and how many are due for a recount.
    pub(crate) fn counts(&self) -> (u64, u64, u64) {
        self.trees.figures()
    }

    /// Whatever waits is counted and will be resumed, and a batch is held with all its keys or not at all.
    pub(crate) fn check_invariants(&self) {
        self.parked.check_invariants();
        self.awaited.check_invariants();
        self.acceptor.check_invariants();
    }
}
