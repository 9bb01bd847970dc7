//! Commands on hashes. Fields keep the order in which they were added.

pub(crate) mod reads;
pub(crate) mod writes;
