//! `--namespace-port`: sockets whose clients are in a namespace without a login.

use super::{AuthClients, Settings, TlsMode, error::SettingsError, syntax::parse_socket};
use clockwise_wire::namespace::check_name;
use std::net::SocketAddr;

/// The most such sockets of one server.
const PORTS: usize = 256;

/// Reads and checks the setting. Returns the name of the namespace with each socket.
pub(super) fn sockets(settings: &Settings) -> Result<Vec<(String, SocketAddr)>, SettingsError> {
    let mut sockets = Vec::new();
    for text in &settings.namespace_port {
        let socket = socket(text, settings, &sockets);
        sockets.push(socket.map_err(|why| SettingsError(format!("--namespace-port {text}: {why}")))?);
    }
    Ok(sockets)
}

fn socket(
    text: &str,
    settings: &Settings,
    earlier: &[(String, SocketAddr)],
) -> Result<(String, SocketAddr), String> {
    let (name, place) = text.trim().split_once('=').ok_or("write NAME=PORT or NAME=IP:PORT")?;
    check_name(name)?;
    let address =
        place.parse().map(|port| SocketAddr::new(settings.host, port)).or_else(|_| parse_socket(place))?;
    let mut others =
        earlier.iter().map(|(name, address)| (name.as_str(), *address)).chain(settings.listen.named());
    if let Some((other, _)) = others.find(|(_, other)| *other == address) {
        return Err(format!("{other} listens on {address} already"));
    }
    let needs_certificate = settings
        .client_tls
        .as_ref()
        .is_some_and(|tls| tls.mode == TlsMode::Required && tls.auth_clients == AuthClients::Yes);
    match () {
        () if address.port() == 0 => Err("the port must not be 0".to_owned()),
        () if earlier.len() == PORTS => Err(format!("a server has at most {PORTS} such ports")),
        () if address.ip().is_loopback() || settings.insecure || needs_certificate => {
            Ok((name.to_owned(), address))
        }
        () => Err(format!(
            "other machines could reach {address} without a login: write {name}=127.0.0.1:{}, require client certificates, \
             or give --insecure if that is meant",
            address.port()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_without_a_login_is_not_opened_by_mistake() {
        let read = |text: &str, insecure| socket(text, &Settings { insecure, ..Settings::default() }, &[]);
        assert_eq!(read("app=5001", false), Ok(("app".to_owned(), ([127, 0, 0, 1], 5001).into())));
        assert!(read("app=0.0.0.0:5001", true).is_ok());
        for (text, why) in [
            ("app", "write NAME=PORT"),
            ("=5001", "is no name"),
            ("app=7001", "cluster listens on"),
            ("app=0.0.0.0:5001", "without a login"),
        ] {
            assert!(read(text, false).is_err_and(|error| error.contains(why)), "{text}");
        }
    }
}
