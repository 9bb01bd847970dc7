//! The flags that name a Redis and the login there.

use crate::{flags::read_secret_file, out::CommandResult};
use clap::Args;
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::client::Connector;
use std::path::PathBuf;

const REDIS_PORT: u16 = 6379;
/// The variable for the password of the source. It has no flag, because others on a machine can see flags.
const PASSWORD_VARIABLE: &str = "CLOCKWISE_FROM_PASSWORD";

/// The Redis to copy, and how to log in there.
#[derive(Args)]
#[command(next_help_heading = "Copying a Redis")]
pub(super) struct SourceFlags {
    /// Redis or Valkey to copy, as redis[s]://HOST:PORT. A path such as /3 selects one database
    #[arg(long, value_name = "URL")]
    pub(super) from: Option<String>,
    /// User at the source
    #[arg(long, value_name = "NAME", requires = "from")]
    from_user: Option<String>,
    /// File with the password of the source [default: the URL, else CLOCKWISE_FROM_PASSWORD]
    #[arg(long, value_name = "FILE", requires = "from")]
    from_password_file: Option<PathBuf>,
    /// Certificates of the CAs of the source, as PEM [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "from")]
    from_cacert: Option<PathBuf>,
    /// Client certificate for the source, as PEM
    #[arg(long, value_name = "FILE", requires = "from")]
    from_cert: Option<PathBuf>,
    /// Private key of --from-cert, as PEM [default: the file of --from-cert]
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

impl SourceFlags {
    /// The login for the source. That of the cluster is never sent there.
    pub(super) fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let password = match &self.from_password_file {
            Some(file) => Some(read_secret_file("--from-password-file", file)?),
            None => url.password.clone().or_else(|| std::env::var(PASSWORD_VARIABLE).ok()),
        };
        let (user, password) =
            (self.from_user.clone().or(url.user.clone()), password.filter(|it| !it.is_empty()));
        if user.is_some() && password.is_none() {
            return Err("a user of the source needs a password: give --from-password-file FILE".into());
        }
        let identity = self.from_cert.as_deref().map(|cert| (cert, self.from_key.as_deref().unwrap_or(cert)));
        let has_tls = url.tls == Some(true) || self.from_cacert.is_some() || identity.is_some();
        let tls = has_tls.then(|| Connector::new(self.from_cacert.as_deref(), identity)).transpose()?;
        Ok(Credentials { user, password, tls, ..Credentials::default() })
    }
}

/// Parses the URL of one server, whose port may be left out. The error does not show the URL.
pub(super) fn parse_url(url: &str) -> Result<ServerList, &'static str> {
    let host_start = url.rfind('@').map(|at| at + 1).or(url.find("://").map(|at| at + 3)).unwrap_or(0);
    let (head, path) = url.split_at(url[host_start..].find('/').map_or(url.len(), |at| host_start + at));
    let parsed = ServerList::parse(url).or_else(|_| ServerList::parse(&format!("{head}:{REDIS_PORT}{path}")));
    parsed.ok().filter(|list| list.servers.len() == 1).ok_or(
        "--from takes one server as redis[s]://HOST:PORT, optionally with USER:PASSWORD@ before the host and a database from /0 to /15",
    )
}

#[cfg(test)]
mod tests {
    use super::parse_url;

    #[test]
    fn the_port_of_the_source_may_be_left_out() {
        for (url, server, database) in [
            ("redis://cache", "cache:6379", None),
            ("cache:1", "cache:1", None),
            ("rediss://a:p/w@[::1]/3", "[::1]:6379", Some(3)),
        ] {
            let list = parse_url(url).unwrap();
            assert_eq!((&list.servers[0][..], list.database), (server, database));
        }
        for wrong in ["", "s3://bucket", "redis://a:1,b:2", "redis://a:1/16", "redis://a:x"] {
            assert!(parse_url(wrong).is_err(), "{wrong}");
        }
    }
}
