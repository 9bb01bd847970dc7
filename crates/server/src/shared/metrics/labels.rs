//! The labels under which commands are counted.

use clockwise_core::request::{Basis, Op};

/// The names, by the number that `counted_as` returns.
pub(crate) const COUNTED: [&str; 52] = [
    "get",
    "set",
    "del",
    "exists",
    "mget",
    "mset",
    "ttl",
    "dbsize",
    "wait",
    "cw.get",
    "cw.set",
    "cw.del",
    "cw.explain",
    "cw.session",
    "cw.status",
    "cw.identify",
    "cw.install",
    "ping",
    "cluster",
    "info",
    "strlen",
    "getrange",
    "type",
    "getbit",
    "bitcount",
    "bitpos",
    "dump",
    "object",
    "memory",
    "lcs",
    "scan",
    "keys",
    "randomkey",
    "incr",
    "append",
    "setrange",
    "setbit",
    "getdel",
    "getex",
    "expire",
    "persist",
    "exec",
    "eval",
    "copy",
    "rename",
    "bitop",
    "bitfield",
    "flushall",
    "watch",
    "script",
    "connection",
    "unparsable",
];

/// The index in [`COUNTED`] for a request that came without a command: it counts as the command that does the same.
pub(crate) fn counted_request(op: &Op) -> usize {
    match op {
        Op::Get => 9,
        Op::Set { basis: Basis::Plain, .. } | Op::Rmw { .. } | Op::Once { .. } => 1,
        Op::Set { .. } => 10,
        Op::Delete { basis: Basis::Plain } => 2,
        Op::Delete { .. } => 11,
        Op::Explain => 12,
    }
}

/// Whether a command's latency counts as that of a read, of a write, or not at all.
pub(crate) fn is_write(counted: usize) -> Option<bool> {
    match counted {
        0 | 3 | 4 | 6 | 9 | 20..=29 => Some(false),
        1 | 2 | 5 | 10 | 11 | 33..=47 => Some(true),
        _ => None,
    }
}
