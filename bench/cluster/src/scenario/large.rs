//! Far more keys than memory holds: loading, memory and disk, latency while tables are merged, and a start after `kill -9`.

use super::{
    Bench,
    compare::compare,
    tables::{self, CLOCKWISE},
};
use crate::{
    load::{Faults, Kind, Load, Workload},
    report::Goal,
    system::{SERVERS, System, is_kept},
};
use anyhow::{Result, ensure};
use harness::{process, stats::Histogram};
use serde_json::json;
use std::{
    rc::Rc,
    thread,
    time::{Duration, Instant},
};

/// The defaults of `--memory` and `--client-memory`, and the log's share (`docs/reference/settings.md`).
const MEMORY_BOUND_MIB: f64 = 320.0 + 256.0 + 64.0;
const READY_BOUND_S: f64 = 10.0;
const P99_BOUND_MS: f64 = 20.0;
/// Seconds at a constant rate, unless `--duration` is given. The top rate is measured for a third of that time.
const STRETCH_S: f64 = 30.0;
/// `SET`s go on until so many merges have ended, for at most `MOST_STRETCHES`.
const MERGES: f64 = 6.0;
const MOST_STRETCHES: u32 = 4;
const SECOND: Duration = Duration::from_secs(1);
/// What a key takes on the disk besides its value, in bytes, and a factor for the log and for merges.
const KEY_BYTES: f64 = 30.0;
const DISK_FACTOR: f64 = 1.3;
const MIB: f64 = 1_048_576.0;

/// Runs all parts, and reports each as soon as it is done.
pub fn large(bench: &mut Bench) -> Result<()> {
    if !bench.has(CLOCKWISE) {
        return Ok(());
    }
    let system = start(bench)?;
    let end_uncached = bench.options.uncached.then(|| system.keep_uncached());
    resources(bench, &system, "before the requests")?;
    compare(bench, tables::large(&bench.options))?;
    bench.running.clear();
    let mut system = Rc::into_inner(system).expect("the comparisons have ended");
    let mut load = system.load(bench.options.connections, &[])?;
    if latency(bench, &system, &mut load, "SET", Kind::Set.into(), MOST_STRETCHES)? == 0.0 {
        bench.fail("large: no tables were merged at half of the top rate: raise --duration".to_owned());
    }
    let mix = Workload { beside: Some((Kind::Get, 50)), ..Kind::Set.into() };
    latency(bench, &system, &mut load, "SET and GET", mix, 1)?;
    let peak_mib = resources(bench, &system, "after all requests")?;
    at_most(bench, "highest memory of a server in MiB", peak_mib, MEMORY_BOUND_MIB);
    drop(load);
    end_uncached.map_or(Ok(()), |end| end())?;
    restart(bench, &mut system)
}

/// Starts the servers and loads all keys, unless an earlier run has kept them.
fn start(bench: &mut Bench) -> Result<Rc<System>> {
    let (data, began) = (bench.options.on_disk(), Instant::now());
    if is_kept(CLOCKWISE, data, &bench.options)? {
        println!("large: an earlier run has loaded the keys, so the highest memory is not that of loading");
        return bench.filled(CLOCKWISE, data);
    }
    let disk = rustix::fs::statvfs(&bench.data)?;
    let needed = data.keys as f64 * (data.value_bytes as f64 + KEY_BYTES) * f64::from(SERVERS) * DISK_FACTOR;
    ensure!((disk.f_bavail * disk.f_frsize) as f64 > needed, "the disk needs {:.0} GB free", needed / 1e9);
    let system = bench.filled(CLOCKWISE, data)?;
    let seconds = began.elapsed().as_secs_f64();
    println!("large: {} keys loaded without an error and merged in {seconds:.0} s", data.keys);
    bench.note(
        "large: loaded",
        json!({ "keys": data.keys, "value_bytes": data.value_bytes, "seconds": seconds }),
    );
    Ok(system)
}

fn at_most(bench: &mut Bench, name: &str, value: f64, bound: f64) {
    bench.report.goals.push(Goal { name: format!("large: {name}"), value, bound, at_least: false });
}

/// Reports memory and disk. Returns the most memory that a server has had since its start, in MiB.
fn resources(bench: &mut Bench, system: &System, when: &str) -> Result<f64> {
    let peak = |pid| Ok(process::status_bytes(pid, "VmHWM")? as f64 / MIB);
    let peak_mib: Vec<f64> = system.server_pids().into_iter().map(peak).collect::<Result<_>>()?;
    let each = |total: f64| total / f64::from(SERVERS);
    let [index, tables] =
        system.metrics(["clockwise_engine_index_bytes", "clockwise_engine_tables_bytes"])?;
    let (resident_mib, index_mib) = (system.resident_mib()?, each(index) / MIB);
    let [disk_gb, tables_gb] = [system.disk_bytes()? as f64, tables].map(|bytes| each(bytes) / 1e9);
    println!(
        "large: {when}: {resident_mib:.0?} MiB resident, at most {peak_mib:.0?} of {MEMORY_BOUND_MIB}; each server has \
         {index_mib:.0} MiB of filters and indexes, and {disk_gb:.2} GB on the disk, {tables_gb:.2} of them in tables"
    );
    let figures = json!({
        "resident_mib": resident_mib, "peak_mib": peak_mib, "index_mib": index_mib, "disk_gb": disk_gb, "tables_gb": tables_gb,
    });
    bench.note(&format!("large: {when}"), figures);
    bench.save()?;
    Ok(peak_mib.into_iter().fold(0.0, f64::max))
}

