//! Asks another member at its cluster port. The client blocks, so each question has a thread of its own.

use crate::{
    limits::SURVEY_STEP_MS,
    shared::{Shared, member_credentials},
};
use clockwise_admin::{
    client::Client,
    error::{Error, ErrorKind, Result},
};
use clockwise_policy::PasswordHash;
use std::{net::Ipv4Addr, sync::Arc, thread, time::Duration};
use tokio::sync::oneshot;

/// The result of a question that is under way.
pub(super) type Pending<T> = oneshot::Receiver<Result<T>>;

/// Connects to `address`, logs in, and runs `question`.
pub(super) fn ask<T: Send + 'static>(
    shared: &Arc<Shared>,
    address: String,
    question: impl FnOnce(Client) -> Result<T> + Send + 'static,
) -> Pending<T> {
    let (shared, (reply, pending)) = (Arc::clone(shared), oneshot::channel());
    // Without a thread the sender is dropped, and the receiver reports that.
    let _ = thread::Builder::new().name("survey".to_owned()).spawn(move || {
        // The receiver is gone if the viewer has left.
        let _ = reply.send(connect(&shared, &address).and_then(question));
    });
    pending
}

/// The error of a [`Pending`] whose sender was dropped.
pub(super) fn no_thread() -> Error {
    Error { kind: ErrorKind::Local, message: "this server could not start a thread to ask".to_owned() }
}

fn connect(shared: &Shared, address: &str) -> Result<Client> {
    let credentials = member_credentials(shared);
    // Logins that must fail are not tried: they would fill the audit log, and slow down the operator's own logins.
    let password = PasswordHash::of(credentials.password.as_deref().unwrap_or_default().as_bytes());
    let policy = shared.policy.current();
    let default = policy.users.default_user();
    let has_login =
        shared.logins.accepts(default, &password, Ipv4Addr::LOCALHOST.into()) && default.is_unrestricted();
    let needs_tls = shared.tls.as_ref().is_some_and(|tls| tls.is_required());
    if credentials.secrets.is_empty() && (!has_login || needs_tls) {
        let message = "not asked, because servers need a cluster secret to log in at each other: start them with \
                       --cluster-secret-file";
        return Err(Error { kind: ErrorKind::Invalid, message: message.to_owned() });
    }
    Client::open(address, &credentials, Duration::from_millis(SURVEY_STEP_MS))
}
