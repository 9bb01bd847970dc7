//! Identifiers, encodings and small tools that every subject uses.
//!
//! | module | contents |
//! |---|---|
//! | [`ids`] | nodes, members, actors, dots, epochs and log positions |
//! | [`varint`] | integers and byte strings in all formats |
//! | `sip` | the keyed hash of keys and records |
//! | [`random`] | pseudorandom numbers from a seed |
//! | `rate_limit` | a token bucket for received bytes |
//! | [`transfers`] | the scheduler of background transfers |
//! | [`copies`] | short-lived copies of records, without an allocation for each |
//! | [`prefetch`] | loads memory into the processor's cache ahead of its use |
//! | [`slow_assert`] | assertions for tests and seeds alone |
//! | `key_map` | a hash table for the keys of requests in flight |
//! | [`small_map`] | an ordered map for few keys, which compiles quickly |
//! | [`small_sort`] | a sort for short lists, which compiles quickly |

pub mod copies;
pub mod ids;
pub(crate) mod key_map;
pub mod prefetch;
pub mod random;
pub(crate) mod rate_limit;
pub(crate) mod sip;
pub mod slow_assert;
pub mod small_map;
pub mod small_sort;
pub mod transfers;
pub mod varint;
