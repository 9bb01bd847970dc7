//! Safe forms of Linux calls that need unsafe code: many socket calls in one, and the scheduling policy of a thread.
//!
//! The system may refuse any of them, and a caller must then do without. This crate knows nothing of Clockwise.
#![deny(unsafe_code)]

mod policy;
mod sockets;

pub use policy::Policy;
pub use sockets::{CALLS_AT_ONCE, Results, SocketCalls};
