//! The program of this build, linked statically, as packages and images hold it.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

/// A file of the repository, by its path from the root.
pub fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// The file that `CLOCKWISE_TEST_STATIC` names by an absolute path. Without the variable the program is linked once, which needs `jq`
/// and waits for any other cargo that builds in the same folder.
pub fn static_program() -> PathBuf {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        std::env::var_os("CLOCKWISE_TEST_STATIC").map(PathBuf::from).unwrap_or_else(|| {
            let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clockwise-static");
            let linked =
                Command::new(in_repository("packaging/static-for-tests")).arg(&program).output().unwrap();
            assert!(linked.status.success(), "{}", String::from_utf8_lossy(&linked.stderr));
            program
        })
    });
    PROGRAM.clone()
}
