//! The values of run-time settings as text, read with the parsers of the flags.

use crate::{
    ByteSize, DiskReserve, Eviction, compression_text, need_text, parse_compression, parse_level, parse_ms,
    syntax::{Millis, Name, OrAuto, OrNone, Percent, Size, parse_number, parse_percent, parse_size},
};
use clockwise_core::protocol::request::Level;
use clockwise_store::Compression;

/// A syntax that a run-time setting can have. `parse` reads both kinds of text.
pub(crate) trait Value {
    type Parsed;

    fn parse(text: &str) -> Result<Self::Parsed, String>;

    /// The value for people, and for the policy.
    fn text(value: &Self::Parsed) -> String;

    /// The value for `CONFIG GET`.
    fn redis_text(value: &Self::Parsed) -> String {
        Self::text(value)
    }
}

/// Each row: `syntax => value: parser, text`, and the text of `CONFIG GET` if that differs.
macro_rules! values {
    ($($syntax:ty => $value:ty: $parse:expr, $text:expr $(, $redis_text:expr)?;)+) => {$(
        impl Value for $syntax {
            type Parsed = $value;

            fn parse(text: &str) -> Result<$value, String> {
                $parse(text.trim())
            }

            fn text(value: &$value) -> String {
                $text(value)
            }

            $(fn redis_text(value: &$value) -> String {
                $redis_text(value)
            })?
        }
    )+};
}

values! {
    u16 => u16: parse_number, u16::to_string;
    u32 => u32: parse_number, u32::to_string;
    i64 => i64: parse_number, i64::to_string;
    usize => usize: parse_number, usize::to_string;
    Millis => u64: parse_ms, u64::to_string;
    Percent => u32: parse_percent, u32::to_string;
    Name => String: |text: &str| Ok(text.to_owned()), String::clone;
    Size<u64> => u64: parse_size, |bytes: &u64| ByteSize(*bytes as usize).to_string(), u64::to_string;
    DiskReserve => DiskReserve: DiskReserve::parse, |it: &DiskReserve| it.text_with(Size::<u64>::text),
        |it: &DiskReserve| it.text_with(u64::to_string);
    Level => Level: parse_level, |level| level_text(level, ":strict"), |level| level_text(level, " strict");
    Compression => Compression: parse_compression, |kind: &Compression| compression_text(*kind);
    Eviction => Eviction: Eviction::parse, |it: &Eviction| it.text().to_owned(), |it: &Eviction| it.redis_text().to_owned();
}

fn level_text(level: &Level, strict: &str) -> String {
    need_text(level.need) + if level.strict { strict } else { "" }
}

/// Each row: a syntax, and its word for the absence of a value.
macro_rules! optional_values {
    ($($syntax:ident: $word:literal;)+) => {$(
        impl<S: Value> Value for $syntax<S> {
            type Parsed = Option<S::Parsed>;

            fn parse(text: &str) -> Result<Self::Parsed, String> {
                if text.trim().eq_ignore_ascii_case($word) { Ok(None) } else { S::parse(text).map(Some) }
            }

            fn text(value: &Self::Parsed) -> String {
                value.as_ref().map_or($word.to_owned(), S::text)
            }

            fn redis_text(value: &Self::Parsed) -> String {
                value.as_ref().map_or($word.to_owned(), S::redis_text)
            }
        }
    )+};
}

optional_values! {
    OrNone: "none";
    OrAuto: "auto";
}
