//! How much memory and CPU time this process may use: what the machine has, or the limit of its control group (cgroup).
//!
//! The limits of all groups above the process's own count too, in both versions of control groups.

use std::{
    fs::read_to_string,
    path::{Path, PathBuf},
    thread::available_parallelism,
};

/// Where control groups are mounted, below the root.
const GROUPS: &str = "sys/fs/cgroup";

/// Memory of the machine, or the limit of a control group if that is lower, in bytes; `None` if neither is known.
pub fn memory_bytes() -> Option<u64> {
    System(Path::new("/")).memory_bytes()
}

/// The CPU time that this process may use, in thousandths of a core; `None` if it is not known.
pub fn millicores() -> Option<u64> {
    // The standard library rounds a quota down to whole cores, and up to one.
    let whole = || available_parallelism().ok().map(|cores| cores.get() as u64 * 1_000);
    System(Path::new("/")).limited_millicores().or_else(whole)
}

/// Reads `proc` and `sys` below this root folder.
struct System<'a>(&'a Path);

impl System<'_> {
    fn memory_bytes(&self) -> Option<u64> {
        let machine = self.read("proc/meminfo").as_deref().and_then(total);
        let limit = |group: &PathBuf| {
            number(&group.join("memory.max")).or_else(|| number(&group.join("memory.limit_in_bytes")))
        };
        self.groups("memory").iter().filter_map(limit).chain(machine).min()
    }

    /// `None` if no control group has a quota.
    fn limited_millicores(&self) -> Option<u64> {
        let quota = self.groups("cpu").iter().filter_map(|group| quota_millicores(group)).min()?;
        let status = self.read("proc/self/status").unwrap_or_default();
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let online = self.read("sys/devices/system/cpu/online");
        let cores = [allowed, online.as_deref()].into_iter().flatten().filter_map(count_cores);
        Some(cores.map(|cores| cores * 1_000).fold(quota, u64::min).max(1))
    }

    /// The folders that may have limits of a controller: of this process's group, and of all above it. In a container
    /// the group itself may be mounted as the top, so that the folders below do not exist.
    fn groups(&self, controller: &str) -> Vec<PathBuf> {
        let mut folders = vec![self.0.join(GROUPS), self.0.join(GROUPS).join(controller)];
        for line in self.read("proc/self/cgroup").unwrap_or_default().lines() {
            let mut parts = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
            // Version 2 has one tree, and names no controllers.
            if controllers.is_empty() || controllers.split(',').any(|name| name == controller) {
                let top = self.0.join(GROUPS).join(controllers);
                folders.extend(
                    Path::new(group.trim_start_matches('/')).ancestors().map(|group| top.join(group)),
                );
            }
        }
        folders
    }

    fn read(&self, path: &str) -> Option<String> {
        read_to_string(self.0.join(path)).ok()
    }
}

/// The number in a file. `None` also for `max` and -1, which mean that there is no limit.
fn number(file: &Path) -> Option<u64> {
    read_to_string(file).ok()?.trim().parse().ok()
}

fn quota_millicores(group: &Path) -> Option<u64> {
    let (quota_us, period_us): (u64, u64) = match read_to_string(group.join("cpu.max")) {
        Ok(text) => {
            let (quota, period) = text.trim().split_once(' ')?;
            (quota.parse().ok()?, period.parse().ok()?)
        }
        Err(_) => (number(&group.join("cpu.cfs_quota_us"))?, number(&group.join("cpu.cfs_period_us"))?),
    };
    quota_us.saturating_mul(1_000).checked_div(period_us)
}

/// Counts the cores of a list such as `0-3,8`.
fn count_cores(list: &str) -> Option<u64> {
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(u64::from(last.parse::<u32>().ok()?.checked_sub(first.parse().ok()?)?) + 1)
    };
    list.trim().split(',').map(count).sum()
}

fn total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kib| kib * 1_024)
}

#[cfg(test)]
mod tests {
    use super::{GROUPS, System};
    use std::fs;

    const MACHINE_BYTES: u64 = 8_000 * 1_024;

    /// Memory and CPU of a process that may run on three cores, in these groups with these files.
    fn limits(groups: &str, files: &[(&str, &str)]) -> (Option<u64>, Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       8000 kB\nMemFree: 1 kB");
        write("proc/self/status", "Name:\tclockwise\nCpus_allowed_list:\t0-1,5");
        write("sys/devices/system/cpu/online", "0-7");
        write("proc/self/cgroup", groups);
        files.iter().for_each(|(path, text)| write(&format!("{GROUPS}/{path}"), text));
        let system = System(root.path());
        (system.memory_bytes(), system.limited_millicores())
    }

    #[test]
    fn without_limits_the_machine_counts() {
        let none = (Some(MACHINE_BYTES), None);
        assert_eq!(limits("", &[]), none);
        assert_eq!(limits("0::/a", &[("a/memory.max", "max"), ("a/cpu.max", "max 100000")]), none);
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("cpu/cpu.cfs_quota_us", "-1"),
            ("cpu/cpu.cfs_period_us", "100000"),
        ];
        assert_eq!(limits("2:memory:/\n1:cpu:/", &files), none);
    }

    #[test]
    fn fractions_of_a_core_count() {
        for (quota, millicores) in [("50000 100000", 500), ("95000 50000", 1_900), ("800000 100000", 3_000)] {
            assert_eq!(limits("0::/", &[("cpu.max", quota)]).1, Some(millicores), "{quota}");
        }
    }

    #[test]
    fn the_least_limit_on_the_way_up_counts() {
        let files = [
            ("db.slice/memory.max", "1000"),
            ("db.slice/cpu.max", "25000 100000"),
            ("db.slice/a.service/memory.max", "2000"),
            ("db.slice/a.service/cpu.max", "max 100000"),
            ("other.slice/memory.max", "1"),
        ];
        assert_eq!(limits("0::/db.slice/a.service", &files), (Some(1_000), Some(250)));
    }

    #[test]
    fn version_1_counts_inside_and_outside_of_a_container() {
        let groups = "5:cpuset:/other\n4:memory:/db/a\n3:cpu,cpuacct:/db/a\n0::/";
        for folder in ["", "db/", "db/a/"] {
            let names = [
                format!("memory/{folder}memory.limit_in_bytes"),
                format!("cpu,cpuacct/{folder}cpu.cfs_quota_us"),
                format!("cpu,cpuacct/{folder}cpu.cfs_period_us"),
            ];
            let files = [(&*names[0], "1000"), (&*names[1], "150000"), (&*names[2], "100000")];
            assert_eq!(limits(groups, &files), (Some(1_000), Some(1_500)), "{folder}");
        }
    }
}
