//! Runs this program under callgrind, and reads what it has counted.

use crate::case::Case;
use anyhow::{Context, Result, bail, ensure};
use std::{
    collections::BTreeMap,
    env, fs,
    path::Path,
    process::{Child, Command},
};

/// glibc chooses its memory functions by what the processor can do. Without these, all processors with AVX2 use the
/// same ones.
const GLIBC_TUNABLES: &str = "glibc.cpu.hwcaps=-ERMS,-FSRM,-AVX512F,-AVX512VL,-AVX512BW";

/// What was counted.
#[derive(Default)]
pub struct Counts {
    /// Instructions of each function without those that it calls.
    pub own: BTreeMap<String, u64>,
    /// Instructions of each function with those that it calls.
    pub with_calls: BTreeMap<String, u64>,
}

/// Counts the instructions of each case. The cases in virtual time run together. The whole server runs without them: its
/// timers wake it in real time, so a slower run counts more instructions for the same requests.
pub fn count(cases: &[Case]) -> Result<Vec<Counts>> {
    let folder = tempfile::tempdir()?;
    let file = |case: &Case| folder.path().join(case.name());
    let mut counts = Vec::new();
    for group in cases.chunk_by(|one, next| *one != Case::Node && *next != Case::Node) {
        let running: Vec<Child> =
            group.iter().map(|case| start(*case, &file(case))).collect::<Result<_>>()?;
        for (child, case) in running.into_iter().zip(group) {
            counts.push(finish(child, &file(case))?);
        }
    }
    Ok(counts)
}

/// The flags that tell callgrind what to count. It switches when a named function begins and ends.
fn collection_flags(case: Case) -> &'static [&'static str] {
    match case {
        // All tasks of the shard, without its ticks: their number depends on how long the run takes.
        Case::Node => &[
            "--toggle-collect=tokio::runtime::task::raw::poll::<*",
            "--toggle-collect=<clockwise::shard::*EventLoop>::tick",
            "--zero-before=*node::counting_begins",
        ],
        _ => &["--toggle-collect=*cluster::counted*"],
    }
}

fn start(case: Case, file: &Path) -> Result<Child> {
    let program = env::current_exe().context("find this program")?;
    Command::new("valgrind")
        .args(["-q", "--tool=callgrind", "--collect-atstart=no"])
        .args(collection_flags(case))
        .args(["--compress-strings=no", "--compress-pos=no"])
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(program)
        .args(["--serve", &case.name()])
        .env("GLIBC_TUNABLES", GLIBC_TUNABLES)
        .spawn()
        .context("start valgrind")
}

fn finish(mut child: Child, file: &Path) -> Result<Counts> {
    let status = child.wait().context("wait for valgrind")?;
    ensure!(status.success(), "valgrind ended with {status}");
    let counts = read(&fs::read_to_string(file).context("read the output of callgrind")?)?;
    ensure!(!counts.own.is_empty(), "callgrind has counted nothing");
    // A renamed or inlined function switches nothing, and callgrind does not report that.
    let has_ticks = counts.own.iter().any(|(name, own)| name.ends_with("Driver>::on_tick") && *own > 0);
    ensure!(!has_ticks, "ticks were counted: `collection_flags` does not name the tick of a shard");
    Ok(counts)
}

/// Reads a file of callgrind without compressed names and positions.
fn read(text: &str) -> Result<Counts> {
    let (mut counts, mut function, mut called) = (Counts::default(), String::new(), None);
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            function = plain(name);
        } else if let Some(name) = line.strip_prefix("cfn=") {
            called = Some(plain(name));
        } else if line.starts_with(|first: char| first.is_ascii_digit()) {
            let Some(Ok(cost)) = line.split(' ').nth(1).map(str::parse::<u64>) else {
                bail!("not a line of callgrind: {line}")
            };
            // After the name of a called function comes the cost of the calls.
            match called.take() {
                Some(called) => *counts.with_calls.entry(called).or_default() += cost,
                None => *counts.own.entry(function.clone()).or_default() += cost,
            }
        }
    }
    Ok(counts)
}

/// A function's name without its type arguments and callgrind's mark of a recursion.
fn plain(name: &str) -> String {
    let name = name.split("::<").next().unwrap_or(name);
    name.rsplit_once('\'')
        .filter(|(_, depth)| depth.parse::<u32>().is_ok())
        .map_or(name, |it| it.0)
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn calls_are_no_cost_of_their_own() {
        let text = "events: Ir\nfn=a::b::<u8>\n0 10\ncfn=c\ncalls=2 0\n0 7\n0 5\nfn=c\n0 7\ntotals: 22\n";
        let counts = read(text).expect("valid");
        assert_eq!((counts.own["a::b"], counts.own["c"], counts.with_calls["c"]), (15, 7, 7));
    }
}
