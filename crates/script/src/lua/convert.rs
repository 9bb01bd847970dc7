//! Replies as Lua values, and Lua values as replies: with the rules of Redis.

use super::{
    budget::{Budget, Excess},
    number,
};
use crate::limits::{ANSWER_VALUES, ELEMENT_BYTES, STRING_BYTES};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, collection::Score, limits::ChangeLimits};
use clockwise_wire::{
    limits::{REPLY_DEPTH, REPLY_LINE_BYTES},
    resp::Reply,
};
use mlua::{Error, Lua, LuaString, Number, Result, Table, Value};

/// A table with one field, whose name gives the value its type.
fn wrapped(lua: &Lua, name: &str, value: Value) -> Result<Value> {
    let table = lua.create_table_with_capacity(0, 1)?;
    table.raw_set(name, value)?;
    Ok(Value::Table(table))
}

fn field(lua: &Lua, name: &str, text: &[u8]) -> Result<Value> {
    wrapped(lua, name, Value::String(lua.create_string(text)?))
}

fn list(
    lua: &Lua,
    budget: &Budget,
    capacity: usize,
    items: impl Iterator<Item = Result<Value>>,
) -> Result<Value> {
    let table = lua.create_table_with_capacity(capacity, 0)?;
    for (at, item) in (1..).zip(items) {
        budget.check()?;
        table.raw_set(at, item?)?;
    }
    Ok(Value::Table(table))
}

/// The table has its final size from the start: growing it could not be stopped, and takes long if its keys collide.
fn map(
    lua: &Lua,
    budget: &Budget,
    pairs: impl ExactSizeIterator<Item = Result<(Value, Value)>>,
) -> Result<Value> {
    let table = lua.create_table_with_capacity(0, pairs.len())?;
    for pair in pairs {
        budget.check()?;
        let (key, value) = pair?;
        table.raw_set(key, value)?;
    }
    Ok(Value::Table(table))
}

/// What `redis.call` returns. `resp3`: the script has asked for the types of RESP3.
pub(super) fn to_lua(lua: &Lua, budget: &Budget, reply: &Reply, resp3: bool) -> Result<Value> {
    let convert = |reply: &Reply| to_lua(lua, budget, reply, resp3);
    Ok(match reply {
        Reply::Integer(number) => Value::Number(*number as Number),
        Reply::Bulk(bytes) | Reply::Verbatim { text: bytes, .. } => Value::String(lua.create_string(bytes)?),
        Reply::Null | Reply::NullArray if resp3 => Value::Nil,
        Reply::Double(text) if resp3 => {
            let number = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
            return wrapped(lua, "double", Value::Number(number.unwrap_or(Number::NAN)));
        }
        Reply::Double(text) => Value::String(lua.create_string(text)?),
        Reply::Simple(text) => return field(lua, "ok", text),
        Reply::Error(text) => return field(lua, "err", text),
        Reply::Map(pairs) | Reply::Streams(pairs) if resp3 => {
            let pairs = pairs.iter().map(|(key, value)| Ok((convert(key)?, convert(value)?)));
            return wrapped(lua, "map", map(lua, budget, pairs)?);
        }
        Reply::Set(members) if resp3 => {
            let pairs = members.iter().map(|member| Ok((convert(member)?, Value::Boolean(true))));
            return wrapped(lua, "set", map(lua, budget, pairs)?);
        }
        Reply::Pairs(pairs) | Reply::Streams(pairs) if resp3 || matches!(reply, Reply::Streams(_)) => {
            let pair = |(first, second): &(Reply, Reply)| {
                list(lua, budget, 2, [first, second].into_iter().map(convert))
            };
            list(lua, budget, pairs.len(), pairs.iter().map(pair))?
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            let items = pairs.iter().flat_map(|(first, second)| [first, second]);
            list(lua, budget, 2 * pairs.len(), items.map(convert))?
        }
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            // What `#` answers for a table with gaps depends on how the table has grown. Redis begins with an empty one.
            let has_gaps = resp3 && items.contains(&Reply::Null);
            list(lua, budget, if has_gaps { 0 } else { items.len() }, items.iter().map(convert))?
        }
        Reply::Boolean(truth) => Value::Boolean(*truth),
        _ => Value::Boolean(false),
    })
}

/// About the size of the largest string or table that [`to_lua`] makes of a reply.
pub(super) fn largest_object_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            items.iter().map(largest_object_bytes).fold(items.len() * ELEMENT_BYTES, usize::max)
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::Streams(pairs) => {
            let items = pairs.iter().flat_map(|(first, second)| [first, second]);
            items.map(largest_object_bytes).fold(2 * pairs.len() * ELEMENT_BYTES, usize::max)
        }
        Reply::Bulk(text) | Reply::Simple(text) | Reply::Error(text) | Reply::Verbatim { text, .. } => {
            text.len()
        }
        _ => 0,
    }
}

/// The field names that give a table a special meaning, as Lua strings. Creating them for each table would dominate the time.
struct Names {
    err: LuaString,
    ok: LuaString,
    double: LuaString,
    big_number: LuaString,
    verbatim_string: LuaString,
    map: LuaString,
    set: LuaString,
}

impl Names {
    fn new(lua: &Lua) -> Result<Names> {
        Ok(Names {
            err: lua.create_string("err")?,
            ok: lua.create_string("ok")?,
            double: lua.create_string("double")?,
            big_number: lua.create_string("big_number")?,
            verbatim_string: lua.create_string("verbatim_string")?,
            map: lua.create_string("map")?,
            set: lua.create_string("set")?,
        })
    }
}

