//! What the machine offers to this server. `clockwise init` and `clockwise cluster plan` derive weights from it.

use crate::settings::{machine_memory_bytes, machine_millicores};
use clockwise_admin::view::Capacity;
use std::{path::Path, sync::OnceLock};

/// Reads the capacity. Values that the system does not report are 0.
pub(crate) fn capacity(data: &Path) -> Capacity {
    /// Cores and memory do not change while the process runs, and reading them takes longer than all the rest of a status.
    static CORES_AND_MEMORY: OnceLock<(u64, u64)> = OnceLock::new();
    let (millicores, memory_bytes) = *CORES_AND_MEMORY
        .get_or_init(|| (machine_millicores().unwrap_or(0), machine_memory_bytes().unwrap_or(0)));
    let disk = rustix::fs::statvfs(data).ok();
    let of_disk = |blocks: fn(&rustix::fs::StatVfs) -> u64| {
        disk.as_ref().map_or(0, |disk| blocks(disk).saturating_mul(disk.f_frsize))
    };
    Capacity {
        cores: (millicores / 1_000).max(u64::from(millicores > 0)),
        millicores,
        memory_bytes,
        disk_bytes: of_disk(|disk| disk.f_blocks),
        disk_free_bytes: of_disk(|disk| disk.f_bavail),
    }
}

#[cfg(target_os = "linux")]
#[test]
fn this_machine_has_a_capacity() {
    let here = capacity(Path::new("."));
    assert!(here.cores > 0 && here.memory_bytes > 0, "{here:?}");
    assert!(here.disk_bytes >= here.disk_free_bytes && here.disk_bytes > 0, "{here:?}");
    assert_eq!(capacity(Path::new("/no/such/folder")).disk_bytes, 0);
}
