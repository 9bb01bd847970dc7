//! Reads the arguments of a command, with the errors of Redis.

use crate::collection::Score;
use alloc::{format, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    limits::{KEY_BYTES, STRING_BYTES},
    records::key::Database,
};
use clockwise_wire::{
    decimal,
    error::{Text, WireError},
    limits::BULK_BYTES,
    resp::Args,
};
use smallvec::SmallVec;

/// Keys of one command. A single key needs no allocation.
pub type Keys = SmallVec<Bytes, 1>;

/// Arguments with a length limit. A longer argument refuses its command early, while a transaction is still being queued.
pub(crate) trait LimitedArgs {
    /// An argument of at most `limit_bytes`. `what` names it in the error.
    fn limited(&self, index: usize, what: &str, limit_bytes: usize) -> Result<Bytes, WireError>;

    /// All arguments after the command's name, as keys.
    fn keys(&self) -> Result<Keys, WireError>;

    #[inline]
    fn key(&self, index: usize) -> Result<Bytes, WireError> {
        self.limited(index, "key", KEY_BYTES)
    }

    #[inline]
    fn value(&self, index: usize) -> Result<Bytes, WireError> {
        self.limited(index, "value", STRING_BYTES)
    }

    /// A glob over keys. Matching takes at most pattern × key steps.
    fn pattern(&self, index: usize) -> Result<Bytes, WireError> {
        self.limited(index, "pattern", KEY_BYTES)
    }
}

impl LimitedArgs for Args {
    #[inline(always)]
    fn limited(&self, index: usize, what: &str, limit_bytes: usize) -> Result<Bytes, WireError> {
        let bytes = self.bytes(index).ok_or_else(syntax)?;
        if bytes.len() <= limit_bytes { Ok(bytes) } else { Err(too_long(what, limit_bytes)) }
    }

    fn keys(&self) -> Result<Keys, WireError> {
        let mut keys = Keys::with_capacity(self.len() - 1);
        for index in 1..self.len() {
            keys.push(self.key(index)?);
        }
        Ok(keys)
    }
}

#[cold]
pub(crate) fn too_long(what: &str, limit_bytes: usize) -> WireError {
    WireError::Refuse(Text::Owned(format!("ERR {what} is too long (at most {limit_bytes} bytes)")))
}

/// [`WireError::answer`] for a formatted text.
#[cold]
pub(crate) fn answer(text: String) -> WireError {
    WireError::Answer(Text::Owned(text))
}

#[cold]
pub(crate) fn syntax() -> WireError {
    WireError::answer("ERR syntax error")
}

pub(crate) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

#[cold]
pub(crate) fn not_an_integer() -> WireError {
    WireError::answer(NOT_AN_INTEGER)
}

pub(crate) fn integer_at(args: &Args, index: usize) -> Result<i64, WireError> {
    args.get(index).and_then(decimal::parse_i64).ok_or_else(not_an_integer)
}

pub(crate) fn score_at(args: &Args, index: usize) -> Result<f64, WireError> {
    args.get(index).and_then(Score::parse).ok_or(WireError::answer("ERR value is not a valid float"))
}

/// An integer that can be negated.
pub(crate) fn negatable_at(args: &Args, index: usize) -> Result<i64, WireError> {
    let text = "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
    Some(integer_at(args, index)?).filter(|number| *number != i64::MIN).ok_or(WireError::answer(text))
}

/// An integer from 0 on. `error` answers anything else, also text that is no integer.
pub(crate) fn not_negative_at(args: &Args, index: usize, error: &'static str) -> Result<usize, WireError> {
    let number = args.get(index).and_then(decimal::parse_i64);
    number.and_then(|number| usize::try_from(number).ok()).ok_or(WireError::answer(error))
}

/// How many items a pop takes.
pub(crate) fn count_at(args: &Args, index: usize) -> Result<usize, WireError> {
    not_negative_at(args, index, "ERR value is out of range, must be positive")
}

