//! Reports about the keys of the whole cluster: hot keys, largest keys, keys with siblings, locked keys, and a search.
//! `docs/operate/keys.md` is the manual.
//!
//! A report has a thread of its own, which may block. It sends a [`Question`] to each member, with `CW.KEYS LOCAL` on the member's
//! cluster port, and merges the answers. Members filter the keys themselves, so no value travels, and no name that the user may not
//! read. Nothing is kept between two reports.

mod hot;
mod local_scan;
mod members;
mod prefixes;
mod question;
mod ranking;
mod scan;
mod stored_values;

pub(crate) use prefixes::Grouping;

use crate::{access::namespaces::may_list, state::Shared};
use bytes::Bytes;
use clockwise_admin::view::{KeyName, PlacedKey};
use clockwise_commands::{KeyQuery, KeyReport};
use clockwise_core::{
    placement::layout::Layout,
    protocol::request::Rejected,
    records::key::{self, Database},
    records::slot::Slot,
};
use clockwise_policy::User;
use members::MemberClients;
use question::Question;
use serde::Serialize;
use std::{sync::Arc, thread};
use tokio::sync::OwnedSemaphorePermit;

/// Makes reports on a running server. A report does not begin if the server is in no cluster, stops, or makes as many as it may.
#[derive(Clone)]
pub struct KeyReports(Arc<Shared>);

impl KeyReports {
    pub(crate) fn new(shared: &Arc<Shared>) -> KeyReports {
        KeyReports(Arc::clone(shared))
    }

    /// Counts as one report until the result is dropped.
    pub(crate) fn permit(&self) -> Result<OwnedSemaphorePermit, Rejected> {
        self.0.report_permits.take().ok_or(Rejected::Overloaded)
    }

    /// Begins a report about the keys that `user` may read. `done` gets its JSON, on the report's thread. With a `grouping`,
    /// a scan lists only the keys that are in no group.
    pub(crate) fn begin(
        &self,
        query: KeyQuery,
        grouping: Option<Grouping>,
        user: Arc<User>,
        done: impl FnOnce(String) + Send + 'static,
    ) -> Result<(), Rejected> {
        let make = move |shared: &Shared, layout: Arc<Layout>| {
            let (question, members) =
                (Question::new(&query, grouping, &user), MemberClients::new(shared, layout));
            let mut left_out = Vec::new();
            if query.namespace.is_none() && may_list(&user) {
                left_out.extend(shared.policy.current().namespaces.iter().map(|it| it.name.to_string()));
            }
            match query.report {
                KeyReport::Hot => json(&hot::report(&query, question, members, left_out)),
                _ => json(&scan::report(&query, question, members, left_out)),
            }
        };
        self.spawn(self.permit()?, make, done)
    }

    /// Begins to answer the question of another server, which has logged in as `user`.
    pub(crate) fn begin_local(
        &self,
        question: Bytes,
        user: Arc<User>,
        done: impl FnOnce(Result<String, String>) + Send + 'static,
    ) -> Result<(), Rejected> {
        let make = move |shared: &Shared, layout: Arc<Layout>| {
            let question: Question = serde_json::from_slice(&question).map_err(|_| question::INVALID)?;
            answer(shared, &layout, &question, Some(user))
        };
        self.spawn(self.0.report_permits.take_for_part().ok_or(Rejected::Overloaded)?, make, done)
    }

    /// Begins to answer a question of `clockwise verify`.
    pub(crate) fn begin_stored_values(
        &self,
        question: Bytes,
        done: impl FnOnce(Result<String, String>) + Send + 'static,
    ) -> Result<(), Rejected> {
        let make = move |shared: &Shared, layout: Arc<Layout>| {
            stored_values::answer(shared, &layout, &question).map_err(str::to_owned)
        };
        self.spawn(self.permit()?, make, done)
    }

    fn spawn<T>(
        &self,
        permit: OwnedSemaphorePermit,
        make: impl FnOnce(&Shared, Arc<Layout>) -> T + Send + 'static,
        done: impl FnOnce(T) + Send + 'static,
    ) -> Result<(), Rejected> {
        if self.0.lifecycle.stopping() {
            return Err(Rejected::NotReady);
        }
        let layout = self.0.layout().ok_or(Rejected::NotReady)?;
        let shared = Arc::clone(&self.0);
        let run = move || {
            let _guard = shared.panic_guard("a report about keys");
            let report = make(&shared, layout);
            // A client that has its answer may ask again at once.
            drop(permit);
            done(report);
        };
        thread::Builder::new().name("keys".to_owned()).spawn(run).map(drop).map_err(|_| Rejected::Overloaded)
    }
}

/// This server's answer to a question, as JSON. The rights of `caller` apply besides those in the question.
fn answer(
    shared: &Shared,
    layout: &Layout,
    question: &Question,
    caller: Option<Arc<User>>,
) -> Result<String, String> {
    if question.node != shared.node.to_string() {
        return Err("another server has the address of this member".to_owned());
    }
    let filter = question.filter(caller).ok_or(question::INVALID)?;
    match question.report().ok_or(question::INVALID)? {
        KeyReport::Hot => Ok(json(&hot::local(shared, question.limit, &filter))),
        report => local_scan::run(shared, layout, report, question, &filter).map(|found| json(&found)),
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("strings and numbers are JSON")
}

/// A key of a client with its slot and owners.
pub(crate) fn placed(layout: &Layout, database: Database, name: &[u8]) -> PlacedKey {
    let slot = Slot::of(&key::stored(database, Bytes::copy_from_slice(name)));
    let owners = layout.owners(slot).iter().map(ToString::to_string).collect();
    PlacedKey { name: KeyName::new(database.number(), name), slot: slot.number(), owners, namespace: None }
}
