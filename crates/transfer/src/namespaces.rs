//! Finds and creates the namespaces of a cluster, with `CW.NAMESPACE`.

use crate::{ReplyError, Result, entry::Namespace, err};
use clockwise_admin::client::Client;
use serde::{Deserialize, Deserializer, de};
use std::time::Duration;

/// An edit of the policy takes up to 15 s.
pub(crate) const EDIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A namespace as a cluster lists it, and as a backup keeps it.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct NamespaceDefinition {
    pub(crate) name: String,
    #[serde(flatten, deserialize_with = "id_and_slot")]
    pub(crate) place: Namespace,
    #[serde(flatten)]
    pub(crate) limits: SavedLimits,
    /// `notify-keyspace-events`. A backup of 0.4 has neither this field nor the next.
    pub(crate) events: Option<String>,
    pub(crate) first_id: Option<u32>,
    #[serde(default)]
    pub(crate) owners: Vec<String>,
}

impl NamespaceDefinition {
    /// The id that stays when the content is replaced.
    pub(crate) fn lasting_id(&self) -> u32 {
        self.first_id.unwrap_or(self.place.id())
    }
}

/// The size limit of a namespace, and what happens there.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
pub(crate) struct SavedLimits {
    pub(crate) max_bytes: Option<u64>,
    pub(crate) eviction: String,
}

impl SavedLimits {
    pub(crate) fn evicts(&self) -> bool {
        self.max_bytes.is_some() && self.eviction != "none"
    }
}

fn id_and_slot<'de, D: Deserializer<'de>>(input: D) -> Result<Namespace, D::Error> {
    #[derive(Deserialize)]
    struct IdAndSlot {
        id: u32,
        slot: u16,
    }
    let IdAndSlot { id, slot } = IdAndSlot::deserialize(input)?;
    Namespace::new(id, slot).ok_or_else(|| de::Error::custom("no namespace has this id and slot"))
}

/// The namespaces in the policy of a backup. Its users may be of a later release.
#[derive(Deserialize)]
pub(crate) struct OnlyNamespaces {
    #[serde(default)]
    pub(crate) namespaces: Vec<NamespaceDefinition>,
}

/// The role `backup` learns the namespaces only with the policy.
pub(crate) fn list(client: &mut Client) -> Result<Vec<NamespaceDefinition>> {
    match client.json(&[b"CW.NAMESPACE", b"LIST"]) {
        Err(error) if error.is(ReplyError::NoPermission) => {
            let policy = client.json(&[b"CW.BACKUP", b"POLICY", b"NAMESPACES"]);
            policy.map(|it: OnlyNamespaces| it.namespaces).map_err(|_| error)
        }
        listed => listed,
    }
}

pub(crate) fn find(client: &mut Client, name: &str) -> Result<NamespaceDefinition> {
    list(client)?
        .into_iter()
        .find(|it| it.name == name)
        .ok_or_else(|| err!(NotFound, "there is no namespace {name}: see `clockwise namespace list`"))
}

/// Adds a namespace without a user and without a limit.
pub(crate) fn add(client: &mut Client, name: &str) -> Result<NamespaceDefinition> {
    client.call_words(&["CW.NAMESPACE", "ADD", name])?;
    find(client, name)
}

pub(crate) fn set_limits(
    client: &mut Client,
    NamespaceDefinition { name, limits, .. }: &NamespaceDefinition,
) -> Result<()> {
    let bytes = limits.max_bytes.map_or("NONE".to_owned(), |bytes| bytes.to_string());
    client
        .call_words(&["CW.NAMESPACE", "SET", name, "MAXBYTES", &bytes, "EVICTION", &limits.eviction])
        .map(drop)
}
