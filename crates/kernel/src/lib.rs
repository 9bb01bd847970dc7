//! Safe forms of Linux calls that need unsafe code: batched socket calls, the scheduling policy of a thread, and a look
//! into the page cache.
//!
//! The system may refuse any of them, and a caller must then do without. This crate knows nothing of Clockwise.
#![deny(unsafe_code)]

#[cfg(not(target_os = "linux"))]
compile_error!(
    "Clockwise runs on Linux only. On other systems, build and run it in a container or a virtual machine."
);

mod page_cache;
mod policy;
#[cfg_attr(
    not(all(
        target_os = "linux",
        any(
            target_arch = "x86_64",
            target_arch = "aarch64",
            target_arch = "riscv64",
            target_arch = "loongarch64",
            target_arch = "powerpc64"
        )
    )),
    path = "without_ring.rs"
)]
mod sockets;

pub use page_cache::is_in_page_cache;
pub use policy::Policy;
pub use sockets::{BATCH_CALLS, Results, SocketCalls};
