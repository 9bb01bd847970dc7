//! Limits how many heaps (arenas) the allocator of glibc keeps.
//!
//! By default each thread gets a heap of its own, and memory that another thread frees stays in the heap that it came from. So a
//! server's memory grows for as long as it is written to, although its live data does not grow. With two heaps memory stays flat
//! (`docs/internals/decisions/allocator.md`). glibc reads the number from the environment before `main` begins, and the call that could
//! change it later is unsafe. So the process executes its own program again, with the variable set.

use std::{
    env,
    os::unix::process::CommandExt,
    process::{self, Command},
};

/// The variable that glibc reads, and the number of heaps.
const ARENAS: (&str, &str) = ("MALLOC_ARENA_MAX", "2");
/// Where memory is scarce, and in the tools that move data, a block of this size gets a mapping of its own, so that it leaves no gap in a heap.
const MAPPED_BLOCKS: (&str, &str) = ("MALLOC_MMAP_THRESHOLD_", "1048576");
/// Holds the id of a process that has already executed itself again, to prevent an endless loop. For a program with
/// more rights than its user, for example by a file capability, the system removes glibc's variable from the
/// environment, but keeps this one.
const REEXECUTED_PID: &str = "CLOCKWISE_BEGUN_ANEW";

/// Executes this process again with the variables that the user has not set. It stays the same
/// process, with the same arguments. Must be called before anything else is done.
///
/// Returns the reason if they could not be set and the process can go on without them. An error means that the
/// process must exit.
pub fn limit(is_tool: bool) -> Result<Option<&'static str>, String> {
    let wanted = [Some(ARENAS), (is_tool || crate::settings::is_memory_scarce()).then_some(MAPPED_BLOCKS)];
    let missing = Vec::from_iter(wanted.into_iter().flatten().filter(|it| env::var_os(it.0).is_none()));
    if !cfg!(target_env = "gnu") || missing.is_empty() {
        return Ok(None);
    }
    let own = process::id().to_string();
    if env::var_os(REEXECUTED_PID).is_some_and(|begun| *begun == *own) {
        return Ok(Some(
            "MALLOC_ARENA_MAX does not reach this program, as is so with file capabilities: it may use more memory. \
             Let the service manager give the capability instead (AmbientCapabilities= of systemd)",
        ));
    }
    let Ok(program) = env::current_exe() else { return Ok(None) };
    let mut arguments = env::args_os();
    let called = arguments.next().unwrap_or_else(|| program.clone().into());
    let settings = Vec::from_iter(missing.iter().map(|(name, value)| format!("{name}={value}"))).join(" ");
    let error =
        Command::new(&program).arg0(called).args(arguments).envs(missing).env(REEXECUTED_PID, own).exec();
    // The failed `exec` has changed the signal handling of this process, so the process must exit.
    Err(format!(
        "cannot run {} again: {error}. Start it with {settings} in its environment",
        program.display()
    ))
}
