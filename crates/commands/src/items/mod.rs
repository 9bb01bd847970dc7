//! What the commands on hashes, sets, sorted sets and lists have in common.

pub(crate) mod lookup;
pub(crate) mod moves;
pub(crate) mod random;
pub(crate) mod replies;
pub(crate) mod scan;
