//! The costs that grow faster than Redis documents. The test fails for an entry that is not needed.

use super::{
    data::Dimension::{self, DeletedKeys, Named, OtherKeys, Value},
    meter::Counted::{self, Logged, Read, Rounds, Runs},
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
    (
        Named,
        &[Rounds, Runs],
        "blmpop blpop brpop bzmpop bzpopmax bzpopmin",
        "a pop that may wait tries its keys in turn",
    ),
    (OtherKeys, &[Read], "dbsize randomkey scan", "a listing reads a slot of up to 16,000 keys whole"),
    (OtherKeys, &[Read, Logged], "flushall flushdb", "a flush deletes key by key"),
    (
        DeletedKeys,
        &[Read],
        "dbsize flushall flushdb keys randomkey scan",
        "a listing reads tombstones until GC collects them",
    ),
];
