//! The encoding of read-modify-writes and their results, as in `docs/internals/formats/peer.md`. That of results
//! is frozen, because they are stored with retry tokens. A new command needs no edit here.

mod paged;

use crate::{
    Change, ChangeResult, ExpireIf, Expiry, FieldOp, FieldStep, Listings, Overflow, PagedChange, Publication,
    Script, ScriptDenial, SetReply, WatchedState, args::is, limits::CHANGES, reply::ok,
};
use alloc::{string::ToString, sync::Arc, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Reader, put_bytes, put_u64},
    limits::VALUE_BYTES,
    records::{key::is_namespaced, version::RetryToken},
};
use clockwise_wire::{
    decimal,
    limits::{ARGUMENTS, CHANGE_BYTES},
    resp::{Args, Reply},
};

/// Usually enough for a change or a result without its strings.
const HEAD_BYTES: usize = 24;
/// The code of a command that travels as its arguments.
const COMMAND_CODE: u8 = 18;
const SCRIPT_CODE: u8 = 13;
/// The code of a change of a named key.
const ON_CODE: u8 = 21;
const OVERWRITE_CODE: u8 = 23;
/// Only the changes of namespaces have these two codes: a change with listings, and a script with the source of an earlier one.
const LISTED_CODE: u8 = 26;
const SAME_SOURCE_CODE: u8 = 27;
const PUSH_BACK_CODE: u8 = 32;
/// How many sources of one change later scripts can name.
const SOURCES: usize = 16;
/// The code of [`Change::PeekStreams`].
const PEEK_CODE: u8 = 29;
/// The code of a request of a command on a large collection.
const PAGED_CODE: u8 = 30;
const MERGE_SKETCH_CODE: u8 = 34;
const UNWRITTEN_CODE: u8 = 40;
const RESULTS_FIT_CODE: u8 = 41;
/// The code of a result that repeats its change.
const TOO_LARGE_CODE: u8 = 13;
/// The code of the result of a script with messages.
const PUBLISHED_CODE: u8 = 12;
const EXPIRING_CODE: u8 = 14;
/// The code of the reads that have a compact encoding of their own.
const READ_CODE: u8 = 10;
/// The reads with `READ_CODE`, each with the bytes after the code. Decoding yields the first matching name and an empty key.
const READS: [(&str, &[u8]); 11] = [
    ("get", &[0]),
    ("exists", &[1]),
    ("touch", &[1]),
    ("strlen", &[2]),
    // Start and end follow.
    ("getrange", &[3]),
    ("substr", &[3]),
    ("ttl", &[4, 0, 0]),
    ("pttl", &[4, 1, 0]),
    ("expiretime", &[4, 0, 1]),
    ("pexpiretime", &[4, 1, 1]),
    ("type", &[5]),
];

// The number of a variant is its index.
const SET_REPLIES: [SetReply; 4] = [SetReply::Status, SetReply::Old, SetReply::Number, SetReply::Busy];
const EXPIRE_CONDITIONS: [ExpireIf; 5] =
    [ExpireIf::None, ExpireIf::Some, ExpireIf::Later, ExpireIf::Earlier, ExpireIf::EarlierOfSome];
const OVERFLOWS: [Overflow; 3] = [Overflow::Wrap, Overflow::Saturate, Overflow::Fail];

impl Change {
    /// Encodes the change for other servers.
    pub fn encode(&self) -> Bytes {
        if matches!(self, Change::IncrBy { by: 1 }) {
            return Bytes::from_static(&[0, 1, 0, 0, 0, 0, 0, 0, 0]);
        }
        let mut out = Encoder::new(Vec::with_capacity(HEAD_BYTES + self.value_bytes()));
        out.change(self);
        out.0.into()
    }

    /// Decodes a change. `None`: the bytes are malformed.
    pub fn decode(bytes: &Bytes) -> Option<Change> {
        Decoder::all(bytes, |input| input.change(Within::Request))
    }

