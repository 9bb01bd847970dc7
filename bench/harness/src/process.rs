//! Processes: their CPU time and memory, read from `/proc`, and signals to them.
//!
//! The CPU time of a child that has ended stays in the sum, because the kernel adds it to the parent that waited for
//! the child. The load generator does not count, because it is not a child of a server.

use anyhow::{Context, Result};
use rustix::{
    process::{Pid, Signal, kill_process, setpriority_process},
    time::{ClockId, clock_gettime},
};
use std::{
    collections::BTreeMap,
    fmt::Display,
    fs,
    process::Child,
    thread,
    time::{Duration, Instant},
};

/// CPU time that processes had used at one instant.
#[derive(Clone, Default)]
pub struct Usage {
    /// Seconds in user mode.
    pub user_s: f64,
    /// Seconds in the kernel.
    pub system_s: f64,
    /// Seconds by thread name, for threads that still run.
    pub threads: BTreeMap<String, f64>,
    /// Seconds for which the same threads waited for a core.
    pub waited: BTreeMap<String, f64>,
}

/// The seconds of the threads whose names begin with one of the prefixes.
pub fn sum_by_prefix(threads: &BTreeMap<String, f64>, prefixes: &[&str]) -> f64 {
    let chosen = threads.iter().filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    chosen.fold(0.0, |sum, (_, seconds)| sum + seconds)
}

impl Usage {
    /// The CPU time that was used since `before`.
    pub fn since(&self, before: &Usage) -> Usage {
        let since = |now: &BTreeMap<String, f64>, before: &BTreeMap<String, f64>| {
            let each =
                now.iter().map(|(name, seconds)| (name.clone(), seconds - before.get(name).unwrap_or(&0.0)));
            each.filter(|(_, seconds)| *seconds > 0.0).collect()
        };
        Usage {
            user_s: self.user_s - before.user_s,
            system_s: self.system_s - before.system_s,
            threads: since(&self.threads, &before.threads),
            waited: since(&self.waited, &before.waited),
        }
    }

    /// User and kernel together, in seconds.
    pub fn total_s(&self) -> f64 {
        self.user_s + self.system_s
    }
}

/// The fields of a `stat` file that this module uses.
struct Stat {
    name: String,
    parent: i32,
    user_ticks: u64,
    system_ticks: u64,
}

/// Reads the `stat` file of a process or thread; `None` if it has ended.
fn stat(path: &str) -> Option<Stat> {
    let text = fs::read_to_string(path).ok()?;
    // The name is in parentheses and may contain any character.
    let (open, close) = (text.find('(')?, text.rfind(')')?);
    let fields: Vec<&str> = text[close + 1..].split_whitespace().collect();
    let ticks = |index: usize| fields.get(index)?.parse::<u64>().ok();
    Some(Stat {
        name: text[open + 1..close].to_owned(),
        parent: fields.get(1)?.parse().ok()?,
        user_ticks: ticks(11)? + ticks(13)?,
        system_ticks: ticks(12)? + ticks(14)?,
    })
}

/// A process and all its descendants, oldest first.
pub fn tree(root: i32) -> Vec<i32> {
    let mut parents = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<i32>().ok()) else {
            continue;
        };
        if let Some(stat) = stat(&format!("/proc/{pid}/stat")) {
            parents.push((pid, stat.parent));
        }
    }
    parents.sort_unstable();
    let mut found = vec![root];
    let mut at = 0;
    while at < found.len() {
        let parent = found[at];
        found.extend(parents.iter().filter(|(_, of)| *of == parent).map(|(pid, _)| *pid));
        at += 1;
    }
    found
}

/// CPU time of the process trees with these roots.
pub fn usage(roots: &[i32]) -> Usage {
    let tick_s = 1.0 / rustix::param::clock_ticks_per_second() as f64;
    let mut usage = Usage::default();
    for pid in roots.iter().flat_map(|root| tree(*root)) {
        let Some(process) = stat(&format!("/proc/{pid}/stat")) else { continue };
        usage.user_s += process.user_ticks as f64 * tick_s;
        usage.system_s += process.system_ticks as f64 * tick_s;
        for task in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
            let path = task.path();
            let text = fs::read_to_string(path.join("schedstat")).unwrap_or_default();
            let Ok(name) = fs::read_to_string(path.join("comm")) else { continue };
            let nanoseconds = text.split_whitespace().filter_map(|field| field.parse::<f64>().ok());
            for (sums, nanoseconds) in [&mut usage.threads, &mut usage.waited].into_iter().zip(nanoseconds) {
                *sums.entry(name.trim().to_owned()).or_default() += nanoseconds / 1e9;
            }
        }
    }
    usage
}

