//! `CW.NAMESPACE`: lists and enters namespaces by this server's copy of the policy, and edits the policy.

use super::reply::LocalReply;
use crate::{
    redis::{
        connection::Connection,
        session::{Entrance, Tenancy},
    },
    state::Shared,
};
use bytes::Bytes;
use clockwise_commands::{Failure, NamespaceCommand};
use clockwise_core::protocol::request::Rejected;
use clockwise_policy::{NamespaceEdit, PolicyEdit, Rules, SlotChooser};
use clockwise_wire::namespace::unknown;
use std::sync::Arc;

/// The error is the reply.
pub(super) fn run(
    command: NamespaceCommand,
    client: &mut Connection,
    shared: &Shared,
) -> Result<LocalReply, String> {
    let rules = |password: Option<Bytes>| {
        let words = password
            .map(|password| [b"resetpass".to_vec(), [b">", &password[..]].concat(), b"revoke".to_vec()]);
        words.map(|words| Rules::parse(&words, shared.logins.startup())).transpose()
    };
    let edit = match command {
        NamespaceCommand::List => return Ok(LocalReply::json(&crate::reports::status::namespaces(shared))),
        NamespaceCommand::Use(name) => {
            return enter(name.as_deref(), client, shared).map(|()| LocalReply::ok());
        }
        NamespaceCommand::Add(name, password, limits) => {
            NamespaceEdit::Add(name, rules(password)?, limits, slot_chooser(shared)?)
        }
        NamespaceCommand::Set(name, password, limits) => NamespaceEdit::Set(name, rules(password)?, limits),
        NamespaceCommand::Remove(name) => NamespaceEdit::Remove(name),
        NamespaceCommand::Stage(name, staging) => NamespaceEdit::Stage(name, staging, slot_chooser(shared)?),
        NamespaceCommand::Replace(name, id) => NamespaceEdit::Replace(name, id),
    };
    Ok(LocalReply::edit_policy(&client.session.login, PolicyEdit::Namespace(edit)))
}

fn enter(name: Option<&str>, client: &mut Connection, shared: &Shared) -> Result<(), String> {
    client.check_may_change_namespace()?;
    let policy = shared.policy.current();
    if let Some(name) = name.filter(|name| policy.namespaces.get(name).is_none()) {
        return Err(unknown(name));
    }
    client.session.login.use_namespace(name.map(|name| Tenancy::new(name, Entrance::Use, &policy, shared)));
    client.follow_namespace(shared);
    Ok(())
}

/// Fails until this server has a layout and a routing map.
fn slot_chooser(shared: &Shared) -> Result<SlotChooser, String> {
    let (layout, topology) =
        shared.layout().zip(shared.topology()).ok_or_else(|| Failure::Rejected(Rejected::NotReady).text())?;
    // Each data centre has its own routing map, so with several the first owner proposes.
    let follows_map = layout.has_one_dc();
    Ok(SlotChooser::new(Arc::clone(&layout), |slot| {
        if follows_map && layout.pinned_proposer(slot).is_none() {
            topology.map.row(slot).master
        } else {
            layout.owners(slot)[0]
        }
    }))
}
