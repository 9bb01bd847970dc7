//! Memory with many keys, huge values and mutated files. `CLOCKWISE_FUZZ_MUTANTS` and `CLOCKWISE_FUZZ_SEED` vary the mutants.

#[path = "../../../../../wire/tests/fuzzing/mutate.rs"]
mod mutate;

use super::{super::*, samples::*};
use crate::harness::{memory_kib, setting};
use std::process::Command;

const CAP_MIB: usize = 64;

/// A shell that runs the program with a limit on its memory.
fn capped(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!(r#"ulimit -d {} && exec "$0" "$@""#, CAP_MIB * 1024)]).arg(program);
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

fn run_capped(arguments: &[&str], input: &[u8]) -> Finished {
    let child = capped(clockwise().get_program()).args(arguments).spawn().unwrap();
    // A command that has failed reads no more.
    let _ = child.stdin.as_ref().unwrap().write_all(input);
    end_with(child, "")
}

#[test]
fn mutated_files_are_read_within_a_memory_cap() {
    const IS_CAPPED: &str = "RDB_FUZZ_IS_CAPPED";
    if std::env::var_os(IS_CAPPED).is_none() {
        let mut again = capped(std::env::current_exe().unwrap());
        let done =
            end_with(again.arg("mutated_files_are_read_within").env(IS_CAPPED, "1").spawn().unwrap(), "");
        return done.assert_out(0, " 1 passed");
    }
    let (first, mutants) = (setting("CLOCKWISE_FUZZ_SEED", 0), setting("CLOCKWISE_FUZZ_MUTANTS", 10_000));
    let rare = RARE_RECORDS.map(|record| file(&[b"\xf2\x03\x01\x01f", record]));
    let mut files = Vec::from_iter(golden().map(|(_, file)| file).chain(rare));
    // Without a checksum, a mutant may be a whole file.
    files.iter_mut().for_each(|file| *file.last_chunk_mut().unwrap() = [0; 8]);
    files.push(gzip(&file(&RARE_RECORDS)));
    let mut accepted = 0;
    for seed in first..first + mutants {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut mutant = rng.choice(&files).unwrap().clone();
        let at = rng.usize(9..mutant.len());
        match rng.u8(..3) {
            0 => drop(mutant.splice(at..=at, length(usize::MAX >> rng.u32(..64)))),
            1 => mutant[at] = rng.u8(..),
            _ => mutate::mutate(&mut mutant, rng.choice(&files).unwrap(), &mut rng),
        }
        match std::panic::catch_unwind(|| read(&mutant[..])).unwrap_or_else(|_| panic!("seed {seed}")) {
            Ok(_) => accepted += 1,
            Err(why) => {
                assert!(why.starts_with("byte ") || !mutant.starts_with(b"REDIS"), "seed {seed}: {why}")
            }
        }
    }
    assert!((mutants / 50..=mutants / 2).contains(&accepted), "{accepted}");
}

#[test]
#[ignore = "long: decodes 128 MiB"]
fn huge_values_are_read_or_named_within_a_memory_cap() {
    let huge = compressed((2 * CAP_MIB) << 20);
    let input = file(&[
        &[&b"\0\x06string"[..], &huge].concat(),
        &[&b"\x10\x08listpack"[..], &huge].concat(),
        &[&b"\x01\x04item\x02"[..], &compressed(9 << 20), b"\x01a"].concat(),
        &[&b"\0"[..], &compressed(5_100), b"\x01v\0", &huge, b"\x01v"].concat(),
        &[&b"\x01\x04list"[..], &length(32 * CAP_MIB), &compressed(1 << 16).repeat(32 * CAP_MIB)].concat(),
    ]);
    let done = run_capped(&["import", "--check", "--json"], &input);
    assert_eq!(done.code, Some(3), "{done:?}");
    let result = json(&done.out);
    let reasons = Vec::from_iter(result["skipped_keys"].as_array().unwrap().iter().map(|key| &key["reason"]));
    assert_eq!(reasons, ["value_too_long", "value_too_long", "value_too_long", "key_too_long"]);
    assert!(result["left_out"][0].as_str().unwrap().contains("its name has"));
    assert!(result["keys"] == 1 && result["bytes"].as_u64() > Some(127 << 20), "{result}");
}

#[test]
fn put_refuses_a_huge_value_within_a_memory_cap() {
    let nobody = crate::harness::Ports::reserve();
    let done =
        run_capped(&["put", "k", "--server", &nobody.of(0)[0].to_string()], &vec![0; (2 * CAP_MIB) << 20]);
    done.assert_err(1, "at most 8388608 bytes");
}

#[test]
#[ignore = "long: imports 110,000 keys"]
fn ten_times_the_keys_need_at_most_twice_the_memory() {
    let cluster = TestCluster::ready(1, &[&FLAGS[..], &["--durability", "periodic"]].concat());
    let value = compressed(600);
    let [few_kib, many_kib] = [10_000, 100_000].map(|keys: usize| {
        let records =
            Vec::from_iter((0..keys).map(|at| [&[0][..], &string(&at.to_be_bytes()), &value].concat()));
        let path = save(&cluster, "dump.rdb", file(&[&records.concat()]));
        let (mut child, mut peak_kib) =
            (spawn(cluster.cluster(0), &["import", &path, "--json", "--quiet"]), 0);
        while child.try_wait().unwrap().is_none() {
            peak_kib = memory_kib(child.id(), "VmHWM").unwrap_or(peak_kib);
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(json(&end_with(child, "").out)["keys"], keys);
        peak_kib
    });
    println!("{few_kib} KiB, and {many_kib} KiB for ten times the keys");
    assert!((1..=2 * few_kib).contains(&many_kib));
}
