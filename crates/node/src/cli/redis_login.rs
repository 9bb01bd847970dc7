//! The URL of a Redis and the login there, for `import --from` and `export --to`.

use crate::{
    flags::read_secret_file,
    out::{self, CommandResult},
};
use clap::{Args, ValueEnum};
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::{
    client::Connector,
    foreign::{CertificateCheck, Fingerprint, ForeignTrust},
};
use std::path::PathBuf;

const REDIS_PORT: u16 = 6379;

#[derive(Clone, Copy, ValueEnum)]
enum TlsVerify {
    Full,
    Ca,
    None,
}

/// The flags that begin with `--from-`.
pub(super) type SourceLogin = RedisLogin<true>;
/// The flags that begin with `--to-`.
pub(super) type TargetLogin = RedisLogin<false>;

/// How to log in at a Redis. The ids differ from those of the cluster's flags, which the same commands have.
#[derive(Args)]
pub(super) struct RedisLogin<const IS_SOURCE: bool> {
    #[arg(long = Self::either("from-user", "to-user"), value_name = "NAME", requires = Self::URL_ID)]
    #[arg(help = format!("User at the {}", Self::ROLE))]
    redis_user: Option<String>,
    #[arg(long = Self::either("from-password-file", "to-password-file"), value_name = "FILE", requires = Self::URL_ID)]
    #[arg(help = format!("File with the password of the {} [default: the URL, else {}]", Self::ROLE, Self::VARIABLE))]
    redis_password_file: Option<PathBuf>,
    #[arg(long = Self::either("from-cacert", "to-cacert"), value_name = "FILE", requires = Self::URL_ID)]
    #[arg(help = format!("Certificates of the CAs of the {}, as PEM [default: those of the system]", Self::ROLE))]
    redis_cacert: Option<PathBuf>,
    #[arg(long = Self::either("from-cert", "to-cert"), value_name = "FILE", requires = Self::URL_ID)]
    #[arg(help = format!("Client certificate for the {}, as PEM", Self::ROLE))]
    cert: Option<PathBuf>,
    #[arg(long = Self::either("from-key", "to-key"), value_name = "FILE", requires = "cert")]
    #[arg(help = format!("Private key of {0}-cert, as PEM [default: the file of {0}-cert]", Self::FLAG))]
    key: Option<PathBuf>,
    #[arg(long = Self::either("from-sni", "to-sni"), value_name = "NAME", requires = Self::URL_ID)]
    #[arg(help = format!("Name to ask the {} for in TLS, and to accept in its certificate [default: the host of {}]", Self::ROLE, Self::FLAG))]
    sni: Option<String>,
    #[arg(long = Self::either("from-tls-verify", "to-tls-verify"), value_name = "WHAT", requires = Self::URL_ID)]
    #[arg(help = format!("What to check in the certificate of the {}: CA and name, only the CA, or nothing [default: full]", Self::ROLE))]
    tls_verify: Option<TlsVerify>,
    /// Trust only the certificate with this SHA-256, instead of a CA. Repeat the flag for more
    #[arg(long = Self::either("from-fingerprint", "to-fingerprint"), value_name = "HEX", requires = Self::URL_ID)]
    #[arg(conflicts_with_all = ["redis_cacert", "tls_verify"])]
    fingerprints: Vec<Fingerprint>,
}

impl<const IS_SOURCE: bool> RedisLogin<IS_SOURCE> {
    /// The flag with the URL, and its id.
    const FLAG: &'static str = Self::either("--from", "--to");
    const URL_ID: &'static str = Self::either("from", "to");
    const ROLE: &'static str = Self::either("source", "target");
    /// The password has no flag, because others on a machine can see flags.
    const VARIABLE: &'static str = Self::either("CLOCKWISE_FROM_PASSWORD", "CLOCKWISE_TO_PASSWORD");

