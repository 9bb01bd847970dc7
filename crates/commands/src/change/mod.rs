//! Changes: read-modify-writes of keys of one slot, and their results.
//!
//! The proposer gets a change in encoded form, and so does every server that may have to repeat the change. The result must
//! therefore depend only on the change, the old values and the time. The module `apply` applies changes.

mod codec;
mod last_replies;
pub(crate) mod lock_step;
pub(crate) mod numbered;
mod paged;
pub(crate) mod preview;
mod publication;
mod refusal;
mod resp3;
mod script;
mod verbatim;
mod watched_state;

pub use paged::PagedChange;
pub(crate) use paged::WANTED_PAGES;
pub use publication::{Publication, ScriptKeys};
pub(crate) use refusal::ChangeRefusal;
pub use script::Script;
pub use watched_state::WatchedState;

use crate::{
    expiry::Expiry,
    limits::{CACHED_SOURCE_BYTES, ENCODING_BYTES},
    listing::Listings,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;
use clockwise_core::records::{key, version::RetryToken};
use clockwise_wire::resp::{Args, Reply, ReplyWriter};
use resp3::{parse_pairs, parse_resp3, parse_streams, resp3_bytes};

/// A read-modify-write of the key of its request, and perhaps of other keys of that slot. A new command needs no variant: it travels as [`Change::Command`]. The other variants
/// have their own codes in the encoding.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "fields such as `key` and `value` need no comment")]
pub enum Change {
    /// A command of the table, as its arguments: a write, or a read in a transaction. Its first key is that of the change,
    /// and further keys are in the same database.
    Command(Args),
    /// `INCR`, `DECR`, `INCRBY`, `DECRBY`.
    IncrBy {
        /// May be negative.
        by: i64,
    },
    /// `INCRBYFLOAT`.
    IncrByFloat {
        /// A number as text, which the parser of the command has checked.
        by: Bytes,
    },
    /// The last step of `PFMERGE`: adds the elements of this HyperLogLog. It compares nothing, so other writers cannot make it fail.
    MergeSketch(Bytes),
    /// `APPEND`.
    Append {
        /// The bytes to append.
        bytes: Bytes,
    },
    /// `SETRANGE`.
    SetRange {
        /// Where to write. A shorter value is first padded with zeros.
        offset: u32,
        /// The bytes to write.
        bytes: Bytes,
    },
    /// `SETBIT`.
    SetBit {
        /// The bit; 0 is the highest one of the first byte.
        offset: u32,
        /// Its new value.
        bit: bool,
    },
    /// `SET` with `NX`, `XX`, `GET` or `KEEPTTL`, `SETNX`, `GETSET`.
    Set {
        value: Bytes,
        expiry: Option<Expiry>,
        /// `KEEPTTL`: keep the expiry of the old value.
        keeps_expiry: bool,
        /// True: only if the key exists; false: only if it does not.
        only_if: Option<bool>,
        /// Which reply the command gives.
        reply: SetReply,
    },
    /// Like `Set`, for the stored form of a collection: `COPY`, `RENAME` and `RESTORE`.
    Put { value: Bytes, expiry: Option<Expiry>, only_if: Option<bool>, reply: SetReply },
    /// `GETDEL`.
    GetDel,
    /// `GETEX` with an option.
    GetEx {
        /// The new expiry; `None`: the value does not expire any more.
        expiry: Option<Expiry>,
    },
    /// `EXPIRE` and its relatives.
    Expire {
        /// Milliseconds from now, or since 1970. A time in the past deletes the key.
        ms: i64,
        /// Whether `ms` counts from now.
        from_now: bool,
        /// The condition: `NX`, `XX`, `GT` or `LT`.
        only_if: Option<ExpireIf>,
    },
    /// `PERSIST`.
    Persist,
    /// `DEL` in a transaction.
    Delete,
    /// A transaction. Transactions do not nest.
    Transaction(Vec<Change>),
    /// `EVAL` and its relatives.
    Eval(Script),
    /// In a transaction: aborts the whole transaction if the value has changed since it was watched.
    IfUnchanged {
        /// The digest of the watched value; `None`: the key did not exist.
        digest: Option<u128>,
    },
    /// The same after any write, even of the same value.
    IfUnwritten(Box<WatchedState>),
    /// First in a transaction: aborts it if the results have more bytes than this, or ends it early if it only reads.
    IfResultsFit { bytes: u32 },
    /// `BITFIELD`.
    BitField(Vec<FieldStep>),
    /// `CW.ONCE`: the proposer keeps the change from taking effect twice.
    Once {
        /// The retry token that the client chose for the change.
        token: RetryToken,
        change: Box<Change>,
    },
    /// In a transaction: a command with invalid arguments. It only replies with this error.
    Error { error: Bytes },
    /// In a transaction: a change of a stored key of the slot, which may also be the key of the request. It is no
    /// transaction, and no other `On`.
    On { key: Bytes, change: Box<Change> },
    /// A script, or the first part of a transaction, with the listings for the whole change.
    Listed { listings: Arc<Listings>, change: Box<Change> },
    /// An `XREAD` or `XREADGROUP` that only looks. It fails as the command would. Otherwise it answers for each stream the id after which
    /// the command would read, and then 1 if any entry follows.
    PeekStreams(Args),
    /// A push that takes a pop back, which a full namespace must not refuse. A key that it creates gets the expiry that it had at the pop.
    PushBack { change: Box<Change>, expires_ms: Option<u64> },
    /// One request of a command on a large collection.
    Paged(Box<PagedChange>),
    /// A plain `SET`, or without a value a plain `DEL`, beside other commands. Like a plain write, it wins over earlier plain writes that
    /// no owner has yet.
    Overwrite { value: Option<Bytes>, expiry: Option<Expiry> },
}

impl From<PagedChange> for Change {
    fn from(paged: PagedChange) -> Change {
        Change::Paged(Box::new(paged))
    }
}

/// An encoded change or result without the envelope of a numbered write, a prepare or a read, if it has one.
pub fn without_envelope(bytes: &Bytes) -> Bytes {
    if let Some((_, change)) = numbered::Attempt::open(bytes) {
        change
    } else if let Some((_, result)) = preview::references(bytes) {
        result
    } else if let Some((_, lock_step::LockStep::Prepare(prepare))) = lock_step::LockStep::decode(bytes) {
        prepare.change
    } else {
        bytes.slice(usize::from(bytes.first() == Some(&clockwise_core::changes::change::READ_ONLY))..)
    }
}

/// A command of a script that its user may not run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScriptDenial {
    /// The name of the command.
    pub command: Bytes,
    /// The key or channel, if the user may run the command but not on that.
    pub key: Option<Bytes>,
}

