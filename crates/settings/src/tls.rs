//! The settings of TLS for clients, and their check.

use super::{
    Settings,
    error::{SettingsError, refuse},
};
use clap::ValueEnum;
use clockwise_tls::{CertifiedPair, PemFile, now_s};
use std::path::Path;

/// Whether clients must use TLS.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsMode {
    /// Clients without TLS get an error
    Required,
    /// Clients with and without TLS are served
    Optional,
}

/// Whether clients must show a certificate.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuthClients {
    /// The server asks for none
    #[value(alias = "false")]
    No,
    /// A client may show none, but not a bad one
    Optional,
    /// Every client must show one
    #[value(alias = "true")]
    Yes,
}

/// The part of a client certificate that names a user.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum CertificateField {
    /// None: a certificate logs nobody in
    Off,
    /// The subject's common name
    #[value(name = "CN")]
    CommonName,
    /// The first URI among the alternative names
    #[value(name = "URI")]
    Uri,
}

/// The settings of TLS with their defaults, and the contents of the files at the start. The contents have passed all checks
/// except [`TlsSettings::check_dates`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// Whether clients must use TLS.
    pub mode: TlsMode,
    /// Whether clients must show a certificate.
    pub auth_clients: AuthClients,
    /// The field of a client's certificate that names its user.
    pub user_field: CertificateField,
    /// The server's certificate chain.
    pub certificate: PemFile,
    /// The private key of the certificate.
    pub key: PemFile,
    /// `None` if the server asks clients for no certificate.
    pub authorities: Option<PemFile>,
}

impl TlsSettings {
    /// Refuses a certificate that is not valid now. That is no [`SettingsError`]: a time service or a renewal mends it
    /// without an operator.
    pub fn check_dates(&self) -> Result<(), String> {
        CertifiedPair::new(&self.certificate, &self.key, now_s()).map(drop).map_err(unusable)
    }
}

fn unusable(why: String) -> String {
    format!("the certificate for TLS cannot be used: {why}")
}

/// Reads and checks the files. `None` without a certificate.
pub(super) fn client_tls(s: &Settings) -> Result<Option<TlsSettings>, SettingsError> {
    if s.tls_port.is_some() {
        return refuse(
            "--tls-port does not exist: with --tls-cert-file and --tls-key-file the cluster, plain and HTTP ports speak TLS \
             themselves, and with --tls optional they serve clients without TLS too",
        );
    }
    let (certificate, key) = match (&s.tls_cert_file, &s.tls_key_file) {
        (Some(certificate), Some(key)) => (read("cert", certificate)?, read("key", key)?),
        (Some(_), None) => return refuse("--tls-cert-file needs --tls-key-file"),
        (None, Some(_)) => return refuse("--tls-key-file needs --tls-cert-file"),
        (None, None) => return refuse_without_certificate(s).map(|()| None),
    };
    CertifiedPair::with_any_dates(&certificate, &key).map_err(|why| SettingsError(unusable(why)))?;
    let authorities = s.tls_ca_cert_file.as_deref().map(|path| read("ca-cert", path)).transpose()?;
    if let Some(file) = &authorities {
        file.authorities().map_err(|why| SettingsError(format!("--tls-ca-cert-file {why}")))?;
    }
    let auth_clients = match (s.tls_auth_clients, &authorities) {
        (None, Some(_)) => AuthClients::Yes,
        (None | Some(AuthClients::No), _) => AuthClients::No,
        (Some(given), Some(_)) => given,
        (Some(_), None) => return refuse("--tls-auth-clients needs --tls-ca-cert-file"),
    };
    if auth_clients == AuthClients::No && s.tls_auth_clients_user != CertificateField::Off {
        return refuse(
            "--tls-auth-clients-user needs --tls-ca-cert-file, and --tls-auth-clients yes or optional",
        );
    }
    Ok(Some(TlsSettings {
        mode: s.tls.unwrap_or(TlsMode::Required),
        auth_clients,
        user_field: s.tls_auth_clients_user,
        certificate,
        key,
        authorities: if auth_clients == AuthClients::No { None } else { authorities },
    }))
}

/// Automatic scaling checks other servers over TLS only by the cluster secret.
pub(super) fn check_scaling(s: &Settings, scales: bool) -> Result<(), SettingsError> {
    let requires_tls = s.client_tls.as_ref().is_some_and(|tls| tls.mode == TlsMode::Required);
    if scales && requires_tls && s.cluster_secret.is_empty() {
        return refuse(
            "automatic scaling with --tls required needs a cluster secret: give --cluster-secret-file",
        );
    }
    Ok(())
}

fn read(kind: &str, path: &Path) -> Result<PemFile, SettingsError> {
    PemFile::read(path).map_err(|why| SettingsError(format!("--tls-{kind}-file {why}")))
}

/// An operator who gives one of these settings expects encryption, so the server must not start without it.
fn refuse_without_certificate(s: &Settings) -> Result<(), SettingsError> {
    let given = [
        ("tls", s.tls.is_some()),
        ("tls-ca-cert-file", s.tls_ca_cert_file.is_some()),
        ("tls-auth-clients", s.tls_auth_clients.is_some_and(|auth| auth != AuthClients::No)),
        ("tls-auth-clients-user", s.tls_auth_clients_user != CertificateField::Off),
    ];
    match given.into_iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => refuse(format!("--{flag} needs --tls-cert-file and --tls-key-file")),
        None => Ok(()),
    }
}