/// CPU seconds of this process, with the children that it has waited for.
pub fn own_cpu_s() -> f64 {
    let ticks = stat("/proc/self/stat").map_or(0, |it| it.user_ticks + it.system_ticks);
    ticks as f64 / rustix::param::clock_ticks_per_second() as f64
}

/// The id of each thread of a process, and the text of one of its files.
fn thread_files(pid: i32, file: &str) -> impl Iterator<Item = (i32, String)> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().filter_map(move |task| {
        Some((task.file_name().to_str()?.parse().ok()?, fs::read_to_string(task.path().join(file)).ok()?))
    })
}

/// CPU seconds of the running threads of a process. They are exact, while [`Usage::total_s`] is rounded to ticks.
pub fn threads_cpu_s(pid: i32) -> f64 {
    let each_ns =
        thread_files(pid, "schedstat").filter_map(|(_, text)| text.split(' ').next()?.parse::<f64>().ok());
    each_ns.sum::<f64>() / 1e9
}

/// The id of the thread with this name.
pub fn thread_named(pid: i32, name: &str) -> Option<i32> {
    thread_files(pid, "comm").find(|(_, text)| text.trim() == name).map(|(id, _)| id)
}

/// Lets the threads of a process whose names begin like this run before its other threads. False: the system refuses, because that needs root.
pub fn prefer_threads(pid: i32, prefixes: &[&str]) -> bool {
    const NICE: i32 = -10;
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().all(|task| {
        let name = fs::read_to_string(task.path().join("comm")).unwrap_or_default();
        let thread = task.file_name().to_str().and_then(|id| Pid::from_raw(id.parse().ok()?));
        thread
            .filter(|_| prefixes.iter().any(|prefix| name.starts_with(prefix)))
            .is_none_or(|thread| setpriority_process(Some(thread), NICE).is_ok())
    })
}

/// CPU time of this thread.
#[inline]
pub fn thread_cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// A size from the `status` file of a process, such as `VmRSS`, in bytes.
pub fn status_bytes(pid: impl Display, name: &str) -> Result<u64> {
    Ok(field(&format!("/proc/{pid}/status"), name)? * 1024)
}

/// The number after `name:` in a file of `/proc`.
pub fn field(path: &str, name: &str) -> Result<u64> {
    let text = fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{path} has no {name}"))
}

/// Whether a process has a thread that has not ended. The main thread stays in the list until the parent waits for it.
pub(crate) fn is_running(pid: i32) -> bool {
    let path = format!("/proc/{pid}/status");
    let is_zombie = || fs::read_to_string(&path).is_ok_and(|text| text.contains("(zombie)"));
    field(&path, "Threads").is_ok_and(|threads| threads > 1 || !is_zombie())
}

/// The name that the kernel has for a process.
fn name(pid: i32) -> Option<String> {
    stat(&format!("/proc/{pid}/stat")).map(|stat| stat.name)
}

/// Sends a signal. It is no error if the process has ended.
pub fn signal(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _gone = kill_process(pid, signal);
    }
}

/// Stops a child and its descendants with SIGTERM. Kills those that still run after `timeout`.
pub(crate) fn stop(child: &mut Child, timeout: Duration) -> Result<()> {
    let all = tree(child.id() as i32);
    if child.try_wait()?.is_none() {
        signal(child.id() as i32, Signal::TERM);
    }
    let deadline = Instant::now() + timeout;
    while child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            child.kill().context("kill a server")?;
        }
        thread::sleep(Duration::from_millis(10));
    }
    // Servers may run longer than the process that started them.
    for pid in all.into_iter().skip(1) {
        let deadline = Instant::now() + Duration::from_secs(2);
        let expected = name(pid);
        while expected.is_some() && name(pid) == expected && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(10));
        }
        if expected.is_some() && name(pid) == expected {
            signal(pid, Signal::KILL);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{status_bytes, thread_cpu, tree, usage};

    #[test]
    fn this_process_is_seen() {
        let pid = std::process::id() as i32;
        assert_eq!(tree(pid)[0], pid);
        assert!(status_bytes(pid, "VmRSS").unwrap() > 0);
        let before = usage(&[pid]);
        // By the processor's time, because on a busy machine this thread gets little of the real time.
        let began = thread_cpu();
        while (thread_cpu() - began).as_millis() < 60 {
            std::hint::black_box(0);
        }
        let used = usage(&[pid]).since(&before);
        assert!(used.total_s() >= 0.02, "{}", used.total_s());
        assert!(used.threads.values().sum::<f64>() >= 0.02);
    }
}
