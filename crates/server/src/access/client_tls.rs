//! TLS at the ports for clients: the certificates in use, their reload, and the counts of clients.
//!
//! A file that cannot be used never replaces what is in use. The server's pair and the authorities of clients are replaced
//! independently, so that a broken renewal does not keep a removed authority trusted.

use super::secrets::ClusterSecrets;
use crate::{
    limits::{TLS_HANDSHAKE_GRACE_MS, TLS_HANDSHAKE_MS},
    settings::{AuthClients, CertificateField, Settings, TlsMode, TlsSettings},
    system::sync::{Mutex, Published},
};
use clockwise_admin::view::TlsView;
use clockwise_tls::{
    CertificateFacts, CertifiedPair, PemFile, format_time, now_s,
    server::{ClientCertificates, config, config_with_secrets},
};
use rustls::ServerConfig;
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::sleep;

/// Failed handshakes are logged as warnings at most this often, in seconds.
const WARN_EVERY_S: i64 = 10;
/// How often a slow handshake checks whether others wait for its place.
const CROWDED_POLL: Duration = Duration::from_millis(100);

/// The state of TLS for clients. A server without a certificate has none.
#[derive(Debug)]
pub struct ClientTls {
    mode: TlsMode,
    auth_clients: AuthClients,
    user_field: CertificateField,
    /// The host that the routing map sends clients to.
    host: String,
    /// The secrets whose client certificates the Redis ports accept. `None` where only HTTP is served.
    secrets: Option<Arc<ClusterSecrets>>,
    loaded: Published<Arc<Loaded>>,
    /// Why files were ignored in the last reload, and whether the certificate in use has expired.
    problems: Mutex<Vec<String>>,
    handshakes: AtomicU64,
    failed_handshakes: AtomicU64,
    /// When a failed handshake was last logged as a warning, in seconds since 1970.
    warned_s: AtomicI64,
    plain_clients: AtomicU64,
    plain_connections: AtomicU64,
}

/// The contents of the files in use.
#[derive(Clone, Debug)]
struct Contents {
    certificate: PemFile,
    key: PemFile,
    pair: CertifiedPair,
    authorities: Option<PemFile>,
}

/// What new connections get.
#[derive(Debug)]
struct Loaded {
    contents: Contents,
    redis: Arc<ServerConfig>,
    /// Lets in clients without a certificate, for the health checks. The other routes refuse such clients.
    http: Arc<ServerConfig>,
}

impl Loaded {
    fn new(
        contents: Contents,
        auth_clients: AuthClients,
        secrets: Option<Arc<ClusterSecrets>>,
    ) -> Result<Loaded, String> {
        let authorities = contents.authorities.as_ref();
        let optional = authorities.map_or(ClientCertificates::Ignored, ClientCertificates::Optional);
        let for_redis = match authorities {
            Some(authorities) if auth_clients == AuthClients::Yes => {
                ClientCertificates::Required(authorities)
            }
            _ => optional,
        };
        let secrets =
            Arc::new(move || secrets.iter().flat_map(|secrets| secrets.current().non_empty()).collect());
        let redis = config_with_secrets(&contents.pair, for_redis, secrets)?;
        Ok(Loaded { redis, http: config(&contents.pair, optional)?, contents })
    }
}

impl Contents {
    /// Takes the pair from its files. True if it has changed.
    fn reload_pair(&mut self) -> Result<bool, String> {
        let (certificate, key) = (read_again(&self.certificate)?, read_again(&self.key)?);
        if certificate == self.certificate && key == self.key {
            return Ok(false);
        }
        self.pair = CertifiedPair::new(&certificate, &key, now_s())?;
        (self.certificate, self.key) = (certificate, key);
        Ok(true)
    }

    /// Takes the authorities from their file. True if they have changed.
    fn reload_authorities(&mut self) -> Result<bool, String> {
        let Some(old) = &mut self.authorities else { return Ok(false) };
        let new = read_again(old)?;
        if new == *old {
            return Ok(false);
        }
        new.authorities()?;
        *old = new;
        Ok(true)
    }
}

