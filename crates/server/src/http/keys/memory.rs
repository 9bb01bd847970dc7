//! Memory for values and answers. All HTTP clients share a part of the memory for clients.

use super::{Failure, Keys};
use crate::{http::connection::Standing, limits::SLOWED_MS, shared::Held};
use std::time::Duration;
use tokio::time::timeout;

/// Counts bytes as memory of clients until the result is dropped. Waits while there is none, and meanwhile has connections
/// closed that read their answers too slowly.
pub(super) async fn hold(keys: &dyn Keys, standing: &Standing, bytes: usize) -> Result<Held, Failure> {
    let held = async {
        tokio::select! {
            biased;
            held = keys.hold(bytes) => held,
            never = standing.answers.make_room(bytes) => match never {},
        }
    };
    timeout(Duration::from_millis(SLOWED_MS), held).await.map_err(|_| Failure::no_memory())
}
