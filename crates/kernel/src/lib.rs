//! Safe forms of Linux calls that need unsafe code: batched socket calls, asynchronous file reads, the scheduling policy of a thread, a look
//! into the page cache, and the choice of resolvers.
//!
//! The system may refuse any of them, and a caller must then do without. On other systems all of them fail.
//! This crate knows nothing of Clockwise.
#![deny(unsafe_code)]

#[cfg(target_os = "linux")]
mod page_cache;
#[cfg(target_os = "linux")]
mod policy;
mod resolver;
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
mod ring;
#[cfg(not(target_os = "linux"))]
mod without_linux;

#[cfg(target_os = "linux")]
pub use page_cache::is_in_page_cache;
#[cfg(target_os = "linux")]
pub use policy::Policy;
pub use resolver::use_built_in_resolvers;
pub use ring::{BATCH_CALLS, FileReads, Results, SocketCalls};
#[cfg(not(target_os = "linux"))]
pub use without_linux::{Policy, is_in_page_cache};