fn read_again(file: &PemFile) -> Result<PemFile, String> {
    // A pipe can be read only once, and a second read may never end.
    let is_pipe = file.path().metadata().is_ok_and(|it| !it.is_file() && !it.is_dir());
    if is_pipe { Ok(file.clone()) } else { PemFile::read(file.path()) }
}

impl ClientTls {
    /// The state at the start. `None` without a certificate.
    pub(crate) fn new(settings: &Settings, secrets: Option<Arc<ClusterSecrets>>) -> Option<Arc<ClientTls>> {
        let TlsSettings { mode, auth_clients, user_field, certificate, key, authorities } =
            settings.client_tls.clone()?;
        let loaded = CertifiedPair::with_any_dates(&certificate, &key)
            .and_then(|pair| {
                Loaded::new(Contents { certificate, key, pair, authorities }, auth_clients, secrets.clone())
            })
            .expect("the check of the settings has accepted these contents");
        let advertised = &settings.advertise.cluster;
        Some(Arc::new(ClientTls {
            mode,
            auth_clients,
            user_field,
            host: advertised.rsplit_once(':').map_or(&advertised[..], |(host, _)| host).to_owned(),
            secrets,
            loaded: Published::new(Arc::new(loaded)),
            problems: Mutex::default(),
            handshakes: AtomicU64::new(0),
            failed_handshakes: AtomicU64::new(0),
            warned_s: AtomicI64::new(0),
            plain_clients: AtomicU64::new(0),
            plain_connections: AtomicU64::new(0),
        }))
    }

    pub(crate) fn is_required(&self) -> bool {
        self.mode == TlsMode::Required
    }

    /// Whether a client with TLS must show a certificate.
    pub(crate) fn requires_certificate(&self) -> bool {
        self.auth_clients == AuthClients::Yes
    }