/// What was seen at a constant rate.
#[derive(Default)]
struct AtHalfRate {
    all: Histogram,
    /// The latency in those seconds in which a merge has ended.
    merging: Histogram,
    delay: Histogram,
    faults: Faults,
    merges: f64,
    merged_bytes: f64,
}

impl AtHalfRate {
    /// Sends requests without a gap, while another thread reads the counters of merges once a second.
    fn add(&mut self, system: &System, load: &mut Load, rate: f64, seconds: u32) -> Result<()> {
        let began = Instant::now();
        let counters = |second: u32| {
            thread::sleep((began + SECOND * second).saturating_duration_since(Instant::now()));
            system
                .metrics(["clockwise_engine_compactions_total", "clockwise_engine_compacted_out_bytes_total"])
        };
        let (stretches, counters) = thread::scope(|scope| {
            let reader = scope.spawn(|| (0..=seconds).map(counters).collect::<Result<Vec<_>>>());
            let stretches = (0..seconds).map(|second| load.open_from(began + SECOND * second, rate, SECOND));
            (stretches.collect::<Result<Vec<_>>>(), reader.join().expect("the thread does not panic"))
        });
        for (stretch, counters) in stretches?.iter().zip(counters?.windows(2)) {
            let merges = counters[1][0] - counters[0][0];
            if merges > 0.0 {
                self.merging.add(&stretch.latency);
            }
            self.all.add(&stretch.latency);
            self.delay.add(&stretch.delay);
            self.faults.add(&stretch.faults);
            self.merges += merges;
            self.merged_bytes += counters[1][1] - counters[0][1];
        }
        Ok(())
    }
}

/// Measures the top rate without pipelines, and then the latency at half of that rate. Returns the number of merges.
fn latency(
    bench: &mut Bench,
    system: &System,
    load: &mut Load,
    name: &str,
    workload: Workload,
    most_stretches: u32,
) -> Result<f64> {
    let stretch_s = bench.options.duration.unwrap_or(STRETCH_S).ceil() as u32;
    load.prepare(workload, 1);
    let top = load.closed_and_drained(SECOND * stretch_s / 3)?;
    let (rate, mut seconds) = (top.per_s() / 2.0, 0);
    let mut seen = AtHalfRate { faults: top.faults, ..AtHalfRate::default() };
    while seen.merges < MERGES && seconds < stretch_s * most_stretches {
        seen.add(system, load, rate, stretch_s)?;
        seconds += stretch_s;
    }
    let [p50, p99, p999, max] = [0.5, 0.99, 0.999, 1.0].map(|share| seen.all.quantile_us(share) / 1e3);
    let [merging, delay] = [&seen.merging, &seen.delay].map(|histogram| histogram.quantile_us(0.99) / 1e3);
    let (merges, merged_mb) = (seen.merges, seen.merged_bytes / 1e6);
    println!(
        "large: {name} at {rate:.0} op/s, half of the top rate, for {seconds} s: p50 {p50:.2}, p99 {p99:.2}, p99.9 \
         {p999:.1}, longest {max:.0} ms; p99 of the generator's delay {delay:.2} ms; {merges} merges wrote {merged_mb:.0} MB"
    );
    if merges > 0.0 {
        println!("large: {name}: p99 {merging:.2} ms in the seconds in which a merge ended");
        at_most(
            bench,
            &format!("p99 of {name} in ms while tables are merged"),
            p99.max(merging),
            P99_BOUND_MS,
        );
    }
    let figures = json!({
        "op_per_s": rate, "seconds": seconds, "p50_ms": p50, "p99_ms": p99, "p999_ms": p999, "max_ms": max,
        "merging_p99_ms": (merges > 0.0).then_some(merging), "generator_delay_p99_ms": delay,
        "merges": merges, "merged_mb": merged_mb,
    });
    bench.note(&format!("large: {name}"), figures);
    if let Some(failure) = seen.faults.failure(0) {
        bench.fail(format!("large: {name}: {failure}"));
    }
    bench.save()?;
    Ok(merges)
}

/// Kills all servers, starts them again, and checks that reads find their keys.
fn restart(bench: &mut Bench, system: &mut System) -> Result<()> {
    let seconds = system.kill_and_start(&bench.programs)?.as_secs_f64();
    println!("large: all servers are ready {seconds:.1} s after their start that followed kill -9");
    at_most(bench, "seconds until ready after kill -9", seconds, READY_BOUND_S);
    let mut load = system.load(bench.options.connections, &[])?;
    load.prepare(Kind::Get.into(), 16);
    let reads = load.closed_and_drained(Duration::from_secs(3))?;
    match reads.faults.failure(0) {
        None => println!("large: then {} quorum GETs found their keys", reads.operations),
        Some(failure) => bench.fail(format!("large: after kill -9: {failure}")),
    }
    bench.note("large: kill -9", json!({ "ready_s": seconds, "reads": reads.operations }));
    Ok(())
}
