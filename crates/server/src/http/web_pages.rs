//! Keeps third-party web pages away from what needs no password.
//!
//! A page can send requests to this server's address. It can also point its own name at this server (DNS rebinding), and then
//! read the answers and use any method. So without a password only names are served that no third party controls.

use crate::settings::Settings;
use axum::http::{HeaderMap, header};
use std::net::IpAddr;

/// Why the name in `Host` is refused.
pub(super) fn foreign_host(headers: &HeaderMap, settings: &Settings) -> Option<String> {
    // Browsers always send the header.
    let mut hosts = headers.get_all(header::HOST).iter().map(|host| String::from_utf8_lossy(host.as_bytes()));
    let chosen = || settings.http_allowed_hosts.iter().chain([&settings.advertise.http]);
    let host = hosts.find(|host| !chosen().any(|name| is_own_name(host, name)))?;
    Some(format!(
        "without a password this server does not answer under the name `{}`, because a web page could read it that way \
         (DNS rebinding). Use localhost, an IP address or the name of --advertise-host, add the name to \
         --http-allowed-hosts, or give the user `default` a password",
        host_name(&host)
    ))
}

/// Why a request that a page of another site has made is refused. A link that opens in a tab tells its page nothing.
pub(super) fn foreign_page(headers: &HeaderMap) -> Option<String> {
    let is_foreign = if headers.contains_key(header::ORIGIN) {
        let origin = text(headers, "origin").split_once("://").map(|(_, host)| host_name(host));
        origin.is_none_or(|name| !is_loopback(&name) && name != host_name(text(headers, "host")))
    } else {
        text(headers, "sec-fetch-site") == "cross-site" && text(headers, "sec-fetch-dest") != "document"
    };
    is_foreign
        .then(|| "without a password this server does not answer the web pages of other sites".to_owned())
}

/// Whether a browser may have sent the request.
///
/// A page can avoid `Origin` and `Referer`, and in some browsers replace `User-Agent`. It can change `Accept-Language`, but
/// not remove it. Node.js sends that header too, but with `Sec-Fetch-Mode` alone, which a page cannot set.
pub(super) fn is_from_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, "user-agent");
    ["origin", "referer", "sec-fetch-site"].into_iter().any(|name| headers.contains_key(name))
        || (agent.contains("Mozilla/") && !agent.contains("PowerShell/"))
        || (headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode"))
}

/// Empty for a header that is missing or not ASCII.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn is_loopback(name: &str) -> bool {
    name == "localhost"
        || name.ends_with(".localhost")
        || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether `host` is an IP address, a name that resolvers keep on the machine, or the name that the operator has chosen.
fn is_own_name(host: &str, chosen: &str) -> bool {
    let name = host_name(host);
    is_loopback(&name) || name.parse::<IpAddr>().is_ok() || name == host_name(chosen)
}

/// `HOST[:PORT]` without the port, brackets and a final dot, in lower case.
fn host_name(host: &str) -> String {
    let is_port = |(_, port): &(&str, &str)| port.bytes().all(|byte| byte.is_ascii_digit());
    let name = host.rsplit_once(':').filter(is_port).map_or(host, |(name, _)| name);
    name.trim_start_matches('[').trim_end_matches([']', '.']).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::is_own_name;

    #[test]
    fn only_host_names_that_no_third_party_controls_are_trusted() {
        let is_own = |host| is_own_name(host, "db1.example:8001");
        for host in [
            "localhost",
            "LocalHost.:8001",
            "a.localhost:1",
            "127.0.0.1:8001",
            "[::1]",
            "[::1]:8",
            "DB1.example",
        ] {
            assert!(is_own(host), "{host}");
        }
        for host in
            ["", "example.org", "localhost.example.org:8001", "127.0.0.1.example.org", "notlocalhost", "db1"]
        {
            assert!(!is_own(host), "{host}");
        }
    }
}
