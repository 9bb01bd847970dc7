//! Reports about the whole cluster, as JSON for the read-only HTTP routes. A browser may reach only one server, so that
//! server asks the other members at their cluster ports, as `clockwise status` does.
//!
//! | module | owns |
//! |---|---|
//! | `members` | a question to another member, on a thread of its own |
//! | `surveyor` | the one survey of all members that all viewers share |
//! | `overview`, `servers`, `ring`, `change`, `events`, `traffic` | the reports that are made from a survey |
//! | `listings` | the clients, settings and slow commands of one server |

mod change;
mod events;
mod listings;
mod members;
mod overview;
mod ring;
mod servers;
mod surveyor;
mod traffic;

pub(crate) use change::change;
pub(crate) use events::events;
pub(crate) use listings::Listing;
pub(crate) use overview::cluster;
pub(crate) use ring::ring;
pub(crate) use servers::servers;
pub(crate) use surveyor::Snapshot;

use crate::{limits::LISTINGS, reports::status, state::Shared};
use clockwise_admin::{
    error::Result,
    owners::NamespaceHealth,
    view::{NamespaceUsage, NamespaceView},
};
use clockwise_core::records::key::Namespace;
use clockwise_policy::{Role, User};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::sync::Arc;
use surveyor::Surveyor;
use tokio::sync::{Mutex, Semaphore};

/// The source of the reports. Does nothing until a report is requested.
pub struct Reports {
    shared: Arc<Shared>,
    /// Locked during a survey, so that further viewers wait for its result.
    surveyor: Mutex<Surveyor>,
    listings: Arc<Semaphore>,
}

impl Reports {
    pub(crate) fn new(shared: Arc<Shared>) -> Reports {
        Reports { shared, surveyor: Mutex::default(), listings: Arc::new(Semaphore::new(LISTINGS)) }
    }

    /// The name of this server, if it is a member.
    pub(crate) fn own_name(&self) -> Option<String> {
        Some(self.shared.record()?.by_node(self.shared.node)?.number.to_string())
    }

    /// The address of this server's cluster port.
    pub(crate) fn own_address(&self) -> &str {
        &self.shared.settings.advertise.cluster
    }

    /// A recent survey. `None` while the server stops.
    pub(crate) async fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.surveyor.lock().await.snapshot(&self.shared).await
    }

    /// What the member with this name answers to the command of a listing, without regard to the viewer's rights.
    pub(crate) async fn list(&self, listing: Listing, server: Option<&str>) -> Result<Reply> {
        let permit = Arc::clone(&self.listings).acquire_owned().await.expect("the semaphore is never closed");
        match server.filter(|name| Some(*name) != self.own_name().as_deref()) {
            None => listing.of_this_server(&self.shared).await,
            Some(name) => listing.of_member(&self.shared, name, permit).await,
        }
    }

    /// All users with their rights. Unlike `ACL LIST`, without the hashes of passwords.
    pub(crate) fn users(&self) -> Value {
        let show = |user: &Arc<User>| {
            let is_open = user.is_nopass(self.shared.logins.startup());
            json!({
                "name": String::from_utf8_lossy(user.name()),
                "enabled": user.is_enabled(),
                "has_password": !is_open,
                "accepts_certificate": user.accepts_certificate(),
                "role": Role::of(user).map(Role::name),
                "namespace": user.namespace(),
                "read_level": user.levels().read.map(|level| level.to_string()),
                "write_level": user.levels().write.map(|level| level.to_string()),
                "rules": String::from_utf8_lossy(&user.rights().join(&b' ')),
            })
        };
        json!({ "users": self.shared.policy.current().users.iter().map(show).collect::<Vec<_>>() })
    }

    /// All namespaces, or `only` one, with the usage that the members have reported.
    pub(crate) fn namespaces(&self, snapshot: &Snapshot, only: Option<Namespace>) -> Value {
        let mut views = status::namespaces(&self.shared);
        views.retain(|view| only.is_none_or(|namespace| view.id == namespace.id()));
        let mut usage = NamespaceUsage::of_cluster(snapshot.survey.views().map(|(_, view)| view));
        let show = |view: NamespaceView| {
            // The survey may still have a removed namespace of the same name.
            let usage = usage.remove(&view.name).filter(|it| it.slot == view.slot).unwrap_or_default();
            let health = NamespaceHealth::of(&view, &snapshot.survey);
            json!({
                "name": view.name,
                "slot": view.slot,
                "owners": view.owners,
                "max_bytes": view.max_bytes,
                "eviction": view.eviction,
                "keys": usage.keys,
                "bytes": usage.bytes,
                "commands_per_second": usage.commands_per_s,
                "cpu_cores": usage.cpu_cores,
                "errors": usage.errors,
                "errors_per_second": usage.errors_per_s,
                "proposer": view.proposer,
                "full": usage.full,
                "measured": health.is_measured,
                "reads": view.reads,
                "not_local": usage.not_local,
                "grade": health.grade.name(),
                "hindered_owners": health.hindered,
                "problem": health.problem,
            })
        };
        json!({ "namespaces": views.into_iter().map(show).collect::<Vec<_>>() })
    }

    /// This server's part of the use of namespaces.
    pub(crate) fn own_usage(&self) -> Vec<NamespaceUsage> {
        self.shared.admin.namespace_usage.of_server(&self.shared.policy.current().namespaces)
    }

    /// Whether whoever reaches the HTTP port can also use a namespace without a login, so that its figures are no secret.
    pub(crate) fn is_open_to_strangers(&self, namespace: &str) -> bool {
        let settings = &self.shared.settings;
        settings
            .namespace_sockets
            .iter()
            .any(|(name, at)| name == namespace && at.ip() == settings.listen.http.ip())
    }

    /// The answer of `CW.POLICY`.
    pub(crate) fn policy(&self) -> Value {
        json!(status::policy(&self.shared))
    }
}
