//! Replies in RESP3, in which they travel from the proposer.

use alloc::vec::Vec;
use bytes::{Bytes, BytesMut};
use clockwise_wire::resp::{Protocol, Reply, ReplyParser, ReplyWriter};

pub(super) fn resp3_bytes(reply: &Reply) -> Bytes {
    /// RESP3 has only one null, and the client may speak RESP2.
    fn write(reply: &Reply, writer: &mut ReplyWriter<'_>) {
        match reply {
            Reply::NullArray => writer.encoded(b"*-1\r\n"),
            Reply::Array(parts) => {
                writer.array(parts.len());
                parts.iter().for_each(|part| write(part, writer));
            }
            Reply::Streams(streams) => {
                writer.map(streams.len());
                streams.iter().flat_map(|(key, entries)| [key, entries]).for_each(|part| write(part, writer));
            }
            _ => writer.reply(reply),
        }
    }
    let mut bytes = Vec::new();
    write(reply, &mut ReplyWriter::new(&mut bytes, Protocol::Resp3));
    bytes.into()
}

pub(super) fn parse_pairs(bytes: &Bytes) -> Reply {
    match parse_resp3(bytes) {
        Some(Reply::Map(pairs)) => Reply::Pairs(pairs),
        _ => Reply::Error("ERR internal: the answer of the proposer is malformed".into()),
    }
}

pub(super) fn parse_resp3(bytes: &Bytes) -> Option<Reply> {
    ReplyParser::with_null_arrays().next(&mut BytesMut::from(&bytes[..])).ok().flatten()
}

pub(super) fn parse_streams(bytes: &Bytes) -> Reply {
    match parse_pairs(bytes) {
        Reply::Pairs(streams) => Reply::Streams(streams),
        malformed => malformed,
    }
}
