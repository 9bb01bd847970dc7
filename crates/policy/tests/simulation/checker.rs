//! The promises of the policy, checked against what the simulated servers do.

use super::world::SERVERS;
use bytes::Bytes;
use clockwise_policy::{Document, EditError, EditResult, PolicyVersion};
use std::collections::{BTreeMap, BTreeSet};

/// Each edit sets a setting that is named by its ticket.
#[derive(Default)]
pub struct Checker {
    /// The first broken promise.
    pub failure: Option<String>,
    pub edits: u64,
    pub answers: BTreeMap<u64, EditResult>,
    decided: BTreeSet<PolicyVersion>,
    /// The edits in any decided document.
    applied: BTreeSet<u64>,
    in_memory: [PolicyVersion; SERVERS],
    on_disk: [PolicyVersion; SERVERS],
    /// The acknowledged edits that every serving server must have.
    due: BTreeSet<u64>,
}

fn edits_in(document: Option<&Document>) -> BTreeSet<u64> {
    document.iter().flat_map(|it| it.policy().settings.keys()).map(|name| name.parse().unwrap()).collect()
}

impl Checker {
    pub fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }

    pub fn on_edit(&mut self) -> u64 {
        self.edits += 1;
        self.edits
    }

    pub fn on_decided(&mut self, value: &Bytes) {
        let document = Document::decode(value).unwrap();
        self.decided.insert(document.version());
        self.applied.extend(edits_in(Some(&document)));
    }

    pub fn on_answer(&mut self, ticket: u64, result: EditResult) {
        if result.is_ok() && !self.applied.contains(&ticket) {
            self.fail(format!("edit {ticket} is acknowledged but not decided"));
        }
        if self.answers.insert(ticket, result).is_some() {
            self.fail(format!("edit {ticket} is answered twice"));
        }
    }

    pub fn on_adopt(&mut self, server: usize, version: PolicyVersion) {
        if version != PolicyVersion::NONE && !self.decided.contains(&version) {
            self.fail(format!("server {server} adopts a version that is not decided"));
        }
        if version < std::mem::replace(&mut self.in_memory[server], version) {
            self.fail(format!("server {server} goes back to an older version"));
        }
    }

    pub fn on_stored(&mut self, server: usize, version: PolicyVersion) {
        self.on_disk[server] = version;
    }

    pub fn on_disk_lost(&mut self, server: usize) {
        self.on_disk[server] = PolicyVersion::NONE;
    }

    pub fn on_start(&mut self, server: usize, version: PolicyVersion) {
        self.in_memory[server] = version;
        if version < self.on_disk[server] {
            self.fail(format!("server {server} starts with an older version than it had stored"));
        }
    }

    /// The edits that are acknowledged by now.
    pub fn acknowledged(&self) -> BTreeSet<u64> {
        self.answers.iter().filter(|(_, result)| result.is_ok()).map(|(ticket, _)| *ticket).collect()
    }

    /// From now on these edits must count wherever [`Self::on_serving`] is asked.
    pub fn demand(&mut self, edits: BTreeSet<u64>) {
        self.due = edits;
    }

    pub fn on_serving(&mut self, server: usize, document: Option<&Document>) {
        if let Some(ticket) = self.due.difference(&edits_in(document)).next() {
            self.fail(format!("server {server} serves without the acknowledged edit {ticket}"));
        }
    }

    /// At the end, when all faults are healed. `documents`: those of the key and of all servers.
    pub fn on_end(&mut self, documents: &[Option<Document>]) {
        let versions: BTreeSet<_> = documents.iter().map(|it| it.as_ref().map(Document::version)).collect();
        if versions.len() > 1 {
            self.fail(format!("the copies differ: {versions:?}"));
        }
        if let Some(ticket) = self.acknowledged().difference(&edits_in(documents[0].as_ref())).next() {
            self.fail(format!("the acknowledged edit {ticket} is lost"));
        }
        let is_rejected = |result: &EditResult| !matches!(result, Ok(_) | Err(EditError::Unknown));
        let mut rejected = self.answers.iter().filter(|(_, result)| is_rejected(result));
        if let Some((&ticket, _)) = rejected.find(|(ticket, _)| self.applied.contains(ticket)) {
            self.fail(format!("the rejected edit {ticket} was applied"));
        }
    }
}
