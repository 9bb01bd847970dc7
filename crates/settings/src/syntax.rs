//! How the values of settings are written. In the file, words may have any letter case, and numbers and booleans may
//! have quotes.

use super::{
    AuthClients, ByteSize, CertificateField, DiskReserve, DurabilityName, Eviction, LogFormat,
    PeerEncryption, TlsMode, compression_text, parse_compression, parse_ms,
};
use clap::{
    ValueEnum,
    builder::{TypedValueParser, ValueParser},
    value_parser,
};
use clockwise_core::{base::ids::NodeId, protocol::request::Level, shard::Durability};
use clockwise_store::Compression;
use serde::{Deserialize, Deserializer, de};
use std::{
    fmt,
    marker::PhantomData,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    num::ParseIntError,
    path::PathBuf,
    str::FromStr,
};

/// A way to write a value. A type with only one syntax, as most have, implements this trait itself.
pub(super) trait Syntax {
    type Value;
    /// Reads flags and environment variables.
    fn flag_parser() -> ValueParser;
    fn from_file<'de, D: Deserializer<'de>>(value: D) -> Result<Self::Value, D::Error>;
}

/// A duration, such as `2s`.
pub(super) struct Millis;
/// A percentage, with or without its sign.
pub(super) struct Percent;
/// Text that needs no quotes in the file if it is a number.
pub(super) struct Name;
/// A number of bytes, such as `1GiB`.
pub(super) struct Size<T>(PhantomData<T>);
/// A value, or `none`.
pub(super) struct OrNone<S>(PhantomData<S>);
/// A value, or `auto`.
pub(super) struct OrAuto<S>(PhantomData<S>);

/// Each row: `syntax => value: parser of the flag, reader of the file`.
macro_rules! syntaxes {
    ($($syntax:ty => $value:ty: $flag:expr, $file:expr;)+) => {$(
        impl Syntax for $syntax {
            type Value = $value;

            fn flag_parser() -> ValueParser {
                $flag.into()
            }

            fn from_file<'de, D: Deserializer<'de>>(value: D) -> Result<$value, D::Error> {
                $file(value)
            }
        }
    )+};
}

syntaxes! {
    bool => bool: parse_bool, scalar(parse_bool);
    u16 => u16: value_parser!(u16), scalar(parse_number::<u16>);
    u32 => u32: value_parser!(u32), scalar(parse_number::<u32>);
    usize => usize: value_parser!(usize), scalar(parse_number::<usize>);
    i64 => i64: value_parser!(i64), scalar(parse_number::<i64>);
    OrNone<u16> => Option<u16>: <Self as Value>::parse, scalar(Self::parse);
    OrNone<u32> => Option<u32>: <Self as Value>::parse, scalar(Self::parse);
    OrNone<Millis> => Option<u64>: <Self as Value>::parse, scalar(Self::parse);
    OrNone<Size<u64>> => Option<u64>: <Self as Value>::parse, scalar(Self::parse);
    OrAuto<DiskReserve> => Option<DiskReserve>: <Self as Value>::parse, scalar(Self::parse);
    Millis => u64: parse_ms, scalar(parse_ms);
    Percent => u32: parse_percent, scalar(parse_percent);
    ByteSize => ByteSize: value_parser!(ByteSize), scalar(ByteSize::from_str);
    Size<u64> => u64: parse_size::<u64>, scalar(parse_size::<u64>);
    Size<usize> => usize: parse_size::<usize>, scalar(parse_size::<usize>);
    Name => String: value_parser!(String), scalar(|text| Ok(text.to_owned()));
    String => String: value_parser!(String), String::deserialize;
    Vec<String> => Vec<String>: value_parser!(String), Vec::deserialize;
    PathBuf => PathBuf: value_parser!(PathBuf), PathBuf::deserialize;
    IpAddr => IpAddr: parse_ip, scalar(parse_ip);
    SocketAddr => SocketAddr: parse_socket, scalar(parse_socket);
    NodeId => NodeId: parse_node, scalar(parse_node);
    Level => Level: Level::from_str, scalar(Level::from_str);
    Compression => Compression: parse_compression, scalar(parse_compression);
    Eviction => Eviction: Eviction::parse, scalar(Eviction::parse);
    Durability => DurabilityName: value_parser!(DurabilityName).map(Durability::from), scalar(parse_word);
    PeerEncryption => PeerEncryption: value_parser!(PeerEncryption), scalar(parse_word);
    TlsMode => TlsMode: value_parser!(TlsMode), scalar(parse_word);
    AuthClients => AuthClients: value_parser!(AuthClients), scalar(parse_word);
    CertificateField => CertificateField: value_parser!(CertificateField), scalar(parse_word);
    LogFormat => LogFormat: value_parser!(LogFormat), scalar(parse_word);
}

