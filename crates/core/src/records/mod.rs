//! Keys, their versions and digests, and the interface of the storage engine.
//!
//! | module | contents |
//! |---|---|
//! | [`key`] | stored keys: databases, and keys that clients cannot name |
//! | [`slot`] | the slot of a key |
//! | [`version`] | concurrent versions of a key: dots, records, joins, new writes, tokens |
//! | [`delta`] | a value as its differences from an earlier one |
//! | [`tree`] | the digest tree of a slot |
//! | [`counts`] | how many keys each database has |
//! | [`point`] | the order in which keys are listed |
//! | `list_end` | how one page of a transfer ends |
//! | [`storage`] | what core needs from a storage engine |

pub mod counts;
pub mod delta;
pub mod key;
pub(crate) mod list_end;
pub mod point;
pub mod slot;
pub mod storage;
pub mod tree;
pub mod version;
