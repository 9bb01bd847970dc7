//! The library `cjson`: Lua values as JSON, with the format and the settings of the library of that name.
//!
//! Settings last for one run of a script.

mod decode;
mod encode;

use super::State;
use crate::limits::JSON_DEPTH;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use std::{cell::Cell, ops::RangeInclusive, rc::Rc};

/// The settings of `cjson`. A switch is 0 or 1.
#[derive(Clone, Copy)]
pub(super) struct Settings {
    /// A switch: an array that is too sparse becomes an object instead of an error.
    sparse_converts: i32,
    /// An array is too sparse if its length is more than this many times its number of elements, ...
    sparse_ratio: i32,
    /// ... and more than this.
    sparse_safe: i32,
    encode_depth: i32,
    decode_depth: i32,
    digits: i32,
    /// Makes no difference here.
    keeps_buffer: i32,
    /// For NaN and infinity: a switch, or [`NULL`].
    encodes_invalid: i32,
    decodes_invalid: i32,
}

/// The value of `encodes_invalid` with which NaN and infinity are written as `null`.
const NULL: i32 = 2;

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            sparse_converts: 0,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: JSON_DEPTH,
            decode_depth: JSON_DEPTH,
            digits: 14,
            keeps_buffer: 1,
            encodes_invalid: 0,
            decodes_invalid: 1,
        }
    }
}

/// The values that a setting takes.
enum Kind {
    Words(&'static [&'static str]),
    Numbers(RangeInclusive<i32>),
}

/// An argument of a function that changes settings.
type Parameter = (fn(&mut Settings) -> &mut i32, Kind);

const SWITCH: Kind = Kind::Words(&["off", "on"]);
const COUNT: Kind = Kind::Numbers(0..=i32::MAX);
const DEPTH: Kind = Kind::Numbers(1..=i32::MAX);

static SETTERS: [(&str, &[Parameter]); 7] = [
    (
        "encode_sparse_array",
        &[
            (|it| &mut it.sparse_converts, SWITCH),
            (|it| &mut it.sparse_ratio, COUNT),
            (|it| &mut it.sparse_safe, COUNT),
        ],
    ),
    ("encode_max_depth", &[(|it| &mut it.encode_depth, DEPTH)]),
    ("decode_max_depth", &[(|it| &mut it.decode_depth, DEPTH)]),
    ("encode_number_precision", &[(|it| &mut it.digits, Kind::Numbers(1..=14))]),
    ("encode_keep_buffer", &[(|it| &mut it.keeps_buffer, SWITCH)]),
    ("encode_invalid_numbers", &[(|it| &mut it.encodes_invalid, Kind::Words(&["off", "on", "null"]))]),
    ("decode_invalid_numbers", &[(|it| &mut it.decodes_invalid, SWITCH)]),
];

pub(super) fn library(lua: &Lua, state: &Rc<State>, settings: &Rc<Cell<Settings>>) -> Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("new", state.function(lua, |lua, state, ()| library(lua, state, &Rc::default()))?)?;
    let own = Rc::clone(settings);
    let encode = move |lua: &Lua, state: &Rc<State>, value: Value| {
        lua.create_string(encode::text(&state.budget, own.get(), &value)?)
    };
    table.raw_set("encode", state.function(lua, encode)?)?;
    let own = Rc::clone(settings);
    let decode = move |lua: &Lua, state: &Rc<State>, text: LuaString| {
        decode::value(lua, &state.budget, own.get(), &text.as_bytes())
    };
    table.raw_set("decode", state.function(lua, decode)?)?;
    for (name, parameters) in &SETTERS {
        let own = Rc::clone(settings);
        let setter = move |lua: &Lua, _: &Rc<State>, args| set(lua, &own, (name, parameters), args);
        table.raw_set(*name, state.function(lua, setter)?)?;
    }
    Ok(table)
}

/// Changes each setting for which an argument is given, and returns the values of all the function's settings.
fn set(
    lua: &Lua,
    kept: &Cell<Settings>,
    (name, parameters): (&str, &[Parameter]),
    mut args: MultiValue,
) -> Result<MultiValue> {
    let (mut settings, mut results) = (kept.get(), MultiValue::new());
    for (at, (field, kind)) in (1..).zip(parameters) {
        let wrong = |why: String| Error::runtime(format!("bad argument #{at} to '{name}' ({why})"));
        let setting = field(&mut settings);
        *setting = match (args.pop_front().unwrap_or(Value::Nil), kind) {
            (Value::Nil, _) => *setting,
            (Value::Boolean(on), Kind::Words(_)) => i32::from(on),
            (value, Kind::Words(words)) => {
                let found = words.iter().position(|word| value.as_string().is_some_and(|it| it == word));
                found.ok_or_else(|| wrong(format!("expected one of {}", words.join(", "))))? as i32
            }
            (value, Kind::Numbers(range)) => {
                let number = lua.coerce_number(value)?.map(|it| it as i32).filter(|it| range.contains(it));
                let (least, most) = (range.start(), range.end());
                number.ok_or_else(|| wrong(format!("expected integer between {least} and {most}")))?
            }
        };
        results.push_back(match kind {
            Kind::Words(_) if *setting == NULL => Value::String(lua.create_string("null")?),
            Kind::Words(_) => Value::Boolean(*setting == 1),
            Kind::Numbers(_) => Value::Integer((*setting).into()),
        });
    }
    kept.set(settings);
    Ok(results)
}
