//! `redis.log`. A message is one line of the server's log. The scripts of one read-modify-write share a limited number of lines.

use super::{number, raised::raised};
use crate::limits::{LOG_CHARS, LOG_LINES};
use mlua::{Lua, MultiValue, Result};
use std::cell::Cell;

thread_local! {
    /// How many messages the scripts of this read-modify-write have logged.
    static SENT: Cell<usize> = const { Cell::new(0) };
}

/// Resets the count of lines, for the scripts of the next read-modify-write.
pub(super) fn begin() {
    SENT.set(0);
}

pub(super) fn write(lua: &Lua, words: &MultiValue) -> Result<()> {
    if words.len() < 2 {
        return Err(raised("ERR redis.log() requires two arguments or more."));
    }
    let level = words.front().and_then(number::of).filter(|level| (0.0..=3.0).contains(level));
    let Some(level) = level.map(|level| level as u8) else { return Err(raised("ERR Invalid debug level.")) };
    // Messages below the server's log level are not counted.
    if level < 2 && !tracing::enabled!(tracing::Level::DEBUG) {
        return Ok(());
    }
    let text = match SENT.replace(SENT.get() + 1) {
        ..LOG_LINES => format!("a script says: {}", line(lua, words)),
        LOG_LINES => format!("a script has logged {LOG_LINES} messages; its further ones are dropped"),
        _ => return Ok(()),
    };
    match level {
        3 => tracing::warn!("{text}"),
        2 => tracing::info!("{text}"),
        _ => tracing::debug!("{text}"),
    }
    Ok(())
}

/// The words after the level. Control characters are escaped, so that a script cannot forge a line.
fn line(lua: &Lua, words: &MultiValue) -> String {
    let mut bytes = Vec::new();
    for word in words.iter().skip(1).filter_map(|word| lua.coerce_string(word.clone()).ok().flatten()) {
        let free = (LOG_CHARS * size_of::<char>()).saturating_sub(bytes.len());
        bytes.extend(word.as_bytes().iter().chain(b" ").take(free));
    }
    let mut line = String::new();
    for letter in String::from_utf8_lossy(&bytes).trim_end().chars().take(LOG_CHARS) {
        match letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}') {
            true => line.extend(letter.escape_default()),
            false => line.push(letter),
        }
    }
    line
}
