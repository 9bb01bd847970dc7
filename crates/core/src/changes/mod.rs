//! Read-modify-writes as data, and the records that they store beside plain values.
//!
//! | module | contents |
//! |---|---|
//! | [`change`] | how the code of a command reads and changes records |
//! | [`events`] | keyspace notifications and invalidations, as messages |
//! | [`awaited`] | how one request waits for several keys |
//! | [`pages`] | the keys of the pages of large values |
//! | [`flush`] | the record that deletes all older keys of a namespace |
//! | [`transaction`] | the locks and records of transactions across slots |
//! | [`rename`] | what an interrupted `RENAME` of an older release has left |

pub mod awaited;
pub mod change;
pub mod events;
pub mod flush;
pub mod pages;
pub mod rename;
pub mod transaction;
