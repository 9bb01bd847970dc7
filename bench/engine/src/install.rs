//! Installs RocksDB and compiles the program with it, if possible.

use std::{env, os::unix::process::CommandExt, path::Path, process::Command};

/// Tells the new program that it was compiled for RocksDB.
const TRIED: &str = "ENGINE_BENCH_BUILT_FOR_ROCKSDB";
/// The package with RocksDB's library and header.
const PACKAGE: &str = "librocksdb-dev";
const HEADER: &str = "/usr/include/rocksdb/c.h";

/// Installs RocksDB, compiles the program again and replaces this process with the new program. Returns only if that is
/// impossible, with the reason.
pub fn try_with_rocksdb() -> String {
    if env::var_os(TRIED).is_some() {
        return format!("the program was compiled without it although {PACKAGE} is there");
    }
    if !Path::new(HEADER).exists() {
        harness::machine::install(PACKAGE);
    }
    if !Path::new(HEADER).exists() {
        return format!("{PACKAGE} is absent and could not be installed");
    }
    let Ok(program) = env::current_exe() else { return "the program cannot find itself".to_owned() };
    eprintln!("compiling with RocksDB ...");
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    // The program is TARGET/PROFILE/examples/engine-bench, and the new one must replace it.
    let Some((target, profile)) =
        program.ancestors().nth(2).and_then(|folder| folder.parent().zip(folder.file_name()))
    else {
        return "the program is in no target folder of cargo".to_owned();
    };
    let mut build = Command::new("cargo");
    build
        .args(["build", "--example", "engine-bench", "--manifest-path", manifest, "--target-dir"])
        .arg(target);
    build.arg("--profile").arg(if profile == "debug" { "dev".as_ref() } else { profile });
    if !build.status().is_ok_and(|status| status.success()) {
        return "the program could not be compiled with it".to_owned();
    }
    let error = Command::new(program).args(env::args_os().skip(1)).env(TRIED, "1").exec();
    format!("the new program could not be started: {error}")
}
