//! Adds, changes and removes namespaces, together with their users.

use super::{
    list::{NamespaceEntry, Namespaces},
    slots::SlotChooser,
};
use crate::acl::{Rules, Users};
use clockwise_commands::NamespaceLimits;
use clockwise_core::{
    changes::events::EventFlags,
    records::{key::Namespace, slot::Slot},
};
use clockwise_wire::namespace::unknown;

/// The most namespaces, including removed ones whose keys are not deleted yet.
const NAMESPACES: usize = 2_000;

/// A clock beyond this many seconds since 1970 is wrong, and must not use up the ids.
const LATEST_S: u32 = 4_000_000_000;

/// A change of the namespaces. Rules set the password of the user that has the namespace's name.
#[derive(Clone, Debug)]
pub enum NamespaceEdit {
    /// Makes a namespace.
    Add(String, Option<Rules>, NamespaceLimits, SlotChooser),
    /// Changes one.
    Set(String, Option<Rules>, NamespaceLimits),
    /// Sets its `notify-keyspace-events`.
    SetEvents(String, EventFlags),
    /// Deletes its users, and lists it as removed.
    Remove(String),
    /// Makes a namespace with the second name, for the next content of the first. An earlier one for that purpose is removed.
    Stage(String, String, SlotChooser),
    /// Gives a namespace the keys of the staged one with this id, and lists its own keys as removed.
    Replace(String, u32),
    /// Forgets removed namespaces whose keys are deleted, which frees their slots.
    Purged(Vec<Namespace>),
}

impl NamespaceEdit {
    /// After an error, which is the reply to the client, the caller discards both lists.
    pub(crate) fn apply(
        &self,
        namespaces: &mut Namespaces,
        users: &mut Users,
        time_ms: u64,
        random: u64,
    ) -> Result<(), String> {
        let (mut entry, password, limits) = match self {
            NamespaceEdit::Add(name, password, limits, slots) => (
                new_entry(namespaces, name, slots.choose(namespaces, None, random), time_ms)?,
                password,
                limits,
            ),
            NamespaceEdit::Set(name, password, limits) => {
                (NamespaceEntry::clone(namespaces.get(name).ok_or_else(|| unknown(name))?), password, limits)
            }
            NamespaceEdit::SetEvents(name, events) => {
                let entry = NamespaceEntry::clone(namespaces.get(name).ok_or_else(|| unknown(name))?);
                namespaces.insert(NamespaceEntry { events: *events, ..entry });
                return Ok(());
            }
            NamespaceEdit::Remove(name) => {
                remove_staged(namespaces, users, name, time_ms)?;
                return remove(namespaces, users, name, time_ms);
            }
            NamespaceEdit::Stage(name, staging, slots) => {
                let target =
                    namespaces.get(name).filter(|it| it.staged_for.is_none()).ok_or_else(|| unknown(name))?;
                let slot = slots.choose(namespaces, Some(target.namespace.into()), random);
                // A repeat after a lost reply changes nothing.
                if namespaces.staged_for(name).is_none_or(|it| *it.name != **staging) {
                    remove_staged(namespaces, users, name, time_ms)?;
                    let entry = new_entry(namespaces, staging, slot, time_ms)?;
                    namespaces.insert(NamespaceEntry { staged_for: Some(name.clone()), ..entry });
                }
                return Ok(());
            }
            NamespaceEdit::Replace(name, id) => return replace(namespaces, users, name, *id, time_ms),
            NamespaceEdit::Purged(purged) => {
                namespaces.removed.retain(|removed| !purged.contains(&removed.namespace));
                return Ok(());
            }
        };
        if let Some(password) = password {
            set_password(users, &entry.name, password)?;
        }
        entry.max_bytes = limits.max_bytes.unwrap_or(entry.max_bytes);
        entry.eviction = limits.eviction.unwrap_or(entry.eviction);
        entry.reads = limits.reads.unwrap_or(entry.reads);
        namespaces.insert(entry);
        Ok(())
    }