/// Reads a number as `strtoul` in C does, which Redis uses for cursors: with a sign, leading zeros, or no digit at all.
pub(crate) fn loose_u64(text: &[u8]) -> Option<u64> {
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] if !digits.is_empty() => (true, digits),
        [b'+', digits @ ..] if !digits.is_empty() => (false, digits),
        _ => (false, text),
    };
    let number = digits.iter().try_fold(0u64, |number, byte| {
        let digit = char::from(*byte).to_digit(10)?;
        number.checked_mul(10)?.checked_add(u64::from(digit))
    })?;
    Some(if is_negative { number.wrapping_neg() } else { number })
}

/// The arguments from this index on, sharing the buffer.
pub(crate) fn bytes_from(args: &Args, first: usize) -> Vec<Bytes> {
    (first..args.len()).filter_map(|index| args.bytes(index)).collect()
}

/// Checks that the arguments end with `[ASYNC|SYNC]` at this index. The mode has no effect.
pub(crate) fn flush_mode(args: &Args, index: usize, error: WireError) -> Result<(), WireError> {
    let is_mode = |word| args.len() == index + 1 && (is(word, "sync") || is(word, "async"));
    if args.get(index).is_none_or(is_mode) { Ok(()) } else { Err(error) }
}

/// Reads arguments in order.
pub(crate) struct Params<'a> {
    args: &'a Args,
    at: usize,
}

impl<'a> Params<'a> {
    /// Starts at this argument.
    pub(crate) fn from(args: &'a Args, at: usize) -> Params<'a> {
        Params { args, at }
    }

    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// The next argument, if there is one.
    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        let argument = self.args.get(self.at)?;
        self.at += 1;
        Some(argument)
    }

    /// The next argument; an error if there is none.
    pub(crate) fn value(&mut self) -> Result<&'a [u8], WireError> {
        self.next().ok_or_else(syntax)
    }

    /// The next argument, sharing the buffer.
    pub(crate) fn bytes(&mut self) -> Result<Bytes, WireError> {
        let argument = self.args.bytes(self.at).ok_or_else(syntax)?;
        self.at += 1;
        Ok(argument)
    }

    /// The next argument as a glob over keys.
    pub(crate) fn pattern(&mut self) -> Result<Bytes, WireError> {
        self.args.pattern(self.at).inspect(|_| self.at += 1)
    }

    /// The next argument as the `COUNT` of a scan.
    pub(crate) fn count(&mut self) -> Result<u64, WireError> {
        u64::try_from(self.integer()?).ok().filter(|count| *count > 0).ok_or_else(syntax)
    }

    /// The next argument as the number of a database.
    pub(crate) fn database(&mut self) -> Result<Database, WireError> {
        let number = i32::try_from(self.integer()?).map_err(|_| {
            WireError::answer("ERR value is out of range, value must between -2147483648 and 2147483647")
        })?;
        Database::new(number).ok_or(WireError::answer("ERR DB index is out of range"))
    }

    /// The next argument as an integer.
    pub(crate) fn integer(&mut self) -> Result<i64, WireError> {
        decimal::parse_i64(self.value()?).ok_or_else(not_an_integer)
    }
}

/// Whether an argument is `word`, ignoring case.
pub(crate) fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// Whether an argument from index `first` on is this word, in any case.
pub(crate) fn has_word(args: &Args, first: usize, word: &str) -> bool {
    args.iter().skip(first).any(|argument| is(argument, word))
}

/// Records an option. It may be repeated, but a different option is an error, because the two exclude each other.
pub(crate) fn exclusive_option<T: PartialEq>(before: Option<T>, now: T) -> Result<Option<T>, WireError> {
    if before.is_some_and(|before| before != now) { Err(syntax()) } else { Ok(Some(now)) }
}

/// Decodes hex digits. `None` if the text is empty, too long or not hex.
pub(crate) fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    if text.is_empty() || text.len() > BULK_BYTES {
        return None;
    }
    hex::decode(text).ok()
}
