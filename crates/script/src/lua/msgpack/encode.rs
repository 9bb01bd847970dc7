//! `cmsgpack.pack`. Each value gets its shortest form.

use crate::{
    limits::MSGPACK_PACK_DEPTH,
    lua::{
        budget::{Budget, Excess},
        number,
    },
};
use mlua::{MultiValue, Number, Result, Table, Value};

const NIL: u8 = 0xc0;

pub(super) fn bytes(budget: &Budget, values: MultiValue) -> Result<Vec<u8>> {
    let mut encoder = Encoder { budget, out: Vec::new() };
    values.into_iter().try_for_each(|value| encoder.value(&value, 0))?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    budget: &'a Budget,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.budget.check()?;
        match value {
            Value::Boolean(truth) => self.put(&[0xc2 + u8::from(*truth)]),
            Value::Integer(number) => self.integer(*number),
            Value::Number(number) => self.number(*number),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(table) if depth < MSGPACK_PACK_DEPTH => self.table(table, depth + 1),
            _ => self.put(&[NIL]),
        }
    }

    /// A table may be referenced many times, so the output can be far larger than the script's memory.
    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        if self.out.len() + bytes.len() > self.budget.free_string_bytes() {
            return Err(self.budget.exceed(Excess::Memory));
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// A type byte, and the lowest `width` bytes of a number.
    fn tagged(&mut self, tag: u8, number: u64, width: usize) -> Result<()> {
        self.put(&[tag])?;
        self.put(&number.to_be_bytes()[size_of::<u64>() - width..])
    }

    fn integer(&mut self, number: i64) -> Result<()> {
        let (tag, width) = match number {
            -32..0x80 => (number as u8, 0),
            0x80..0x100 => (0xcc, 1),
            0x100..0x1_0000 => (0xcd, 2),
            0x1_0000..0x1_0000_0000 => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
            -0x80..-32 => (0xd0, 1),
            -0x8000..-0x80 => (0xd1, 2),
            -0x8000_0000..-0x8000 => (0xd2, 4),
            _ => (0xd3, 8),
        };
        self.tagged(tag, number as u64, width)
    }

    fn number(&mut self, number: Number) -> Result<()> {
        let (whole, single) = (number::whole(number), number as f32);
        match () {
            () if whole as Number == number => self.integer(whole),
            () if Number::from(single) == number => self.tagged(0xca, single.to_bits().into(), 4),
            () => self.tagged(0xcb, number.to_bits(), 8),
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        let (tag, width) = match text.len() {
            length @ 0..32 => (0xa0 | length as u8, 0),
            32..0x100 => (0xd9, 1),
            0x100..0x1_0000 => (0xda, 2),
            _ => (0xdb, 4),
        };
        self.tagged(tag, text.len() as u64, width)?;
        self.put(text)
    }

    /// An array if the keys are 1 to n, otherwise a map.
    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let (mut count, mut last) = (0, Some(0));
        for pair in table.pairs::<Value, Value>() {
            self.budget.check()?;
            count += 1;
            last = pair?.0.as_integer().filter(|at| *at > 0).zip(last).map(|(at, last)| at.max(last));
        }
        let is_array = last == Some(count);
        let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
        match count {
            0..16 => self.put(&[short | count as u8])?,
            16..0x1_0000 => self.tagged(long, count as u64, 2)?,
            _ => self.tagged(long + 1, count as u64, 4)?,
        }
        if is_array {
            return (1..=count).try_for_each(|at| self.value(&table.raw_get(at)?, depth));
        }
        table.pairs::<Value, Value>().try_for_each(|pair| {
            let (key, value) = pair?;
            self.value(&key, depth)?;
            self.value(&value, depth)
        })
    }
}
