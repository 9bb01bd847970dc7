//! Concurrent versions of a key: what a replica stores, how records are joined, and how writes are created. These are
//! dotted version vectors with exact contexts.
//!
//! A **record** is what a replica keeps of a key: the concurrent versions, all dots that it has ever included (`seen`),
//! the highest plain write (`mark`) and the latest time (`hi`). A delete is a dot in `seen` without a version.
//! [`Record::join`] is commutative, associative and idempotent, and uses no clock. Records with equal `seen` and `mark`
//! have equal versions, except that the bytes of expired values may be freed.
//!
//! | file | contents |
//! |---|---|
//! | `dots` | exact sets of dots |
//! | `mark` | the order of plain writes |
//! | `record` | what a replica keeps of a key, its invariants, and joining a record into it |
//! | `write` | a single write, as it is sent, and joining it into a record |
//! | `header` | the fast path: plain writes that replace a whole record |
//! | `retries` | retry tokens, which make read-modify-writes idempotent |
//! | `repeated` | what a decided write carries if it only repeats the value |
//! | `revision` | whether a key was written between two reads |
//! | `origin` | the identity of a value that is decided again, or whose expiry changes |
//! | `token` | a context, as clients have it |
//! | `mint` | creating a write at its coordinator |
//! | `slot_meta` | what a replica remembers of a slot beside its records |
//! | `digest` | the digest of a record, to compare replicas |
//! | `clock` | the clock of a version, as clients see it |
//! | `codec` | the stored and sent forms (`docs/internals/formats/record.md`, `docs/internals/formats/token.md`) |
//! | `trim` | which ranges are dropped from an oversized token in the reply to a write |
//!
//! Sources: Preguiça, Baquero et al., "Dotted Version Vectors" (2010, 2012); Kulkarni et al. (2014) for hybrid logical
//! time. The rules are in `docs/internals/versions.md`.
//!
//! This module knows nothing of owners, quorums or the present time. The replica decides before a join whether a record
//! or write that arrives may be joined at all, because it may be too old.

mod clock;
mod codec;
mod digest;
mod dots;
mod entry;
mod header;
mod mark;
mod mint;
mod origin;
mod record;
mod repeated;
mod retries;
mod revision;
mod slot_meta;
mod token;
mod trim;
mod write;
mod write_delta;

pub use clock::{PrintedClock, print_clock};
pub use codec::ValueView;
pub use digest::DigestKey;
pub use dots::{COUNTER_MAX, DotRange, DotSet};
pub use entry::{Entry, LOCK_TYPE};
pub(crate) use header::RecordHeader;
pub use mark::Mark;
pub use mint::{Intent, MintError, MintInput, amnesia, mint};
pub use record::{Kind, Record, Value, Version};
pub use repeated::{Origin, Repeated, Revision};
pub use retries::{Renewal, Retries, Retry, RetryOutcome, RetryStatus, RetryToken};
pub use slot_meta::{SlotMeta, SlotState};
pub use token::{Token, TokenError, TokenKey};
pub use write::{Payload, Write};
