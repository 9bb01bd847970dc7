//! Runs the Lua scripts of clients, as `EVAL` does in Redis, on keys of one slot.
//!
//! A script is part of a [`Change`](clockwise_commands::Change), a read-modify-write: its proposer runs the script on
//! the values that it has read. The script sees its own writes, and all of them take effect atomically.
//!
//! Each thread has one interpreter. Every run gets global variables of its own, libraries that it cannot modify, and a
//! limit on its time and memory, so no script can disturb another one. Only source text is accepted, no bytecode.

#![forbid(unsafe_code)]

#[cfg(feature = "lua")]
mod limits;
#[cfg(feature = "lua")]
mod lua;

use clockwise_commands::{ChangeResult, Script, ScriptEnd, ScriptState};
use clockwise_core::changes::change::View;
use sha1::{Digest, Sha1};

/// The stack that a thread needs to run scripts, in bytes. The deepest calls take less than half of it in an unoptimised build.
pub const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Resets this thread's time budget, which all scripts of the next read-modify-write share.
pub fn begin() {
    #[cfg(feature = "lua")]
    lua::begin();
}

/// Like `begin`, for one of many read-modify-writes that the thread handles without serving other requests. `step` identifies
/// that stretch of work. Once a script of the step has run out of time, each further call grants only a small budget.
pub fn begin_in(step: u64) {
    #[cfg(feature = "lua")]
    lua::begin_in(step);
    #[cfg(not(feature = "lua"))]
    let _unused = step;
}

/// Runs a script on a copy of `state`, within the budget from [`begin`]. `view` has the keys that the state lacks.
///
/// If the script ends with an error, its earlier writes stay, as in Redis. Nothing is applied of a script that takes
/// too much time or memory.
pub fn run(
    script: &Script,
    state: &ScriptState,
    view: &dyn View,
) -> Result<(ChangeResult, ScriptState), ScriptEnd> {
    #[cfg(feature = "lua")]
    {
        lua::run(script, state, view)
    }
    #[cfg(not(feature = "lua"))]
    clockwise_commands::no_scripts(script, state, view)
}

/// Checks the syntax of a script, within the budget from [`begin`]. The error is the reply to the client.
pub fn check(text: &[u8]) -> Result<(), String> {
    #[cfg(feature = "lua")]
    {
        lua::check(bytes::Bytes::copy_from_slice(text))
    }
    #[cfg(not(feature = "lua"))]
    Err(format!("ERR this server is built without scripts, so it keeps none of {} bytes", text.len()))
}

/// The SHA-1 digest of a text, in hex digits.
pub fn digest(text: &[u8]) -> String {
    hex::encode(Sha1::digest(text))
}
