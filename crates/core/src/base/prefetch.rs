//! Asks the processor to load memory into its cache, without waiting for it. That never changes a result.

/// Begins to load all cache lines of some bytes.
#[inline]
pub fn prefetch_all(bytes: &[u8]) {
    bytes.iter().step_by(64).for_each(|byte| prefetch(Some(byte)));
}

/// Begins to load the cache line of a value, if there is a value.
#[inline]
pub fn prefetch<T: Copy>(value: Option<&T>) {
    let Some(value) = value else { return };
    #[cfg(target_arch = "x86_64")]
    safe_arch::prefetch_t0(value);
    // Stable Rust has no such instruction for other processors. They overlap loads that follow each other closely.
    #[cfg(not(target_arch = "x86_64"))]
    core::hint::black_box(*value);
}
