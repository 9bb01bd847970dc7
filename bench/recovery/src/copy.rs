//! Times copies of data: to a server, and from file to file.

use crate::{cluster::RecoveryCluster, load::KEY_BYTES};
use anyhow::{Result, ensure};
use std::{
    fmt, fs, io,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(200);
/// A server's count of its keys is at most this old.
pub const GAUGE_AGE: Duration = Duration::from_millis(1_200);

/// A copy, up to its end or its time limit.
#[derive(Clone, Copy)]
pub struct Copied {
    pub keys: u64,
    pub seconds: f64,
    /// When the last of the keys had arrived.
    arrived_s: f64,
    pub is_complete: bool,
}

impl Copied {
    pub fn mb_per_s(self) -> f64 {
        self.keys as f64 * KEY_BYTES / 1e6 / self.seconds
    }
}

impl fmt::Display for Copied {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Copied { keys, seconds, arrived_s, is_complete } = self;
        write!(out, "{:.1} MB/s, {keys} keys in {seconds:.1} s ", self.mb_per_s())?;
        write!(out, "(the last after {arrived_s:.1} s){}", if *is_complete { "" } else { ", unfinished" })
    }
}

/// Follows the keys of the server that receives a copy.
pub struct CopyWatch {
    server: usize,
    began: Instant,
    limit: Duration,
    keys_before: u64,
    keys: u64,
    arrived_s: f64,
}

impl CopyWatch {
    pub fn begin(server: usize, keys: u64, limit_s: u64) -> CopyWatch {
        let limit = Duration::from_secs(limit_s);
        CopyWatch { server, began: Instant::now(), limit, keys_before: keys, keys, arrived_s: 0.0 }
    }

    fn count_after(&mut self, pause: Duration, cluster: &RecoveryCluster) -> Result<()> {
        thread::sleep(pause);
        let keys = cluster.ports.stored_keys(self.server)?;
        if keys > self.keys {
            (self.keys, self.arrived_s) = (keys, self.began.elapsed().as_secs_f64());
        }
        Ok(())
    }

    /// Waits until the server has as many keys as `peer`, and the cluster is healthy.
    pub fn until_healthy(mut self, peer: usize, cluster: &RecoveryCluster) -> Result<Copied> {
        // The peer is asked again only to confirm, because clients are timed there.
        let mut wanted = 0;
        while self.began.elapsed() < self.limit {
            self.count_after(POLL, cluster)?;
            if self.keys >= wanted {
                wanted = cluster.ports.stored_keys(peer)?;
                if self.keys >= wanted && self.began.elapsed() >= GAUGE_AGE {
                    let timeout = format!("--timeout-ms={}", self.limit.as_millis());
                    return self.until_end_of(cluster.command(peer, &["wait", &timeout]), cluster);
                }
            }
        }
        Ok(self.end(self.began.elapsed(), false))
    }

    /// Runs a command that waits for the copy.
    pub fn until_end_of(mut self, mut command: Command, cluster: &RecoveryCluster) -> Result<Copied> {
        let log = tempfile::NamedTempFile::new()?;
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.reopen()?).spawn()?;
        while self.began.elapsed() < self.limit {
            self.count_after(POLL, cluster)?;
            if let Some(status) = child.try_wait()? {
                ensure!(status.success(), "{command:?}: {}", io::read_to_string(log)?);
                let took = self.began.elapsed();
                self.count_after(GAUGE_AGE, cluster)?;
                return Ok(self.end(took, true));
            }
        }
        child.kill()?;
        child.wait()?;
        Ok(self.end(self.began.elapsed(), false))
    }

    fn end(&self, took: Duration, is_complete: bool) -> Copied {
        let (keys, seconds) = (self.keys - self.keys_before, took.as_secs_f64());
        Copied { keys, seconds, arrived_s: self.arrived_s.min(seconds), is_complete }
    }
}

/// Copies and syncs the folder of a stopped server with so many keys. Returns the rate of keys and values in MB/s.
pub fn time_files(folder: &Path, keys: u64) -> Result<f64> {
    let (target, began) = (tempfile::tempdir()?, Instant::now());
    let (bytes, seconds) = (copy_folder(folder, target.path())?, began.elapsed().as_secs_f64());
    let rate = keys as f64 * KEY_BYTES / 1e6 / seconds;
    println!(
        "copying the files: {rate:.1} MB/s, {keys} keys in {seconds:.1} s ({} MB of files)",
        bytes / 1_000_000
    );
    Ok(rate)
}

fn copy_folder(from: &Path, to: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            fs::create_dir(&to)?;
            bytes += copy_folder(&from, &to)?;
        } else if from.is_file() {
            bytes += fs::copy(from, &to)?;
            fs::File::open(to)?.sync_all()?;
        }
    }
    Ok(bytes)
}
