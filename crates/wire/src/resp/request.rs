//! A parser for requests: `*2\r\n$3\r\nGET\r\n$1\r\na\r\n`, or a line of words.
//!
//! The parser remembers how much of the current command it has parsed, so that nothing is scanned twice. A count or
//! length prefix alone allocates nothing. Error texts match Redis wherever Redis has the same error. Unlike in Redis,
//! an argument must end with `\r\n`. A command that is too large is read to its end without being kept
//! ([`dropped`](super::dropped)) and answered with an error; then the next command is served. Only the payload of
//! `RESTORE` may be longer than other arguments.

use super::{
    args::{Args, Span, Spans},
    dropped::Dropped,
    header::{Header, expected_bulk, header, invalid_length},
    inline,
};
use crate::{
    error::WireError,
    limits::{
        ARGUMENTS, BULK_BYTES, COMMAND_BYTES, INLINE_BYTES, PAYLOAD_BYTES, REDIS_BULK_BYTES,
        SHARED_INPUT_BYTES, UNAUTHENTICATED_ARGUMENTS, UNAUTHENTICATED_BULK_BYTES,
        UNAUTHENTICATED_COMMAND_BYTES,
    },
};
use bytes::{Buf, BytesMut};
use clockwise_core::limits::KEY_BYTES;

/// The index of the payload among the arguments of `RESTORE`.
const PAYLOAD_INDEX: usize = 3;

/// Splits a connection's input into commands.
#[derive(Debug)]
pub struct RequestParser {
    authenticated: bool,
    /// The most arguments before authentication.
    stranger_arguments: usize,
    /// Bytes of the buffer that belong to the current command and are parsed.
    at: usize,
    /// Missing arguments of the current command; 0 between commands.
    missing: usize,
    spans: Spans,
    /// Set if the current command is too large: the rest of it is read without being kept.
    dropped: Option<Dropped>,
    /// The longest payload of `RESTORE`, in bytes.
    payload_bytes: usize,
}

impl RequestParser {
    /// A parser for a new connection. Until it is authenticated, commands must be small.
    pub fn new(authenticated: bool) -> RequestParser {
        RequestParser {
            authenticated,
            stranger_arguments: UNAUTHENTICATED_ARGUMENTS,
            at: 0,
            missing: 0,
            spans: Spans::new(),
            dropped: None,
            payload_bytes: PAYLOAD_BYTES,
        }
    }

    /// Refuses payloads of `RESTORE` that are much longer than the memory for all clients.
    pub fn within_memory(self, client_memory_bytes: usize) -> RequestParser {
        let payload_bytes = client_memory_bytes.saturating_add(client_memory_bytes / 32).min(PAYLOAD_BYTES);
        RequestParser { payload_bytes, ..self }
    }

    /// Allows this many arguments before authentication. The limit on their bytes stays.
    pub fn allow_stranger_arguments(&mut self, count: usize) {
        self.stranger_arguments = count;
    }

    /// Sets whether the connection is authenticated, which allows large commands.
    pub fn set_authenticated(&mut self, authenticated: bool) {
        self.authenticated = authenticated;
    }

