//! The socket of the HTTP listener, and its thread.

use super::{Served, connection, readers::Responses, routes};
use crate::{
    access::ClientTls,
    access::budgets::{Files, Refused},
    limits::{ACCEPT_PAUSE_MS, HTTP_CONNECTIONS, HTTP_DRAIN_MS},
    settings::Settings,
    system::sockets,
};
use std::{io, net::TcpListener, sync::Arc, thread, time::Duration};
use tokio::{
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

/// The listener while it is open.
#[derive(Debug)]
pub struct HttpListener {
    stop: watch::Sender<bool>,
    thread: thread::JoinHandle<()>,
}

impl HttpListener {
    /// Serves on a socket that is bound already. Until the server has read its data, connections get the certificate of the settings.
    pub fn open(
        settings: &Settings,
        listener: TcpListener,
        served: Arc<dyn Served>,
    ) -> io::Result<HttpListener> {
        let first_tls = ClientTls::new(settings, None);
        listener.set_nonblocking(true)?;
        // One blocking thread builds large responses.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build()?;
        let (stop, stopped) = watch::channel(false);
        let thread = thread::Builder::new().name("http".to_owned()).spawn(move || {
            runtime.block_on(async {
                match tokio::net::TcpListener::from_std(listener) {
                    Ok(listener) => accept(listener, served, first_tls, stopped).await,
                    Err(error) => tracing::error!(%error, "the HTTP socket cannot be used"),
                }
            });
        })?;
        Ok(HttpListener { stop, thread })
    }

    /// Closes the listener. Requests whose answers are known have a moment to send them; then all connections are closed.
    pub fn close(self) {
        // The receivers exist for as long as the thread runs.
        let _ = self.stop.send(true);
        if self.thread.join().is_err() {
            tracing::error!("the HTTP thread panicked");
        }
    }
}

async fn accept(
    listener: tokio::net::TcpListener,
    served: Arc<dyn Served>,
    first_tls: Option<Arc<ClientTls>>,
    mut stopped: watch::Receiver<bool>,
) {
    let files = Files::now();
    let router = routes::router(Arc::clone(&served));
    let responses = Arc::new(Responses::default());
    let places = Arc::new(Semaphore::new(files.share(HTTP_CONNECTIONS)));
    // Every connection holds a clone of `open`, so the channel closes when the last connection ends.
    let (open, mut all_closed) = tokio::sync::mpsc::channel::<()>(1);
    loop {
        let next = async {
            let place = places.clone().acquire_owned().await.expect("the semaphore is never closed");
            (place, listener.accept().await)
        };
        let (place, accepted) = tokio::select! {
            next = next => next,
            _ = stopped.changed() => break,
        };
        let stream = match accepted {
            Ok((stream, _)) if sockets::prepare(&stream).is_err() => continue,
            Ok((stream, _)) => stream,
            Err(error) => {
                files.refused(Refused::Http, &error);
                sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                continue;
            }
        };
        let (open, served) = (open.clone(), Arc::clone(&served));
        let tls = served.client_tls().or_else(|| first_tls.clone());
        let ended =
            connection::serve(stream, tls, place, router.clone(), Arc::clone(&responses), stopped.clone());
        tokio::spawn(async move {
            if ended.await {
                served.count_slow_client();
            }
            drop(open);
        });
    }
    drop((listener, open));
    // Connections that do not end in time are closed with the runtime.
    let _ = timeout(Duration::from_millis(HTTP_DRAIN_MS), all_closed.recv()).await;
}
