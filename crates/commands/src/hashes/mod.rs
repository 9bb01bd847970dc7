//! Commands on hashes. The fields of an inline hash keep the order in which they were added.

pub(crate) mod reads;
pub(crate) mod writes;