    /// Removes the next complete command from the front of `buf`; `None` if more bytes are needed. After an error that
    /// [closes](WireError::closes), the connection must be closed. Any other error is the answer to one command.
    #[inline]
    pub fn next(&mut self, buf: &mut BytesMut) -> Result<Option<Args>, WireError> {
        while self.missing == 0 {
            match buf.first() {
                None => return Ok(None),
                Some(b'*') => {}
                Some(_) => match self.line(buf)? {
                    Some(args) if args.is_empty() => continue,
                    other => return Ok(other),
                },
            }
            let (count, next) = match header(buf, 1) {
                Header::Partial => return Ok(None),
                Header::Endless => {
                    return Err(WireError::close("ERR Protocol error: too big mbulk count string"));
                }
                Header::Line(count, next) => (count, next),
            };
            match count {
                // A command without arguments is skipped.
                Some(..=0) => buf.advance(next),
                Some(count) if count > ARGUMENTS as i64 => return Err(invalid_count()),
                Some(count) if !self.authenticated && count > self.stranger_arguments as i64 => {
                    return Err(WireError::close("ERR Protocol error: unauthenticated multibulk length"));
                }
                Some(count) => (self.missing, self.at) = (count as usize, next),
                None => return Err(invalid_count()),
            }
        }
        while self.missing > 0 && self.dropped.is_none() {
            match buf.get(self.at) {
                None => return Ok(None),
                Some(b'$') => {}
                Some(&other) => return Err(expected_bulk(other)),
            }
            let (length, start) = match header(buf, self.at + 1) {
                Header::Partial => return Ok(None),
                Header::Endless => {
                    return Err(WireError::close("ERR Protocol error: too big bulk count string"));
                }
                Header::Line(length, next) => match self.admit(buf, length, next)? {
                    Some(length) => (length, next),
                    // The argument stays in the buffer and is dropped with the rest of the command.
                    None => break,
                },
            };
            let end = start + length;
            match buf.get(end..) {
                Some([b'\r', b'\n', ..]) => {}
                Some([b'\r'] | []) | None => return Ok(None),
                Some(_) => {
                    return Err(WireError::close("ERR Protocol error: expected CRLF after an argument"));
                }
            }
            self.spans.push(Span { start: start as u32, end: end as u32 });
            self.at = end + 2;
            self.missing -= 1;
        }
        if self.dropped.is_some() {
            return self.skip_oversized(buf);
        }
        let frame = buf.split_to(self.at).freeze();
        if frame.len() > SHARED_INPUT_BYTES {
            // The rest of the input must not keep the memory of a large command.
            *buf = BytesMut::from(&buf[..]);
        }
        self.at = 0;
        Ok(Some(Args::new(frame, core::mem::take(&mut self.spans))))
    }

