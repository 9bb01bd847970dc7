//! The costs that grow faster than Redis documents. The test fails for an entry that is not needed.
//!
//! One more is not measured: the first listing of a namespace reads it whole, to build the name index (rule R90).

use super::{
    data::Dimension::{self, Named, Value},
    meter::Counted::{self, Logged, Read, Rounds},
};

/// What grows, the counts that follow it, the commands, and why.
pub const EXCEPTIONS: &[(Dimension, &[Counted], &str, &str)] = &[
    (
        Value,
        &[Read],
        "append bitcount bitfield bitfield_ro getbit getrange setbit setrange strlen substr set setex psetex setnx delifeq \
         exists touch watch type move rename renamenx memory|usage object|encoding object|idletime object|refcount \
         expire expireat pexpire pexpireat persist ttl pttl expiretime pexpiretime",
        "a string is one record, which the engine reads whole",
    ),
    (Value, &[Read], "del unlink", "a tombstone needs the context in the old record"),
    (Value, &[Logged], "move rename renamenx", "a string is stored under its name"),
    (Named, &[Rounds], "watch", "each key is a read of its own, and 16 run at a time"),
];
