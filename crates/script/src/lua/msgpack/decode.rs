//! `cmsgpack.unpack`. Lua values are made while the input is read, so a length alone allocates nothing, and the memory limit of the
//! interpreter holds for all of them.

use crate::{
    limits::MSGPACK_UNPACK_DEPTH,
    lua::{budget::Budget, raised::raised},
};
use mlua::{Error, Lua, Number, Result, Table, Value};
use std::rc::Rc;

/// Values decoded between two checks of the budget.
const SAMPLE_EVERY: usize = 16;

pub(super) struct Decoder<'a> {
    lua: &'a Lua,
    budget: &'a Rc<Budget>,
    rest: &'a [u8],
    values: usize,
}

/// What a type byte begins.
enum Head {
    Scalar(Value),
    Table { table: Table, length: u64, is_map: bool },
}

impl<'a> Decoder<'a> {
    pub(super) fn new(lua: &'a Lua, budget: &'a Rc<Budget>, input: &'a [u8]) -> Decoder<'a> {
        Decoder { lua, budget, rest: input, values: 0 }
    }

    pub(super) fn left_bytes(&self) -> usize {
        self.rest.len()
    }

    /// The next value, inside `depth` tables. Recurses once per nesting level. Helpers do all other work, to keep its stack frame small.
    pub(super) fn value(&mut self, depth: usize) -> Result<Value> {
        let (table, length, is_map) = match self.head(depth)? {
            Head::Scalar(value) => return Ok(value),
            Head::Table { table, length, is_map } => (table, length, is_map),
        };
        for at in 1..=length {
            let key = if is_map { self.value(depth + 1) } else { Ok(Value::Number(at as Number)) }?;
            put(&table, key, self.value(depth + 1))?;
        }
        Ok(Value::Table(table))
    }

    #[inline(never)]
    fn head(&mut self, depth: usize) -> Result<Head> {
        self.values += 1;
        if self.values.is_multiple_of(SAMPLE_EVERY) {
            self.budget.sample(self.lua)?;
        }
        let (length, is_map) = match self.unsigned(1)? as u8 {
            tag @ 0x80..=0x9f => (u64::from(tag & 0xf), tag < 0x90),
            tag @ 0xdc..=0xdf => (self.unsigned(2 << (tag & 1))?, tag >= 0xde),
            tag => return self.scalar(tag).map(Head::Scalar),
        };
        if depth == MSGPACK_UNPACK_DEPTH {
            return Err(Error::runtime(format!("Tables are nested more than {MSGPACK_UNPACK_DEPTH} deep.")));
        }
        Ok(Head::Table { table: self.lua.create_table()?, length, is_map })
    }

    fn scalar(&mut self, tag: u8) -> Result<Value> {
        Ok(match tag {
            0..=0x7f | 0xe0.. => Value::Number((tag as i8).into()),
            0xa0..=0xbf => self.string(u64::from(tag & 0x1f))?,
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(tag == 0xc3),
            0xca => Value::Number(f32::from_bits(self.unsigned(4)? as u32).into()),
            0xcb => Value::Number(Number::from_bits(self.unsigned(8)?)),
            // As in Redis, a number from 2^63 on becomes negative.
            0xcc..=0xcf => Value::Number(self.unsigned(1 << (tag & 3))? as i64 as Number),
            0xd0..=0xd3 => {
                let width = 1 << (tag & 3);
                let unused_bits = 64 - 8 * width;
                Value::Number(((self.unsigned(width)? << unused_bits) as i64 >> unused_bits) as Number)
            }
            0xd9..=0xdb => {
                let length = self.unsigned(1 << (tag - 0xd9))?;
                self.string(length)?
            }
            _ => return Err(Error::runtime("Bad data format in input.")),
        })
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        let taken = usize::try_from(length).ok().and_then(|length| self.rest.split_off(..length));
        taken.ok_or_else(|| Error::runtime("Missing bytes in input."))
    }

    fn unsigned(&mut self, width: u64) -> Result<u64> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn string(&mut self, length: u64) -> Result<Value> {
        self.lua.create_string(self.take(length)?).map(Value::String)
    }
}

#[inline(never)]
fn put(table: &Table, key: Value, value: Result<Value>) -> Result<()> {
    match (key, value?) {
        (Value::Nil, _) => Err(raised("ERR table index is nil")),
        (Value::Number(number), _) if number.is_nan() => Err(raised("ERR table index is NaN")),
        (key, value) => table.raw_set(key, value),
    }
}
