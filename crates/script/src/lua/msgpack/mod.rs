//! The library `cmsgpack`: Lua values as MessagePack, with the choices of the library of that name in Redis.
//!
//! That library knows neither the binary nor the extension types, and writes a function or a userdata as nil.

mod decode;
mod encode;

use super::{
    State,
    arguments::{Arguments, Text, bad_argument},
    number,
};
use crate::limits::PACKED_VALUES;
use decode::Decoder;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use std::rc::Rc;

pub(super) fn library(lua: &Lua, state: &Rc<State>) -> Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("pack", state.function(lua, pack)?)?;
    table.raw_set("unpack", state.function(lua, unpack)?)?;
    table.raw_set("unpack_one", state.function(lua, unpack_one)?)?;
    table.raw_set("unpack_limit", state.function(lua, unpack_limit)?)?;
    Ok(table)
}

fn pack(lua: &Lua, state: &Rc<State>, values: MultiValue) -> Result<LuaString> {
    match values.len() {
        0 => Err(bad_argument("pack", 0, "MessagePack pack needs input.")),
        1..=PACKED_VALUES => lua.create_string(encode::bytes(&state.budget, values)?),
        _ => Err(bad_argument("pack", 0, "Too many arguments for MessagePack pack.")),
    }
}

fn unpack(lua: &Lua, state: &Rc<State>, args: MultiValue) -> Result<MultiValue> {
    let input = Arguments::new(lua, "unpack", args).text()?;
    super::budget::converting(lua, input.len(), || values(lua, state, &input, 0, 0))
}

fn unpack_one(lua: &Lua, state: &Rc<State>, args: MultiValue) -> Result<MultiValue> {
    let mut args = Arguments::new(lua, "unpack_one", args);
    let (input, offset) = (args.text()?, args.integer_or(0)?);
    drop(args);
    values(lua, state, &input, 1, offset as i32)
}

fn unpack_limit(lua: &Lua, state: &Rc<State>, args: MultiValue) -> Result<MultiValue> {
    let mut args = Arguments::new(lua, "unpack_limit", args);
    let (input, limit, offset) = (args.text()?, number::whole(args.number()?), args.integer_or(0)?);
    drop(args);
    values(lua, state, &input, limit as i32, offset as i32)
}

/// The offset of the rest, or -1 at the end, and then up to `limit` values. If `limit` and `offset` are both 0: all values,
/// without an offset.
fn values(lua: &Lua, state: &State, input: &Text, limit: i32, offset: i32) -> Result<MultiValue> {
    let length = input.len();
    let (Ok(limit), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        let text = format!("Invalid request to unpack with offset of {offset} and limit of {limit}.");
        return Err(Error::runtime(text));
    };
    let too_far = || Error::runtime(format!("Start offset {start} greater than input length {length}."));
    let mut decoder = Decoder::new(lua, &state.budget, input.get(start..).ok_or_else(too_far)?);
    let (takes_all, mut values) = (limit == 0 && start == 0, MultiValue::new());
    while decoder.left_bytes() > 0 && (takes_all || values.len() < limit) {
        if values.len() == PACKED_VALUES {
            return Err(Error::runtime(
                "too many return values at once; use unpack_one or unpack_limit instead.",
            ));
        }
        values.push_back(decoder.value(0)?);
    }
    match decoder.left_bytes() {
        _ if takes_all => {}
        0 => values.push_front(Value::Integer(-1)),
        left => values.push_front(Value::Integer((length - left) as i64)),
    }
    Ok(values)
}
