//! A thread's free lists of small blocks.
//!
//! A shard has hundreds of requests in flight, and frees their blocks in bursts. The thread cache of glibc holds seven blocks of a size. The
//! others go through the lists of the heap, under its lock, and are merged and split again.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    marker::PhantomData,
    ptr,
};

/// The distance between two size classes, and the alignment of their blocks, in bytes.
const STEP: usize = 16;
/// glibc hands out multiples of [`STEP`] plus this, so rounding up to a class wastes nothing.
const SPARE: usize = 8;
const FINE_CLASSES: usize = 128;
/// Of the larger classes only one in so many is used, because pages and their copies come in all sizes.
const COARSE_STEPS: usize = 8;
const CLASSES: usize = 513;
/// The most that the lists of a thread hold, in bytes.
const CACHE_BYTES: usize = 2 << 20;

/// A range of small sizes. All blocks of a class have the same layout, on every thread, so any of them serves any size of the range.
#[derive(Clone, Copy)]
pub(crate) struct SizeClass(usize);

impl SizeClass {
    #[inline]
    pub(crate) fn of(layout: Layout) -> Option<SizeClass> {
        let class = ((layout.size() + STEP - SPARE - 1) / STEP).max(1);
        match class {
            _ if layout.align() > STEP => None,
            ..FINE_CLASSES => Some(SizeClass(class)),
            _ => SizeClass::coarse(class),
        }
    }

    #[cold]
    #[inline]
    fn coarse(class: usize) -> Option<SizeClass> {
        (class < CLASSES).then(|| SizeClass(class.next_multiple_of(COARSE_STEPS)))
    }

    /// The layout with which the system's allocator knows the blocks.
    #[inline]
    pub(crate) fn layout(self) -> Layout {
        Layout::from_size_align(self.0 * STEP + SPARE, STEP).unwrap_or(Layout::new::<u128>())
    }
}

/// A free block begins with the address of the next one of its class.
struct FreeLists {
    heads: [Cell<*mut u8>; CLASSES],
    /// How many more bytes the lists may hold. 0 on a thread without a [`ThreadCache`].
    room: Cell<usize>,
}

thread_local! {
    // Without a destructor, so that the allocator can use it at any time.
    static LISTS: FreeLists =
        const { FreeLists { heads: [const { Cell::new(ptr::null_mut()) }; CLASSES], room: Cell::new(0) } };
}

/// Takes a block from this thread's list.
#[inline]
#[expect(unsafe_code, reason = "a free list is kept in the free blocks")]
pub(crate) fn take(class: SizeClass) -> Option<*mut u8> {
    LISTS.with(|lists| {
        let head = &lists.heads[class.0];
        let block = Some(head.get()).filter(|block| !block.is_null())?;
        // SAFETY: `keep` has written the address, and the list owns the block.
        head.set(unsafe { block.cast::<*mut u8>().read() });
        // No TLB caches an unmapped address, so each prefetch of null would walk the page tables.
        if !head.get().is_null() {
            prefetch(head.get(), class);
        }
        lists.room.set(lists.room.get() + class.layout().size());
        Some(block)
    })
}

/// Begins to load the next block of a list. Blocks are freed in bursts, and have left the processor's cache by the time they are used again.
#[inline]
#[cfg_attr(
    target_arch = "x86_64",
    expect(unsafe_code, reason = "the instruction has no safe form for an address")
)]
fn prefetch(block: *mut u8, class: SizeClass) {
    #[cfg(target_arch = "x86_64")]
    for offset in [0, class.0 * STEP / 2, class.0 * STEP] {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch of any address, also of null, has no effect on the program.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(block.wrapping_add(offset).cast()) };
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (block, class);
}

/// Frees a block: into this thread's list if that has room, otherwise to the system.
///
/// # Safety
///
/// The system has allocated `block` with the layout of `class`, and its owner has given it up.
#[inline]
#[expect(unsafe_code, reason = "a free list is kept in the free blocks")]
pub(crate) unsafe fn keep(class: SizeClass, block: *mut u8) {
    LISTS.with(|lists| match lists.room.get().checked_sub(class.layout().size()) {
        Some(room) => {
            lists.room.set(room);
            // SAFETY: a block of any class is large enough and aligned for an address.
            unsafe { block.cast::<*mut u8>().write(lists.heads[class.0].replace(block)) };
        }
        // SAFETY: the caller vouches for the layout.
        None => unsafe { System.dealloc(block, class.layout()) },
    });
}

