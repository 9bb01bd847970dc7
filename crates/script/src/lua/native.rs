//! The Rust functions that the guards and the prelude call.

use super::{
    NAME, State, bits,
    budget::Excess,
    call, first_line, json, log, message, msgpack, number,
    raised::{Raised, raised},
    strings, structs,
};
use crate::{digest, limits::STRING_BYTES};
use clockwise_commands::REDIS_VERSION;
use mlua::{Lua, MultiValue, Number, Result, Table, Value};
use std::rc::Rc;

/// How many stack frames are searched for the current line of the script.
const LEVELS: usize = 20;

/// A table of all these functions, under the names that the Lua code uses.
pub(super) fn functions(lua: &Lua, state: &Rc<State>) -> Result<Table> {
    let native = lua.create_table()?;
    native.raw_set("version", REDIS_VERSION)?;
    let parts = REDIS_VERSION.split('.').filter_map(|part| part.parse::<u32>().ok());
    native.raw_set("version_number", parts.fold(0, |number, part| number << 8 | part))?;
    native.raw_set("string_bytes", STRING_BYTES)?;
    native.raw_set("bit", bits::library(lua)?)?;
    native.raw_set("cjson", json::library(lua, state, &state.json)?)?;
    native.raw_set("cmsgpack", msgpack::library(lua, state)?)?;
    native.raw_set("struct", structs::library(lua, state)?)?;
    let budget = Rc::clone(&state.budget);
    native.raw_set("is_over", lua.create_function(move |_, ()| Ok(budget.is_over()))?)?;
    strings::replace(lua, state, &native)?;
    for (name, function) in [
        ("call", state.function(lua, |lua, state, words| call::invoke(lua, state, words, true))),
        ("pcall", state.function(lua, |lua, state, words| call::invoke(lua, state, words, false))),
        ("setresp", state.function(lua, set_protocol)),
        ("sha1hex", state.function(lua, sha1hex)),
        ("acl_check_cmd", state.function(lua, |_, state, words| call::may_run(state, words))),
        ("log", state.function(lua, |lua, _, words| log::write(lua, &words))),
        ("random", state.function(lua, |lua, state, args| state.random.within(lua, args))),
        ("randomseed", state.function(lua, seed)),
        ("used", state.function(lua, |lua, _, ()| Ok(lua.used_memory() as Number / 1024.0))),
        ("line", state.function(lua, |lua, state, ()| Ok(line(lua, state)))),
        ("text", state.function(lua, text)),
        ("look", state.function(lua, |_, _, ()| Ok(()))),
        ("switched", state.function(lua, |lua, state, ()| state.budget.arm(lua))),
        (
            "is_short",
            state.function(lua, |_, state, steps: Number| Ok(state.budget.is_short(steps as usize))),
        ),
        ("int", state.function(lua, |_, _, value: Number| Ok(number::whole(value) as i32))),
        (
            "lacks_memory",
            state.function(lua, |_, state, ()| Err::<(), _>(state.budget.exceed(Excess::Memory))),
        ),
    ] {
        native.raw_set(name, function?)?;
    }
    Ok(native)
}

fn set_protocol(_: &Lua, state: &Rc<State>, version: Value) -> Result<()> {
    let version = number::of(&version).filter(|version| [2.0, 3.0].contains(version));
    let Some(version) = version else { return Err(raised("ERR RESP version must be 2 or 3.")) };
    if let Some(running) = &mut *state.running.borrow_mut() {
        running.resp3 = version > 2.0;
    }
    Ok(())
}

fn sha1hex(lua: &Lua, _: &Rc<State>, mut texts: MultiValue) -> Result<String> {
    let [text] = texts.make_contiguous() else { return Err(raised("ERR wrong number of arguments")) };
    let text = lua.coerce_string(text.clone())?;
    Ok(text.map_or_else(|| digest(&[]), |text| digest(&text.as_bytes())))
}

fn seed(_: &Lua, state: &Rc<State>, seed: Number) -> Result<()> {
    state.random.seed(seed as i32);
    Ok(())
}

/// The text of an error that a Rust function has raised.
fn text(lua: &Lua, state: &Rc<State>, problem: Value) -> Result<String> {
    let Value::Error(error) = problem else { return Ok("ERR the error has no text".to_owned()) };
    Ok(match (error.downcast_ref::<Raised>(), line(lua, state)) {
        (Some(Raised(text)), _) => text.clone(),
        (None, Some(line)) => format!("ERR {NAME}:{line}: {}", first_line(&message(&error))),
        (None, None) => format!("ERR {}", first_line(&message(&error))),
    })
}

/// The line of the script that is being run.
fn line(lua: &Lua, state: &State) -> Option<usize> {
    let is_script = |source: Option<&str>| source == Some(NAME) || source == Some("@user_script");
    let found = (1..LEVELS).find_map(|level| {
        let found = lua.inspect_stack(level, |debug| {
            let source = debug.source();
            if is_script(source.source.as_deref()) { debug.current_line() } else { None }
        });
        found.flatten()
    });
    // A tail call of a guard leaves no trace of the script on the stack.
    found.or_else(|| state.running.borrow().as_ref().is_some_and(|running| running.is_one_line).then_some(1))
}
