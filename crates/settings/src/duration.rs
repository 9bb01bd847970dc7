//! Durations as text: `1500`, `250ms`, `1.5s`, `1m30s`. A number without a unit is in milliseconds.

/// Unit names, and the milliseconds of each.
const UNITS: [(&[&str], u64); 5] = [
    (&["ms", "msec", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
];

/// Reads a duration, and returns its milliseconds.
pub fn parse_ms(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    lower.parse().ok().or_else(|| with_units(&lower)).ok_or_else(|| {
        format!(
            "`{text}` is not a duration in whole milliseconds: write it like 1500, 250ms, 2s, 5m, 1h or 7d"
        )
    })
}

fn with_units(mut rest: &str) -> Option<u64> {
    let mut all_ms: u64 = 0;
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let after = after.trim_start();
        let (unit, after) =
            after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        let (_, unit_ms) = UNITS.iter().find(|(names, _)| names.contains(&unit))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let scale = 10u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let scaled_ms = format!("{whole}{fraction}").parse::<u64>().ok()?.checked_mul(*unit_ms)?;
        if !scaled_ms.is_multiple_of(scale) {
            return None;
        }
        all_ms = all_ms.checked_add(scaled_ms / scale)?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(all_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::parse_ms;

    #[test]
    fn durations_have_units() {
        for (text, ms) in [
            ("1500", 1_500),
            ("0", 0),
            ("250ms", 250),
            (" 2 S ", 2_000),
            ("1.5s", 1_500),
            ("5min", 300_000),
            ("1m30s", 90_000),
            ("1h 1m", 3_660_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
        }
        for text in
            ["", "s", "-1", "-1s", "1.5", "0.5ms", "1m30", "1.2.3s", "2 weeks", "2é", "999999999999999d"]
        {
            assert!(parse_ms(text).expect_err(text).contains("2s"), "{text}");
        }
    }
}