/// While this exists, the allocator keeps up to 2 MiB of the small blocks that this thread frees for its next allocations.
#[derive(Debug)]
pub struct ThreadCache(PhantomData<*mut u8>);

impl ThreadCache {
    /// Switches the cache of this thread on.
    pub fn start() -> ThreadCache {
        ThreadCache::clear();
        LISTS.with(|lists| lists.room.set(CACHE_BYTES));
        ThreadCache(PhantomData)
    }

    /// Returns this thread's cached blocks to the system. They lie all over the heap, and keep its pages in use.
    #[expect(unsafe_code, reason = "the blocks are known by their addresses only")]
    pub fn clear() {
        for class in (1..CLASSES).map(SizeClass) {
            while let Some(block) = take(class) {
                // SAFETY: `keep` takes only blocks that the system has allocated with this layout.
                unsafe { System.dealloc(block, class.layout()) };
            }
        }
    }
}

impl Drop for ThreadCache {
    fn drop(&mut self) {
        ThreadCache::clear();
        LISTS.with(|lists| lists.room.set(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room() -> usize {
        LISTS.with(|lists| lists.room.get())
    }

    #[test]
    fn a_class_has_room_for_all_its_sizes() {
        for size in 1..9_000 {
            let class = SizeClass::of(Layout::from_size_align(size, 8).expect("a layout"));
            let bytes = class.map(|class| class.layout().size());
            assert_eq!(bytes.is_some(), size <= 8_200, "{size}");
            let step = if size <= 2_040 { STEP } else { STEP * COARSE_STEPS };
            assert!(bytes.is_none_or(|bytes| (size..size.max(9) + step).contains(&bytes)), "{size}");
        }
        assert!(SizeClass::of(Layout::from_size_align(64, 64).expect("a layout")).is_none());
    }

    /// `.ci/full heap` runs this under Valgrind, which also sees blocks that are too small, freed twice or lost.
    #[test]
    fn blocks_keep_their_bytes_while_threads_resize_and_free_them() {
        let churn = |blocks: &mut [Vec<u8>], seed| {
            let (_cache, mut random) = (ThreadCache::start(), fastrand::Rng::with_seed(seed));
            for _ in 0..10_000 {
                let (at, size) = (random.usize(..blocks.len()), random.usize(..8_500));
                let (block, mark) = (&mut blocks[at], at as u8);
                assert!(block.iter().all(|byte| *byte == mark), "seed {seed}");
                match random.u16(..1_000) {
                    0 => ThreadCache::clear(),
                    1..500 => *block = vec![mark; size],
                    _ => {
                        block.resize(size, mark);
                        block.shrink_to_fit();
                    }
                }
            }
        };
        let mut blocks = vec![Vec::new(); 500];
        for seed in 1..=4 {
            std::thread::scope(|scope| {
                scope.spawn(|| churn(&mut blocks, seed));
            });
        }
    }

    #[test]
    fn freed_blocks_are_used_again_and_the_cache_has_a_limit() {
        let cache = ThreadCache::start();
        let first = std::hint::black_box(vec![1u8; 100]);
        let address = first.as_ptr();
        drop(first);
        assert_eq!(room(), CACHE_BYTES - 104);
        let second = std::hint::black_box(vec![2u8; 90]);
        assert_eq!((second.as_ptr(), room()), (address, CACHE_BYTES));

        let foreign = std::thread::spawn(|| vec![vec![3u8; 500]; 5_000]).join().expect("no panic");
        drop(foreign);
        assert!(room() < 504);
        assert!(std::hint::black_box(vec![0u8; 500]).iter().all(|byte| *byte == 0));
        ThreadCache::clear();
        assert_eq!(room(), CACHE_BYTES);
        drop(cache);
        drop(second);
        assert_eq!(room(), 0);
    }
}