    /// Whether a command travels with all its arguments, and not in a short form.
    pub(super) fn has_long_form(args: &Args) -> bool {
        read_form(args).is_none()
    }
}

impl ChangeResult {
    /// Encodes the result, for other servers and for storing with a retry token.
    pub fn encode(&self) -> Bytes {
        // The most frequent results need no allocation, or only one.
        let mut out = Encoder::new(match self {
            ChangeResult::Reply(Reply::Null) => return Bytes::from_static(&[2]),
            ChangeResult::Reply(Reply::Simple(word)) if word == "OK" => return Bytes::from_static(&[3]),
            ChangeResult::Reply(Reply::Integer(_)) => Vec::with_capacity(1 + size_of::<i64>()),
            _ => Vec::with_capacity(HEAD_BYTES + self.value_bytes()),
        });
        out.result(self);
        out.0.into()
    }

    /// How many bytes at the start of the encoding are messages or a repeated change. The rest is the encoding of a
    /// result without them.
    #[inline]
    pub(crate) fn unstored_bytes(&self) -> usize {
        match self {
            // A repeat needs the report of used keys too.
            ChangeResult::Published(published) if !published.0.iter().all(Publication::is_invalidation) => {
                Encoder::new(Vec::new()).published(&published.0).0.len()
            }
            ChangeResult::TooLarge(oversized) => {
                let change = &oversized.change;
                1 + Encoder::new(Vec::new()).varint(change.len() as u64).0.len() + change.len()
            }
            _ => 0,
        }
    }

    /// Whether these bytes encode [`ChangeResult::TooLarge`].
    #[inline]
    pub fn is_too_large(bytes: &[u8]) -> bool {
        bytes.first() == Some(&TOO_LARGE_CODE)
    }

    /// Decodes a result. `None`: the bytes are malformed.
    pub fn decode(bytes: &Bytes) -> Option<ChangeResult> {
        Decoder::all(bytes, |input| input.result(Within::Request))
    }
}

fn read_form(args: &Args) -> Option<&'static [u8]> {
    let name = args.get(0)?;
    let (_, form) = READS.iter().find(|(read, _)| is(name, read))?;
    // `EXISTS` and `TOUCH` may have further keys.
    (*form != [1] || args.len() <= 2).then_some(*form)
}

/// The output, and the sources of the first scripts.
struct Encoder(Vec<u8>, Vec<Bytes>);

impl Encoder {
    fn new(out: Vec<u8>) -> Encoder {
        Encoder(out, Vec::new())
    }

    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    fn byte(&mut self, byte: impl Into<u8>) -> &mut Self {
        self.0.push(byte.into());
        self
    }

    fn varint(&mut self, number: impl Into<u64>) -> &mut Self {
        put_u64(&mut self.0, number.into());
        self
    }

    fn signed(&mut self, number: i64) -> &mut Self {
        self.raw(&number.to_le_bytes())
    }

    fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        put_bytes(&mut self.0, bytes);
        self
    }

    fn variant<T: PartialEq>(&mut self, all: &[T], variant: T) -> &mut Self {
        self.byte(all.iter().position(|other| *other == variant).expect("every variant has a number") as u8)
    }

    fn option<T>(&mut self, value: Option<T>, put: impl Fn(&mut Self, T) -> &mut Self) -> &mut Self {
        match value {
            Some(value) => put(self.byte(true), value),
            None => self.byte(false),
        }
    }

    fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        put: impl Fn(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        let count = items.len() as u64;
        items.fold(self.varint(count), put)
    }

    fn expiry(&mut self, expiry: Option<Expiry>) -> &mut Self {
        self.option(expiry, |out, expiry| match expiry {
            Expiry::InMs(ms) => out.byte(0).varint(ms),
            Expiry::AtMs(ms) => out.byte(1).varint(ms),
        })
    }

    fn change(&mut self, change: &Change) -> &mut Self {
        match change {
            Change::IncrBy { by } => self.byte(0).signed(*by),
            Change::IncrByFloat { by } => self.byte(1).bytes(by),
            Change::MergeSketch(sketch) => self.byte(MERGE_SKETCH_CODE).bytes(sketch),
            Change::Append { bytes } => self.byte(2).bytes(bytes),
            Change::SetRange { offset, bytes } => self.byte(3).varint(*offset).bytes(bytes),
            Change::SetBit { offset, bit } => self.byte(4).varint(*offset).byte(*bit),
            Change::Set { value, expiry, keeps_expiry, only_if, reply } => {
                self.byte(5).bytes(value).expiry(*expiry).byte(*keeps_expiry);
                self.option(*only_if, Self::byte).variant(&SET_REPLIES, *reply)
            }
            Change::Put { value, expiry, only_if, reply } => {
                self.byte(20).bytes(value).expiry(*expiry);
                self.option(*only_if, Self::byte).variant(&SET_REPLIES, *reply)
            }
            Change::GetDel => self.byte(6),
            Change::GetEx { expiry } => self.byte(7).expiry(*expiry),
            Change::Expire { ms, from_now, only_if } => {
                self.byte(8).signed(*ms).byte(*from_now);
                self.option(*only_if, |out, only_if| out.variant(&EXPIRE_CONDITIONS, only_if))
            }
            Change::Persist => self.byte(9),
            Change::Delete => self.byte(11),
            Change::Transaction(changes) => self.byte(12).list(changes.iter(), Self::change),
            Change::PushBack { change, expires_ms } => {
                self.byte(PUSH_BACK_CODE).option(*expires_ms, Self::varint).change(change)
            }
            Change::Eval(script) => self.script(script),
            Change::Listed { listings, change } => {
                listings.encode(&mut self.byte(LISTED_CODE).0);
                self.change(change)
            }
            Change::IfUnchanged { digest } => {
                self.byte(14).option(*digest, |out, digest| out.raw(&digest.to_le_bytes()))
            }
            Change::IfUnwritten(state) => {
                state.encode(&mut self.byte(UNWRITTEN_CODE).0);
                self
            }
            Change::IfResultsFit { bytes } => self.byte(RESULTS_FIT_CODE).varint(*bytes),
            Change::BitField(steps) => self.byte(15).list(steps.iter(), Self::field_step),
            Change::Once { token, change } => {
                self.byte(16).raw(&token.name.to_le_bytes()).varint(token.number).change(change)
            }
            Change::Error { error } => self.byte(17).bytes(error),
            Change::Paged(paged) => paged.encode(self.byte(PAGED_CODE)),
            Change::Overwrite { value, expiry } => {
                self.byte(OVERWRITE_CODE).option(value.as_deref(), Self::bytes).expiry(*expiry)
            }
            Change::PeekStreams(args) => self.byte(PEEK_CODE).list(args.iter(), Self::bytes),
            Change::On { key, change } => self.byte(ON_CODE).bytes(key).change(change),
            Change::Command(args) => match read_form(args) {
                Some(form) => {
                    let numbers = args.iter().skip(2).filter_map(decimal::parse_i64);
                    numbers.fold(self.byte(READ_CODE).raw(form), Self::signed)
                }
                None => self.byte(COMMAND_CODE).list(args.iter(), Self::bytes),
            },
        }
    }

    fn script(
        &mut self,
        Script { text, key, keys, has_names, args, reads_only, reports_keys, rights }: &Script,
    ) -> &mut Self {
        let is_same = |source: &Bytes| source.as_ptr_range() == text.as_ptr_range() || source == text;
        let earlier = if is_namespaced(key) { self.1.iter().position(is_same) } else { None };
        match earlier {
            Some(at) => self.byte(SAME_SOURCE_CODE).byte(at as u8),
            None => {
                if self.1.len() < SOURCES {
                    self.1.push(text.clone());
                }
                self.byte(SCRIPT_CODE).bytes(text)
            }
        };
        self.option(rights.as_deref(), |out, rights| out.bytes(rights)).bytes(key).varint(*keys);
        self.list(args.iter(), |out, arg| out.bytes(arg))
            .byte(u8::from(*reads_only) | u8::from(*reports_keys) << 1 | u8::from(*has_names) << 2)
    }

    fn field_step(&mut self, step: &FieldStep) -> &mut Self {
        self.varint(step.offset).byte(step.width).byte(step.signed);
        match step.op {
            FieldOp::Get => self.byte(0),
            FieldOp::Set(number) => self.byte(1).signed(number),
            FieldOp::Add(by) => self.byte(2).signed(by),
        };
        self.variant(&OVERFLOWS, step.overflow)
    }

    fn published(&mut self, messages: &[Publication]) -> &mut Self {
        self.byte(PUBLISHED_CODE).list(messages.iter(), |out, message| {
            message.encode(&mut out.0);
            out
        })
    }

    fn result(&mut self, result: &ChangeResult) -> &mut Self {
        match result {
            ChangeResult::Reply(Reply::Integer(number)) => self.byte(0).signed(*number),
            ChangeResult::Reply(Reply::Bulk(bytes)) => self.byte(1).bytes(bytes),
            ChangeResult::Reply(Reply::Null) => self.byte(2),
            ChangeResult::Reply(Reply::Simple(word)) if word == "OK" => self.byte(3),
            ChangeResult::Reply(Reply::Error(text)) => self.byte(4).bytes(text),
            ChangeResult::Reply(Reply::Simple(word)) => self.byte(5).bytes(word),
            ChangeResult::Reply(Reply::NullArray) => self.byte(10),
            ChangeResult::Pairs(bytes) => self.byte(11).bytes(bytes),
            ChangeResult::Streams(bytes) => self.byte(29).bytes(bytes),
            ChangeResult::Reply(other) => self.result(&ChangeResult::resp3(other)),
            ChangeResult::Transaction(results) => self.byte(6).list(results.iter(), Self::result),
            ChangeResult::Resp3(bytes) => self.byte(7).bytes(bytes),
            ChangeResult::Published(published) => self.published(&published.0).result(&published.1),
            ChangeResult::Conflict => self.byte(8),
            ChangeResult::Expiring(popped) => self.byte(EXPIRING_CODE).bytes(&popped.0).varint(popped.1),
            ChangeResult::TooLarge(oversized) => self
                .byte(TOO_LARGE_CODE)
                .bytes(&oversized.change)
                .result(&ChangeResult::error(oversized.error.clone())),
            ChangeResult::Denied(denied) => {
                let (ScriptDenial { command, key }, result) = &**denied;
                self.byte(9).bytes(command).option(key.as_deref(), Self::bytes).result(result)
            }
        }
    }
}

