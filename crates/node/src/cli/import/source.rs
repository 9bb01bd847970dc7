//! The flags that name a Redis and the login there.

use crate::{
    cli::redis_login::{RedisLogin, TlsVerify, parse_redis_url},
    out::CommandResult,
};
use clap::Args;
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::foreign::Fingerprint;
use std::path::PathBuf;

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
    /// Name to ask the source for in TLS, and to accept in its certificate [default: the host of --from]
    #[arg(long, value_name = "NAME", requires = "from")]
    from_sni: Option<String>,
    /// What to check in the certificate of the source: CA and name, only the CA, or nothing [default: full]
    #[arg(long, value_name = "WHAT", requires = "from")]
    from_tls_verify: Option<TlsVerify>,
    /// Trust only the certificate with this SHA-256, instead of a CA. Repeat the flag for more
    #[arg(long, value_name = "HEX", requires = "from", conflicts_with_all = ["from_cacert", "from_tls_verify"])]
    from_fingerprint: Vec<Fingerprint>,
}

impl SourceFlags {
    /// The login for the source. That of the cluster is never sent there.
    pub(super) fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let login = RedisLogin {
            flag: "--from",
            password_variable: "CLOCKWISE_FROM_PASSWORD",
            user: self.from_user.as_deref(),
            password_file: self.from_password_file.as_deref(),
            cacert: self.from_cacert.as_deref(),
            cert: self.from_cert.as_deref(),
            key: self.from_key.as_deref(),
            sni: self.from_sni.as_deref(),
            tls_verify: self.from_tls_verify,
            fingerprints: &self.from_fingerprint,
        };
        login.credentials(url)
    }
}

pub(super) fn parse_url(url: &str) -> Result<ServerList, String> {
    parse_redis_url("--from", url)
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
