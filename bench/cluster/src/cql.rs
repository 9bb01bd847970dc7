//! As much of Cassandra's native protocol, version 4, as the benchmark needs: prepared statements at `QUORUM`.

use anyhow::{Context, Result, bail, ensure};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

const VERSION: u8 = 4;
/// Set in the version of a response.
const RESPONSE_BIT: u8 = 0x80;
/// Version, flags, stream, opcode, and the length of the body.
const HEADER_BYTES: usize = 9;
const LONGEST_BODY_BYTES: usize = 2 * 1_048_576;
/// The flag of a frame whose body begins with warnings.
const HAS_WARNINGS: u8 = 0x08;
/// Consistency levels.
const QUORUM: [u8; 2] = [0, 4];
const ALL: [u8; 2] = [0, 5];
/// The flags of a statement: values follow, and its result needs no metadata.
const VALUES_WITHOUT_METADATA: u8 = 0x03;
/// The flags of rows: without metadata, and from one table. The second one says nothing without metadata.
const NO_METADATA: u32 = 0x04;
const ONE_TABLE: u32 = 0x01;
/// A cold JVM on a busy machine is slow to change the schema.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

mod opcode {
    pub const ERROR: u8 = 0;
    pub const STARTUP: u8 = 1;
    pub const READY: u8 = 2;
    pub const QUERY: u8 = 7;
    pub const RESULT: u8 = 8;
    pub const PREPARE: u8 = 9;
    pub const EXECUTE: u8 = 10;
}

mod result {
    pub const VOID: u32 = 1;
    pub const ROWS: u32 = 2;
    pub const PREPARED: u32 = 4;
    pub const SCHEMA_CHANGE: u32 = 5;
}

/// The identifiers of the prepared statements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statements {
    /// Takes a key.
    pub read: Vec<u8>,
    /// Takes a value and a key.
    pub write: Vec<u8>,
}

