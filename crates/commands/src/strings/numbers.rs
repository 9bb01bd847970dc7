//! `INCR`, `DECR`, `INCRBY`, `DECRBY` and `INCRBYFLOAT`. Decimal numbers are exact, with up to 17 digits after the point,
//! as many as Redis shows.

use crate::{
    Change, Command, Draft,
    args::{LimitedArgs, NOT_AN_INTEGER, integer_at},
    command::row::*,
    reply::error,
    strings::get,
};
use alloc::{format, string::String, vec::Vec};
use clockwise_core::changes::change::Entry;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static INCR: CommandSpec = write("incr", Group::String, &[DenyOom, Fast], Metric::Incr)
    .args(2, "key")
    .docs("1.0.0", "Adds 1 to the number in a value, and answers the new number")
    .parse(|args| add_command(args, 1))
    .event(KeyEvent::OnSuccess("incrby"));

pub(crate) static DECR: CommandSpec = write("decr", Group::String, &[DenyOom, Fast], Metric::Incr)
    .args(2, "key")
    .docs("1.0.0", "Subtracts 1 from the number in a value, and answers the new number")
    .parse(|args| add_command(args, -1))
    .event(KeyEvent::OnSuccess("incrby"));

pub(crate) static INCRBY: CommandSpec = write("incrby", Group::String, &[DenyOom, Fast], Metric::Incr)
    .args(3, "key increment")
    .docs("1.0.0", "Adds to the number in a value, and answers the new number")
    .parse(|args| add_command(args, integer_at(args, 2)?))
    .event(KeyEvent::OnSuccess("incrby"));

pub(crate) static DECRBY: CommandSpec = write("decrby", Group::String, &[DenyOom, Fast], Metric::Incr)
    .args(3, "key decrement")
    .docs("1.0.0", "Subtracts from the number in a value, and answers the new number")
    .parse(|args| {
        let negative = integer_at(args, 2)?.checked_neg();
        add_command(args, negative.ok_or(WireError::answer("ERR decrement would overflow"))?)
    })
    .event(KeyEvent::OnSuccess("incrby"));

pub(crate) static INCRBYFLOAT: CommandSpec =
    write("incrbyfloat", Group::String, &[DenyOom, Fast], Metric::Incr)
        .args(3, "key increment")
        .docs("2.6.0", "Adds to the number in a value, which may have a fraction, and answers the new number")
        .parse(|args| {
            let by = args.value(2)?;
            match is_decimal(&by) {
                true => Ok(Command::Modify { key: args.key(1)?, change: Change::IncrByFloat { by } }),
                false => Err(WireError::answer("ERR value is not a valid float")),
            }
        })
        .event(KeyEvent::OnSuccess("incrbyfloat"));

fn add_command(args: &Args, by: i64) -> Result<Command, WireError> {
    Ok(Command::Modify { key: args.key(1)?, change: Change::IncrBy { by } })
}

/// The text of the key's number. A long string is no number.
fn old_text(value: Option<&Entry>) -> &[u8] {
    value.map_or(b"0", |value| if value.typed { &[] } else { &value.bytes })
}

pub(crate) fn incr_by(by: i64, draft: &mut Draft) -> Reply {
    let Some(number) = decimal::parse_i64(old_text(draft.entry())) else {
        return error(NOT_AN_INTEGER);
    };
    let Some(sum) = number.checked_add(by) else {
        return error("ERR increment or decrement would overflow");
    };
    let mut text = Vec::new();
    decimal::push_i64(&mut text, sum);
    draft.set(text.into(), draft.expires_ms());
    Reply::Integer(sum)
}

pub(crate) fn incr_by_float(by: &[u8], draft: &mut Draft) -> Reply {
    let old = old_text(draft.entry());
    match add_decimals(old, by) {
        Some(sum) => {
            draft.set(sum.into(), draft.expires_ms());
            get(draft)
        }
        None if is_decimal(old) && is_decimal(by) => error("ERR increment would produce NaN or Infinity"),
        None => error("ERR value is not a valid float"),
    }
}

