//! An allocator that overwrites blocks when they are freed. Without it a deleted value would stay in memory for as long
//! as something else on the same page is in use.

use std::alloc::{GlobalAlloc, Layout, System};

/// Larger blocks are overwritten at both ends only: the whole pages between them go back to the system, see
/// [`give_back`](crate::give_back).
const WHOLE: usize = 1 << 20;
/// The minimum page size, in bytes.
const PAGE: usize = 4 << 10;

/// The system's allocator, which also overwrites freed blocks.
#[derive(Clone, Copy, Debug)]
pub struct Wiping;

#[expect(
    unsafe_code,
    reason = "an allocator can only be declared so; every call goes on to the system's with the same arguments"
)]
// SAFETY: the system's allocator keeps the contract of `GlobalAlloc`. The only addition is that a block is overwritten
// after its owner has given it up.
unsafe impl GlobalAlloc for Wiping {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let size = layout.size();
        unsafe {
            if size <= WHOLE {
                block.write_bytes(0, size);
            } else {
                block.write_bytes(0, PAGE);
                block.add(size - PAGE).write_bytes(0, PAGE);
            }
            // Without `black_box` the compiler removes the writes, because nobody reads what they write.
            System.dealloc(std::hint::black_box(block), layout);
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::Wiping;
    use std::{fs::File, os::unix::fs::FileExt};

    #[global_allocator]
    static HEAP: Wiping = Wiping;

    /// Reads this process's memory, freed blocks too.
    fn look(from: u64, bytes: &mut [u8]) {
        let memory = File::open("/proc/self/mem").expect("Linux has it");
        memory.read_exact_at(bytes, from).expect("it is on a page that is in use");
    }

    #[test]
    fn what_is_freed_is_overwritten() {
        let mut seen = vec![0; 600];
        for size in [600, 5_000, 100_000] {
            let mut pieces: Vec<Vec<u8>> = (0..8).map(|_| vec![7; size]).collect();
            let piece = pieces.swap_remove(3);
            let at = piece.as_ptr() as u64;
            look(at, &mut seen);
            assert!(seen.iter().all(|byte| *byte == 7));
            drop(piece);
            look(at, &mut seen);
            // The allocator keeps its free lists in the first bytes.
            assert!(seen[64..].iter().all(|byte| *byte == 0), "a block of {size} bytes");
        }
    }
}
