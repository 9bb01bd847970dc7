//! Parses the URL of a request: key, database, level, deadline, time to live.

use super::{Failure, PATH, without_code};
use axum::http::Uri;
use bytes::Bytes;
use clockwise_commands::{Expiry, RequestOptions, read_need, read_timeout_ms};
use clockwise_core::{limits::KEY_BYTES, records::key::Database};
use clockwise_wire::decimal;
use percent_encoding::percent_decode_str;

/// What is to be done with the key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verb {
    Get,
    Put,
    Delete,
}

/// The key and the options of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Target {
    /// The key as the client names it.
    pub(super) key: Bytes,
    pub(super) database: Database,
    /// The name of the namespace that the request chooses.
    pub(super) namespace: Option<Vec<u8>>,
    pub(super) options: RequestOptions,
    pub(super) expiry: Option<Expiry>,
}

impl Verb {
    /// The query parameters that the method accepts.
    fn parameters(self) -> &'static [&'static str] {
        match self {
            Verb::Get => &["r", "level", "timeout_ms", "db", "namespace"],
            Verb::Put => &["w", "level", "timeout_ms", "ttl_ms", "db", "namespace"],
            Verb::Delete => &["w", "level", "timeout_ms", "db", "namespace"],
        }
    }
}

/// Parses path and query. Unknown parameters are refused, because a misspelt level would otherwise be ignored.
pub(super) fn read(uri: &Uri, verb: Verb) -> Result<Target, Failure> {
    let key = decode(uri.path().strip_prefix(PATH).unwrap_or_default()).ok_or_else(|| {
        Failure::bad_request("a `%` in the key must be followed by two hex digits: write `%25` for `%`")
    })?;
    if key.is_empty() {
        return Err(Failure::bad_request(format!("the key is missing: write it after {PATH}")));
    }
    if key.len() > KEY_BYTES {
        return Err(Failure::too_long(format!(
            "the key has {} bytes, and {KEY_BYTES} are allowed",
            key.len()
        )));
    }
    let mut target = Target {
        key: key.into(),
        database: Database::ZERO,
        namespace: None,
        options: RequestOptions::default(),
        expiry: None,
    };
    let mut seen = Vec::new();
    for parameter in uri.query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, text) = parameter.split_once('=').unwrap_or((parameter, ""));
        let Some(known) = verb.parameters().iter().find(|known| **known == name) else {
            let known = verb.parameters().join(", ");
            return Err(Failure::bad_request(format!(
                "`{name}` is not a parameter of this method; it takes {known}"
            )));
        };
        if seen.contains(known) {
            return Err(Failure::bad_request(format!("`{name}` is there twice")));
        }
        seen.push(known);
        let value = decode(text).unwrap_or_default();
        target.set(known, &value).map_err(|why| Failure::bad_request(format!("{name}={text}: {why}")))?;
    }
    Ok(target)
}

impl Target {
    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        let message = |error| without_code(&error).to_owned();
        match name {
            "r" | "w" => self.options.need = Some(read_need(value).map_err(message)?),
            "timeout_ms" => self.options.timeout_ms = Some(read_timeout_ms(value).map_err(message)?),
            "db" => {
                let database = decimal::parse_u64(value).and_then(Database::new);
                self.database = database.ok_or("expected the number of a database, 0 to 15")?;
            }
            "namespace" => self.namespace = Some(value.to_vec()),
            "ttl_ms" => {
                self.expiry =
                    Some(Expiry::after_ms(value).ok_or("expected a number of milliseconds, at least 1")?);
            }
            _ => {
                self.options.strict = match value {
                    value if value.eq_ignore_ascii_case(b"strict") => Some(true),
                    value if value.eq_ignore_ascii_case(b"sloppy") => Some(false),
                    _ => return Err("expected strict or sloppy".to_owned()),
                }
            }
        }
        Ok(())
    }
}

/// Replaces each `%XX` by its byte. `None` if a `%` is followed by anything else.
pub(in crate::http) fn decode(text: &str) -> Option<Vec<u8>> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.split('%').skip(1).all(is_escape).then(|| percent_decode_str(text).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::protocol::request::Need;

    fn of(uri: &str, verb: Verb) -> Result<Target, String> {
        read(&uri.parse().unwrap(), verb).map_err(|failure| failure.message)
    }

    #[test]
    fn keys_may_have_slashes_and_any_bytes() {
        for (path, key) in [
            ("/v1/kv/a/b", &b"a/b"[..]),
            ("/v1/kv/a%2Fb", b"a/b"),
            ("/v1/kv//a/", b"/a/"),
            ("/v1/kv/%00%ff%25%3f", b"\0\xff%?"),
            ("/v1/kv/a+b", b"a+b"),
            ("http://host:8001/v1/kv/k", b"k"),
        ] {
            assert_eq!(of(path, Verb::Get).unwrap().key, key, "{path}");
        }
        let long = "a".repeat(KEY_BYTES);
        assert_eq!(of(&format!("{PATH}{long}"), Verb::Get).unwrap().key.len(), KEY_BYTES);
        assert!(of(&format!("{PATH}{long}a"), Verb::Get).unwrap_err().contains("4097 bytes"));
        for (path, why) in [("/v1/kv/", "missing"), ("/v1/kv/100%", "`%25`"), ("/v1/kv/%+1", "`%25`")] {
            assert!(of(path, Verb::Get).unwrap_err().contains(why), "{path}");
        }
    }

    #[test]
    fn parameters_are_read_or_refused_with_a_reason() {
        let target = of("/v1/kv/k?w=ALL&level=strict&timeout_ms=500&ttl_ms=1000", Verb::Put).unwrap();
        let options = RequestOptions { need: Some(Need::All), strict: Some(true), timeout_ms: Some(500) };
        assert_eq!((target.options, target.expiry), (options, Some(Expiry::InMs(1_000))));
        for (query, verb, why) in [
            (
                "r=2",
                Verb::Put,
                "`r` is not a parameter of this method; it takes w, level, timeout_ms, ttl_ms",
            ),
            ("ttl_ms=5", Verb::Delete, "it takes w, level, timeout_ms"),
            ("r=some", Verb::Get, "r=some: invalid level: expected one, quorum"),
            ("r", Verb::Get, "invalid level"),
            ("r=1&r=2", Verb::Get, "twice"),
            ("level=loose", Verb::Get, "level=loose: expected strict or sloppy"),
            ("timeout_ms=0", Verb::Get, "1 to 60000 ms"),
            ("db=16", Verb::Get, "db=16: expected the number of a database, 0 to 15"),
            ("db=", Verb::Delete, "0 to 15"),
            ("ttl_ms=0", Verb::Put, "at least 1"),
            ("ttl_ms=-5", Verb::Put, "at least 1"),
        ] {
            let message = of(&format!("/v1/kv/k?{query}"), verb).unwrap_err();
            assert!(message.contains(why), "{query}: {message}");
        }
    }
}
