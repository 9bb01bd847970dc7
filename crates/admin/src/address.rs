//! Addresses of servers as people type them: `HOST:PORT`, `redis://` URLs, and lists of both. Does no I/O.
//!
//! No error of this module contains a password.

use crate::error::{Result, bail, ensure, err};
use std::{borrow::Cow, fmt};

/// The addresses in one argument, and the password that its URLs contain.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ServerList {
    /// Each is `HOST:PORT`.
    pub servers: Vec<String>,
    /// The password from the URLs, if any has one.
    pub password: Option<String>,
}

// The password stays out of messages.
impl fmt::Debug for ServerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.servers.fmt(f)
    }
}

impl ServerList {
    /// Parses comma-separated addresses.
    pub fn parse(text: &str) -> Result<ServerList> {
        // Malformed text may be part of a password, so the error does not echo it.
        let discreet = |text: &str| parse_server(text).map_err(|_| err!(Invalid, "{URL_EXAMPLE}"));
        let host = if text.contains(['@', '?']) { discreet } else { parse_server };
        let all = ServerList::join(items(text).into_iter().map(|item| parse_item(item, host)))?;
        ensure!(!all.servers.is_empty(), Invalid, "{NOT_AN_ADDRESS}");
        Ok(all)
    }

    /// Merges several lists. Fails if their passwords differ.
    pub fn join(parts: impl Iterator<Item = Result<ServerList>>) -> Result<ServerList> {
        let mut all = ServerList::default();
        for part in parts {
            let ServerList { servers, password } = part?;
            if password.is_some() && all.password.is_some() && password != all.password {
                bail!(Invalid, "the URLs have different passwords, but all servers of a cluster share one");
            }
            all.servers.extend(servers);
            all.password = all.password.or(password);
        }
        Ok(all)
    }
}

const NOT_AN_ADDRESS: &str = "this is not HOST:PORT, such as 127.0.0.1:7001";
const URL_EXAMPLE: &str = "write HOST:PORT or redis://:PASSWORD@HOST:PORT, such as redis://127.0.0.1:7001";

/// Splits at commas, except inside the password of a URL.
fn items(text: &str) -> Vec<&str> {
    let (mut items, mut rest) = (Vec::new(), text);
    while !rest.is_empty() {
        let scheme = rest.find("://").filter(|at| !rest[..*at].contains(','));
        let host = scheme.map_or(0, |at| {
            let url = rest[at + 3..].split("://").next().unwrap_or_default();
            url.rfind('@').map_or(0, |sign| at + 3 + sign)
        });
        let end = rest[host..].find(',').map_or(rest.len(), |comma| host + comma);
        items.push(rest[..end].trim());
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    items.retain(|item| !item.is_empty());
    items
}

fn parse_item(item: &str, host: fn(&str) -> Result<String>) -> Result<ServerList> {
    let Some((scheme, rest)) = item.split_once("://") else {
        return Ok(ServerList { servers: vec![host(item)?], password: None });
    };
    match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => {}
        "rediss" | "valkeys" => bail!(Invalid, "Clockwise has no TLS: write redis:// with one s"),
        _ => bail!(Invalid, "commands use the cluster port or the plain port: {URL_EXAMPLE}"),
    }
    let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    ensure!(!place.contains('?'), Invalid, "options after `?` are not supported: {URL_EXAMPLE}");
    let (place, database) = place.split_once('/').unwrap_or((place, ""));
    ensure!(matches!(database, "" | "0"), Invalid, "there is only the database 0");
    // Without a colon, the login is only a password, as in redis-cli.
    let (user, password) = login.split_once(':').unwrap_or(("", login));
    ensure!(matches!(user, "" | "default"), Invalid, "there is only the user `default`");
    let password = Some(percent_decoded(password)?).filter(|password| !password.is_empty());
    Ok(ServerList { servers: vec![host(place)?], password })
}

/// Decodes escapes such as `%40`. A `%` without two hex digits is kept, as in Redis client libraries.
fn percent_decoded(text: &str) -> Result<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| err!(Invalid, "the password in the URL is not UTF-8: write `%` as %25"))?
        .into_owned())
}

