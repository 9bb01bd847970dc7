//! Measures the latency of `fdatasync` after a write of 4 KiB into blocks that were written before.

use anyhow::{Context, Result};
use harness::stats::Histogram;
use serde_json::{Value, json};
use std::{fs, os::unix::fs::FileExt, path::Path, time::Instant};

/// Number of measured writes.
const SYNCS: u64 = 500;
/// Bytes of each write.
const SYNC_BYTES: usize = 4096;

/// Measures in `folder`. Returns percentiles in microseconds.
pub fn sync_latency(folder: &Path) -> Result<Value> {
    let path = folder.join("fdatasync");
    let file = fs::File::create(&path).with_context(|| format!("create {}", path.display()))?;
    let write = |index: u64| file.write_all_at(&[0x5a; SYNC_BYTES], index * SYNC_BYTES as u64);
    (0..SYNCS).try_for_each(write)?;
    file.sync_all()?;
    let mut latency = Histogram::default();
    for index in 0..SYNCS {
        write(index)?;
        let began = Instant::now();
        file.sync_data()?;
        latency.record(began.elapsed());
    }
    fs::remove_file(&path)?;
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| latency.quantile_us(share));
    Ok(json!({ "p50_us": p50, "p99_us": p99, "max_us": max }))
}
