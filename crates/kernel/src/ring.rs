//! The uses of io_uring.

mod files;
mod sockets;

pub use files::FileReads;
pub use sockets::{BATCH_CALLS, Results, SocketCalls};
