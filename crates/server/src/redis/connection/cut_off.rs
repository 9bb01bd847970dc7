//! Which connections a server closes while it is cut off or unfit. Those of operators stay: they are needed most at that time.

use super::state::Connection;
use crate::state::queues::Port;
use clockwise_commands::{Flag, Group, find};
use clockwise_core::{protocol::request::Need, records::key::Namespace};
use std::collections::BTreeSet;

impl Connection {
    /// Whether the client should go to another server, if the clients of these keyspaces should.
    pub(crate) fn must_leave(&self, keyspaces: &BTreeSet<Option<Namespace>>) -> bool {
        let session = &self.session;
        match session.database.namespace() {
            keyspace if !keyspaces.contains(&keyspace) => false,
            Some(_) => session.login.is_confined(),
            None => self.port == Port::Plain && uses_data(self) && !works_in_minority(self),
        }
    }
}

fn uses_data(client: &Connection) -> bool {
    client.is_subscribed()
        || find(client.last_command.as_bytes()).is_some_and(|spec| {
            spec.has_flag(Flag::Write)
                || spec.has_flag(Flag::ReadOnly)
                || matches!(spec.group, Group::Scripting | Group::Transactions | Group::PubSub)
        })
}

/// Whether the client has chosen commands or levels with which it can go on during a partition.
fn works_in_minority(client: &Connection) -> bool {
    let session = &client.session;
    let own_level = session.chosen.strict.or(session.login.user().levels().write.map(|level| level.strict));
    own_level == Some(false)
        || matches!(client.last_command, "cw.get" | "cw.set" | "cw.del")
        || [session.levels.read, session.levels.write]
            .iter()
            .all(|level| matches!(level.need, Need::One | Need::Count(1) | Need::LocalQuorum))
}
