//! Export, backup, `verify`, import and restore, against the time in which pipelined commands load the same data.

use crate::{
    cluster::{NamespaceCluster, SERVERS},
    transfer_data::{DataSet, Shape},
};
use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use harness::{
    machine::load_average,
    process::{self, status_bytes},
};
use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const NAMESPACE: &str = "app";
const MIB: f64 = (1 << 20) as f64;
/// The targets hold for small values from this size on. Below it, fixed waits decide.
const JUDGED_MB: usize = 300;
/// With ten times the data, a tool may take this much more memory. The smaller size may not fill its buffers.
const MEMORY_GROWTH_MIB: f64 = 64.0;

/// What is moved.
#[derive(Args)]
pub struct TransferOptions {
    /// Megabytes of values, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "30,300")]
    sizes: Vec<usize>,
    /// The values
    #[arg(long, value_delimiter = ',', default_value = "small,large,hashes")]
    shapes: Vec<Shape>,
    /// Where the keys are
    #[arg(long, value_delimiter = ',', default_value = "sharded,namespace")]
    keyspaces: Vec<Keyspace>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Keyspace {
    Sharded,
    Namespace,
}

/// What one step has taken.
struct Cost {
    step: &'static str,
    wall_s: f64,
    servers_s: f64,
    tool_s: f64,
    tool_mib: f64,
}

/// The highest ratio of a step's time to that of the load.
fn target(step: &str) -> Option<f64> {
    match step {
        "export" => Some(0.6),
        "backup" | "verify" => Some(0.35),
        "import" => Some(1.0),
        "restore" => Some(0.75),
        _ => None,
    }
}

/// Returns the missed targets.
pub fn run(program: &Path, options: &TransferOptions) -> Result<Vec<String>> {
    let mut missed = Vec::new();
    for &shape in &options.shapes {
        let mut first_mib = Vec::new();
        for &megabytes in &options.sizes {
            let (data, mut loaded_s, mut all_mib) = (DataSet::new(shape, megabytes), None, Vec::new());
            for &keyspace in &options.keyspaces {
                let title = format!("{shape:?}, {megabytes} MB, {keyspace:?}").to_lowercase();
                let costs = measure(program, &data, keyspace)?;
                // A namespace must move as fast as other slots, so all keyspaces have the yardstick of the first.
                let yardstick_s = *loaded_s.get_or_insert(costs[0].wall_s);
                println!("{title}: {} keys, load average {}", data.keys, load_average());
                println!("  step     seconds   MB/s  CPU s: servers   tool  tool MiB  time / load");
                for Cost { step, wall_s, servers_s, tool_s, tool_mib } in costs {
                    let (speed, ratio) = (megabytes as f64 / wall_s, wall_s / yardstick_s);
                    println!(
                        "  {step:8} {wall_s:7.2} {speed:6.0} {servers_s:15.2} {tool_s:6.2} {tool_mib:9.0} {ratio:12.2}"
                    );
                    let most = target(step).filter(|_| shape == Shape::Small && megabytes >= JUDGED_MB);
                    if let Some(most) = most.filter(|most| ratio > *most) {
                        missed.push(format!("{title}: {step} takes {ratio:.2} of the load, above {most}"));
                    }
                    if first_mib.get(all_mib.len()).is_some_and(|mib| tool_mib > mib + MEMORY_GROWTH_MIB) {
                        missed.push(format!("{title}: the memory of {step} has grown to {tool_mib:.0} MiB"));
                    }
                    all_mib.push(tool_mib);
                }
            }
            if first_mib.is_empty() {
                first_mib = all_mib;
            }
        }
    }
    Ok(missed)
}

/// The load comes first. Import and restore each get a new cluster.
fn measure(program: &Path, data: &DataSet, keyspace: Keyspace) -> Result<Vec<Cost>> {
    let folder = TempDir::with_prefix("transfer-bench-")?;
    let [file, backups] = ["all.jsonl", "backups"].map(|it| folder.path().join(it).display().to_string());
    let (namespaces, within): (&[&str], &[&str]) = match keyspace {
        Keyspace::Sharded => (&[], &[]),
        Keyspace::Namespace => (&[NAMESPACE], &["--namespace", NAMESPACE]),
    };
    let ports = |cluster: &NamespaceCluster| -> Result<Vec<u16>> {
        Ok(match keyspace {
            Keyspace::Sharded => (0..SERVERS).map(|server| cluster.plain_port(server)).collect(),
            Keyspace::Namespace => vec![cluster.namespace_port(cluster.proposer(0)?, 0)],
        })
    };
    let log = folder.path().join("tool.log");
    let tool = |cluster: &NamespaceCluster, step, words: &[&str]| {
        cost(cluster, step, || run_tool(cluster, &[&[step], words].concat(), &log))
    };

    let source = NamespaceCluster::start(program, namespaces)?;
    let loaded = ports(&source)?;
    let mut costs = vec![
        cost(&source, "load", || data.load(&loaded).map(|()| 0.0))?,
        tool(&source, "export", &[&[file.as_str()], within].concat())?,
        tool(&source, "backup", &["--to", &backups])?,
        tool(&source, "verify", &[])?,
    ];
    drop(source);
    for (step, words) in
        [("import", &[&[file.as_str()], within].concat()[..]), ("restore", &["--from", &backups])]
    {
        let target = NamespaceCluster::start(program, namespaces)?;
        costs.push(tool(&target, step, words)?);
        data.check(ports(&target)?[0])?;
    }
    Ok(costs)
}

/// `work` returns the peak memory of its tool. The servers are charged until they are quiet, because flushes follow the writes.
fn cost(cluster: &NamespaceCluster, step: &'static str, work: impl FnOnce() -> Result<f64>) -> Result<Cost> {
    const PAUSE: Duration = Duration::from_millis(300);
    const QUIET_CORES: f64 = 0.15;
    let servers_s = || process::usage(&cluster.pids()).total_s();
    let quiet_s = || {
        let mut before_s = servers_s();
        for _ in 0..100 {
            thread::sleep(PAUSE);
            let now_s = servers_s();
            if now_s - std::mem::replace(&mut before_s, now_s) < QUIET_CORES * PAUSE.as_secs_f64() {
                break;
            }
        }
        before_s
    };
    let (before_s, own_s, began) = (quiet_s(), process::own_cpu_s(), Instant::now());
    let tool_mib = work()?;
    let (wall_s, tool_s) = (began.elapsed().as_secs_f64(), process::own_cpu_s() - own_s);
    Ok(Cost { step, wall_s, servers_s: quiet_s() - before_s, tool_s, tool_mib })
}

/// Returns the tool's peak memory in MiB.
fn run_tool(cluster: &NamespaceCluster, words: &[&str], log: &Path) -> Result<f64> {
    let mut command = cluster.command(0, words);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(log)?).spawn()?;
    let mut peak_bytes = 0;
    loop {
        if let Some(status) = child.try_wait()? {
            ensure!(status.success(), "{words:?} has ended with {status}: {}", fs::read_to_string(log)?);
            return Ok(peak_bytes as f64 / MIB);
        }
        peak_bytes = status_bytes(child.id(), "VmHWM").unwrap_or(peak_bytes);
        thread::sleep(Duration::from_millis(10));
    }
}
