//! Checks `--seeds`: further addresses at which to look for other servers.

use super::{
    advertise::checked,
    check::{SettingsError, refuse},
};
use crate::limits::SEEDS;
use clockwise_admin::address::without_password;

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