/// What [`Change::Set`] replies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetReply {
    /// OK, or null if the value was not set.
    Status,
    /// The old value.
    Old,
    /// 1 if the value was set, else 0.
    Number,
    /// OK, or an error if the value was not set (`RESTORE`).
    Busy,
}

/// A condition of `EXPIRE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpireIf {
    /// `NX`: the value has no expiry.
    None,
    /// `XX`: the value has an expiry.
    Some,
    /// `GT`: the new expiry is later. A value without an expiry counts as expiring last.
    Later,
    /// `LT`: the new expiry is earlier.
    Earlier,
    /// `XX LT`: the value has an expiry, and the new one is earlier.
    EarlierOfSome,
}

/// One step of `BITFIELD`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FieldStep {
    /// Where the number begins, in bits.
    pub offset: u32,
    /// Its width, 1 to 64 bits.
    pub width: u8,
    /// Whether it may be negative.
    pub signed: bool,
    /// What happens to the number.
    pub op: FieldOp,
    /// What happens if the new number does not fit.
    pub overflow: Overflow,
}

/// What `BITFIELD` does with a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FieldOp {
    /// `GET`.
    Get,
    /// `SET`: answers the old number.
    Set(i64),
    /// `INCRBY`: answers the new number.
    Add(i64),
}

/// `OVERFLOW`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Overflow {
    /// The lowest bits are kept.
    #[default]
    Wrap,
    /// The nearest number that fits.
    Saturate,
    /// Nothing is written, and the answer is null.
    Fail,
}

