//! `math.random`: the numbers of Redis. This is the generator `drand48` of POSIX.

use mlua::{Error, Lua, MultiValue, Number, Result};
use std::cell::Cell;

const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const MASK: u64 = (1 << 48) - 1;

#[derive(Debug)]
pub(crate) struct Random(Cell<u64>);

impl Default for Random {
    fn default() -> Random {
        Random(Cell::new(0x1234_ABCD_330E))
    }
}

impl Random {
    /// Restarts the sequence, like `srand48`.
    pub(crate) fn seed(&self, seed: i32) {
        self.0.set((u64::from(seed as u32) << 16) | 0x330E);
    }

    /// `math.random`: a fraction, or a whole number up to a limit or between two. Fractions of the limits are cut off.
    pub(crate) fn within(&self, lua: &Lua, mut args: MultiValue) -> Result<Number> {
        while args.back().is_some_and(mlua::Value::is_nil) {
            args.pop_back();
        }
        let wrong = |at: usize, why: &str| Error::runtime(format!("bad argument #{at} to 'random' ({why})"));
        let limit = |at: usize| {
            let (value, kind) = (args[at - 1].clone(), args[at - 1].type_name());
            let number = lua.coerce_number(value)?.map(Number::trunc);
            number.ok_or_else(|| wrong(at, &format!("number expected, got {kind}")))
        };
        let part = self.next();
        let (first, last) = match args.len() {
            0 => return Ok(part),
            1 => (1.0, limit(1)?),
            _ => (limit(1)?, limit(2)?),
        };
        if first > last {
            return Err(wrong(args.len().min(2), "interval is empty"));
        }
        Ok((part * (last - first + 1.0)).floor() + first)
    }

    /// The next number, from 0 to less than 1.
    fn next(&self) -> f64 {
        let next = self.0.get().wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        self.0.set(next);
        let number = next >> 17;
        (number % i32::MAX as u64) as f64 / f64::from(i32::MAX)
    }
}
