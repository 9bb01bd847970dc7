//! What the provider for Kubernetes does beyond orders: it lists its pods, and records events. A thread of its own makes these
//! calls, so that a slow API server does not delay the scaler.

use super::provider::{Call, Program};
use crate::system::sync::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    io,
    sync::{
        Arc,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

/// Time between two lists.
const LIST_EVERY_MS: u64 = 15_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Further events are only logged.
const QUEUED_CALLS: usize = 16;

/// The provider's answer to `reconcile`.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct PodList {
    /// The pods after the last member.
    pub(super) servers: Vec<String>,
    /// Why some of them do not start.
    pub(super) obstacles: Vec<String>,
    /// Why the last call has failed. The other fields are then older.
    #[serde(skip)]
    pub(super) failure: Option<String>,
}

/// The way to the thread.
pub(super) struct StatefulSet {
    requests: SyncSender<Value>,
    listing: Arc<Mutex<PodList>>,
    next_list_ms: u64,
    /// The host that this server advertises.
    host: String,
}

impl StatefulSet {
    pub(super) fn start(program: Program, host: String) -> io::Result<StatefulSet> {
        let (requests, queued) = sync_channel::<Value>(QUEUED_CALLS);
        let listing = Arc::new(Mutex::new(PodList::default()));
        let latest = Arc::clone(&listing);
        thread::Builder::new().name("kubernetes".to_owned()).spawn(move || {
            for request in queued {
                let call = Call::begin(&program, 0, &request).map_err(|error| error.to_string());
                let output = call.and_then(|call| call.wait(CALL_TIMEOUT));
                if request["action"] == "reconcile" {
                    match output
                        .and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string()))
                    {
                        Ok(listing) => *latest.lock() = listing,
                        Err(why) => latest.lock().failure = Some(format!("the pods cannot be listed: {why}")),
                    }
                } else if let Err(why) = output {
                    tracing::info!("autoscale cannot record an event in Kubernetes: {why}");
                }
            }
        })?;
        Ok(StatefulSet { requests, listing, next_list_ms: 0, host })
    }

    /// Asks for a new list if one is due. The provider also gives a pod to each of `members` that lacks one.
    pub(super) fn reconcile(&mut self, members: &[String], now_ms: u64) {
        if now_ms >= self.next_list_ms {
            self.next_list_ms = now_ms + LIST_EVERY_MS;
            self.send(json!({ "action": "reconcile", "members": members }));
        }
    }

    pub(super) fn listing(&self) -> PodList {
        self.listing.lock().clone()
    }

    pub(super) fn record_event(&self, message: &str, is_warning: bool) {
        self.send(json!({ "action": "event", "message": message, "warning": is_warning }));
    }

    fn send(&self, mut request: Value) {
        request["host"] = json!(self.host);
        // A full queue means that the API server hangs, which the next list reports.
        let _ = self.requests.try_send(request);
    }
}
