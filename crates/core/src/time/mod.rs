//! Hybrid logical time, and the detection of wrong clocks.
//!
//! | module | contents |
//! |---|---|
//! | [`hlc`] | hybrid logical time |
//! | `clock` | the clock that gives out hybrid logical time |
//! | [`timekeeper`] | which time a server uses, and whose clock is wrong |

pub(crate) mod clock;
pub mod hlc;
pub mod timekeeper;