impl Change {
    /// About how many bytes of strings the change carries.
    pub fn value_bytes(&self) -> usize {
        match self {
            Change::IncrByFloat { by: bytes }
            | Change::MergeSketch(bytes)
            | Change::Append { bytes }
            | Change::SetRange { bytes, .. }
            | Change::Error { error: bytes }
            | Change::Put { value: bytes, .. }
            | Change::Set { value: bytes, .. } => bytes.len(),
            Change::Transaction(changes) => changes.iter().map(Change::value_bytes).sum(),
            Change::Once { change, .. } | Change::PushBack { change, .. } => change.value_bytes(),
            Change::Listed { listings, change } => listings.encoded_bytes() + change.value_bytes(),
            Change::PeekStreams(args) => args.frame_bytes(),
            Change::IfUnwritten(_) => WatchedState::BYTES,
            Change::Paged(paged) => paged.encoded_bytes(),
            Change::Overwrite { value, .. } => value.as_ref().map_or(0, Bytes::len),
            Change::On { key, change } => key.len() + change.value_bytes(),
            Change::Eval(script) => {
                let rights = script.rights.as_deref();
                script.text.len() + script.args.iter().chain(rights).map(Bytes::len).sum::<usize>()
            }
            // With the length before each argument.
            Change::Command(args) if Change::has_long_form(args) => {
                args.iter().map(|arg| arg.len() + 4).sum()
            }
            Change::Command(_)
            | Change::IncrBy { .. }
            | Change::SetBit { .. }
            | Change::GetDel
            | Change::GetEx { .. }
            | Change::Expire { .. }
            | Change::Persist
            | Change::Delete
            | Change::IfUnchanged { .. }
            | Change::IfResultsFit { .. }
            | Change::BitField(_) => 0,
        }
    }

    /// The memory of a change that waits. The cache of scripts usually holds a short source anyway.
    pub fn held_bytes(&self) -> usize {
        let cached =
            if let Change::Eval(script) = self { script.text.len().min(CACHED_SOURCE_BYTES) } else { 0 };
        self.value_bytes() - cached
    }

    /// This change of `key`, as a part of a transaction whose request has the key `anchor`.
    pub(crate) fn on(self, key: &Bytes, anchor: &Bytes) -> Change {
        if key == anchor { self } else { Change::On { key: key.clone(), change: Box::new(self) } }
    }

    /// The key and the inner change of [`Change::On`], or no key and this change.
    #[inline]
    pub fn target(&self) -> (Option<&Bytes>, &Change) {
        match self {
            Change::On { key, change } => (Some(key), change),
            change => (None, change),
        }
    }

    /// Whether this part of a transaction is a condition, which has no result.
    pub fn is_condition(&self) -> bool {
        matches!(
            self.target().1,
            Change::IfUnchanged { .. } | Change::IfUnwritten(_) | Change::IfResultsFit { .. }
        )
    }

    /// Whether the change may use other keys than that of its request. `by_row`: the answer for [`Change::Command`].
    #[inline]
    pub(crate) fn uses_several_keys(&self, by_row: bool) -> bool {
        match self {
            Change::Command(_) => by_row,
            Change::On { .. } => true,
            // A script whose key has a hash tag may build the names of other keys.
            Change::Eval(script) => {
                script.has_names || script.keys == 0 || key::name(&script.key).contains(&b'{')
            }
            Change::Once { change, .. } => change.uses_several_keys(by_row),
            Change::Transaction(changes) => changes.iter().any(|change| change.uses_several_keys(false)),
            _ => false,
        }
    }

    /// Whether the change fails with `WRONGTYPE` on a collection. Commands that travel as arguments check for themselves.
    #[inline]
    pub(crate) fn needs_string(&self) -> bool {
        matches!(
            self,
            Change::IncrBy { .. }
                | Change::IncrByFloat { .. }
                | Change::Append { .. }
                | Change::SetRange { .. }
                | Change::SetBit { .. }
                | Change::BitField(_)
                | Change::Set { reply: SetReply::Old, .. }
                | Change::GetDel
                | Change::GetEx { .. }
        )
    }

    /// Whether the reply certainly contains no value.
    #[inline]
    pub fn has_small_reply(&self) -> bool {
        match self {
            Change::Set { reply, .. } | Change::Put { reply, .. } => *reply != SetReply::Old,
            Change::IncrBy { .. }
            | Change::Append { .. }
            | Change::SetRange { .. }
            | Change::SetBit { .. }
            | Change::Expire { .. }
            | Change::Persist => true,
            _ => false,
        }
    }

    /// A `SET` without options, or with an expiry only.
    pub(crate) fn set(value: Bytes, expiry: Option<Expiry>) -> Change {
        Change::Set { value, expiry, keeps_expiry: false, only_if: None, reply: SetReply::Status }
    }

