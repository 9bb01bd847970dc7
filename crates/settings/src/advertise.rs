//! Checks hosts: `--advertise-host`, under which others reach this server, and `--seeds`, where it looks for them.
//!
//! The host goes into the layout and to clients unchanged, so a wrong one would be noticed only much later, and on
//! other machines. This check does not resolve names: in a container a name may resolve only a moment after the start.

use super::{
    Listen,
    error::{SettingsError, refuse},
};
use crate::limits::SEEDS;
use clockwise_admin::address::without_password;
use clockwise_core::{limits::NAME_BYTES, placement::layout::Addresses};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// Longest name of a host, and longest part between two dots, in bytes (RFC 1035).
const HOST_BYTES: usize = 253;
const LABEL_BYTES: usize = 63;
const _: () = assert!(HOST_BYTES < NAME_BYTES);

/// The four addresses that are advertised.
pub(super) fn advertise(listen: &Listen, host: Option<&str>) -> Result<Addresses, SettingsError> {
    let Some(host) = host else {
        if listen.named().iter().any(|(_, address)| address.ip().is_unspecified()) {
            return refuse(
                "bound to every address of this machine: say with --advertise-host under which one others \
                 reach it",
            );
        }
        return Ok(listen.addresses());
    };
    let host = checked(host).map_err(|why| {
        SettingsError(format!(
            "--advertise-host {:?}: {why}. Give a name or an address, such as 10.0.0.5",
            without_password(host)
        ))
    })?;
    let addresses = listen.addresses_as(|socket| format!("{host}:{}", socket.port()));
    match addresses.peer.len().max(addresses.cluster.len()) <= NAME_BYTES {
        true => Ok(addresses),
        false => refuse("--advertise-host is too long"),
    }
}

/// The host in a form that `:` and a port can follow. The error says what is wrong with it.
fn checked(host: &str) -> Result<String, String> {
    if host.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    if host.contains("://") || host.contains('/') {
        return Err("this is a URL or a path, not a host".to_owned());
    }
    if !host.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("it has spaces or letters that host names do not have".to_owned());
    }
    let inner = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    if let Ok(ip) = inner.unwrap_or(host).parse::<IpAddr>() {
        return match ip {
            IpAddr::V4(_) if inner.is_some() => Err("only IPv6 addresses stand in brackets".to_owned()),
            IpAddr::V4(ip) if ip.is_unspecified() || ip.is_multicast() || ip.is_broadcast() => {
                Err("others cannot connect to this address".to_owned())
            }
            IpAddr::V6(ip) if ip.is_unspecified() || ip.is_multicast() => {
                Err("others cannot connect to this address".to_owned())
            }
            IpAddr::V4(ip) => Ok(ip.to_string()),
            IpAddr::V6(ip) => Ok(format!("[{ip}]")),
        };
    }
    if host.contains('%') {
        return Err("an address with a zone is known to this machine only".to_owned());
    }
    if host.parse::<SocketAddr>().is_ok() || has_port(host) {
        return Err("the port does not belong here: ports follow from --port and --listen-…".to_owned());
    }
    if inner.is_some() || host.contains(['[', ']', ':']) {
        return Err(format!("this is no IPv6 address, such as {}", Ipv6Addr::LOCALHOST));
    }
    is_name(host)
        .then(|| host.to_owned())
        .ok_or_else(|| "this is neither a host name nor an address".to_owned())
}

