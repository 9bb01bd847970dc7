//! The share of the client memory that HTTP requests may hold.

use crate::limits::HTTP_MEMORY_PART;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The part of the client memory that HTTP clients may use, counted in KiB.
#[derive(Clone, Debug)]
pub(super) struct HttpMemory {
    free: Arc<Semaphore>,
    total_kib: u32,
}

impl HttpMemory {
    pub(super) fn new(client_memory_bytes: usize) -> HttpMemory {
        let total_kib = u32::try_from(client_memory_bytes / HTTP_MEMORY_PART / 1024).unwrap_or(u32::MAX);
        HttpMemory { free: Arc::new(Semaphore::new(total_kib as usize)), total_kib }
    }

    /// Waits until `bytes` are free, or the whole budget if `bytes` exceeds it.
    pub(super) async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).min(self.total_kib);
        Arc::clone(&self.free).acquire_many_owned(kib).await.expect("the semaphore is never closed")
    }
}
