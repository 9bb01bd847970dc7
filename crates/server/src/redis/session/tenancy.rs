//! The namespace of a connection, and how the connection got there.

use crate::{state::Shared, telemetry::namespace_clients::NamespaceClient};
use clockwise_core::records::key::Namespace;
use clockwise_policy::ClusterPolicy;
use clockwise_wire::namespace::unknown;

/// How a connection has entered its namespace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Entrance {
    Port,
    Login,
    /// `CW.NAMESPACE USE`. Only such a connection can leave again.
    Use,
}

/// The tie of a connection to a namespace.
#[derive(Clone, Debug)]
pub(crate) struct Tenancy {
    pub(crate) name: Box<str>,
    pub(crate) entrance: Entrance,
    /// The first namespace that had the name while the connection was open.
    found: Option<(Namespace, NamespaceClient)>,
    exists: bool,
    /// The namespace has got another content than that of `found`.
    pub(crate) is_replaced: bool,
}

impl Tenancy {
    pub(crate) fn new(name: &str, entrance: Entrance, policy: &ClusterPolicy, shared: &Shared) -> Tenancy {
        let mut tenancy =
            Tenancy { name: name.into(), entrance, found: None, exists: false, is_replaced: false };
        tenancy.follow(policy, shared);
        tenancy
    }

    pub(super) fn follow(&mut self, policy: &ClusterPolicy, shared: &Shared) {
        let entry = policy.namespaces.get(&self.name);
        let named = entry.map(|entry| entry.namespace);
        if self.found.is_none() {
            self.found = named.map(|namespace| (namespace, shared.admin.namespace_clients.enter(namespace)));
        }
        self.exists = named.is_some() && named == self.namespace();
        self.is_replaced = entry.zip(self.namespace()).is_some_and(|(entry, own)| entry.has_replaced(own));
    }

    /// `None` at the port of a namespace that does not exist yet.
    pub(crate) fn namespace(&self) -> Option<Namespace> {
        self.found.as_ref().map(|(namespace, _)| *namespace)
    }

    pub(crate) fn client(&self) -> Option<&NamespaceClient> {
        self.found.as_ref().map(|(_, client)| client)
    }

    /// The reply to every command, if the namespace does not exist.
    pub(super) fn error(&self) -> Option<String> {
        (!self.exists).then(|| match self.found {
            Some(_) => format!("ERR the namespace '{}' was removed", self.name),
            None => format!("{}: make it with `clockwise namespace add {}`", unknown(&self.name), self.name),
        })
    }
}
