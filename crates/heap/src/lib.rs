//! Gives freed memory back to the system and overwrites it, so that no deleted value stays in memory.
//!
//! By itself the allocator of glibc returns only the memory above the highest block in use. After a burst a server would keep its peak
//! memory for as long as it runs, with deleted values in it. Systems without glibc have no `malloc_trim`, and [`give_back`] does nothing
//! there.
//!
//! This crate has unsafe code. It knows nothing of Clockwise.
#![deny(unsafe_code)]

mod thread_cache;
mod wiping;

pub use thread_cache::ThreadCache;

/// Every program that uses this crate gets the allocator. Its entry points are compiled where it is declared, and the crate of the
/// command line is not optimised.
#[global_allocator]
static HEAP: wiping::Wiping = wiping::Wiping;

/// Returns all unused pages to the system. Threads that allocate meanwhile wait, for some milliseconds with a few
/// hundred megabytes. True if there was something to return.
pub fn give_back() -> bool {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        #[expect(
            unsafe_code,
            reason = "the signature is that of malloc.h, and any thread may call it at any time"
        )]
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0) == 1
    }
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    false
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[cfg(test)]
mod tests {
    use super::*;

    /// How many pages of this process are in memory.
    fn resident() -> usize {
        let pages = std::fs::read_to_string("/proc/self/statm").expect("Linux has it");
        pages.split(' ').nth(1).and_then(|pages| pages.parse().ok()).expect("a number")
    }

    #[test]
    fn what_lies_below_something_used_is_given_back() {
        let mut pieces: Vec<Vec<u8>> = (0..64_000).map(|_| vec![1; 1_000]).collect();
        let used = pieces.pop();
        drop(pieces);
        let kept = resident();
        assert!(give_back());
        let left = resident();
        assert!(left * 2 < kept, "{left} of {kept} pages are left");
        drop(used);
    }
}
