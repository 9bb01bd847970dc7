//! The forms of `NO_PROXY` that `ureq` lacks: domains with their subdomains, ranges of addresses, ports, and spaces.

use std::net::IpAddr;

/// Whether the list names this server. `host` is in lower case, and has no brackets.
pub(super) fn covers(list: &str, host: &str, port: u16) -> bool {
    let port = format!(":{port}");
    list.to_ascii_lowercase().split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).any(|entry| {
        let entry = match entry.strip_suffix(&port) {
            Some(host) if entry.parse::<IpAddr>().is_err() => host,
            _ => entry,
        };
        entry == "*"
            || match host.parse() {
                Ok(address) => is_in_range(address, entry) == Some(true),
                Err(_) => host
                    .strip_suffix(entry.trim_start_matches('*').trim_matches('.'))
                    .is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
            }
    })
}

/// `None` if `range` is no address or CIDR range of the same family.
fn is_in_range(address: IpAddr, range: &str) -> Option<bool> {
    let (first, bits) =
        range.split_once('/').unwrap_or((range, if address.is_ipv4() { "32" } else { "128" }));
    let equal_bits = match (address, first.trim_matches(['[', ']']).parse().ok()?) {
        (IpAddr::V4(address), IpAddr::V4(first)) => (address.to_bits() ^ first.to_bits()).leading_zeros(),
        (IpAddr::V6(address), IpAddr::V6(first)) => (address.to_bits() ^ first.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(equal_bits >= bits.parse::<u32>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn domains_ranges_and_ports_are_matched() {
        let list = "Corp.example, .svc ,*.lan,,10.0.0.0/8, 2001:db8::/32,[2001:db9::1]:9000,a:9000,b:80,2.1,192.0.2.1/33,.";
        for host in [
            "corp.example",
            "s3.corp.example",
            "x.svc",
            "x.lan",
            "10.9.8.7",
            "2001:db8::5",
            "2001:db9::1",
            "a",
        ] {
            assert!(covers(list, host, 9_000), "{host}");
        }
        for host in ["notcorp.example", "corp.example.org", "11.0.0.1", "2001:db9::2", "b", "192.0.2.1"] {
            assert!(
                !covers(list, host, 9_000) && !covers("", host, 9_000) && covers(" *", host, 9_000),
                "{host}"
            );
        }
    }
}
