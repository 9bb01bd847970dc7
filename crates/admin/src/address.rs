//! Addresses of servers as people type them: `HOST:PORT`, `redis://` and `rediss://` URLs, and lists of both. Does no I/O.
//!
//! No error of this module contains a password.

use crate::error::{Result, bail, ensure, err};
use std::{borrow::Cow, fmt};

/// The addresses in one argument, and what its URLs say about the connection.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ServerList {
    /// Each is `HOST:PORT`.
    pub servers: Vec<String>,
    /// The user from the URLs, if any has one.
    pub user: Option<String>,
    /// The password from the URLs, if any has one.
    pub password: Option<String>,
    /// Whether the URLs begin with `rediss://`; `None` without a URL.
    pub tls: Option<bool>,
    /// The database from the URLs, if any has one.
    pub database: Option<u8>,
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

    /// Merges several lists. Fails if their URLs contradict each other.
    pub fn join(parts: impl Iterator<Item = Result<ServerList>>) -> Result<ServerList> {
        let mut all = ServerList::default();
        for part in parts {
            let ServerList { servers, user, password, tls, database } = part?;
            all.servers.extend(servers);
            all.user = agreed(all.user, user, "users")?;
            all.password = agreed(all.password, password, "passwords")?;
            all.tls = agreed(all.tls, tls, "schemes")?;
            all.database = agreed(all.database, database, "databases")?;
        }
        Ok(all)
    }
}

fn agreed<T: PartialEq>(first: Option<T>, second: Option<T>, what: &str) -> Result<Option<T>> {
    let differ = first.is_some() && second.is_some() && first != second;
    ensure!(!differ, Invalid, "the URLs have different {what}, but a command uses one for all servers");
    Ok(first.or(second))
}

/// The highest number of a database.
const LAST_DATABASE: u8 = 15;
const NOT_AN_ADDRESS: &str = "this is not HOST:PORT, such as 127.0.0.1:7001";
const URL_EXAMPLE: &str =
    "write HOST:PORT or redis[s]://USER:PASSWORD@HOST:PORT, such as redis://127.0.0.1:7001";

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
        return Ok(ServerList { servers: vec![host(item)?], ..ServerList::default() });
    };
    let tls = match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => false,
        "rediss" | "valkeys" => true,
        _ => bail!(Invalid, "commands use the cluster port or the plain port: {URL_EXAMPLE}"),
    };
    let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
    ensure!(!place.contains('?'), Invalid, "options after `?` are not supported: {URL_EXAMPLE}");
    let (place, database) = place.split_once('/').unwrap_or((place, ""));
    let number = database.parse().ok().filter(|number| *number <= LAST_DATABASE);
    ensure!(
        database.is_empty() || number.is_some(),
        Invalid,
        "a database is a number from 0 to {LAST_DATABASE}"
    );
    // Without a colon, the login of `redis://` is a password, as in redis-cli. That of `rediss://` is a user.
    let (user, password) = login.split_once(':').unwrap_or(if tls { (login, "") } else { ("", login) });
    let given = |text| percent_decoded(text).map(|text| Some(text).filter(|text| !text.is_empty()));
    let (user, password) = (given(user)?, given(password)?);
    Ok(ServerList { servers: vec![host(place)?], user, password, tls: Some(tls), database: number })
}

/// Decodes escapes such as `%40`. A `%` without two hex digits is kept, as in Redis client libraries.
fn percent_decoded(text: &str) -> Result<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| err!(Invalid, "the login in the URL is not UTF-8: write `%` as %25"))?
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
    fn urls_name_user_tls_and_database() {
        for (text, user, password, tls, database) in [
            ("a:1", None, None, None, None),
            ("redis://shop:pw@a:1/3", Some("shop"), Some("pw"), Some(false), Some(3)),
            ("redis://shop:@a:1", Some("shop"), None, Some(false), None),
            ("rediss://shop@a:1,b:2", Some("shop"), None, Some(true), None),
            ("valkeys://:pw@a:1/0", None, Some("pw"), Some(true), Some(0)),
            ("rediss://a%40b:p:w@[::1]:1/15", Some("a@b"), Some("p:w"), Some(true), Some(15)),
        ] {
            let read = ServerList::parse(text).unwrap();
            let found = (read.user.as_deref(), read.password.as_deref(), read.tls, read.database);
            assert_eq!(found, (user, password, tls, database), "{text}");
        }
    }

    #[test]
    fn mistakes_are_named_without_the_password() {
        for (text, why) in [
            ("rediss://:sesame@a:1,redis://b:1", "different schemes"),
            ("http://:sesame@a:1", "cluster port"),
            ("redis://:sesame@a", "HOST:PORT"),
            ("redis://:sesame@a:1/16", "0 to 15"),
            ("redis://sesame:x@a:1,redis://other:x@b:1", "different users"),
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