/// Whether this is a host without colons, followed by a colon and a number.
fn has_port(host: &str) -> bool {
    let Some((name, port)) = host.rsplit_once(':') else { return false };
    !name.contains([':', '[', ']']) && port.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether this can be a DNS name. If the last part is a number, the text is a misspelt address.
fn is_name(host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    let fits = |label: &str| {
        (1..=LABEL_BYTES).contains(&label.len())
            && label.bytes().all(allowed)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() <= HOST_BYTES && host.split('.').all(fits) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// `HOST:PORT` of each seed. The default port is the one on which this server listens for other servers.
pub(super) fn seeds(given: &[String], own_port: u16) -> Result<Vec<String>, SettingsError> {
    if given.len() > SEEDS {
        return refuse(format!("--seeds: {} addresses, at most {SEEDS}", given.len()));
    }
    given.iter().map(|seed| seed_address(seed, own_port)).collect()
}

fn seed_address(seed: &str, own_port: u16) -> Result<String, SettingsError> {
    let seed = seed.trim();
    let wrong = |why: &str| {
        SettingsError(format!(
            "--seeds {:?}: {why}. Give HOST or HOST:PORT, with the port for other servers",
            without_password(seed)
        ))
    };
    // An IPv6 address without brackets cannot have a port.
    let bare = seed.matches(':').count() > 1 && !seed.starts_with('[');
    let (host, port) = match seed.rsplit_once(':') {
        Some((host, port)) if !bare && !seed.ends_with(']') => {
            let port = port.parse::<u16>().ok().filter(|port| *port > 0);
            (host, port.ok_or_else(|| wrong("the port is no number from 1 to 65535"))?)
        }
        _ => (seed, own_port),
    };
    Ok(format!("{}:{port}", checked(host).map_err(|why| wrong(&why))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    fn told(host: &str) -> Result<String, String> {
        let addresses =
            advertise(&Settings::default().listen, Some(host)).map_err(|error| error.to_string())?;
        Ok(addresses.cluster)
    }

    #[test]
    fn names_and_addresses_are_told_as_they_are() {
        for (host, cluster) in [
            ("10.0.0.5", "10.0.0.5:7001"),
            ("localhost", "localhost:7001"),
            ("db_1.example.org", "db_1.example.org:7001"),
            (
                "clockwise-0.clockwise.default.svc.cluster.local.",
                "clockwise-0.clockwise.default.svc.cluster.local.:7001",
            ),
            ("::1", "[::1]:7001"),
            ("[fd00::5]", "[fd00::5]:7001"),
            ("3com.example", "3com.example:7001"),
        ] {
            assert_eq!(told(host), Ok(cluster.to_owned()), "{host}");
        }
    }

    #[test]
    fn what_others_cannot_dial_is_refused_with_the_reason() {
        let long = "a".repeat(64);
        for (host, word) in [
            ("", "empty"),
            ("  ", "empty"),
            ("127.0.0.1:7001", "port"),
            ("db1:7001", "port"),
            ("db1:", "port"),
            ("[::1]:7001", "port"),
            ("http://db1", "URL"),
            ("redis://db1:7001", "URL"),
            ("db1/", "URL"),
            ("0.0.0.0", "cannot connect"),
            ("::", "cannot connect"),
            ("[::]", "cannot connect"),
            ("255.255.255.255", "cannot connect"),
            ("224.0.0.1", "cannot connect"),
            (" 10.0.0.5", "spaces"),
            ("db 1", "spaces"),
            ("b\u{fc}ro", "letters"),
            ("[10.0.0.5]", "brackets"),
            ("[::1", "IPv6"),
            ("::1]", "IPv6"),
            ("[db1]", "IPv6"),
            ("fd00::zz", "IPv6"),
            ("fe80::1%eth0", "zone"),
            ("10.0.0", "neither"),
            ("10.0.0.256", "neither"),
            ("7001", "neither"),
            ("db1,db2", "neither"),
            ("*", "neither"),
            ("db..example", "neither"),
            ("-db", "neither"),
            (&long, "neither"),
        ] {
            let why = told(host).expect_err(host);
            assert!(why.contains(word) && why.contains("--advertise-host"), "{host}: {why}");
        }
    }

    #[test]
    fn a_seed_has_a_host_and_perhaps_a_port() {
        let given =
            ["10.0.0.5", "db1:9101", "[fd00::5]:9101", "fd00::5", "[fd00::5]", " db2"].map(str::to_owned);
        let expected =
            ["10.0.0.5:9001", "db1:9101", "[fd00::5]:9101", "[fd00::5]:9001", "[fd00::5]:9001", "db2:9001"];
        assert_eq!(seeds(&given, 9001).unwrap(), expected);
        for wrong in ["", "db1:", "db1:0", "db1:99999", "http://db1:9001", "0.0.0.0:9001", "db 1", ":9001"] {
            let why = seeds(&[wrong.to_owned()], 9001).expect_err(wrong).to_string();
            assert!(why.contains("--seeds"), "{wrong}: {why}");
        }
    }
}
