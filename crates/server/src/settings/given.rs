//! Reads the values of settings. In the file, words may have any letter case, and numbers and truth values may have
//! quotes.

use super::{ByteSize, DurabilityName, LogFormat, RmwName, parse_compression, parse_level, parse_ms};
use clap::ValueEnum;
use clockwise_core::{
    ids::NodeId,
    request::Level,
    shard::{Durability, Rmw},
};
use clockwise_store::Compression;
use serde::{Deserialize, Deserializer, de};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    str::FromStr,
};

/// Turns a word, number or truth value of the file into text.
struct Given;

impl de::Visitor<'_> for Given {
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

/// Applies a parser to a value of the file.
fn parsed<'de, D: Deserializer<'de>, P, T: From<P>>(
    deserializer: D,
    parse: impl Fn(&str) -> Result<P, String>,
) -> Result<T, D::Error> {
    parse(&deserializer.deserialize_any(Given)?).map(T::from).map_err(de::Error::custom)
}

/// A whole number.
pub(super) fn number<'de, D: Deserializer<'de>, T: FromStr<Err = std::num::ParseIntError>>(
    deserializer: D,
) -> Result<T, D::Error> {
    parsed(deserializer, |text| {
        text.parse::<T>().map_err(|error| format!("`{text}` is no number for this: {error}"))
    })
}

/// A whole number for a setting that may have none.
pub(super) fn number_or_none<'de, D: Deserializer<'de>, T: FromStr<Err = std::num::ParseIntError>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    number(deserializer).map(Some)
}

/// Defines functions that read a value of the file with the parser of its flag.
macro_rules! as_flags {
    ($($name:ident: $type:ty = $parse:expr;)*) => {$(
        pub(super) fn $name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<$type, D::Error> {
            parsed(deserializer, $parse)
        }
    )*};
}

as_flags! {
    yes_or_no: bool = parse_bool;
    ms: u64 = parse_ms;
    ip: IpAddr = parse_ip;
    socket: Option<SocketAddr> = parse_socket;
    node: Option<NodeId> = parse_node;
    compression: Compression = parse_compression;
    level: Level = parse_level;
    durability: Durability = parse_word::<DurabilityName>;
    rmw: Rmw = parse_word::<RmwName>;
    log_format: LogFormat = parse_word::<LogFormat>;
    // A name that is a number needs no quotes.
    name: String = |text| Ok(text.to_owned());
}

/// A number of bytes.
pub(super) fn size<'de, D: Deserializer<'de>, T: TryFrom<usize>>(deserializer: D) -> Result<T, D::Error> {
    T::try_from(ByteSize::deserialize(deserializer)?.0).map_err(|_| de::Error::custom("too large a size"))
}

pub(super) fn size_or_none<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    size(deserializer).map(Some)
}

/// Reads a number of bytes.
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

/// Reads a node id.
pub(super) fn parse_node(text: &str) -> Result<NodeId, String> {
    NodeId::parse(text).ok_or_else(|| format!("`{text}` is not a node id: 40 hex digits"))
}

/// Reads yes or no.
pub(super) fn parse_bool(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("`{text}`: write true or false")),
    }
}

/// Reads an address to bind to. Names other than `localhost` are refused: they may have several addresses, which may
/// change.
pub(super) fn parse_ip(text: &str) -> Result<IpAddr, String> {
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
