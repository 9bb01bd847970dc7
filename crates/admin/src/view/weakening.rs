//! Commands that ran with a weaker guarantee than in Redis, and their clients.

use serde::{Deserialize, Serialize};

/// One kind of weaker guarantee that has occurred.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct WeakeningView {
    /// `non_atomic_transaction`, `watch_across_slots`, `write_in_pieces`, `key_by_key` or `cross_slot`.
    pub kind: String,
    /// What happened.
    pub message: String,
    /// What helps.
    pub remedy: String,
    /// How often it happened since the start.
    pub count: u64,
    /// Recent clients, the latest first. Empty for a user who may not list clients.
    pub clients: Vec<WeakenedClient>,
}

/// A client that got a weaker guarantee. Its texts are printable ASCII, and empty if the client has not set them.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct WeakenedClient {
    /// The member to which it was connected.
    pub server: String,
    /// The address of its latest connection.
    pub address: String,
    /// From `CLIENT SETNAME`.
    pub name: String,
    /// From `CLIENT SETINFO`.
    pub library: String,
    /// Its user.
    pub user: String,
    /// Its latest such command, without arguments.
    pub command: String,
    /// Milliseconds since that command.
    pub age_ms: u64,
}

impl WeakeningView {
    /// The most clients that are named for one kind.
    pub const CLIENTS: usize = 8;

    /// Adds up the reports of several servers, by kind.
    pub fn merge<'a>(reports: impl Iterator<Item = &'a WeakeningView>) -> Vec<WeakeningView> {
        let mut kinds: Vec<WeakeningView> = Vec::new();
        for report in reports {
            let Some(sum) = kinds.iter_mut().find(|sum| sum.kind == report.kind) else {
                kinds.push(report.clone());
                continue;
            };
            sum.count = sum.count.saturating_add(report.count);
            sum.clients.extend_from_slice(&report.clients);
            sum.clients.sort_by_key(|client| client.age_ms);
            sum.clients.truncate(Self::CLIENTS);
        }
        kinds.sort_by(|a, b| a.kind.cmp(&b.kind));
        kinds
    }

    /// Removes what only a user with the right to `CLIENT LIST` may see.
    pub fn hide_clients(&mut self) {
        self.clients.clear();
    }
}
