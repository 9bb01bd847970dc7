//! Sizes in bytes as text: `64MiB`, `1GiB`, `500kB`, `1048576`.

use std::{fmt, str::FromStr};

/// A number of bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ByteSize(pub usize);

/// Unit names in the order in which they are tried, and the bytes of each.
const UNITS: [(&str, u64); 14] = [
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("ti", 1 << 40),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("b", 1),
    ("", 1),
];

impl FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<ByteSize, String> {
        let wrong =
            || format!("`{text}` is not a size: write a whole number and a unit, such as 64MiB or 1GiB");
        let text_trimmed = text.trim();
        let digits = text_trimmed.find(|c: char| !c.is_ascii_digit()).unwrap_or(text_trimmed.len());
        let (number, unit) = text_trimmed.split_at(digits);
        let number: u64 = number.parse().map_err(|_| wrong())?;
        let unit = unit.trim().to_ascii_lowercase();
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit).ok_or_else(wrong)?;
        let bytes = number.checked_mul(*factor).and_then(|bytes| usize::try_from(bytes).ok());
        bytes.map(ByteSize).ok_or_else(|| format!("`{text}` is more than this machine can address"))
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = [("GiB", 1usize << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        match named.iter().find(|(_, unit)| self.0 >= *unit && self.0.is_multiple_of(*unit)) {
            Some((name, unit)) => write!(f, "{}{name}", self.0 / unit),
            None => write!(f, "{}", self.0),
        }
    }
}

/// The largest reserve that the storage engine takes, in percent.
const RESERVE_PERCENT_MAX: u64 = 90;

/// The disk space that a server leaves free.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskReserve {
    /// A size.
    Bytes(u64),
    /// A share of the disk.
    Percent(u64),
}

impl DiskReserve {
    pub(super) fn parse(text: &str) -> Result<DiskReserve, String> {
        let Some(number) = text.strip_suffix('%') else {
            return text.parse().map(|ByteSize(bytes)| DiskReserve::Bytes(bytes as u64));
        };
        match number.trim().parse() {
            Ok(percent @ ..=RESERVE_PERCENT_MAX) => Ok(DiskReserve::Percent(percent)),
            _ => Err(format!("`{text}`: write a whole number from 0% to {RESERVE_PERCENT_MAX}%, or a size")),
        }
    }

    pub(super) fn text_with(self, size_text: fn(&u64) -> String) -> String {
        match self {
            DiskReserve::Bytes(bytes) => size_text(&bytes),
            DiskReserve::Percent(percent) => format!("{percent}%"),
        }
    }
}