/// Parses one `HOST:PORT`. The error says what is wrong.
pub fn parse_server(text: &str) -> Result<String> {
    let text = text.trim();
    ensure!(!text.contains(['@', '?', ',']), Invalid, "{NOT_AN_ADDRESS}");
    let host = text.rsplit("://").next().unwrap_or(text).split('/').next().unwrap_or(text);
    ensure!(host == text, Invalid, "give host and port alone, without `://` and `/`: {host}");
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) if !name.ends_with(':') && (!name.contains(':') || name.ends_with(']')) => {
            (name, port)
        }
        _ => {
            let host = if text.contains(':') && !text.starts_with('[') {
                format!("[{text}]")
            } else {
                text.to_owned()
            };
            bail!(Invalid, "the port is missing: give HOST:PORT, such as {host}:7001");
        }
    };
    if name.is_empty()
        || name.contains(char::is_whitespace)
        || !port.parse::<u16>().is_ok_and(|port| port > 0)
    {
        bail!(Invalid, "{NOT_AN_ADDRESS}");
    }
    Ok(text.to_owned())
}

/// Masks whatever may be a password in an address: everything before an `@`, and everything after the `?` of a URL.
pub fn without_password(text: &str) -> Cow<'_, str> {
    let scheme = text.find("://").filter(|at| text[..*at].bytes().all(|byte| byte.is_ascii_alphabetic()));
    let (scheme, rest) = text.split_at(scheme.map_or(0, |at| at + 3));
    match (rest.rsplit_once('@'), text.contains("://") && rest.contains('?')) {
        // Either the `@` or the `?` may be part of the password.
        (Some(_), true) => Cow::Owned(format!("{scheme}***")),
        (Some((_, place)), false) => Cow::Owned(format!("{scheme}***@{place}")),
        (None, true) => Cow::Owned(format!("{scheme}{}?***", rest.split('?').next().unwrap_or_default())),
        (None, false) => Cow::Borrowed(text),
    }
}

#[cfg(test)]
mod tests {
    use super::{ServerList, parse_server};

    #[test]
    fn a_server_is_host_and_port() {
        for right in ["127.0.0.1:7001", "db1:6001", "[::1]:7001"] {
            assert_eq!(parse_server(right).as_deref(), Ok(right));
        }
        for (wrong, advice) in [
            ("127.0.0.1", "127.0.0.1:7001"),
            ("db1", "db1:7001"),
            ("::1", "[::1]:7001"),
            ("[::1]", "[::1]:7001"),
            ("http://db1:8001/", "db1:8001"),
            ("redis://db1:7001", "db1:7001"),
            ("db1:", "HOST:PORT"),
            (":7001", "HOST:PORT"),
            ("db1:seven", "HOST:PORT"),
            ("db1:70010", "HOST:PORT"),
            ("", "HOST:PORT"),
        ] {
            let why = parse_server(wrong).expect_err(wrong).message;
            assert!(why.contains(advice), "{wrong}: {why}");
        }
    }

    #[test]
    fn urls_and_lists_are_read() {
        for (text, servers, password) in [
            ("a:1, b:2,", "a:1 b:2", None),
            ("redis://a:1/0", "a:1", None),
            ("VALKEY://[::1]:1/", "[::1]:1", None),
            ("redis://:pw@a:1", "a:1", Some("pw")),
            ("redis://pw@a:1", "a:1", Some("pw")),
            ("redis://default:p%40%2c%zz@a:1", "a:1", Some("p@,%zz")),
            ("c:3,redis://:p,w@/?:@a:1,b:2", "c:3 a:1 b:2", Some("p,w@/?:")),
            ("redis://a:1,redis://:pw@b:2,redis://:pw@c:3", "a:1 b:2 c:3", Some("pw")),
        ] {
            let read = ServerList::parse(text).unwrap();
            assert_eq!((read.servers.join(" ").as_str(), read.password.as_deref()), (servers, password));
        }
    }

    #[test]
    fn mistakes_are_named_without_the_password() {
        for (text, why) in [
            ("rediss://:sesame@a:1", "no TLS"),
            ("http://:sesame@a:1", "cluster port"),
            ("redis://:sesame@a", "HOST:PORT"),
            ("redis://:sesame@a:1/3", "database 0"),
            ("redis://sesame:x@a:1", "user `default`"),
            ("redis://a:1?password=sesame", "after `?`"),
            ("redis://:sesame,x://y@a:1", "HOST:PORT"),
            (":sesame@a:1", "HOST:PORT"),
            ("redis://:sesame%ff@a:1", "UTF-8"),
            ("redis://:sesame@a:1,redis://:other@b:1", "different passwords"),
            ("a:1,b", "b:7001"),
            (",", "HOST:PORT"),
        ] {
            let error = ServerList::parse(text).expect_err(text).message;
            assert!(error.contains(why) && !error.contains("sesame"), "{text}: {error}");
        }
    }
}
