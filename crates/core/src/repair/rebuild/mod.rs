//! Rebuilds slots whose copy at this owner may be damaged, lost or outdated (rule R9).
//!
//! Damage may have replaced any record of the slot by an older record that still has deleted values. So once damage
//! is known, the copy is not read, compared or sent, and no write is created over it. The slot goes through these
//! steps:
//!
//! 1. **Salvage.** Each live version that can be read is offered to the other owners as the write that created it. The owners
//!    accept or refuse the write by its timestamp (R4), like any late write. Deletes are not offered, because a record does not say which
//!    write deleted a version.
//! 2. **Fetching.** One batch removes the old copy and marks the slot. One owner sends all its records, and the others what differs. Writes
//!    that arrive meanwhile go to a **buffer**: hints for this server itself, stored beside the slot. Buffered writes are
//!    acknowledged once the slot has the write fence and GC watermark of a complete owner.
//! 3. **Joining the buffer.** Buffered writes above the GC watermark are joined (merged into the records). The slot is complete once the fetched records are flushed.
//!
//! Each file uses only those below it. `Rebuilds::finish_phase` in `work` shows the order of the phases.
//!
//! | file | owns |
//! |---|---|
//! | `inputs` | passing ticks, pages and the answers to offers on |
//! | `moved` | slots that a layout change gives to this server or takes from it |
//! | `damage` | damaged slots; rebuilds that start again, or that an operator ends |
//! | `set_back` | copies that are older than what this server had confirmed, as after a restore from a backup |
//! | `buffer` | writes that arrive during a rebuild |
//! | `receive` | storing the records that the other owners send |
//! | `work` | the transitions between phases, and the order of work |
//! | `remaining` | how many bytes are left |
//! | `phase` | the phase of each slot that is not complete |
//! | `salvage` | offering readable versions to the other owners |
//! | `source` | asking the other owners for their records |
//! | `presizing` | sizing the sums of a large slot early |
//! | `scan` | copying writes into and out of the buffer |
//! | `unflushed` | when fetched records are flushed |
//! | `pending`, `stats` | what slots wait for, and counters |
//! | `vacant` | the slots of a server whose data folder is lost |
//!
//! What always holds:
//!
//! - The slot metadata has the state of the slot. It changes in the same batch as the slot's data.
//! - Fetched records may be dropped and fetched again at any time. The buffer is never dropped.
//! - No write is created in a slot that is being rebuilt. Before the old copy is removed, this server takes a new
//!   incarnation, unless it has created no write under the present one.
//! - A slot with a single owner cannot be rebuilt. Its owner serves what can be read. If part of the commit log is lost, the owner
//!   refuses the slot until an operator accepts the loss.
//!
//! Everything else is in memory: after a restart, salvage and fetching start again.

mod buffer;
mod damage;
mod inputs;
mod moved;
mod pending;
mod phase;
mod presizing;
mod receive;
mod remaining;
mod salvage;
mod scan;
mod set_back;
mod source;
mod stats;
mod unflushed;
mod vacant;
mod work;

pub use stats::RebuildStats;
pub use vacant::vacant;

pub(crate) use remaining::sizes_in;
pub(crate) use work::Rebuilds;
