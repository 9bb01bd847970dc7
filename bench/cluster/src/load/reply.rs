//! Checks replies of both protocols against what their requests must get.

use crate::cql::{self, Response};
use anyhow::{Result, bail};
use harness::replies::{Found, first_reply};

/// The longest text of a wrong reply that is kept, in bytes.
const TEXT_BYTES: usize = 200;

/// The right reply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// `OK`, or a result without rows.
    Done,
    /// A number above 0.
    Positive,
    /// The number 0.
    Zero,
    /// A value with this number of bytes.
    Value(usize),
    /// A value of any length.
    Text,
    /// Any number from 0 on.
    NotNegative,
    /// `QUEUED`.
    Queued,
    /// An array of so many numbers or values.
    Array(usize),
}

/// A whole reply at the start of a buffer.
pub struct Received {
    /// Its bytes.
    pub length: usize,
    /// The number of its request in the batch, if replies may come in any order.
    pub stream: Option<usize>,
    /// The expectation that the reply meets, if any.
    meets: Option<Expected>,
    /// Whether the reply says that there is no such key.
    is_missing: bool,
}

impl Received {
    /// The first reply of Redis' protocol, if all of it has arrived.
    #[inline]
    pub fn resp(bytes: &[u8]) -> Result<Option<Self>> {
        if bytes.starts_with(b"*") {
            return Self::array(bytes);
        }
        let found = first_reply(bytes);
        let (length, meets) = match found {
            Found::Incomplete => return Ok(None),
            Found::Status(length) if bytes.starts_with(b"+QUEUED\r") => (length, Some(Expected::Queued)),
            Found::Status(length) => (length, bytes.starts_with(b"+OK\r").then_some(Expected::Done)),
            Found::Integer(0, length) => (length, Some(Expected::Zero)),
            Found::Integer(number, length) => (length, (number > 0).then_some(Expected::Positive)),
            Found::Value { from, end } => (end, Some(Expected::Value(end - 2 - from))),
            Found::Missing(length) | Found::Error(length) => (length, None),
            Found::Array(..) | Found::Broken => bail!("not a reply: {}", text(bytes)),
        };
        Ok(Some(Self { length, stream: None, meets, is_missing: matches!(found, Found::Missing(_)) }))
    }

    fn array(bytes: &[u8]) -> Result<Option<Self>> {
        let Some(newline) = bytes.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
        let count = usize::try_from(str::from_utf8(&bytes[1..newline])?.trim_end().parse::<i64>()?).ok();
        let (mut length, mut meets) = (newline + 1, count.map(Expected::Array));
        for _ in 0..count.unwrap_or(0) {
            length += match first_reply(&bytes[length..]) {
                Found::Incomplete => return Ok(None),
                Found::Integer(_, end) | Found::Value { end, .. } => end,
                Found::Status(end) | Found::Missing(end) | Found::Error(end) => {
                    meets = None;
                    end
                }
                Found::Array(..) | Found::Broken => bail!("not a flat array: {}", text(bytes)),
            };
        }
        Ok(Some(Self { length, stream: None, meets, is_missing: false }))
    }

    fn is(&self, expected: Expected) -> bool {
        match expected {
            Expected::NotNegative => matches!(self.meets, Some(Expected::Zero | Expected::Positive)),
            Expected::Text => matches!(self.meets, Some(Expected::Value(_))),
            _ => self.meets == Some(expected),
        }
    }

    /// The first frame of Cassandra's protocol, if all of it has arrived.
    pub fn cql(bytes: &[u8]) -> Result<Option<Self>> {
        let Some(frame) = cql::first_frame(bytes)? else { return Ok(None) };
        let meets = match frame.response {
            Response::Done => Some(Expected::Done),
            Response::Row(value) => Some(Expected::Value(value.len())),
            _ => None,
        };
        let is_missing = frame.response == Response::NoRow;
        Ok(Some(Self { length: frame.length, stream: Some(usize::from(frame.stream)), meets, is_missing }))
    }
}

/// Counts of wrong replies.
#[derive(Default, Clone)]
pub struct Faults {
    /// Errors, and other replies than the expected ones.
    pub errors: u64,
    /// Reads that found nothing.
    pub missing: u64,
    /// A description of the first error.
    pub first: Option<String>,
}

impl Faults {
    /// Adds later faults.
    pub fn add(&mut self, later: &Faults) {
        self.errors += later.errors;
        self.missing += later.missing;
        self.first = self.first.take().or_else(|| later.first.clone());
    }

    /// A description, if there are errors or more than `may_miss` reads have found nothing.
    pub fn failure(&self, may_miss: u64) -> Option<String> {
        let first = self.first.as_ref().map(|first| format!(", first {first}")).unwrap_or_default();
        (self.errors > 0 || self.missing > may_miss)
            .then(|| format!("{} keys were missing and {} replies wrong{first}", self.missing, self.errors))
    }

    /// Counts the reply at the start of `bytes` if it is not the expected one.
    #[inline]
    pub fn check(&mut self, reply: &Received, expected: Expected, bytes: &[u8]) {
        if reply.is_missing && matches!(expected, Expected::Value(_)) {
            self.missing += 1;
        } else if !reply.is(expected) {
            self.errors += 1;
            self.first
                .get_or_insert_with(|| format!("{} instead of {expected:?}", text(&bytes[..reply.length])));
        }
    }
}

/// The start of received bytes, for a message.
pub fn text(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(TEXT_BYTES)].escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use super::{Expected, Faults, Received};

    #[test]
    fn only_the_expected_reply_is_no_fault() {
        let cases: [(&[u8], Expected, (u64, u64)); 14] = [
            (b"*2\r\n:-1\r\n$1\r\na\r\n", Expected::Array(2), (0, 0)),
            (b"*2\r\n:1\r\n-ERR no\r\n", Expected::Array(2), (1, 0)),
            (b"*-1\r\n", Expected::Array(2), (1, 0)),
            (b"$-1\r\n", Expected::NotNegative, (1, 0)),
            (b"+OK\r\n", Expected::Done, (0, 0)),
            (b":1\r\n", Expected::Positive, (0, 0)),
            (b"$2\r\nab\r\n", Expected::Value(2), (0, 0)),
            (b"$-1\r\n", Expected::Value(2), (0, 1)),
            (b"$-1\r\n", Expected::Done, (1, 0)),
            (b"$1\r\na\r\n", Expected::Value(2), (1, 0)),
            (b":0\r\n", Expected::Positive, (1, 0)),
            (b"+OK\r\n", Expected::Positive, (1, 0)),
            (b"+QUEUED\r\n", Expected::Done, (1, 0)),
            (b"-ERR no\r\n", Expected::Done, (1, 0)),
        ];
        for (bytes, expected, counts) in cases {
            let mut faults = Faults::default();
            faults.check(&Received::resp(bytes).unwrap().unwrap(), expected, bytes);
            assert_eq!((faults.errors, faults.missing), counts, "{}", bytes.escape_ascii());
            assert_eq!(
                (faults.failure(0).is_some(), faults.failure(1).is_some()),
                (counts != (0, 0), counts.0 > 0)
            );
        }
    }
}