/// What encloses a change or a result. It limits the nesting, whatever a message contains.
#[derive(Clone, Copy, PartialEq)]
enum Within {
    Request,
    Once,
    Transaction,
    Listed,
    On,
    Denied,
    Published,
}

/// Every method returns `None` for malformed input, and for input over a limit.
struct Decoder(Reader, Vec<Bytes>);

impl Decoder {
    fn all<T>(bytes: &Bytes, get: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut input = Decoder(Reader::new(bytes.clone()), Vec::new());
        let value = get(&mut input)?;
        (input.0.remaining() == 0).then_some(value)
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.u8().ok()
    }

    fn variant<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        all.get(usize::from(self.byte()?)).copied()
    }

    fn bool(&mut self) -> Option<bool> {
        self.variant(&[false, true])
    }

    fn signed(&mut self) -> Option<i64> {
        self.0.array().ok().map(i64::from_le_bytes)
    }

    fn u128(&mut self) -> Option<u128> {
        self.0.array().ok().map(u128::from_le_bytes)
    }

    fn value(&mut self) -> Option<Bytes> {
        self.0.bytes().ok().filter(|bytes| bytes.len() <= VALUE_BYTES)
    }

    fn long_bytes(&mut self) -> Option<Bytes> {
        self.0.bytes().ok().filter(|bytes| bytes.len() <= CHANGE_BYTES)
    }

    fn option<T>(&mut self, get: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.bool()? { get(self).map(Some) } else { Some(None) }
    }

    /// Allocates only for the items that are present, not for the count in the prefix.
    fn list<T>(&mut self, limit: usize, get: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.0.u64().ok().filter(|count| *count <= limit as u64)?;
        (0..count).map(|_| get(self)).collect()
    }

    fn expiry(&mut self) -> Option<Option<Expiry>> {
        self.option(|input| {
            let expiry = if input.bool()? { Expiry::AtMs } else { Expiry::InMs };
            input.0.u64().ok().map(expiry)
        })
    }

    fn change(&mut self, within: Within) -> Option<Change> {
        Some(match self.byte()? {
            0 => Change::IncrBy { by: self.signed()? },
            1 => Change::IncrByFloat { by: self.value()? },
            2 => Change::Append { bytes: self.value()? },
            3 => Change::SetRange { offset: self.0.u32().ok()?, bytes: self.value()? },
            4 => Change::SetBit { offset: self.0.u32().ok()?, bit: self.bool()? },
            5 => Change::Set {
                value: self.value()?,
                expiry: self.expiry()?,
                keeps_expiry: self.bool()?,
                only_if: self.option(Self::bool)?,
                reply: self.variant(&SET_REPLIES)?,
            },
            6 => Change::GetDel,
            7 => Change::GetEx { expiry: self.expiry()? },
            8 => Change::Expire {
                ms: self.signed()?,
                from_now: self.bool()?,
                only_if: self.option(|input| input.variant(&EXPIRE_CONDITIONS))?,
            },
            9 => Change::Persist,
            READ_CODE => Change::Command(self.read()?),
            11 => Change::Delete,
            12 if matches!(within, Within::Request | Within::Once) => {
                Change::Transaction(self.list(CHANGES, |input| input.change(Within::Transaction))?)
            }
            code @ (SCRIPT_CODE | SAME_SOURCE_CODE) => Change::Eval(self.script(code)?),
            LISTED_CODE if matches!(within, Within::Request | Within::Transaction) => Change::Listed {
                listings: Listings::decode(&mut self.0)?.into(),
                change: self.change(Within::Listed)?.into(),
            },
            14 => Change::IfUnchanged { digest: self.option(Self::u128)? },
            UNWRITTEN_CODE => Change::IfUnwritten(WatchedState::decode(&mut self.0)?.into()),
            RESULTS_FIT_CODE => Change::IfResultsFit { bytes: self.0.u32().ok()? },
            15 => Change::BitField(self.list(CHANGES, Self::field_step)?),
            16 if within == Within::Request => Change::Once {
                token: RetryToken { name: self.u128()?, number: self.0.u64().ok()? },
                change: self.change(Within::Once)?.into(),
            },
            PUSH_BACK_CODE if within == Within::Request => Change::PushBack {
                expires_ms: self.option(|input| input.0.u64().ok())?,
                change: self.change(Within::On)?.into(),
            },
            17 => Change::Error { error: self.value()? },
            MERGE_SKETCH_CODE => Change::MergeSketch(self.value()?),
            PAGED_CODE => PagedChange::decode(self)?.into(),
            OVERWRITE_CODE => Change::Overwrite { value: self.option(Self::value)?, expiry: self.expiry()? },
            ON_CODE if matches!(within, Within::Transaction | Within::Listed) => {
                Change::On { key: self.value()?, change: self.change(Within::On)?.into() }
            }
            20 => Change::Put {
                value: self.value()?,
                expiry: self.expiry()?,
                only_if: self.option(Self::bool)?,
                reply: self.variant(&SET_REPLIES)?,
            },
            COMMAND_CODE => Change::Command(self.args()?),
            PEEK_CODE => Change::PeekStreams(self.args()?),
            _ => return None,
        })
    }

    fn args(&mut self) -> Option<Args> {
        let args = self.list(ARGUMENTS, Self::long_bytes)?;
        Some(Args::from_slices(&args.iter().map(|arg| &arg[..]).collect::<Vec<_>>()))
    }

    fn script(&mut self, code: u8) -> Option<Script> {
        let text = if code == SAME_SOURCE_CODE {
            let at = self.byte()?;
            self.1.get(usize::from(at))?.clone()
        } else {
            self.long_bytes().inspect(|text| self.1.extend((self.1.len() < SOURCES).then(|| text.clone())))?
        };
        let (rights, key, keys) =
            (self.option(Self::long_bytes)?.map(Arc::new), self.value()?, self.0.u32().ok()?);
        let args = self.list(ARGUMENTS, Self::long_bytes)?.into();
        let flags = self.byte().filter(|flags| *flags < 8)?;
        let [reads_only, reports_keys, has_names] = [1, 2, 4].map(|bit| flags & bit != 0);
        let script = Script { text, key, keys, has_names, args, reads_only, reports_keys, rights };
        (!script.has_names || script.keys as usize <= script.args.len()).then_some(script)
    }

    fn read(&mut self) -> Option<Args> {
        let form: &[u8] = match self.byte()? {
            3 => {
                let (start, end) = (self.signed()?.to_string(), self.signed()?.to_string());
                return Some(Args::from_slices(&[b"getrange", b"", start.as_bytes(), end.as_bytes()]));
            }
            4 => &[4, self.byte()?, self.byte()?],
            kind => &[kind],
        };
        let (name, _) = READS.iter().find(|(_, other)| *other == form)?;
        Some(Args::from_slices(&[name.as_bytes(), b""]))
    }

    fn field_step(&mut self) -> Option<FieldStep> {
        Some(FieldStep {
            offset: self.0.u32().ok()?,
            width: self.byte().filter(|width| (1..=64).contains(width))?,
            signed: self.bool()?,
            op: match self.byte()? {
                0 => FieldOp::Get,
                1 => FieldOp::Set(self.signed()?),
                2 => FieldOp::Add(self.signed()?),
                _ => return None,
            },
            overflow: self.variant(&OVERFLOWS)?,
        })
    }

    fn result(&mut self, within: Within) -> Option<ChangeResult> {
        Some(match self.byte()? {
            0 => ChangeResult::Reply(Reply::Integer(self.signed()?)),
            1 => ChangeResult::Reply(Reply::Bulk(self.value()?)),
            2 => ChangeResult::Reply(Reply::Null),
            3 => ChangeResult::Reply(ok()),
            4 => ChangeResult::Reply(Reply::Error(self.value()?)),
            5 => ChangeResult::Reply(Reply::Simple(self.value()?)),
            6 if within == Within::Request => {
                ChangeResult::Transaction(self.list(CHANGES, |input| input.result(Within::Transaction))?)
            }
            7 => ChangeResult::Resp3(self.long_bytes()?),
            8 => ChangeResult::Conflict,
            EXPIRING_CODE => ChangeResult::Expiring((self.long_bytes()?, self.0.u64().ok()?).into()),
            TOO_LARGE_CODE if within == Within::Request => {
                let change = self.long_bytes()?;
                let ChangeResult::Reply(Reply::Error(error)) = self.result(Within::Denied)? else {
                    return None;
                };
                ChangeResult::too_large(change, error)
            }
            10 => ChangeResult::Reply(Reply::NullArray),
            11 => ChangeResult::Pairs(self.long_bytes()?),
            29 => ChangeResult::Streams(self.long_bytes()?),
            PUBLISHED_CODE if matches!(within, Within::Request | Within::Transaction) => {
                let messages = self.list(CHANGES, |input| Publication::decode(&mut input.0))?;
                ChangeResult::Published((messages, self.result(Within::Published)?).into())
            }
            9 if within != Within::Denied => {
                let denial = ScriptDenial { command: self.value()?, key: self.option(Self::value)? };
                ChangeResult::Denied((denial, self.result(Within::Denied)?).into())
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests;
