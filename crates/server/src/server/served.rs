//! Implements the traits of the HTTP listener for a server, within the limits that HTTP clients share with Redis clients.

use super::ServerHandle;
use crate::{
    access::{
        ClientTls,
        audit::{Actor, AuditContext, AuditEvent},
    },
    http::{self, BoxFuture, Check, Family, KeyService, LoginRefusal, Served},
    limits::UNCOUNTED_BYTES,
    reports::status::{ask_to_stop, change, health, status},
    settings::Settings,
    state::{Shared, queues::ResourceGuard},
};
use bytes::Bytes;
use clockwise_commands::{ChangeResult, Failure};
use clockwise_core::{
    placement::layout::Layout,
    protocol::request::{Outcome, Request},
};
use clockwise_policy::{ClusterPolicy, Denial, User, Users};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    os::fd::RawFd,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
};
use tokio::sync::OwnedSemaphorePermit;

/// The listener opens before the server has read its data: until then the server is alive, but not ready.
impl Served for OnceLock<ServerHandle> {
    fn check(&self, check: Check) -> Result<(), String> {
        let Some(ServerHandle { shared, .. }) = self.get() else {
            return if check == Check::Live { Ok(()) } else { Err(RECOVERING.to_owned()) };
        };
        match check {
            Check::Live => health::live(shared),
            Check::Ready => health::ready(shared),
            Check::Serving => health::serving(shared),
            Check::Complete => health::complete(shared),
            Check::Quorum => health::quorum(shared),
            Check::WriteQuorum => health::write_quorum(shared),
        }
    }

    fn ask_to_stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { ask_to_stop(&self.get().ok_or(RECOVERING)?.shared).await })
    }

    fn disk_full(&self) -> bool {
        self.get().is_some_and(|server| server.shared.metrics.disk_full())
    }

    fn families(&self) -> Vec<Family> {
        let Some(ServerHandle { shared, .. }) = self.get() else { return Vec::new() };
        http::families(
            &status(shared),
            &change(shared),
            &shared.scaling.status(&shared.clock),
            &shared.settings.data_dir,
        )
    }

    fn count_slow_client(&self) {
        if let Some(server) = self.get() {
            server.shared.metrics.http_slow_clients.fetch_add(1, Relaxed);
        }
    }

    fn client_tls(&self) -> Option<Arc<ClientTls>> {
        self.get()?.shared.tls.clone()
    }

    fn key_reports(&self) -> Option<http::KeyReports> {
        Some(http::KeyReports::new(&self.get()?.shared))
    }

    fn feeds(&self) -> Option<http::Feeds> {
        Some(http::Feeds(Arc::clone(&self.get()?.shared)))
    }

    fn keys(&self) -> Result<&dyn KeyService, String> {
        Ok(self.get().ok_or(RECOVERING)?)
    }

    fn reports(&self) -> Option<&Arc<http::Reports>> {
        Some(&self.get()?.reports)
    }
}

const RECOVERING: &str = "this server is reading its data";

impl KeyService for ServerHandle {
    fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    fn request_defaults(&self) -> http::RequestDefaults {
        self.shared.run_time.requests()
    }

    fn policy(&self) -> Option<Arc<ClusterPolicy>> {
        let policy = &self.shared.policy;
        policy.is_current(self.shared.clock.read().now.mono_ms).then(|| policy.current())
    }

    fn known_policy(&self) -> Arc<ClusterPolicy> {
        self.shared.policy.current()
    }

