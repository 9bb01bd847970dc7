//! Metrics of the process, under the names that dashboards know from other programs, and the version.

use super::{Family, Sample, Value};
use crate::{process, shared::clock};

pub(super) fn families(uptime_ms: u64) -> Vec<Family> {
    let (memory, cpu) = (process::memory(), process::cpu());
    let started_s = (clock::wall_ms().saturating_sub(uptime_ms)) as f64 / 1_000.0;
    let version = Sample::new([("version", env!("CARGO_PKG_VERSION"))], Value::Gauge(1.0));
    vec![
        Family::new("build_info", "1, with the version of this program", [version]),
        Family::one("process_resident_memory", "Memory of the process", Value::Gauge(memory.resident as f64))
            .in_unit("bytes"),
        Family::one("process_cpu", "CPU time of the process", Value::Seconds(cpu.user + cpu.system))
            .in_unit("seconds"),
        Family::one("process_start_time", "When the process started, since 1970", Value::Gauge(started_s))
            .in_unit("seconds"),
        Family::one("process_open_fds", "Open files and sockets", Value::Gauge(process::open_files() as f64)),
    ]
}
