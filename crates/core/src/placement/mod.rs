//! Which servers own a slot, and how many servers the cluster needs.
//!
//! | module | contents |
//! |---|---|
//! | [`layout`] | members, the ring, the owners of each slot, the routing map for clients |
//! | [`scale`] | automatic scaling: when the cluster grows or shrinks |

pub mod layout;
pub mod scale;