/// A value of the file.
pub(super) struct FromFile<S: Syntax>(pub(super) S::Value);

impl<'de, S: Syntax> Deserialize<'de> for FromFile<S> {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<FromFile<S>, D::Error> {
        S::from_file(value).map(FromFile)
    }
}

/// Turns a word, number or boolean of the file into text.
struct Scalar;

impl de::Visitor<'_> for Scalar {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a word or a number")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.trim().to_owned())
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_bool<E: de::Error>(self, yes: bool) -> Result<String, E> {
        Ok(yes.to_string())
    }
}

/// Reads a word, number or boolean of the file with a parser for text.
fn scalar<'de, D: Deserializer<'de>, T>(
    parse: fn(&str) -> Result<T, String>,
) -> impl Fn(D) -> Result<T, D::Error> {
    move |value| parse(&value.deserialize_any(Scalar)?).map_err(de::Error::custom)
}

pub(super) fn parse_number<T: FromStr<Err = ParseIntError>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error| format!("`{text}` is no number for this: {error}"))
}

pub(super) fn parse_percent(text: &str) -> Result<u32, String> {
    let number = text.trim().strip_suffix('%').unwrap_or(text).trim();
    number.parse().map_err(|_| format!("`{text}`: write a whole number of percent, such as 60 or 60%"))
}

pub(super) fn parse_size<T: TryFrom<usize>>(text: &str) -> Result<T, String> {
    T::try_from(text.parse::<ByteSize>()?.0).map_err(|_| format!("`{text}` is too large a size"))
}

/// Reads one of a few words.
fn parse_word<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, true).map_err(|_| {
        let words = T::value_variants().iter().filter_map(ValueEnum::to_possible_value);
        let words: Vec<String> = words.map(|word| word.get_name().to_owned()).collect();
        format!("`{text}`: write {}", words.join(" or "))
    })
}

fn parse_node(text: &str) -> Result<NodeId, String> {
    NodeId::parse(text).ok_or_else(|| format!("`{text}` is not a node id: 40 hex digits"))
}

fn parse_bool(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("`{text}`: write true or false")),
    }
}

/// Reads an address to bind to. Names other than `localhost` are refused: they may have several addresses, which may
/// change.
fn parse_ip(text: &str) -> Result<IpAddr, String> {
    if text.eq_ignore_ascii_case("localhost") {
        return Ok(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse().map_err(|_| {
        format!("`{text}` is no IP address, such as 127.0.0.1; a host name belongs into --advertise-host")
    })
}

/// Reads an address with a port to bind to.
pub(super) fn parse_socket(text: &str) -> Result<SocketAddr, String> {
    let wrong = || format!("`{text}` is no IP address with a port, such as 127.0.0.1:7001");
    let (ip, port) = text.rsplit_once(':').ok_or_else(wrong)?;
    match text.parse() {
        Ok(socket) => Ok(socket),
        Err(_) if ip.eq_ignore_ascii_case("localhost") => {
            Ok(SocketAddr::new(parse_ip(ip)?, port.parse().map_err(|_| wrong())?))
        }
        Err(_) => Err(wrong()),
    }
}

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
    Level => Level: Level::from_str, |level| level_text(level, ":strict"), |level| level_text(level, " strict");
    Compression => Compression: parse_compression, |kind: &Compression| compression_text(*kind);
    Eviction => Eviction: Eviction::parse, |it: &Eviction| it.text().to_owned(), |it: &Eviction| it.redis_text().to_owned();
}

fn level_text(level: &Level, strict: &str) -> String {
    level.need.to_string() + if level.strict { strict } else { "" }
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
