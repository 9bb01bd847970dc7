//! Checks what no client can see: the keys of namespaces have no siblings, and no stand-in counts for them.

use crate::server::{ProcessState, SimServer};
use clockwise_core::{
    protocol::message::Body,
    records::{key::is_namespaced, slot::Slot, version::Record},
};

/// Describes a message that gives a key of a namespace to a stand-in. Allowed is only a decided write that enough owners have:
/// its hint lets the absent owner catch up.
pub fn forbidden_hint(body: &Body) -> Option<String> {
    let Body::Hint { op, write, .. } = body else { return None };
    (is_namespaced(&write.key) && (op.is_some() || !write.dot.actor.decides()))
        .then(|| format!("a stand-in gets a write of a namespace: {body:?}"))
}

/// Describes a key of a namespace that has several versions on this server, or one that no majority has decided.
pub fn forbidden_siblings(server: &mut SimServer, slot: Slot, at_us: u64) -> Option<String> {
    if server.state != ProcessState::Running || !server.owns(slot) {
        return None;
    }
    let records = server.records_of(slot, at_us).expect("no disk is damaged");
    records.into_iter().filter(|(key, _)| is_namespaced(key)).find_map(|(key, record)| {
        let record = Record::decode(record).expect("no disk is damaged");
        (record.versions.len() > 1 || record.versions.iter().any(|it| !it.dot.actor.decides()))
            .then(|| format!("{key:?} has siblings or a plain write: {record:?}"))
    })
}
