//! What can be seen of a running system from outside: CPU time, memory, metrics and files.

use super::{Setup, System};
use anyhow::{Context, Result, ensure};
use harness::{
    launcher::HTTP_PORT_OFFSET,
    process::{self, Usage},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, ErrorKind, Read, Write},
    net::TcpStream,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// The names of the threads of the JIT compiler begin like this.
pub const COMPILER_THREADS: [&str; 2] = ["C1 Compiler", "C2 Compiler"];
/// A system is quiet if it uses less than this share of a core for a whole window. Three idle JVMs use a tenth.
const QUIET_CORES: f64 = 0.2;
const QUIET_WINDOW: Duration = Duration::from_millis(100);

impl System {
    /// The CPU time that all processes of the system have used.
    pub fn usage(&self) -> Usage {
        process::usage(&self.servers.pids())
    }

    /// The same in seconds, without the JIT compiler: a server that has run for days has nothing left to compile.
    pub fn cpu_s(&self) -> f64 {
        if self.setup.topology().is_some() {
            return self.servers.pids().into_iter().map(process::threads_cpu_s).sum();
        }
        let usage = self.usage();
        usage.total_s() - process::sum_by_prefix(&usage.threads, &COMPILER_THREADS)
    }

    /// Waits until the system has been quiet for this number of windows in a row, or `limit` has passed.
    pub fn wait_until_quiet(&self, windows: u32, limit: Duration) {
        if self.setup.topology().is_some() {
            // Many idle servers together are never that quiet. Their keys are in memory, so little work is left.
            return thread::sleep(QUIET_WINDOW / 2 * windows);
        }
        let (began, mut quiet) = (Instant::now(), 0);
        let mut before = self.usage();
        while quiet < windows && began.elapsed() < limit {
            thread::sleep(QUIET_WINDOW);
            let now = self.usage();
            // The times of threads are exact. Those of processes are in ticks, which are too coarse here.
            let cores = now.since(&before).threads.values().sum::<f64>() / QUIET_WINDOW.as_secs_f64();
            quiet = if cores < QUIET_CORES { quiet + 1 } else { 0 };
            before = now;
        }
    }

    /// The processes that serve clients, in the order of their start.
    pub fn server_pids(&self) -> Vec<i32> {
        let pids = self.servers.pids();
        // `clockwise dev` only starts the servers.
        if self.setup.is_clockwise() { process::tree(pids[0]).split_off(1) } else { pids }
    }

    /// Resident memory of each server in MiB.
    pub fn resident_mib(&self) -> Result<Vec<f64>> {
        let mib =
            |pid| Ok(process::status_bytes(pid, "VmRSS").context("a server is gone")? as f64 / 1_048_576.0);
        self.server_pids().into_iter().map(mib).collect()
    }

    /// Metrics of Clockwise, each added up over all servers and shards.
    pub fn metrics<const N: usize>(&self, names: [&str; N]) -> Result<[f64; N]> {
        let mut text = String::new();
        for port in &self.ports {
            let mut stream = TcpStream::connect(("127.0.0.1", port.saturating_add_signed(HTTP_PORT_OFFSET)))?;
            stream.set_read_timeout(Some(super::REPLY_TIMEOUT))?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")?;
            stream.read_to_string(&mut text)?;
        }
        let sums = names.map(|name| metric_sum(&text, name));
        ensure!(sums.iter().all(Option::is_some), "the servers lack one of {names:?}");
        Ok(sums.map(Option::unwrap_or_default))
    }

    /// Flushes and merges of all servers since their start, if the system is a Clockwise that reports them.
    pub fn table_work(&self) -> Option<[f64; 2]> {
        let names = ["clockwise_engine_flushes_total", "clockwise_engine_compactions_total"];
        matches!(self.setup, Setup::Clockwise(_) | Setup::Baseline(_)).then(|| self.metrics(names).ok())?
    }

    /// The bytes that all servers have written to their disks, and those that they have sent to each other, as far as known.
    pub fn traffic(&self) -> [Option<u64>; 2] {
        let written = |pid| process::field(&format!("/proc/{pid}/io"), "write_bytes").ok();
        [
            self.server_pids().into_iter().map(written).sum(),
            self.zones.as_ref().map(|zones| zones.sent_bytes()),
        ]
    }

    /// Bytes that the files of all servers take on the disk.
    pub fn disk_bytes(&self) -> Result<u64> {
        Ok(files(&self.folder)?.values().map(|(_, bytes)| bytes).sum())
    }

    /// Reads all files but the commit log, so that the page cache has them.
    pub fn read_files(&self) -> Result<()> {
        // Read-ahead would put the commit log into large folios, which slow down its syncs.
        let is_log = |path: &Path| path.parent().is_some_and(|it| it.ends_with("log"));
        for (path, _) in files(&self.folder)?.values().filter(|(path, _)| !is_log(path)) {
            match File::open(path) {
                // A merge has removed the file.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                file => drop(io::copy(&mut file?, &mut io::sink())?),
            }
        }
        Ok(())
    }
}

fn metric_sum(text: &str, name: &str) -> Option<f64> {
    let samples =
        text.lines().filter(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
    samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).reduce(|sum, value| sum + value)
}

/// The path and the size on the disk of each file below a folder, by inode.
pub(super) fn files(folder: &Path) -> Result<BTreeMap<u64, (PathBuf, u64)>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder)?.flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path())?),
            Ok(metadata) if metadata.is_file() => {
                drop(found.insert(metadata.ino(), (entry.path(), metadata.blocks() * 512)))
            }
            _ => {}
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::metric_sum;

    #[test]
    fn a_metric_is_added_up_over_its_labels() {
        let text = "# TYPE tables gauge\ntables{shard=\"0\"} 2\ntables_bytes 100\ntables 3\n";
        assert_eq!((metric_sum(text, "tables"), metric_sum(text, "table")), (Some(5.0), None));
    }
}
