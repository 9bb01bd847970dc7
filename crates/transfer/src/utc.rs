//! Times as text in the form of RFC 3339, and as milliseconds since 1970.

use std::time::{SystemTime, UNIX_EPOCH};
use time::{Date, Month};

/// The milliseconds of a day.
pub(crate) const DAY_MS: u64 = 86_400_000;

pub(crate) fn to_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// `2031-05-17T08:00:00Z`.
pub fn format(time_ms: u64) -> String {
    clockwise_tls::format_time((time_ms / 1_000).cast_signed())
}

/// `20310517T080000Z`.
pub(crate) fn format_compact(time_ms: u64) -> String {
    format(time_ms).replace(['-', ':'], "")
}

/// Reads a day, or a day with a time and an optional zone. Returns the last millisecond that the text names, so that
/// `2031-05-17` covers the whole day.
pub fn parse(text: &str) -> Result<u64, String> {
    last_ms(&text.trim().to_ascii_uppercase()).ok_or_else(|| {
        "expected a time in UTC such as 2031-05-17, 2031-05-17T08:00 or 2031-05-17T08:00:00+02:00".into()
    })
}

fn last_ms(text: &str) -> Option<u64> {
    let Some((date, time)) = text.split_once(['T', ' ']) else {
        return Some(midnight_ms(text)? + DAY_MS - 1);
    };
    let (time, ahead_s) = match time.find(['+', '-']) {
        Some(at) => {
            let [hours, minutes] = numbers(&time[at + 1..], ':', [23, 59])?;
            let offset_s = (hours * 3_600 + minutes * 60).cast_signed();
            (&time[..at], if time[at..].starts_with('+') { offset_s } else { -offset_s })
        }
        None => (time.strip_suffix('Z').unwrap_or(time), 0),
    };
    let (time, fraction) = time.split_once('.').unwrap_or((time, "999"));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let millis: u64 = format!("{fraction:0<3}")[..3].parse().ok()?;
    let [hours, minutes, seconds] = numbers(time, ':', [23, 59, 59])
        .or_else(|| numbers(time, ':', [23, 59]).map(|[hours, minutes]| [hours, minutes, 59]))?;
    let local_ms = midnight_ms(date)? + (hours * 3_600 + minutes * 60 + seconds) * 1_000 + millis;
    local_ms.checked_add_signed(-ahead_s * 1_000)
}

/// The first millisecond of a date. `None` before 1970.
fn midnight_ms(date: &str) -> Option<u64> {
    let [year, month, day] = numbers(date, '-', [9_999, 12, 31])?;
    let date = Date::from_calendar_date(year as i32, Month::try_from(month as u8).ok()?, day as u8).ok()?;
    u64::try_from(date.midnight().as_utc().unix_timestamp() * 1_000).ok()
}

fn numbers<const N: usize>(text: &str, separator: char, most: [u64; N]) -> Option<[u64; N]> {
    let numbers: Vec<u64> = text.split(separator).map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let numbers: [u64; N] = numbers.try_into().ok()?;
    numbers.iter().zip(most).all(|(number, most)| *number <= most).then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::{format, parse};

    #[test]
    fn a_time_names_its_last_millisecond() {
        assert_eq!(parse("1970-01-02T00:00:01.5Z"), Ok(86_401_500));
        for (text, last) in [
            ("2032-02-29", "2032-02-29T23:59:59Z"),
            ("2031-05-17 08:00", "2031-05-17T08:00:59Z"),
            ("2031-05-17t08:00:07z", "2031-05-17T08:00:07Z"),
            ("2031-01-01T01:00:00+02:00", "2030-12-31T23:00:00Z"),
            ("2031-01-01T01:00:00-02:30", "2031-01-01T03:30:00Z"),
        ] {
            assert_eq!(parse(text).map(|ms| (format(ms), ms % 1_000)), Ok((last.to_owned(), 999)));
        }
        for bad in [
            "",
            "monday",
            "2031-02-29",
            "2031-00-01",
            "1969-12-31",
            "2031-05-17T24:00",
            "2031-05-17T08:00:00.é",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