/// Makes the answer of a script from the value that it has returned.
pub(super) fn answer(lua: &Lua, budget: &Budget, value: &Value, resp3: bool) -> Result<ChangeResult> {
    let names = value.is_table().then(|| Names::new(lua)).transpose()?;
    let mut builder =
        ReplyBuilder { budget, names: names.as_ref(), resp3, values: ANSWER_VALUES, bytes: STRING_BYTES };
    match budget.as_command(|| builder.reply(value, 0)).map(|reply| ChangeResult::resp3(&reply)) {
        Ok(ChangeResult::Resp3(bytes)) if bytes.len() > ChangeLimits::LARGE.change_bytes => {
            Err(budget.exceed(Excess::Answer))
        }
        Ok(result) => Ok(result),
        Err(ConvertError::TooDeep) => Ok(ChangeResult::error("ERR reached lua stack limit")),
        Err(ConvertError::TooLarge) => Err(budget.exceed(Excess::Answer)),
        Err(ConvertError::Failed(error)) => Err(error),
    }
}

/// Builds a reply within limits. A table may be referenced many times, so the reply can be far larger than the script's memory.
struct ReplyBuilder<'a> {
    budget: &'a Budget,
    /// `None` if the script has returned no table.
    names: Option<&'a Names>,
    resp3: bool,
    /// How many values the answer may still have, ...
    values: usize,
    /// ... and how many bytes of text.
    bytes: usize,
}

/// Why there is no answer.
enum ConvertError {
    TooDeep,
    TooLarge,
    Failed(Error),
}

impl From<Error> for ConvertError {
    fn from(error: Error) -> ConvertError {
        ConvertError::Failed(error)
    }
}

type Converted<T> = std::result::Result<T, ConvertError>;

impl ReplyBuilder<'_> {
    fn reply(&mut self, value: &Value, depth: usize) -> Converted<Reply> {
        if depth + 2 > REPLY_DEPTH {
            return Err(ConvertError::TooDeep);
        }
        self.budget.check()?;
        self.values = self.values.checked_sub(1).ok_or(ConvertError::TooLarge)?;
        Ok(match value {
            Value::String(text) => Reply::Bulk(self.text(&text.as_bytes())?),
            Value::Integer(number) => Reply::Integer(*number),
            Value::Number(number) => Reply::Integer(number::whole(*number)),
            Value::Boolean(truth) if self.resp3 => Reply::Boolean(*truth),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Table(table) => {
                let names = self.names.expect("only a table holds tables");
                match self.single(table, names)? {
                    Some(reply) => reply,
                    None => self.several(table, names, depth + 1)?,
                }
            }
            _ => Reply::Null,
        })
    }

    /// A table that stands for one value. A field of another type than Redis expects does not count.
    fn single(&mut self, table: &Table, names: &Names) -> Converted<Option<Reply>> {
        if let Value::String(text) = table.raw_get(&names.err)? {
            return Ok(Some(Reply::Error(self.line(&text)?)));
        }
        if let Value::String(text) = table.raw_get(&names.ok)? {
            return Ok(Some(Reply::Simple(self.line(&text)?)));
        }
        if let Some(number) = number::of(&table.raw_get(&names.double)?) {
            let text = if number.is_nan() { "nan".into() } else { Score::text(number) };
            return Ok(Some(Reply::Double(self.text(text.as_bytes())?)));
        }
        if let Value::String(text) = table.raw_get(&names.big_number)? {
            return Ok(Some(Reply::BigNumber(self.line(&text)?)));
        }
        if let Value::Table(verbatim) = table.raw_get(&names.verbatim_string)?
            && let Value::String(name) = verbatim.raw_get("format")?
            && let Value::String(text) = verbatim.raw_get("string")?
        {
            let mut format = [b' '; 3];
            format.iter_mut().zip(name.as_bytes().iter()).for_each(|(place, byte)| *place = *byte);
            return Ok(Some(Reply::Verbatim { format, text: self.text(&text.as_bytes())? }));
        }
        Ok(None)
    }

    /// A map, a set, or a list up to its first gap.
    fn several(&mut self, table: &Table, names: &Names, depth: usize) -> Converted<Reply> {
        if let Value::Table(map) = table.raw_get(&names.map)? {
            let pairs = map.pairs::<Value, Value>().map(|pair| {
                let (key, value) = pair?;
                Ok((self.reply(&key, depth)?, self.reply(&value, depth)?))
            });
            return Ok(Reply::Map(pairs.collect::<Converted<_>>()?));
        }
        if let Value::Table(set) = table.raw_get(&names.set)? {
            let members = set.pairs::<Value, Value>().map(|pair| self.reply(&pair?.0, depth));
            return Ok(Reply::Set(members.collect::<Converted<_>>()?));
        }
        let items = table.sequence_values::<Value>().map(|value| self.reply(&value?, depth));
        Ok(Reply::Array(items.collect::<Converted<_>>()?))
    }

    fn text(&mut self, text: &[u8]) -> Converted<Bytes> {
        self.bytes = self.bytes.checked_sub(text.len()).ok_or(ConvertError::TooLarge)?;
        Ok(Bytes::copy_from_slice(text))
    }

    /// Text that is sent as one line of UTF-8, between RESP's type byte and the line end.
    fn line(&mut self, text: &LuaString) -> Converted<Bytes> {
        let text = text.as_bytes();
        let line = String::from_utf8_lossy(&text[..text.len().min(REPLY_LINE_BYTES)]);
        if line.len() + 2 > REPLY_LINE_BYTES {
            Err(ConvertError::TooLarge)
        } else {
            self.text(line.as_bytes())
        }
    }
}
