//! Checks `--sentinel-port` and the settings that go with it.

use super::{
    Settings,
    error::{SettingsError, refuse},
    syntax::parse_socket,
};
use clockwise_wire::namespace::{SHARDED_NAME, check_name};
use std::{collections::BTreeMap, net::SocketAddr};

/// The most aliases of one server.
const ALIASES: usize = 256;

pub(super) fn socket(settings: &Settings) -> Result<Option<SocketAddr>, SettingsError> {
    let Some(text) = settings.sentinel_port.as_deref().map(str::trim) else {
        return Ok(None);
    };
    let address =
        text.parse().map(|port| SocketAddr::new(settings.host, port)).or_else(|_| parse_socket(text));
    let Some(address) = address.ok().filter(|address| address.port() != 0) else {
        return refuse(format!("--sentinel-port {text}: write PORT or IP:PORT, with a port from 1 to 65535"));
    };
    let of_namespaces = settings.namespace_sockets.iter().map(|(name, address)| (name.as_str(), *address));
    match of_namespaces.chain(settings.listen.named()).find(|(_, other)| *other == address) {
        Some((other, _)) => refuse(format!("--sentinel-port {text}: {other} listens on {address} already")),
        None => Ok(Some(address)),
    }
}

pub(super) fn warning(settings: &Settings) -> Option<String> {
    (settings.sentinel_port.is_none() && (settings.sentinel_login || !settings.sentinel_alias.is_empty()))
        .then(|| "--sentinel-alias and --sentinel-login have no effect without --sentinel-port".to_owned())
}

pub(super) fn aliases(given: &[String]) -> Result<BTreeMap<String, String>, SettingsError> {
    let mut aliases = BTreeMap::new();
    for text in given {
        add_alias(text, &mut aliases)
            .map_err(|why| SettingsError(format!("--sentinel-alias {text}: {why}")))?;
    }
    Ok(aliases)
}

fn add_alias(text: &str, aliases: &mut BTreeMap<String, String>) -> Result<(), String> {
    let (alias, target) = text.trim().split_once('=').ok_or("write ALIAS=NAMESPACE or ALIAS=default")?;
    [alias, target].into_iter().filter(|name| *name != SHARDED_NAME).try_for_each(check_name)?;
    match aliases.insert(alias.to_owned(), target.to_owned()) {
        Some(_) => Err(format!("{alias} is given twice")),
        None if aliases.len() > ALIASES => Err(format!("a server has at most {ALIASES} aliases")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_sentinel_settings_are_refused() {
        let at = |text: &str| socket(&Settings { sentinel_port: Some(text.into()), ..Settings::default() });
        assert_eq!(at("26379").unwrap(), Some(([127, 0, 0, 1], 26379).into()));
        assert!(["0", "65536", "x", "7001"].iter().all(|text| at(text).is_err()));
        assert!(warning(&Settings { sentinel_login: true, ..Settings::default() }).is_some());
        let read = |text: &str| aliases(&text.split(',').map(String::from).collect::<Vec<_>>());
        assert_eq!(read("mymaster=app,all=default").unwrap()["mymaster"], "app");
        assert!(["mymaster", "a b=app", "a=", "a=b,a=c"].iter().all(|text| read(text).is_err()));
    }
}
