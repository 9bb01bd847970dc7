//! Scores, and the order in which sets keep their members.

use alloc::{format, string::String};
use clockwise_wire::decimal;
use core::cmp::Ordering;

/// A score in its stored form: a little-endian IEEE 754 number that is not NaN.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Score(pub(super) [u8; 8]);

impl Score {
    /// The stored form of a number.
    pub fn new(score: f64) -> Score {
        Score(score.to_le_bytes())
    }

    /// Reads a score as Redis does. `None`: the text is no number, or its number is too large or too small for a double.
    pub fn parse(text: &[u8]) -> Option<f64> {
        let text = core::str::from_utf8(text).ok()?;
        let number = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
        let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
        let has_digits = mantissa.bytes().any(|byte| (b'1'..=b'9').contains(&byte));
        (!has_digits || number.is_finite() && number != 0.0).then_some(number)
    }

    /// The shortest text that gives the number back, in the notation of Redis 7.2.
    pub fn text(score: f64) -> String {
        let is_integer = score.abs() < (1u64 << 62) as f64 && score == score as i64 as f64;
        if is_integer && score != 0.0 {
            return format!("{}", score as i64);
        }
        let scientific = format!("{score:e}");
        let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
        let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
        let exponent: i32 = exponent.parse().unwrap_or(0);
        // The power of ten of the last digit.
        let last = exponent + 1 - digits;
        let is_plain = if last >= 0 { exponent < digits + 7 } else { last > -7 || exponent.abs() < 4 };
        if is_plain { format!("{score}") } else { format!("{mantissa}e{exponent:+}") }
    }
}

/// The order of a set: integers first and by value, as Redis answers sets of integers, then other members by their bytes.
pub fn member_order(a: &[u8], b: &[u8]) -> Ordering {
    member_sort_key(a).cmp(&member_sort_key(b))
}

/// What [`member_order`] compares, for sorting many members with one parse each. `Ok` sorts before `Err`.
#[inline]
pub(crate) fn member_sort_key(member: &[u8]) -> Result<i64, &[u8]> {
    decimal::parse_i64(member).ok_or(member)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_have_the_shortest_text() {
        for text in [
            "0",
            "-0",
            "1",
            "-17",
            "1.1",
            "0.001",
            "1e-7",
            "1.5e+300",
            "1e+30",
            "5e-324",
            "inf",
            "-inf",
            "1234.5678901",
        ] {
            assert_eq!(Score::text(Score::parse(text.as_bytes()).unwrap()), text);
        }
        assert_eq!(Score::text(1e18), "1000000000000000000");
    }

    #[test]
    fn scores_outside_the_range_of_a_double_are_refused() {
        for text in ["", " 1", "1 ", "nan", "1e999", "1e-999", "one"] {
            assert_eq!(Score::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(Score::parse(b"+INF"), Some(f64::INFINITY));
        assert_eq!(Score::parse(b"0e-999"), Some(0.0));
    }
}