    /// A `GET`. Like every change, it is applied to the key of its request.
    pub fn get() -> Change {
        Change::Command(Args::from_slices(&[b"get", b""]))
    }
}

/// What a proposer returns for a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeResult {
    /// An integer, a string or null. Or an error: then nothing was changed.
    Reply(Reply),
    /// Any other reply, and every reply of a script, in RESP3.
    Resp3(Bytes),
    /// [`Reply::Pairs`], as the RESP3 of a map.
    Pairs(Bytes),
    /// [`Reply::Streams`] in RESP3.
    Streams(Bytes),
    /// The results of the commands of a transaction.
    Transaction(Vec<ChangeResult>),
    /// Nothing was done, because a watched value has changed.
    Conflict,
    /// The result of a script with its first refused command, which the client's server logs. A script can catch the error, so
    /// the reply alone does not show the refusal.
    Denied(Box<(ScriptDenial, ChangeResult)>),
    /// The result of a script with the messages that it has published. The client's server sends them.
    Published(Box<(Vec<Publication>, ChangeResult)>),
    /// The RESP3 of a blocking pop, with the expiry that its key had. The elements may have to go back.
    Expiring(Box<(Bytes, u64)>),
    /// Nothing was done, because the change is too large for a batch.
    TooLarge(Box<Oversized>),
}

/// A change that has exceeded a limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Oversized {
    /// The encoded change, which the client's server may run in steps.
    pub change: Bytes,
    /// What the client gets otherwise.
    pub error: Bytes,
}

impl From<Reply> for ChangeResult {
    #[inline]
    fn from(reply: Reply) -> ChangeResult {
        match &reply {
            Reply::Integer(_) | Reply::Null | Reply::NullArray => ChangeResult::Reply(reply),
            Reply::Bulk(bytes) | Reply::Simple(bytes) | Reply::Error(bytes)
                if bytes.len() <= clockwise_core::limits::VALUE_BYTES =>
            {
                ChangeResult::Reply(reply)
            }
            _ => match reply {
                Reply::Pairs(pairs) => ChangeResult::Pairs(resp3_bytes(&Reply::Map(pairs))),
                Reply::Streams(_) => ChangeResult::Streams(resp3_bytes(&reply)),
                reply => ChangeResult::resp3(&reply),
            },
        }
    }
}

impl ChangeResult {
    /// Encodes any reply as RESP3.
    pub fn resp3(reply: &Reply) -> ChangeResult {
        ChangeResult::Resp3(resp3_bytes(reply))
    }

    /// An error: nothing was changed. `text` starts with the error code.
    pub fn error(text: impl Into<Bytes>) -> ChangeResult {
        ChangeResult::Reply(Reply::Error(text.into()))
    }

    /// [`ChangeResult::TooLarge`] for an encoded change.
    pub fn too_large(change: Bytes, error: impl Into<Bytes>) -> ChangeResult {
        ChangeResult::TooLarge(Box::new(Oversized { change, error: error.into() }))
    }

    /// Whether the change was refused, so that nothing was changed.
    #[inline]
    pub fn is_error(&self) -> bool {
        match self {
            ChangeResult::Denied(denied) => matches!(denied.1, ChangeResult::Reply(Reply::Error(_))),
            ChangeResult::Published(published) => published.1.is_error(),
            ChangeResult::TooLarge(_) => true,
            result => matches!(result, ChangeResult::Reply(Reply::Error(_))),
        }
    }

    /// About how many bytes of strings the result of one command carries.
    #[inline]
    pub fn value_bytes(&self) -> usize {
        match self {
            ChangeResult::Published(published) => {
                let messages = published.0.iter().map(Publication::encoded_bytes).sum::<usize>();
                messages + ENCODING_BYTES + published.1.value_bytes()
            }
            ChangeResult::Reply(Reply::Bulk(bytes) | Reply::Error(bytes) | Reply::Simple(bytes))
            | ChangeResult::Pairs(bytes)
            | ChangeResult::Streams(bytes)
            | ChangeResult::Resp3(bytes) => bytes.len(),
            ChangeResult::Expiring(popped) => popped.0.len(),
            ChangeResult::TooLarge(oversized) => oversized.change.len() + oversized.error.len(),
            ChangeResult::Denied(denied) => {
                let (ScriptDenial { command, key }, result) = &**denied;
                command.len() + key.as_ref().map_or(0, Bytes::len) + ENCODING_BYTES + result.value_bytes()
            }
            ChangeResult::Reply(_) | ChangeResult::Transaction(_) | ChangeResult::Conflict => 0,
        }
    }

