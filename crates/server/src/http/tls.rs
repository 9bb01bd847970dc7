//! TLS at the HTTP port. The first byte shows whether a client speaks TLS.
//!
//! Health checks answer every client, because probes have no certificate and often no TLS. So the rules for the other routes
//! are applied to each request, not to the connection.

use super::{readers::ClientProgress, stall::StallLimit};
use crate::{
    access::{ClientTls, PlainClient, unless_displaced},
    limits::HTTP_HEAD_MS,
    system::transport::TLS_FIRST_BYTE,
};
use axum::http::request::Parts;
use clockwise_tls::CertificateFacts;
use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

/// What a connection to a server with a certificate has shown. Each of its requests has this extension.
#[derive(Debug)]
pub(super) struct Security {
    pub(super) tls: Arc<ClientTls>,
    pub(super) is_encrypted: bool,
    pub(super) has_certificate: bool,
    /// The user that the client's certificate names, with `--tls-auth-clients-user`.
    name: Option<String>,
    /// Set by the first request without TLS that is no health check.
    pub(super) plain_client: OnceLock<PlainClient>,
}

/// A connection to a server with a certificate.
pub(super) enum Negotiated {
    Plain(StallLimit),
    Encrypted(Box<TlsStream<StallLimit>>),
}

/// Waits for the first byte, and runs the handshake if it begins one. A slow client fails as soon as `others_wait`.
pub(super) async fn negotiate(
    stream: TcpStream,
    progress: Arc<ClientProgress>,
    tls: Arc<ClientTls>,
    others_wait: impl Fn() -> bool,
) -> io::Result<(Negotiated, Security)> {
    let mut first = [0];
    timeout(Duration::from_millis(HTTP_HEAD_MS), unless_displaced(stream.peek(&mut first), &others_wait))
        .await??;
    let (remote, stream) = (stream.peer_addr().ok(), StallLimit::new(stream, progress));
    let plain_client = OnceLock::new();
    let mut security =
        Security { tls, is_encrypted: false, has_certificate: false, name: None, plain_client };
    if first != [TLS_FIRST_BYTE] {
        return Ok((Negotiated::Plain(stream), security));
    }
    let tls = &security.tls;
    let handshake = TlsAcceptor::from(tls.http_config()).accept(stream);
    let stream = Box::new(tls.handshake(remote, unless_displaced(handshake, &others_wait), || 0).await?);
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    security.name = tls.user_name(|| CertificateFacts::of(certificate?));
    (security.is_encrypted, security.has_certificate) = (true, certificate.is_some());
    Ok((Negotiated::Encrypted(stream), security))
}

pub(super) fn certificate_name(head: &Parts) -> Option<&str> {
    head.extensions.get::<Arc<Security>>()?.name.as_deref()
}
