//! What the operating system gives a server: clocks, sockets, signals, logs, and facts about the process.

pub mod arenas;
pub(crate) mod clock;
pub mod logging;
pub(crate) mod process;
pub(crate) mod random;
pub(crate) mod sched_policy;
pub mod signals;
pub(crate) mod sockets;
pub mod stderr;
pub(crate) mod sync;
pub(crate) mod transport;