    const fn either(of_source: &'static str, of_target: &'static str) -> &'static str {
        if IS_SOURCE { of_source } else { of_target }
    }

    /// The login for the Redis. That of the cluster is never sent there.
    pub(super) fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let flag = Self::FLAG;
        let password = match &self.redis_password_file {
            Some(file) => Some(read_secret_file(&format!("{flag}-password-file"), file)?),
            None => url.password.clone().or_else(|| std::env::var(Self::VARIABLE).ok()),
        };
        let (user, password) =
            (self.redis_user.clone().or(url.user.clone()), password.filter(|it| !it.is_empty()));
        if user.is_some() && password.is_none() {
            return Err(
                format!("a user of the Redis needs a password: give {flag}-password-file FILE").into()
            );
        }
        let has_tls = url.tls == Some(true)
            || self.redis_cacert.is_some()
            || self.cert.is_some()
            || self.sni.is_some()
            || self.tls_verify.is_some()
            || !self.fingerprints.is_empty();
        let tls = has_tls.then(|| self.connector(&url.servers[0])).transpose()?;
        Ok(Credentials { user, password, tls, ..Credentials::default() })
    }

    fn connector(&self, address: &str) -> Result<Connector, String> {
        let (flag, cacert) = (Self::FLAG, self.redis_cacert.as_deref());
        let check = match self.tls_verify {
            _ if !self.fingerprints.is_empty() => CertificateCheck::Pinned(self.fingerprints.clone()),
            None | Some(TlsVerify::Full) => CertificateCheck::Full,
            Some(TlsVerify::Ca) if cacert.is_none() => {
                return Err(format!(
                    "{flag}-tls-verify ca needs {flag}-cacert: anyone can get a certificate from a public CA"
                ));
            }
            Some(TlsVerify::Ca) => CertificateCheck::Authority,
            Some(TlsVerify::None) => {
                out::complain(&format!(
                    "warning: with {flag}-tls-verify none, another server can pose as {address}"
                ));
                CertificateCheck::Skipped
            }
        };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned();
        let trust = ForeignTrust { flag, host, sni: self.sni.clone(), check };
        let identity = self.cert.as_deref().map(|cert| (cert, self.key.as_deref().unwrap_or(cert)));
        Connector::foreign(cacert, identity, trust).map_err(|why| {
            ["-cacert", "-cert", "-key"]
                .iter()
                .fold(why, |why, it| why.replace(&format!("-{it}"), &format!("{flag}{it}")))
        })
    }
}

/// Parses the URL of one server, whose port may be left out. The error does not show the URL.
pub(super) fn parse_redis_url(flag: &str, url: &str) -> Result<ServerList, String> {
    let host_start = url.rfind('@').map(|at| at + 1).or(url.find("://").map(|at| at + 3)).unwrap_or(0);
    let (head, path) = url.split_at(url[host_start..].find('/').map_or(url.len(), |at| host_start + at));
    let parsed = ServerList::parse(url).or_else(|_| ServerList::parse(&format!("{head}:{REDIS_PORT}{path}")));
    parsed.ok().filter(|list| list.servers.len() == 1).ok_or(format!(
        "{flag} takes one server as redis[s]://HOST:PORT, optionally with USER:PASSWORD@ before the host and a database from /0 to /15"
    ))
}

#[cfg(test)]
mod tests {
    use super::parse_redis_url;

    #[test]
    fn the_port_of_the_source_may_be_left_out() {
        for (url, server, database) in [
            ("redis://cache", "cache:6379", None),
            ("cache:1", "cache:1", None),
            ("rediss://a:p/w@[::1]/3", "[::1]:6379", Some(3)),
        ] {
            let list = parse_redis_url("--from", url).unwrap();
            assert_eq!((&list.servers[0][..], list.database), (server, database));
        }
        for wrong in ["", "s3://bucket", "redis://a:1,b:2", "redis://a:1/16", "redis://a:x"] {
            assert!(parse_redis_url("--from", wrong).is_err(), "{wrong}");
        }
    }
}