    pub(crate) fn redis_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.get().redis)
    }

    pub(crate) fn http_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.get().http)
    }

    /// The user that a client's certificate names. `certificate` is called only if certificates name users.
    pub(crate) fn user_name(&self, certificate: impl FnOnce() -> Option<CertificateFacts>) -> Option<String> {
        match self.user_field {
            CertificateField::Off => None,
            CertificateField::CommonName => certificate()?.common_name,
            CertificateField::Uri => certificate()?.uris.into_iter().next(),
        }
    }

    /// Logs which certificate is in use, and warns if clients that follow the routing map would refuse it.
    pub(crate) fn log_certificate(&self) {
        let loaded = self.loaded.get();
        let facts = loaded.contents.pair.facts();
        tracing::info!(
            serial = facts.serial,
            expires = format_time(facts.not_after_s),
            "TLS certificate loaded"
        );
        if !facts.covers(&self.host) {
            tracing::warn!(
                host = self.host,
                names = ?facts.dns_names,
                "the TLS certificate does not cover the advertised host, so cluster clients that check names will refuse it: \
                 add the host to its alternative names, or set --advertise-host"
            );
        }
    }

    /// Reads the files again. Waits for the disk, so a shard must not call this.
    pub(crate) fn reload(&self) {
        let mut contents = self.loaded.get().contents.clone();
        let (pair, authorities) = (contents.reload_pair(), contents.reload_authorities());
        let (has_new_pair, has_new_authorities) = (pair == Ok(true), authorities == Ok(true));
        let mut errors: Vec<String> = [pair, authorities].into_iter().filter_map(Result::err).collect();
        if has_new_pair || has_new_authorities {
            match Loaded::new(contents, self.auth_clients, self.secrets.clone()) {
                Ok(loaded) => {
                    self.loaded.set(Arc::new(loaded));
                    if has_new_pair {
                        self.log_certificate();
                    }
                    if has_new_authorities {
                        tracing::info!("TLS authorities of clients loaded");
                    }
                }
                Err(why) => errors.push(why),
            }
        }
        let validity = self.loaded.get().contents.pair.facts().check_validity(now_s());
        let ignored =
            errors.iter().map(|why| format!("a TLS file is ignored, and the one in use stays: {why}"));
        let problems: Vec<String> =
            ignored.chain(validity.err().map(|why| format!("the TLS certificate in use {why}"))).collect();
        let known = std::mem::replace(&mut *self.problems.lock(), problems.clone());
        problems.iter().filter(|why| !known.contains(why)).for_each(|why| tracing::warn!("{why}"));
    }

    /// Runs and counts a handshake, within its time limit. When that has passed, `extra_ms` may extend it once.
    pub(crate) async fn handshake<T>(
        &self,
        remote: Option<SocketAddr>,
        handshake: impl Future<Output = io::Result<T>>,
        extra_ms: impl FnOnce() -> u64,
    ) -> io::Result<T> {
        let mut handshake = std::pin::pin!(handshake);
        let mut limited = tokio::time::timeout(Duration::from_millis(TLS_HANDSHAKE_MS), &mut handshake).await;
        if limited.is_err() {
            limited = tokio::time::timeout(Duration::from_millis(extra_ms()), handshake).await;
        }
        let result =
            limited.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "it took too long")));
        match &result {
            Ok(_) => drop(self.handshakes.fetch_add(1, Relaxed)),
            Err(error) => self.note_failure(remote, error),
        }
        result
    }

    fn note_failure(&self, remote: Option<SocketAddr>, error: &io::Error) {
        let failures = self.failed_handshakes.fetch_add(1, Relaxed) + 1;
        let (now_s, remote) = (now_s(), remote.map(tracing::field::display));
        if (now_s - self.warned_s.load(Relaxed)).abs() >= WARN_EVERY_S {
            self.warned_s.store(now_s, Relaxed);
            tracing::warn!(remote, %error, failures, "a client's TLS handshake failed; this is said at most every 10 s");
        } else {
            tracing::debug!(remote, %error, "a client's TLS handshake failed");
        }
    }

    /// Counts a client without TLS, which is connected until the result is dropped.
    pub(crate) fn count_plain_client(self: &Arc<Self>) -> PlainClient {
        self.plain_connections.fetch_add(1, Relaxed);
        self.plain_clients.fetch_add(1, Relaxed);
        PlainClient(Arc::clone(self))
    }

    pub(crate) fn view(&self) -> TlsView {
        let loaded = self.loaded.get();
        let facts = loaded.contents.pair.facts();
        TlsView {
            required: self.is_required(),
            serial: facts.serial.clone(),
            expires: format_time(facts.not_after_s),
            expires_s: facts.not_after_s,
            covers_advertised_host: facts.covers(&self.host),
            problems: self.problems.lock().clone(),
            handshakes: self.handshakes.load(Relaxed),
            failed_handshakes: self.failed_handshakes.load(Relaxed),
            plain_clients: self.plain_clients.load(Relaxed),
            plain_connections: self.plain_connections.load(Relaxed),
        }
    }
}

/// See [`ClientTls::count_plain_client`].
#[derive(Debug)]
pub(crate) struct PlainClient(Arc<ClientTls>);

impl Drop for PlainClient {
    fn drop(&mut self) {
        self.0.plain_clients.fetch_sub(1, Relaxed);
    }
}

/// Runs a step that holds one of a limited number of places. A slow step fails as soon as `others_wait`, so that stalled
/// connections do not lock out good ones.
pub(crate) async fn unless_displaced<T>(
    step: impl Future<Output = io::Result<T>>,
    others_wait: impl Fn() -> bool,
) -> io::Result<T> {
    let displaced = async {
        sleep(Duration::from_millis(TLS_HANDSHAKE_GRACE_MS)).await;
        while !others_wait() {
            sleep(CROWDED_POLL).await;
        }
    };
    tokio::select! {
        biased;
        result = step => result,
        () = displaced => Err(io::Error::new(io::ErrorKind::TimedOut, "it was slow while other clients waited")),
    }
}
