//! An allocator that overwrites blocks when they are freed. Without it a deleted value would stay in memory for as long
//! as something else on the same page is in use.

use crate::thread_cache::{self, SizeClass};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    hint::black_box,
    mem::MaybeUninit,
    ptr,
};

/// Larger blocks are overwritten at both ends only: the whole pages between them go back to the system, see
/// [`give_back`](crate::give_back). That does not trim the top of a thread's heap, so this is the size that no such heap can hold.
const WHOLE: usize = 64 << 20;
/// The minimum page size, in bytes.
const PAGE: usize = 4 << 10;

/// The system's allocator, which also overwrites freed blocks. A [`ThreadCache`](crate::ThreadCache) makes small blocks cheaper.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wiping;

#[expect(unsafe_code, reason = "an allocator can only be declared so")]
// SAFETY: the system's allocator keeps the contract of `GlobalAlloc`. A small block is allocated and freed with the layout of its class,
// which is at least as large and as aligned as the one asked for. A block is overwritten or cached only after its owner has given it up.
unsafe impl GlobalAlloc for Wiping {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match SizeClass::of(layout) {
            Some(class) => {
                thread_cache::take(class).unwrap_or_else(|| unsafe { System.alloc(class.layout()) })
            }
            None => unsafe { System.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(SizeClass::of(layout).map_or(layout, SizeClass::layout)) }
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
            let block = black_box(block);
            match SizeClass::of(layout) {
                Some(class) => thread_cache::keep(class, block),
                None => System.dealloc(block, layout),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        unsafe {
            if layout.size() > WHOLE && new_size > layout.size() {
                return grow_large(block, layout, new_size);
            }
            let new = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !new.is_null() {
                new.copy_from_nonoverlapping(block, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            new
        }
    }
}

/// Lets the system extend or remap a block, which saves a copy and its page faults. The system may also free the block, so the ends
/// are overwritten first, and restored afterwards.
///
/// # Safety
///
/// As for [`GlobalAlloc::realloc`]. The block must be larger than [`WHOLE`], and must not shrink.
#[cold]
#[expect(unsafe_code, reason = "a part of the allocator")]
unsafe fn grow_large(block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
    let (offsets, mut ends) = ([0, layout.size() - PAGE], [MaybeUninit::<[u8; PAGE]>::zeroed(); 2]);
    let mut swap_ends = |block: *mut u8| {
        for (offset, end) in offsets.into_iter().zip(&mut ends) {
            unsafe { ptr::swap_nonoverlapping(block.add(offset).cast(), end, 1) };
        }
        // The second swap overwrites the copy on the stack, which the compiler must not leave out.
        black_box(&mut ends);
    };
    swap_ends(block);
    let new = unsafe { System.realloc(black_box(block), layout, new_size) };
    swap_ends(if new.is_null() { block } else { new });
    new
}

#[cfg(all(test, target_os = "linux"))]
mod tests {

    use std::{fs::File, os::unix::fs::FileExt};

    /// Reads this process's memory, freed blocks too.
    fn look(from: u64, bytes: &mut [u8]) {
        let memory = File::open("/proc/self/mem").expect("Linux has it");
        memory.read_exact_at(bytes, from).expect("it is on a page that is in use");
    }

    #[test]
    fn a_block_keeps_its_bytes_when_it_grows_shrinks_or_cannot_grow() {
        for size in [100, 1 << 20, super::WHOLE + 1] {
            let mut expected = Vec::from_iter(1..=251_u8).repeat(size / 251 + 1);
            expected.truncate(size);
            let mut block = expected.clone();
            assert!(block.try_reserve_exact(1 << 60).is_err() && block == expected, "{size} bytes");
            for more in [1, 3 * size] {
                block.reserve_exact(more);
                assert!(block == expected, "{size} bytes and {more} more");
            }
            block.shrink_to_fit();
            assert!(block == expected, "{size} bytes");
        }
    }

    #[test]
    fn the_middle_of_a_large_block_is_overwritten() {
        // Once glibc has unmapped a block, it takes smaller ones from its heaps.
        drop(std::hint::black_box(vec![7_u8; 24 << 20]));
        let mut pieces: Vec<Vec<u8>> = (0..3).map(|_| vec![7; 3 << 20]).collect();
        let (piece, mut seen) = (pieces.swap_remove(1), vec![0; 600]);
        let middle = piece.as_ptr() as u64 + (1 << 20);
        drop(piece);
        let memory = File::open("/proc/self/mem").expect("Linux has it");
        let is_mapped = memory.read_exact_at(&mut seen, middle).is_ok();
        assert!(!is_mapped || seen != [7; 600]);
    }

    #[test]
    fn what_is_freed_is_overwritten() {
        let mut seen = vec![0; 600];
        for (size, is_cached) in [(600, false), (600, true), (5_000, false), (100_000, false)] {
            let _cache = is_cached.then(crate::ThreadCache::start);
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