    /// About how much memory the result of one command holds, in bytes.
    pub fn memory_bytes(&self) -> usize {
        if let ChangeResult::Reply(reply) = self {
            crate::reply::memory_bytes(reply)
        } else {
            self.value_bytes()
        }
    }

    /// This result, or those of the commands of a transaction.
    pub(crate) fn parts(&self) -> &[ChangeResult] {
        match self {
            ChangeResult::Transaction(results) => results,
            result => core::slice::from_ref(result),
        }
    }

    #[inline]
    fn parts_mut(&mut self) -> &mut [ChangeResult] {
        match self {
            ChangeResult::Transaction(results) => results,
            result => core::slice::from_mut(result),
        }
    }

    /// Whether a script has published messages.
    #[inline]
    pub fn publishes(&self) -> bool {
        self.parts().iter().any(|result| matches!(result, ChangeResult::Published(_)))
    }

    /// The refusals in the result of a script, or of the scripts of a transaction.
    pub fn denials(&self) -> impl Iterator<Item = &ScriptDenial> {
        self.parts().iter().filter_map(ChangeResult::denial)
    }

    fn denial(&self) -> Option<&ScriptDenial> {
        match self {
            ChangeResult::Denied(denied) => Some(&denied.0),
            ChangeResult::Published(published) => published.1.denial(),
            _ => None,
        }
    }

    /// Moves the messages of a script, or of the scripts of a transaction, to the end of `messages`.
    #[inline]
    pub fn take_publications(&mut self, messages: &mut Vec<Publication>) {
        for result in self.parts_mut() {
            if let ChangeResult::Published(published) = result {
                messages.append(&mut published.0);
            }
        }
    }

    /// Writes the reply in the protocol of a connection.
    pub fn write(&self, writer: &mut ReplyWriter<'_>) {
        match self {
            ChangeResult::Reply(reply) => writer.reply(reply),
            ChangeResult::Resp3(bytes) if verbatim::is_valid_in(writer.protocol(), bytes) => {
                writer.encoded(bytes)
            }
            ChangeResult::Resp3(bytes) => match parse_resp3(bytes) {
                Some(reply) => writer.reply(&reply),
                None => writer.error("ERR internal: the answer of a script is malformed"),
            },
            ChangeResult::Pairs(bytes) => writer.reply(&parse_pairs(bytes)),
            ChangeResult::Streams(bytes) => writer.reply(&parse_streams(bytes)),
            ChangeResult::Transaction(results) => {
                writer.array(results.len());
                results.iter().for_each(|result| result.write(writer));
            }
            ChangeResult::Conflict => writer.null_array(),
            ChangeResult::Expiring(popped) => ChangeResult::Resp3(popped.0.clone()).write(writer),
            ChangeResult::Denied(denied) => denied.1.write(writer),
            ChangeResult::Published(published) => published.1.write(writer),
            ChangeResult::TooLarge(oversized) => writer.reply(&Reply::Error(oversized.error.clone())),
        }
    }

    /// The reply as a client with RESP3 sees it.
    pub fn into_reply(self) -> Reply {
        match self {
            ChangeResult::Reply(reply) => reply,
            ChangeResult::Resp3(bytes) => parse_resp3(&bytes).unwrap_or(Reply::Null),
            ChangeResult::Pairs(bytes) => parse_pairs(&bytes),
            ChangeResult::Streams(bytes) => parse_streams(&bytes),
            ChangeResult::Transaction(results) => {
                Reply::Array(results.into_iter().map(ChangeResult::into_reply).collect())
            }
            ChangeResult::Conflict => Reply::Null,
            ChangeResult::Expiring(popped) => ChangeResult::Resp3(popped.0).into_reply(),
            ChangeResult::Denied(denied) => denied.1.into_reply(),
            ChangeResult::Published(published) => published.1.into_reply(),
            ChangeResult::TooLarge(oversized) => Reply::Error(oversized.error),
        }
    }
}
