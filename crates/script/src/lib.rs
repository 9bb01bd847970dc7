//! Runs the Lua scripts of clients, as `EVAL` does in Redis, on the value of one key.
//!
//! A script is part of a [`Change`](clockwise_commands::Change): the server that decides on the change runs the script
//! on the value that it has found. The script sees its own writes, and all of them take effect atomically.
//!
//! Each thread has one interpreter. Every run gets global variables of its own, libraries that it cannot modify, and a
//! limit on its time and memory, so no script can disturb another one. Only source text is accepted, no bytecode.

#![forbid(unsafe_code)]

#[cfg(feature = "lua")]
mod limits;
#[cfg(feature = "lua")]
mod lua;

use clockwise_commands::{ChangeResult, Script};
use clockwise_core::change::{Effect, Entry};
use sha1::{Digest, Sha1};
use std::fmt::Write;

/// The stack that a thread needs to run scripts, in bytes. The deepest calls take less than half of it in an unoptimised build.
pub const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Gives the scripts that this thread runs from now on the time that the scripts of one change may take together.
pub fn begin() {
    #[cfg(feature = "lua")]
    lua::begin();
}

/// The same for one of many changes that the thread works through without serving others. `step` names that stretch of work.
/// Once one of its scripts has run out of time, each further change gets only a little.
pub fn begin_in(step: u64) {
    #[cfg(feature = "lua")]
    lua::begin_in(step);
    #[cfg(not(feature = "lua"))]
    let _unused = step;
}

/// Runs a script on the value of its key. Needs time from [`begin`]. `wall_ms`: the time that the script sees, in wall-clock milliseconds.
///
/// If the script ends with an error, what it has written before stays, as in Redis. Nothing stays of a script that takes
/// too much time or memory.
pub fn run(script: &Script, old: Option<&Entry>, wall_ms: u64) -> (ChangeResult, Effect) {
    #[cfg(feature = "lua")]
    {
        let (own, old) = (script.clone(), old.cloned());
        lua::with(&script.text, move |interpreter| interpreter.run(&own, old.as_ref(), wall_ms))
            .unwrap_or_else(|error| (ChangeResult::error(error), Effect::None))
    }
    #[cfg(not(feature = "lua"))]
    clockwise_commands::no_scripts(script, old, wall_ms)
}

/// Checks the syntax of a script. Needs time from [`begin`]. The error is the answer to the client.
pub fn check(text: &[u8]) -> Result<(), String> {
    #[cfg(feature = "lua")]
    {
        let text = bytes::Bytes::copy_from_slice(text);
        lua::with(&text.clone(), move |interpreter| interpreter.check(&text))
    }
    #[cfg(not(feature = "lua"))]
    Err(format!("ERR this server is built without scripts, so it keeps none of {} bytes", text.len()))
}

/// The SHA-1 digest of a text, in hex digits.
pub fn digest(text: &[u8]) -> String {
    Sha1::digest(text).iter().fold(String::with_capacity(40), |mut hex, byte| {
        let _never_fails = write!(hex, "{byte:02x}");
        hex
    })
}
