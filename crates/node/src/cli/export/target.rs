//! The flags that name the Redis of `export --to`, and the login there.

use crate::{
    cli::redis_login::{RedisLogin, TlsVerify},
    out::CommandResult,
};
use clap::Args;
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::foreign::Fingerprint;
use std::path::PathBuf;

/// The Redis to write to, and how to log in there.
#[derive(Args)]
#[command(next_help_heading = "Writing to a Redis")]
pub(super) struct TargetFlags {
    /// Redis or Valkey to write to, as redis[s]://HOST:PORT. A path such as /3 selects one database
    #[arg(long, value_name = "URL")]
    pub(super) to: Option<String>,
    /// Go on although that makes the target evict keys
    #[arg(long, requires = "to")]
    pub(super) allow_eviction: bool,
    /// User at the target
    #[arg(long, value_name = "NAME", requires = "to")]
    to_user: Option<String>,
    /// File with the password of the target [default: the URL, else CLOCKWISE_TO_PASSWORD]
    #[arg(long, value_name = "FILE", requires = "to")]
    to_password_file: Option<PathBuf>,
    /// Certificates of the CAs of the target, as PEM [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "to")]
    to_cacert: Option<PathBuf>,
    /// Client certificate for the target, as PEM
    #[arg(long, value_name = "FILE", requires = "to")]
    to_cert: Option<PathBuf>,
    /// Private key of --to-cert, as PEM [default: the file of --to-cert]
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<PathBuf>,
    /// Name to ask the target for in TLS, and to accept in its certificate [default: the host of --to]
    #[arg(long, value_name = "NAME", requires = "to")]
    to_sni: Option<String>,
    /// What to check in the certificate of the target: CA and name, only the CA, or nothing [default: full]
    #[arg(long, value_name = "WHAT", requires = "to")]
    to_tls_verify: Option<TlsVerify>,
    /// Trust only the certificate with this SHA-256, instead of a CA. Repeat the flag for more
    #[arg(long, value_name = "HEX", requires = "to", conflicts_with_all = ["to_cacert", "to_tls_verify"])]
    to_fingerprint: Vec<Fingerprint>,
}

impl TargetFlags {
    /// The login for the target. That of the cluster is never sent there.
    pub(super) fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let login = RedisLogin {
            flag: "--to",
            password_variable: "CLOCKWISE_TO_PASSWORD",
            user: self.to_user.as_deref(),
            password_file: self.to_password_file.as_deref(),
            cacert: self.to_cacert.as_deref(),
            cert: self.to_cert.as_deref(),
            key: self.to_key.as_deref(),
            sni: self.to_sni.as_deref(),
            tls_verify: self.to_tls_verify,
            fingerprints: &self.to_fingerprint,
        };
        login.credentials(url)
    }
}