    /// The edit in the list of changes.
    pub(crate) fn summary(&self) -> String {
        let (verb, name, password, limits) = match self {
            NamespaceEdit::Add(name, password, limits, _) => ("add", name, password, limits),
            NamespaceEdit::Set(name, password, limits) => ("set", name, password, limits),
            NamespaceEdit::SetEvents(name, events) => {
                return format!("set namespace {name} notify-keyspace-events '{}'", events.text());
            }
            NamespaceEdit::Remove(name) => return format!("remove namespace {name}"),
            NamespaceEdit::Stage(name, staging, _) => return format!("stage {staging} for namespace {name}"),
            NamespaceEdit::Replace(name, _) => return format!("replace the keys of namespace {name}"),
            NamespaceEdit::Purged(_) => {
                return "forget removed namespaces, whose keys are deleted".to_owned();
            }
        };
        let mut text = format!("{verb} namespace {name}");
        text.extend(password.as_ref().map(|_| " password (redacted)"));
        text.extend(limits.max_bytes.map(|bytes| format!(" maxbytes {}", bytes.unwrap_or(0))));
        text.extend(limits.eviction.map(|eviction| format!(" eviction {}", eviction.text())));
        text.extend(limits.reads.map(|reads| format!(" reads {}", reads.text())));
        text
    }
}

fn remove(namespaces: &mut Namespaces, users: &mut Users, name: &str, time_ms: u64) -> Result<(), String> {
    namespaces.remove(name, time_ms).ok_or_else(|| unknown(name))?;
    let own = users.iter().filter(|user| user.namespace() == Some(name));
    let names: Vec<_> = own.map(|user| user.name().clone()).collect();
    users.delete(&names).map(drop)
}

fn remove_staged(
    namespaces: &mut Namespaces,
    users: &mut Users,
    name: &str,
    time_ms: u64,
) -> Result<(), String> {
    namespaces.staged_for(name).map_or(Ok(()), |staged| remove(namespaces, users, &staged.name, time_ms))
}

fn replace(
    namespaces: &mut Namespaces,
    users: &mut Users,
    name: &str,
    id: u32,
    time_ms: u64,
) -> Result<(), String> {
    let old = NamespaceEntry::clone(namespaces.get(name).ok_or_else(|| unknown(name))?);
    // A repeat after a lost reply changes nothing.
    if old.namespace.id() == id {
        return Ok(());
    }
    let staged = namespaces.staged_for(name).filter(|it| it.namespace.id() == id);
    let staged = staged.ok_or_else(|| format!("ERR no namespace with the id {id} is staged for '{name}'"))?;
    // The two exchange their keys, so that the old keys go with the staging name.
    namespaces.insert(NamespaceEntry::new(&staged.name, old.namespace));
    namespaces.insert(NamespaceEntry { namespace: staged.namespace, ..old });
    remove(namespaces, users, &staged.name, time_ms)
}

/// A namespace with a new id.
fn new_entry(
    namespaces: &Namespaces,
    name: &str,
    slot: Option<Slot>,
    time_ms: u64,
) -> Result<NamespaceEntry, String> {
    if namespaces.get(name).is_some() {
        return Err(format!("ERR the namespace '{name}' exists already"));
    }
    if namespaces.iter().len() + namespaces.removed().len() >= NAMESPACES {
        return Err(format!(
            "ERR there may be at most {NAMESPACES} namespaces, including removed ones whose keys are not deleted yet"
        ));
    }
    // `recover` can set the policy back, while the keys of a namespace that it has forgotten stay. The clock is not set back.
    let now_s = u32::try_from(time_ms / 1_000).ok().filter(|now_s| *now_s <= LATEST_S).unwrap_or(0);
    let id = namespaces.last_id.checked_add(1).map(|next| next.max(now_s));
    let place = id.and_then(|id| Namespace::new(id, slot?.number()));
    place
        .map(|it| NamespaceEntry::new(name, it))
        .ok_or_else(|| "ERR no id or slot is left for a namespace".to_owned())
}

/// Makes the user with the namespace's name if necessary. An existing one keeps its rights.
fn set_password(users: &mut Users, name: &str, password: &Rules) -> Result<(), String> {
    match users.get(name.as_bytes()) {
        Some(user) if user.namespace() == Some(name) => {}
        Some(_) => return Err(format!("ERR the user '{name}' exists already, and is not in this namespace")),
        None => users.set(
            name.as_bytes(),
            &Rules::parse(&[&format!("namespace={name}"), "on", "~*", "&*", "+@all"], None)?,
        )?,
    }
    users.set(name.as_bytes(), password)
}