    /// If the next command is a complete and valid `GET`: its key, and the command's length in `buf`. The caller may
    /// remove the command from `buf` instead of calling [`RequestParser::next`].
    #[inline]
    pub fn peek_get<'a>(&self, buf: &'a [u8]) -> Option<(&'a [u8], usize)> {
        if self.is_between_commands() { RequestParser::leading_get(buf) } else { None }
    }

    /// Whether the client is authenticated, and the buffer begins with a command.
    #[inline]
    pub fn is_between_commands(&self) -> bool {
        self.missing == 0 && self.authenticated
    }

    /// [`RequestParser::peek_get`] for a caller that has checked [`RequestParser::is_between_commands`].
    #[inline]
    pub fn leading_get(buf: &[u8]) -> Option<(&[u8], usize)> {
        const START: usize = b"*2\r\n$3\r\nGET\r\n$".len();
        let start = buf.first_chunk::<START>()?;
        if start != b"*2\r\n$3\r\nGET\r\n$" && start != b"*2\r\n$3\r\nget\r\n$" {
            return None;
        }
        let Header::Line(length, from) = header(buf, START) else { return None };
        let end = from + usize::try_from(length?).ok().filter(|length| *length <= KEY_BYTES)? + 2;
        Some((buf.get(from..end)?.strip_suffix(b"\r\n")?, end))
    }

    /// Reads the rest of a command that is too large. Returns its error once the whole command was read.
    #[cold]
    fn skip_oversized(&mut self, buf: &mut BytesMut) -> Result<Option<Args>, WireError> {
        buf.advance(core::mem::take(&mut self.at));
        self.spans.clear();
        let Some(dropped) = &mut self.dropped else { return Ok(None) };
        while self.missing > 0 {
            if !dropped.argument(buf)? {
                return Ok(None);
            }
            self.missing -= 1;
        }
        Err(self.dropped.take().map_or_else(invalid_count, Dropped::into_error))
    }

    /// Checks a length prefix before the argument arrives. `None`: the rest of the command is dropped.
    #[inline]
    fn admit(
        &mut self,
        buf: &mut BytesMut,
        length: Option<i64>,
        start: usize,
    ) -> Result<Option<usize>, WireError> {
        let most = if self.authenticated { COMMAND_BYTES } else { UNAUTHENTICATED_COMMAND_BYTES };
        match length {
            Some(length @ 0..) if length <= BULK_BYTES as i64 && start + length as usize + 2 <= most => {
                if length > UNAUTHENTICATED_BULK_BYTES as i64 && !self.authenticated {
                    return Err(unauthenticated_bulk());
                }
                Ok(Some(length as usize))
            }
            Some(length @ 0..=REDIS_BULK_BYTES) if self.is_restore(buf) => {
                self.admit_to_restore(buf, length, start)
            }
            other => self.refuse(other).map(|()| None),
        }
    }

    /// Whether the current command is a `RESTORE` of an authenticated client.
    #[cold]
    fn is_restore(&self, buf: &[u8]) -> bool {
        let name = self.spans.first().map_or(&[][..], |name| &buf[name.start as usize..name.end as usize]);
        self.authenticated
            && (name.eq_ignore_ascii_case(b"restore") || name.eq_ignore_ascii_case(b"restore-asking"))
    }

    /// Like [`RequestParser::admit`]. The payload has its own limit, and does not count towards that of the command.
    #[cold]
    fn admit_to_restore(
        &mut self,
        buf: &mut BytesMut,
        length: i64,
        start: usize,
    ) -> Result<Option<usize>, WireError> {
        let bytes = length as usize;
        if self.spans.len() != PAYLOAD_INDEX {
            let payload = self.spans.get(PAYLOAD_INDEX).map_or(0, |span| (span.end - span.start) as usize);
            let fits = bytes <= BULK_BYTES && start + bytes + 2 <= COMMAND_BYTES + payload;
            return if fits { Ok(Some(bytes)) } else { self.refuse(Some(length)).map(|()| None) };
        }
        if bytes > self.payload_bytes {
            self.dropped = Some(Dropped::payload_of(bytes, self.payload_bytes));
            return Ok(None);
        }
        // One allocation, with room for the next read, so that a growing buffer is not copied while other clients wait.
        if (start + SHARED_INPUT_BYTES..start + bytes).contains(&buf.len()) {
            buf.reserve(start + bytes + SHARED_INPUT_BYTES - buf.len());
        }
        Ok(Some(bytes))
    }

    /// Drops the current command because of an argument of this length, or closes the connection where Redis would.
    #[cold]
    fn refuse(&mut self, length: Option<i64>) -> Result<(), WireError> {
        self.dropped = Some(match length {
            Some(length @ 0..=REDIS_BULK_BYTES) if !self.authenticated => {
                if length > UNAUTHENTICATED_BULK_BYTES as i64 {
                    return Err(unauthenticated_bulk());
                }
                Dropped::unauthenticated()
            }
            Some(length @ 0..=REDIS_BULK_BYTES) if length > BULK_BYTES as i64 => Dropped::argument_of(length),
            Some(0..=REDIS_BULK_BYTES) => Dropped::command(),
            _ => return Err(invalid_length()),
        });
        Ok(())
    }

    /// Reads an inline command: a line of words.
    #[cold]
    fn line(&mut self, buf: &mut BytesMut) -> Result<Option<Args>, WireError> {
        let most = if self.authenticated { INLINE_BYTES } else { UNAUTHENTICATED_COMMAND_BYTES };
        let window = buf.len().min(most);
        let Some(found) = memchr::memchr(b'\n', &buf[self.at..window]) else {
            self.at = window;
            if window == most {
                return Err(WireError::close("ERR Protocol error: too big inline request"));
            }
            return Ok(None);
        };
        let line = buf.split_to(self.at + found + 1).freeze();
        self.at = 0;
        inline::split(line).map(Some)
    }
}

#[cold]
fn invalid_count() -> WireError {
    WireError::close("ERR Protocol error: invalid multibulk length")
}

#[cold]
fn unauthenticated_bulk() -> WireError {
    WireError::close("ERR Protocol error: unauthenticated bulk length")
}
