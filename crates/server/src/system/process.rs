//! What the operating system reports about this process and the machine. Values that it does not report are 0 or empty.

use rustix::time::{ClockId, clock_gettime};
use std::fs::read_to_string;

/// Memory of the process, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The highest value so far.
    pub(crate) peak: u64,
}

/// CPU time of all threads, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cpu {
    pub(crate) user: f64,
    pub(crate) system: f64,
}

/// The number after a name in a list of `Name: 123 kB`, in bytes.
fn bytes(list: &str, name: &str) -> u64 {
    let line = list.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let kib: Option<u64> = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0) * 1024
}

pub(crate) fn memory() -> Memory {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    Memory { resident: bytes(&status, "VmRSS"), peak: bytes(&status, "VmHWM") }
}

pub(crate) fn machine_memory() -> u64 {
    bytes(&read_to_string("/proc/meminfo").unwrap_or_default(), "MemTotal")
}

pub(crate) fn cpu() -> Cpu {
    let stat = read_to_string("/proc/self/stat").unwrap_or_default();
    // The name of the program, in brackets, may contain any characters, including spaces.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
    let seconds = |at: usize| {
        let ticks: u64 = fields.get(at).and_then(|ticks| ticks.parse().ok()).unwrap_or(0);
        ticks as f64 / ticks_per_second
    };
    Cpu { user: seconds(11), system: seconds(12) }
}

/// User plus system CPU time, in seconds. Takes one system call, where `cpu` takes nine.
pub(crate) fn cpu_s() -> f64 {
    read_ns(ClockId::ProcessCPUTime) as f64 / 1e9
}

/// The CPU time of the calling thread, in nanoseconds. Takes a system call.
pub(crate) fn thread_cpu_ns() -> u64 {
    read_ns(ClockId::ThreadCPUTime)
}

/// The system's monotonic clock, in nanoseconds.
pub(crate) fn monotonic_ns() -> u64 {
    read_ns(ClockId::Monotonic)
}

fn read_ns(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Name and release of the operating system, and the kind of machine.
pub(crate) fn system() -> String {
    let release = read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let name = if cfg!(target_os = "linux") { "Linux" } else { std::env::consts::OS };
    format!("{name} {} {}", release.trim(), std::env::consts::ARCH)
}

/// How many files and sockets the process has open.
pub(crate) fn open_files() -> u64 {
    std::fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_found_by_name() {
        let list = "VmPeak:\t  10 kB\nVmRSS:\t 2048 kB\n";
        assert_eq!((bytes(list, "VmRSS"), bytes(list, "VmHWM")), (2 << 20, 0));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_has_memory_and_uses_the_cpu() {
        let memory = memory();
        assert!(memory.peak >= memory.resident && memory.resident > 0 && machine_memory() > memory.resident);
        assert!(system().starts_with("Linux ") && open_files() > 0 && cpu().user >= 0.0);
    }
}