/// The text of the sum. `None`: a text is no number, or a number is too large.
pub(crate) fn add_decimals(a: &[u8], b: &[u8]) -> Option<String> {
    parse_decimal(a)?.checked_add(parse_decimal(b)?).map(decimal_text)
}

/// Whether a text that [`is_decimal`] accepts is `inf` or `infinity`.
pub(crate) fn is_infinite(text: &[u8]) -> bool {
    !text.iter().any(u8::is_ascii_digit)
}

/// Whether Redis accepts the text as a number.
pub(crate) fn is_decimal(text: &[u8]) -> bool {
    parse_decimal(text).is_some() || is_too_large(text)
}

const DIGITS: u32 = 17;
const ONE: i128 = 10i128.pow(DIGITS);
/// Larger exponents cannot be represented.
const EXPONENT: u32 = 40;
/// No representable number needs a longer text, unless it is padded with zeros.
const TEXT_BYTES: usize = 256;

/// The number in units of 10^-17. Further digits are rounded. `None` if it is no number, or too large.
fn parse_decimal(text: &[u8]) -> Option<i128> {
    if text.len() > TEXT_BYTES {
        return None;
    }
    let text = core::str::from_utf8(text).ok()?;
    let (text, negative) = match text.as_bytes().first()? {
        b'-' => (&text[1..], true),
        b'+' => (&text[1..], false),
        _ => (text, false),
    };
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if whole.len() + fraction.len() == 0 || !all_digits(whole) || !all_digits(fraction) {
        return None;
    }
    if exponent.unsigned_abs() > EXPONENT || fraction.len() > 64 {
        return None;
    }
    let mut number: i128 = 0;
    // The decimal position of the last digit consumed, as a power of ten.
    let mut place = exponent + whole.trim_start_matches('0').len() as i32;
    let digits = whole.trim_start_matches('0').bytes().chain(fraction.bytes());
    for digit in digits {
        place -= 1;
        let digit = i128::from(digit - b'0');
        if place < -(DIGITS as i32) {
            number += i128::from(place == -(DIGITS as i32) - 1 && digit >= 5);
            break;
        }
        number =
            number.checked_add(digit.checked_mul(10i128.checked_pow((place + DIGITS as i32) as u32)?)?)?;
    }
    Some(if negative { -number } else { number })
}

/// Whether the text is a number that is too large for [`parse_decimal`], or infinity, which Redis takes as a number.
fn is_too_large(text: &[u8]) -> bool {
    let number = core::str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES);
    number.and_then(|text| text.parse::<f64>().ok()).is_some_and(|number| number.abs() >= 1e20)
}

/// The shortest text of a number.
fn decimal_text(number: i128) -> String {
    let sign = if number < 0 { "-" } else { "" };
    let (whole, fraction) = (number.unsigned_abs() / ONE as u128, number.unsigned_abs() % ONE as u128);
    let text = format!("{sign}{whole}.{fraction:017}");
    text.trim_end_matches('0').trim_end_matches('.').into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_and_written_exactly() {
        for (given, shown) in [
            ("0", "0"),
            ("10.50", "10.5"),
            ("-3", "-3"),
            ("+.5", "0.5"),
            ("5.0e3", "5000"),
            ("12e-3", "0.012"),
            ("1234567.891", "1234567.891"),
            ("0.000000000000000014", "0.00000000000000001"),
            ("0.000000000000000016", "0.00000000000000002"),
        ] {
            assert_eq!(decimal_text(parse_decimal(given.as_bytes()).unwrap()), shown, "{given}");
        }
        for bad in ["", "-", ".", "1x", " 1", "1 ", "e5", "nan", "inf", "1e99", "1e-2147483648", "0x10"] {
            assert_eq!(parse_decimal(bad.as_bytes()), None, "{bad}");
        }
    }
}
