//! Deletes the keys of removed namespaces, and then drops these from the policy. The sweep deletes their pages.
//!
//! The policy's list is the only state, so any owner can begin again after a crash.

use crate::{
    background::runs::dispatch_to_end,
    state::Shared,
    state::cluster::policy::EditAuthor,
    state::queues::{ShardMessage, eviction::EvictionRequest},
};
use clockwise_commands::{Environment, Runner};
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Outcome, Rejected},
    records::key::Namespace,
};
use clockwise_policy::{NamespaceEdit, PolicyEdit, PolicyVersion};
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::sleep};

/// The time between the two passes, in which the owners settle the proposals from before the removal.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// No client waits for the requests.
const TIMEOUT_MS: u64 = 4 * DEFAULT_TIMEOUT_MS;

/// One attempt. Namespaces that it does not finish stay in the policy.
pub(crate) async fn purge(shared: Arc<Shared>, shard: u16, removed: Vec<Namespace>) {
    let version = shared.policy.current().version;
    let emptied = delete_keys(&shared, shard, removed).await;
    let was_known = all_know(&shared, version);
    if emptied.is_empty() {
        return;
    }
    sleep(SETTLE_TIME).await;
    if !was_known || !all_know(&shared, version) {
        return;
    }
    let purged = delete_keys(&shared, shard, emptied).await;
    if purged.is_empty() {
        return;
    }
    let ((reply, result), namespaces) = (oneshot::channel(), purged.len());
    let author = EditAuthor { name: "(purge)".to_owned(), generation: shared.policy.generation() };
    shared
        .policy
        .submit(PolicyEdit::Namespace(NamespaceEdit::Purged(purged)), author, |it| drop(reply.send(it)));
    if let Ok(Ok(_)) = result.await {
        tracing::info!(namespaces, "the keys of removed namespaces are deleted");
    }
}

/// Whether all members are up and have this policy. Then none proposes a write that adds to a namespace which it lists as removed.
fn all_know(shared: &Shared, version: PolicyVersion) -> bool {
    let (Some(topology), versions) = (shared.topology(), shared.policy.peer_versions.get()) else {
        return false;
    };
    let mut others = topology.layout.spec().members.iter().filter(|member| member.node != shared.node);
    others.all(|it| topology.is_live(it.number) && versions.get(&it.number) >= Some(&version))
}

/// Returns the namespaces whose keys are all deleted.
async fn delete_keys(shared: &Shared, shard: u16, namespaces: Vec<Namespace>) -> Vec<Namespace> {
    let send = |dispatch| {
        let (reply, outcome) = oneshot::channel();
        let request = EvictionRequest::Purge { dispatch, reply };
        shared.mailboxes[usize::from(shard)].post(ShardMessage::Eviction(Box::new(request)));
        async { outcome.await.unwrap_or(Outcome::Rejected(Rejected::NotReady)) }
    };
    let mut emptied = Vec::new();
    for namespace in namespaces {
        let Ok(seed) = getrandom::u64() else { break };
        let env = Environment { timeout_ms: TIMEOUT_MS, ..Environment::with_defaults(seed) };
        match dispatch_to_end(Runner::of_purge(namespace, env), Some(shared), send).await {
            Ok(_) => emptied.push(namespace),
            Err(failure) => {
                tracing::debug!(id = namespace.id(), why = ?failure.text(), "the purge of a namespace has failed")
            }
        }
    }
    emptied
}
