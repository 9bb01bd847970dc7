//! Estimates how well the source compresses the `DUMP` of a list. The jobs of a queue often shrink to a small part of their memory.

use super::server::RedisServer;
use crate::{Result, Value};
use clockwise_commands::collection::ValueType;
use clockwise_wire::resp::Reply;
use flate2::{Compression, write::DeflateEncoder};
use std::io::{self, Write};

/// Redis compresses each node of a list by itself. With the default setting, a node has 4 to 8 KiB.
const NODE_BYTES: usize = 4 * 1024;
/// The LZF of Redis has no entropy coding, so it may need this many times the bytes of DEFLATE, ...
const LZF_FACTOR: u64 = 4;
/// ... and each item has a header and a trailer.
const ITEM_BYTES: u64 = 4;

/// A generous estimate of the `DUMP` of a value that is like `sample`, and takes `bytes` without compression.
pub(super) fn dump_bytes(server: &mut RedisServer, sample: &Value, bytes: u64) -> Result<u64> {
    if sample.kind() != ValueType::List
        || !has_setting(server, "rdbcompression", "yes")?
        || !has_setting(server, "list-max-ziplist-size", "-2")?
    {
        return Ok(bytes);
    }
    let (mut node, mut compressed) = (DeflateEncoder::new(io::sink(), Compression::fast()), 0);
    let mut pending = Vec::new();
    for block in sample.blocks() {
        for piece in block?.iter().flat_map(|item| item.key.chunks(NODE_BYTES)) {
            pending.extend_from_slice(piece);
            if pending.len() >= NODE_BYTES {
                node.write_all(&pending).and_then(|()| node.try_finish()).expect("a sink takes all");
                compressed += LZF_FACTOR * node.total_out();
                node.reset(io::sink()).expect("a sink takes all");
                pending.clear();
            }
        }
    }
    compressed += pending.len() as u64 + ITEM_BYTES * sample.items() as u64;
    let percent = (100 * compressed).div_ceil(sample.bytes().max(1) as u64);
    Ok(bytes.div_ceil(100) * percent.min(100))
}

/// False also if the source does not tell.
fn has_setting(server: &mut RedisServer, name: &str, value: &str) -> Result<bool> {
    match server.call(&[b"CONFIG", b"GET", name.as_bytes()]) {
        Ok(reply) => Ok(matches!(reply.as_elements(), Some([_, Reply::Bulk(found)]) if found == value)),
        Err(error) if error.reply().is_some() => Ok(false),
        Err(error) => Err(error),
    }
}