/// What a server has answered.
#[derive(Debug, PartialEq, Eq)]
pub enum Response<'a> {
    /// The connection is ready, or a statement without rows has succeeded.
    Done,
    /// One row with one value.
    Row(&'a [u8]),
    /// No row.
    NoRow,
    /// The identifier of a statement.
    Prepared(&'a [u8]),
    /// The text of an error.
    Error(&'a [u8]),
}

/// A frame from a server.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Its bytes, with the header.
    pub length: usize,
    /// The stream of the request.
    pub stream: u16,
    /// Its content.
    pub response: Response<'a>,
}

fn frame(opcode: u8, body: &[u8]) -> Vec<u8> {
    [&[VERSION, 0, 0, 0, opcode], &long(body)[..]].concat()
}

fn short(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

fn long(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// The frame that runs a prepared statement at `QUORUM`, on stream 0.
pub fn execute(statement: &[u8], values: &[&str]) -> Vec<u8> {
    execute_at(QUORUM, statement, values)
}

/// The same at `ALL`.
pub fn execute_at_all(statement: &[u8], values: &[&str]) -> Vec<u8> {
    execute_at(ALL, statement, values)
}

fn execute_at(level: [u8; 2], statement: &[u8], values: &[&str]) -> Vec<u8> {
    let mut body = short(statement);
    body.extend(level);
    body.push(VALUES_WITHOUT_METADATA);
    body.extend((values.len() as u16).to_be_bytes());
    body.extend(values.iter().flat_map(|value| long(value.as_bytes())));
    frame(opcode::EXECUTE, &body)
}

/// Changes the stream of the frame at the start of `bytes`.
pub fn set_stream(bytes: &mut [u8], stream: u16) {
    bytes[2..4].copy_from_slice(&stream.to_be_bytes());
}

/// The frame at the start of `bytes`, if all of it has arrived.
pub fn first_frame(bytes: &[u8]) -> Result<Option<Frame<'_>>> {
    let Some(&[version, flags, high, low, opcode, a, b, c, d]) = bytes.first_chunk() else { return Ok(None) };
    let body_bytes = u32::from_be_bytes([a, b, c, d]) as usize;
    ensure!(version == VERSION | RESPONSE_BIT && body_bytes <= LONGEST_BODY_BYTES, "not a frame of CQL 4");
    let length = HEADER_BYTES + body_bytes;
    let Some(body) = bytes.get(HEADER_BYTES..length) else { return Ok(None) };
    let response = Body(body)
        .response(flags, opcode)
        .with_context(|| format!("an unexpected frame: {}", bytes[..length.min(200)].escape_ascii()))?;
    Ok(Some(Frame { length, stream: u16::from_be_bytes([high, low]), response }))
}

/// The unread part of the body of a frame.
struct Body<'a>(&'a [u8]);

impl<'a> Body<'a> {
    fn response(mut self, flags: u8, opcode: u8) -> Option<Response<'a>> {
        if flags & HAS_WARNINGS != 0 {
            for _ in 0..self.number(2)? {
                self.counted(2)?;
            }
        }
        if opcode == opcode::READY {
            return Some(Response::Done);
        }
        match (opcode, self.number(4)?) {
            (opcode::ERROR, _) => Some(Response::Error(self.counted(2)?)),
            (opcode::RESULT, result::VOID | result::SCHEMA_CHANGE) => Some(Response::Done),
            (opcode::RESULT, result::PREPARED) => Some(Response::Prepared(self.counted(2)?)),
            // Flags, number of columns, number of rows.
            (opcode::RESULT, result::ROWS) => {
                match (self.number(4)? & !ONE_TABLE, self.number(4)?, self.number(4)?) {
                    (NO_METADATA, 1, 0) => Some(Response::NoRow),
                    (NO_METADATA, 1, 1) => Some(Response::Row(self.counted(4)?)),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    fn number(&mut self, bytes: usize) -> Option<u32> {
        Some(self.0.split_off(..bytes)?.iter().fold(0, |number, &byte| number << 8 | u32::from(byte)))
    }

    /// Bytes after their count, which takes `count_bytes`.
    fn counted(&mut self, count_bytes: usize) -> Option<&'a [u8]> {
        let count = self.number(count_bytes)? as usize;
        self.0.split_off(..count)
    }
}

/// A connection that sends one request at a time.
pub struct CqlClient(TcpStream);

impl CqlClient {
    /// Connects and makes the handshake.
    pub fn connect(address: SocketAddr) -> Result<Self> {
        let mut client = Self(TcpStream::connect(address)?);
        client.0.set_read_timeout(Some(REPLY_TIMEOUT))?;
        client
            .call(&frame(opcode::STARTUP, &[vec![0, 1], short(b"CQL_VERSION"), short(b"3.0.0")].concat()))?;
        Ok(client)
    }

    /// Runs a statement that returns no rows.
    pub fn query(&mut self, statement: &str) -> Result<()> {
        self.call(&frame(opcode::QUERY, &[&long(statement.as_bytes())[..], &QUORUM, &[0]].concat())).map(drop)
    }

    /// Prepares a statement on this server, and returns its identifier.
    pub fn prepare(&mut self, statement: &str) -> Result<Vec<u8>> {
        self.call(&frame(opcode::PREPARE, &long(statement.as_bytes())))
    }

    /// Sends a frame. Returns the value or identifier in the response, or no bytes if there is none.
    pub fn call(&mut self, request: &[u8]) -> Result<Vec<u8>> {
        self.0.write_all(request)?;
        let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
        loop {
            let count = self.0.read(&mut chunk).context("no answer in time")?;
            ensure!(count > 0, "the connection is closed");
            received.extend_from_slice(&chunk[..count]);
            match first_frame(&received)?.map(|frame| frame.response) {
                None => {}
                Some(Response::Done | Response::NoRow) => return Ok(Vec::new()),
                Some(Response::Row(bytes) | Response::Prepared(bytes)) => return Ok(bytes.to_vec()),
                Some(Response::Error(text)) => bail!("Cassandra says: {}", String::from_utf8_lossy(text)),
            }
        }
    }

    /// Returns the socket, for callers that send many requests at once.
    pub fn into_stream(self) -> TcpStream {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::{Frame, Response, execute, first_frame, long, set_stream};

    fn response(flags: u8, opcode: u8, body: &[u8]) -> Vec<u8> {
        [&[0x84, flags, 1, 2, opcode], &long(body)[..]].concat()
    }

    #[test]
    fn a_statement_has_these_bytes() {
        let mut bytes = execute(b"id", &["v", "key"]);
        set_stream(&mut bytes, 0x0102);
        assert_eq!(bytes, b"\x04\0\x01\x02\x0a\0\0\0\x15\0\x02id\0\x04\x03\0\x02\0\0\0\x01v\0\0\0\x03key");
    }

    #[test]
    fn responses_are_found_only_when_complete() {
        let cases: [(u8, u8, &[u8], Response); 7] = [
            (0, 2, b"", Response::Done),
            (0, 8, b"\0\0\0\x01", Response::Done),
            (8, 8, b"\0\x01\0\x04slow\0\0\0\x01", Response::Done),
            (0, 8, b"\0\0\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\0", Response::NoRow),
            (0, 8, b"\0\0\0\x02\0\0\0\x05\0\0\0\x01\0\0\0\x01\0\0\0\x02ab", Response::Row(b"ab")),
            (0, 8, b"\0\0\0\x04\0\x02idmetadata", Response::Prepared(b"id")),
            (0, 0, b"\0\0\x11\0\0\x04latemore", Response::Error(b"late")),
        ];
        for (flags, opcode, body, expected) in cases {
            let mut bytes = response(flags, opcode, body);
            let length = bytes.len();
            assert!((0..length).all(|cut| first_frame(&bytes[..cut]).unwrap().is_none()), "{expected:?}");
            bytes.push(0x84);
            assert_eq!(
                first_frame(&bytes).unwrap(),
                Some(Frame { length, stream: 0x0102, response: expected })
            );
        }
    }

    #[test]
    fn other_bytes_are_an_error() {
        let null_value = response(0, 8, b"\0\0\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff");
        let too_long = b"\x84\0\0\0\x08\x7f\0\0\0".to_vec();
        for bytes in
            [b"-ERR unknown\r\n".to_vec(), too_long, null_value, response(0, 8, b"\0"), response(0, 3, b"")]
        {
            assert!(first_frame(&bytes).is_err(), "{}", bytes.escape_ascii());
        }
    }
}
