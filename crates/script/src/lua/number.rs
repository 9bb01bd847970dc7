//! Numbers of Lua as integers and as text, in the way of C.

use mlua::{Number, Value};

/// The number in a value. Lua 5.1 has one number type, which `mlua` splits into two variants. Strings are not converted.
pub(super) fn of(value: &Value) -> Option<Number> {
    match value {
        Value::Integer(number) => Some(*number as Number),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Truncates to an integer. A number out of range becomes `i64::MIN`, as on the processors on which Redis usually runs.
pub(super) fn whole(number: Number) -> i64 {
    const END: Number = 9_223_372_036_854_775_808.0;
    if (-END..END).contains(&number) { number as i64 } else { i64::MIN }
}

/// A number with at most this many digits, as `%.17g` in C. `digits` is at least 1.
pub(super) fn text(number: Number, digits: i32) -> String {
    if number.is_nan() {
        return "nan".to_owned();
    }
    if number != 0.0 && number.fract() == 0.0 && number.abs() < Number::powi(10.0, digits) {
        return whole(number).to_string();
    }
    let scientific = format!("{number:.*e}", (digits - 1) as usize);
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    if (-4..digits).contains(&exponent) {
        return trim(&format!("{number:.*}", (digits - 1 - exponent) as usize));
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", trim(mantissa), exponent.abs())
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn numbers_have_the_form_of_c() {
        for (number, digits, expected) in [
            (0.1, 17, "0.10000000000000001"),
            (1e15, 17, "1000000000000000"),
            (1e20, 17, "1e+20"),
            (-2.5, 17, "-2.5"),
            (0.0001, 17, "0.0001"),
            (1.5e-7, 17, "1.4999999999999999e-07"),
            (0.1, 14, "0.1"),
            (1e14, 14, "1e+14"),
            (0.0, 14, "0"),
            (1234.0, 3, "1.23e+03"),
        ] {
            assert_eq!(text(number, digits), expected);
        }
    }
}
