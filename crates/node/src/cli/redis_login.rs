//! The URL of a Redis and the login there, for `import --from` and `export --to`.

use crate::{
    flags::read_secret_file,
    out::{self, CommandResult},
};
use clap::ValueEnum;
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::{
    client::Connector,
    foreign::{CertificateCheck, Fingerprint, ForeignTrust},
};
use std::path::Path;

const REDIS_PORT: u16 = 6379;

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum TlsVerify {
    Full,
    Ca,
    None,
}

/// The values of the flags that begin with `flag`.
pub(super) struct RedisLogin<'a> {
    pub(super) flag: &'static str,
    /// The password has no flag, because others on a machine can see flags.
    pub(super) password_variable: &'static str,
    pub(super) user: Option<&'a str>,
    pub(super) password_file: Option<&'a Path>,
    pub(super) cacert: Option<&'a Path>,
    pub(super) cert: Option<&'a Path>,
    pub(super) key: Option<&'a Path>,
    pub(super) sni: Option<&'a str>,
    pub(super) tls_verify: Option<TlsVerify>,
    pub(super) fingerprints: &'a [Fingerprint],
}

impl RedisLogin<'_> {
    pub(super) fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let flag = self.flag;
        let password = match self.password_file {
            Some(file) => Some(read_secret_file(&format!("{flag}-password-file"), file)?),
            None => url.password.clone().or_else(|| std::env::var(self.password_variable).ok()),
        };
        let (user, password) =
            (self.user.map(str::to_owned).or(url.user.clone()), password.filter(|it| !it.is_empty()));
        if user.is_some() && password.is_none() {
            return Err(
                format!("a user of the Redis needs a password: give {flag}-password-file FILE").into()
            );
        }
        let has_tls = url.tls == Some(true)
            || self.cacert.or(self.cert).is_some()
            || self.sni.is_some()
            || self.tls_verify.is_some()
            || !self.fingerprints.is_empty();
        let tls = has_tls.then(|| self.connector(&url.servers[0])).transpose()?;
        Ok(Credentials { user, password, tls, ..Credentials::default() })
    }

    fn connector(&self, address: &str) -> Result<Connector, String> {
        let flag = self.flag;
        let check = match self.tls_verify {
            _ if !self.fingerprints.is_empty() => CertificateCheck::Pinned(self.fingerprints.to_vec()),
            None | Some(TlsVerify::Full) => CertificateCheck::Full,
            Some(TlsVerify::Ca) if self.cacert.is_none() => {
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
        let trust = ForeignTrust { flag, host, sni: self.sni.map(str::to_owned), check };
        Connector::foreign(self.cacert, self.cert.map(|cert| (cert, self.key.unwrap_or(cert))), trust)
            .map_err(|why| {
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