    fn log_in<'a>(
        &'a self,
        name: &'a [u8],
        password: &'a [u8],
        address: SocketAddr,
    ) -> BoxFuture<'a, Result<Arc<User>, LoginRefusal>> {
        Box::pin(self.shared.authenticator().log_in(
            &self.shared.clock,
            || self.shared.policy.current(),
            name,
            password,
            address,
        ))
    }

    fn log_in_without_password(
        &self,
        users: &Users,
        certificate: Option<&str>,
        address: SocketAddr,
    ) -> Option<Arc<User>> {
        let logins = &self.shared.logins;
        let named = certificate.and_then(|name| logins.by_certificate(users, name.as_bytes()));
        named.or_else(|| logins.anonymous(users, address.ip()))
    }

    fn audit_refusal(&self, user: &User, address: SocketAddr, command: &str, denial: &Denial) {
        let (command, key) = match denial {
            Denial::Command(denied) => (*denied, None),
            Denial::Key(key) | Denial::Channel(key) => (command, Some(key.to_vec())),
        };
        let event = AuditEvent::Refusal { command: command.to_owned(), key, context: AuditContext::TopLevel };
        self.shared.audit.record(Actor::http(user.name(), address), event);
    }

    fn layout(&self) -> Option<Arc<Layout>> {
        self.shared.layout()
    }

    fn wall_ms(&self) -> u64 {
        self.shared.clock.read().now.wall_ms
    }

    fn count_client(&self, socket: RawFd) -> Option<ResourceGuard> {
        self.shared
            .admit_client(socket, false)
            .then(|| Box::new(AdmittedClient(Arc::clone(&self.shared))) as ResourceGuard)
    }

    fn hold(&self, bytes: usize) -> BoxFuture<'_, ResourceGuard> {
        // As for Redis clients, small amounts are not counted.
        let bytes = if bytes < UNCOUNTED_BYTES { 0 } else { bytes };
        Box::pin(async move {
            let _permit = self.http_memory.acquire(bytes).await;
            self.shared.client_memory.change(0, bytes);
            Box::new(CountedMemory { shared: Arc::clone(&self.shared), bytes, _permit }) as ResourceGuard
        })
    }

    fn request(
        &self,
        request: Request,
        deadline_ms: Option<u64>,
        memory: Option<ResourceGuard>,
    ) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            let namespace = clockwise_core::records::key::namespace_of(&request.key);
            let outcome = self.submit(request, deadline_ms, memory).await;
            if let Some(namespace) = namespace {
                self.shared.admin.namespace_clients.count_request(namespace, error_of(&outcome).as_deref());
            }
            outcome
        })
    }
}

/// The beginning of the error that a Redis client would get.
fn error_of(outcome: &Outcome) -> Option<Bytes> {
    match outcome {
        Outcome::Rejected(why) => Some(Failure::Rejected(*why).text().into()),
        Outcome::Unknown { .. } => Some("UNKNOWN".into()),
        Outcome::Changed(changed) => match ChangeResult::decode(&changed.reply)? {
            ChangeResult::Reply(Reply::Error(text)) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// A connection that counts as a client until this is dropped.
struct AdmittedClient(Arc<Shared>);

impl Drop for AdmittedClient {
    fn drop(&mut self) {
        self.0.clients.release();
    }
}

/// Bytes that count as client memory until this is dropped.
struct CountedMemory {
    shared: Arc<Shared>,
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Drop for CountedMemory {
    fn drop(&mut self) {
        self.shared.client_memory.change(self.bytes, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{HttpListener, tests::ask};
    use std::net::TcpListener;

    #[test]
    fn a_server_that_reads_its_data_lives_and_is_not_ready() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let listener =
            HttpListener::open(&Default::default(), listener, Arc::new(OnceLock::<ServerHandle>::new()))
                .unwrap();
        assert!(ask(address, "GET /health/live").0.starts_with("http/1.1 200"));
        for path in ["/health/ready", "/health/quorum", "/health/safe-to-stop", "/v1/kv/key", "/v1/cluster"] {
            let (head, body) = ask(address, &format!("GET {path}"));
            assert!(head.starts_with("http/1.1 503") && body.contains("reading its data"), "{head}{body}");
        }
        assert!(ask(address, "GET /metrics").0.starts_with("http/1.1 200"));
        listener.close();
    }
}
