//! The audit of transfers between owners (rule R105). A copy counts, and data may be dropped for it, only if both ends have checked the
//! transfer.
//!
//! - The **sender** subtracts each record that it sends from the sums that storage keeps. It says "complete" only if nothing remains.
//! - The **receiver** keeps a receipt: every difference was asked for, the pages had no gap, and each of their records is stored.
//!
//! An audit only watches: it has its own cursors, reads no record and sends no message.
//!
//! | file | contents |
//! |---|---|
//! | `table` | the audits that a shard has open as a sender, and its mismatches |
//! | `by_key`, `by_hash` | the sender's audit of pages in key order, and of ranges in a large slot |
//! | `page` | what both share: the writes during the read of a page, and the ways to fail |
//! | `receipt` | the receiver's side |

mod by_hash;
mod by_key;
mod page;
mod receipt;
mod table;

pub(crate) use by_key::HashedItem;
pub(crate) use page::AuditFailure;
pub(crate) use receipt::Receipt;
pub(crate) use table::{Audits, Transfer, TransferKind, TransferRole};
