//! The library `bit`: operations on numbers of 32 bits.

use mlua::{Lua, Number, Result, Table, Variadic};

/// A number rounded to an integer, modulo 2^32.
fn bits(number: Number) -> u32 {
    const ALL: Number = 4_294_967_296.0;
    number.round_ties_even().rem_euclid(ALL) as u32
}

fn signed(bits: u32) -> Number {
    Number::from(bits as i32)
}

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let one = |name, act: fn(u32) -> u32| {
        table.raw_set(name, lua.create_function(move |_, a: Number| Ok(signed(act(bits(a)))))?)
    };
    one("tobit", |a| a)?;
    one("bnot", |a| !a)?;
    one("bswap", u32::swap_bytes)?;
    let two = |name, act: fn(u32, u32) -> u32| {
        let apply = move |_: &Lua, (a, n): (Number, Number)| Ok(signed(act(bits(a), bits(n) & 31)));
        table.raw_set(name, lua.create_function(apply)?)
    };
    two("lshift", |a, n| a << n)?;
    two("rshift", |a, n| a >> n)?;
    two("arshift", |a, n| (a as i32 >> n) as u32)?;
    two("rol", u32::rotate_left)?;
    two("ror", u32::rotate_right)?;
    let all = |name, act: fn(u32, u32) -> u32| {
        let apply = move |_: &Lua, (first, rest): (Number, Variadic<Number>)| {
            Ok(signed(rest.iter().fold(bits(first), |all, next| act(all, bits(*next)))))
        };
        table.raw_set(name, lua.create_function(apply)?)
    };
    all("band", |a, b| a & b)?;
    all("bor", |a, b| a | b)?;
    all("bxor", |a, b| a ^ b)?;
    let hex = |_: &Lua, (a, digits): (Number, Option<i32>)| {
        let digits = digits.unwrap_or(8);
        let text = format!("{:08x}", bits(a));
        let text = text[8 - digits.unsigned_abs().min(8) as usize..].to_owned();
        Ok(if digits < 0 { text.to_uppercase() } else { text })
    };
    table.raw_set("tohex", lua.create_function(hex)?)?;
    Ok(table)
}
