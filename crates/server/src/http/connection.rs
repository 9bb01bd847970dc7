//! One HTTP connection. It begins with one of a few permits that are meant for health checks and metrics. From its
//! first request for a key it counts as a client instead, so that clients never take all permits.

use super::{
    KeyService,
    idle::HeadTimer,
    readers::{ClientProgress, Responses},
    stall::StallLimit,
    tls::{Negotiated, Security, negotiate},
};
use crate::{
    access::ClientTls,
    limits::{HTTP_HEAD_BYTES, HTTP_HEAD_MS, HTTP_IDLE_MS},
    state::queues::ResourceGuard,
    system::sync::Mutex,
};
use axum::{Router, extract::Request, http::request::Parts};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use std::{
    net::SocketAddr,
    os::fd::{AsRawFd, RawFd},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::{OwnedSemaphorePermit, watch},
};

/// Which limit a connection counts against, and its progress. Every request carries it.
#[derive(Debug)]
pub(super) struct ConnectionState {
    socket: RawFd,
    pub(super) remote: SocketAddr,
    counts: Mutex<Counts>,
    pub(super) reader: Arc<ClientProgress>,
    /// The responses of all connections.
    pub(super) responses: Arc<Responses>,
}

/// What the connection counts against: a permit of the listener, or the limit on clients. Released when the connection ends.
#[derive(Debug)]
enum Counts {
    Place { _place: OwnedSemaphorePermit },
    Client { _client: ResourceGuard },
}

impl ConnectionState {
    pub(super) fn of(head: &Parts) -> &ConnectionState {
        head.extensions.get::<Arc<ConnectionState>>().expect("every connection adds its own")
    }

    fn is_client(&self) -> bool {
        matches!(*self.counts.lock(), Counts::Client { .. })
    }

    /// Counts the connection as a client from now on. False if there are too many clients.
    pub(super) fn become_client(&self, keys: &dyn KeyService) -> bool {
        let mut counts = self.counts.lock();
        if let Counts::Client { .. } = *counts {
            return true;
        }
        let client = keys.count_client(self.socket);
        client.map(|client| *counts = Counts::Client { _client: client }).is_some()
    }
}

/// Serves a connection until it ends. When the server stops, only the request in progress is answered. Returns whether the
/// connection was closed because its client did not read, or too slowly.
pub(super) async fn serve(
    stream: TcpStream,
    tls: Option<Arc<ClientTls>>,
    place: OwnedSemaphorePermit,
    router: Router,
    responses: Arc<Responses>,
    mut stopped: watch::Receiver<bool>,
) -> bool {
    // A socket without an address is closed already.
    let Ok(remote) = stream.peer_addr() else { return false };
    let places = Arc::clone(place.semaphore());
    let counts = Mutex::new(Counts::Place { _place: place });
    let reader = Arc::new(ClientProgress::default());
    let state = Arc::new(ConnectionState {
        socket: stream.as_raw_fd(),
        remote,
        counts,
        reader: Arc::clone(&reader),
        responses,
    });
    let Some(tls) = tls else {
        return serve_requests(StallLimit::new(stream, reader), state, None, router, stopped).await;
    };
    // On the heap, so that a connection without TLS does not carry the state of a handshake.
    let negotiated = Box::pin(negotiate(stream, reader, tls, || places.available_permits() == 0));
    let (stream, security) = tokio::select! {
        negotiated = negotiated => match negotiated {
            Ok((stream, security)) => (stream, Some(Arc::new(security))),
            Err(_) => return false,
        },
        _ = stopped.changed() => return false,
    };
    match stream {
        Negotiated::Plain(stream) => serve_requests(stream, state, security, router, stopped).await,
        Negotiated::Encrypted(stream) => serve_requests(stream, state, security, router, stopped).await,
    }
}

/// The rest of [`serve`], after the handshake if there is one.
async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    state: Arc<ConnectionState>,
    security: Option<Arc<Security>>,
    router: Router,
    mut stopped: watch::Receiver<bool>,
) -> bool {
    let (reader, idler) = (Arc::clone(&state.reader), Arc::clone(&state));
    let idle = move || idler.is_client().then_some(Duration::from_millis(HTTP_IDLE_MS));
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(Arc::clone(&state));
        if let Some(security) = &security {
            request.extensions_mut().insert(Arc::clone(security));
        }
        hyper::service::Service::call(&routes, request)
    });
    let connection = http1::Builder::new()
        .timer(HeadTimer { reader: Arc::clone(&reader), idle })
        // A client may close its sending side after its request, and still wait for the answer.
        .half_close(true)
        .header_read_timeout(Duration::from_millis(HTTP_HEAD_MS))
        .max_buf_size(HTTP_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = reader.evicted() => Ok(()),
        _ = stopped.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection ended early");
    }
    reader.is_slow()
}
