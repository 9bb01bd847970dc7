//! Background work between owners: anti-entropy, rebuilds, moves of slots, and GC.
//!
//! | module | contents |
//! |---|---|
//! | `pull` | how an owner gets the records of another, for all of the following |
//! | [`anti_entropy`] | anti-entropy: owners compare their copies of a slot and fetch what they lack |
//! | [`rebuild`] | slots whose copy is damaged, lost or outdated: salvage, then a new copy from the other owners |
//! | `catch_up` | new owners fetch what they lack before the old owners give a slot up |
//! | [`gc`] | GC rounds, and the removal of deleted and expired records |

pub mod anti_entropy;
pub(crate) mod catch_up;
pub mod gc;
pub(crate) mod pull;
pub mod rebuild;
