//! Asks another member at its cluster port. The client blocks, so each question has a thread of its own.

use crate::{
    limits::SURVEY_STEP_MS,
    state::{Shared, connect_to_member},
};
use clockwise_admin::{
    client::Client,
    error::{Error, ErrorKind, Result},
};
use std::{sync::Arc, thread, time::Duration};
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
        let _ = reply.send(
            connect_to_member(&shared, &address, Duration::from_millis(SURVEY_STEP_MS)).and_then(question),
        );
    });
    pending
}

/// The error of a [`Pending`] whose sender was dropped.
pub(super) fn no_thread() -> Error {
    Error { kind: ErrorKind::Local, message: "this server could not start a thread to ask".to_owned() }
}
