//! `cjson.encode`.

use super::{NULL, Settings};
use crate::{
    limits::{JSON_BYTES, JSON_DEPTH},
    lua::{budget::Budget, number},
};
use mlua::{Error, Number, Result, Table, Value};

pub(super) fn text(budget: &Budget, settings: Settings, value: &Value) -> Result<Vec<u8>> {
    let mut encoder = Encoder { budget, settings, out: Vec::new() };
    encoder.value(value, settings.encode_depth.min(JSON_DEPTH))?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    budget: &'a Budget,
    settings: Settings,
    out: Vec<u8>,
}

impl Encoder<'_> {
    /// `depth`: how many more tables may be nested. This function recurses once per nesting level, so helpers do all
    /// other work, to keep its stack frame small.
    fn value(&mut self, value: &Value, depth: i32) -> Result<()> {
        let Value::Table(table) = value else { return self.scalar(value) };
        match self.length(table, depth)? {
            0 => self.object(table, depth - 1),
            length => self.array(table, length, depth - 1),
        }
    }

    fn check(&self) -> Result<()> {
        self.budget.check()?;
        if self.out.len() > JSON_BYTES {
            return Err(Error::runtime("Cannot serialise, excessive length"));
        }
        Ok(())
    }

    #[inline(never)]
    fn scalar(&mut self, value: &Value) -> Result<()> {
        self.check()?;
        match value {
            Value::Nil => self.out.extend(b"null"),
            value if value.is_null() => self.out.extend(b"null"),
            Value::Boolean(truth) => self.out.extend(truth.to_string().bytes()),
            Value::Integer(number) => self.number(*number as Number)?,
            Value::Number(number) => self.number(*number)?,
            Value::String(text) => put_text(&text.as_bytes(), &mut self.out)?,
            other => {
                let text = format!("Cannot serialise {}: type not supported", other.type_name());
                return Err(Error::runtime(text));
            }
        }
        Ok(())
    }

    fn number(&mut self, number: Number) -> Result<()> {
        match (number.is_finite(), self.settings.encodes_invalid) {
            (false, 0) => return Err(Error::runtime("Cannot serialise number: must not be NaN or Inf")),
            (false, NULL) => self.out.extend(b"null"),
            _ => self.out.extend(number::text(number, self.settings.digits).bytes()),
        }
        Ok(())
    }

    /// The length of a table whose keys are all positive whole numbers. 0: the table is an object.
    #[inline(never)]
    fn length(&self, table: &Table, depth: i32) -> Result<i64> {
        self.check()?;
        if depth == 0 {
            return Err(Error::runtime("Cannot serialise, excessive depth"));
        }
        let (mut last, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.budget.check()?;
            match pair?.0 {
                Value::Integer(at) if at > 0 => (last, count) = (last.max(at), count + 1),
                _ => return Ok(0),
            }
        }
        let Settings { sparse_converts, sparse_ratio: ratio, sparse_safe: safe, .. } = self.settings;
        match ratio > 0 && last > i64::from(safe) && last > i64::from(ratio) * count {
            false => Ok(last),
            true if sparse_converts == 1 => Ok(0),
            true => Err(Error::runtime("Cannot serialise table: excessively sparse array")),
        }
    }

    fn array(&mut self, table: &Table, length: i64, depth: i32) -> Result<()> {
        for at in 1..=length {
            self.out.push(if at == 1 { b'[' } else { b',' });
            self.value(&table.raw_get(at)?, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: i32) -> Result<()> {
        self.out.push(b'{');
        for (count, pair) in table.pairs::<Value, Value>().enumerate() {
            let (name, value) = pair?;
            if count > 0 {
                self.out.push(b',');
            }
            self.name(&name)?;
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    #[inline(never)]
    fn name(&mut self, name: &Value) -> Result<()> {
        match (name, number::of(name)) {
            (Value::String(text), _) => put_text(&text.as_bytes(), &mut self.out)?,
            (_, Some(number)) => {
                put_text(number::text(number, self.settings.digits).as_bytes(), &mut self.out)?
            }
            _ => return Err(Error::runtime("Cannot serialise table: table key must be a number or string")),
        }
        self.out.push(b':');
        Ok(())
    }
}

fn put_text(text: &[u8], out: &mut Vec<u8>) -> Result<()> {
    if out.len() + text.len() > JSON_BYTES {
        return Err(Error::runtime("Cannot serialise, excessive length"));
    }
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            8 => out.extend(b"\\b"),
            12 => out.extend(b"\\f"),
            0..32 | 127 => {
                let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
                out.extend([b'\\', b'u', b'0', b'0', digit(byte >> 4), digit(byte & 15)]);
            }
            _ => out.push(byte),
        }
    }
    out.push(b'"');
    Ok(())
}
