//! Times as text in the form of RFC 3339, and as milliseconds since 1970.

use std::{
    sync::LazyLock,
    time::{SystemTime, UNIX_EPOCH},
};
use time::{
    OffsetDateTime,
    format_description::{OwnedFormatItem, parse_owned},
    parsing::Parsed,
};

/// RFC 3339, in which the time of day, its seconds and its zone may be missing.
static TIME: LazyLock<OwnedFormatItem> = LazyLock::new(|| {
    let description = "[year]-[month padding:none]-[day padding:none][optional [[first [T][ ]]\
        [hour padding:none]:[minute][optional [:[second][optional [.[subsecond]]]]]\
        [optional [[first [Z][[offset_hour sign:mandatory padding:none]\
        [optional [[optional [:]][offset_minute]]]]]]]]]";
    parse_owned::<2>(description).expect("the description is valid")
});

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
    let end_of_day = Parsed::new().with_hour_24(23)?.with_minute(59)?.with_second(59)?;
    let mut parsed = end_of_day.with_subsecond(999_000_000)?.with_offset_hour(0)?;
    parsed.parse_item(text.as_bytes(), &*TIME).ok().filter(|rest| rest.is_empty())?;
    u64::try_from(OffsetDateTime::try_from(parsed).ok()?.unix_timestamp_nanos().div_euclid(1_000_000)).ok()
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
            ("2031-01-01T01:00:00+0230", "2030-12-31T22:30:00Z"),
            ("2031-01-01 01:00:00-02", "2031-01-01T03:00:00Z"),
            ("2031-1-2T1:00-00:30", "2031-01-02T01:30:59Z"),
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
            "2031-05-17T08",
            "2031-05-17T24:00",
            "2031-05-17T08:00:00.é",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
