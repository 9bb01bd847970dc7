//! All namespaces of a cluster, and their stored form.

use clockwise_core::{
    base::small_map::SmallMap, changes::events::EventFlags, local::eviction::Eviction,
    records::key::Namespace,
};
use clockwise_wire::namespace::ReadMode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::{collections::BTreeMap, sync::Arc};

/// One namespace with its limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamespaceEntry {
    /// After a removal, another namespace may get the same name.
    pub name: Arc<str>,
    /// Its id and its slot.
    pub namespace: Namespace,
    /// The most bytes of its keys.
    pub max_bytes: Option<u64>,
    /// Which keys go at that limit.
    pub eviction: Eviction,
    /// Who answers its reads.
    pub reads: ReadMode,
    /// `notify-keyspace-events`.
    pub events: EventFlags,
    /// The id with which it was made. A replacement of its content gives it another id, and keeps this one.
    pub first_id: u32,
    /// The namespace whose next content this one holds.
    pub staged_for: Option<String>,
    /// Fields of later releases.
    pub(super) later: Map<String, Value>,
}

impl NamespaceEntry {
    /// Whether `earlier`, which had this name, is a former content of this namespace, and not a namespace that was removed.
    pub fn has_replaced(&self, earlier: Namespace) -> bool {
        (self.first_id..self.namespace.id()).contains(&earlier.id())
    }

    pub(super) fn new(name: &str, namespace: Namespace) -> NamespaceEntry {
        NamespaceEntry {
            name: name.into(),
            namespace,
            max_bytes: None,
            eviction: Eviction::None,
            reads: ReadMode::default(),
            events: EventFlags::default(),
            first_id: namespace.id(),
            staged_for: None,
            later: Map::new(),
        }
    }
}

/// A namespace whose keys are still to be deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemovedNamespace {
    /// Its id and its slot.
    pub namespace: Namespace,
    /// When it was removed, in milliseconds since 1970.
    pub time_ms: u64,
}

/// The namespaces of a cluster. No two share a slot, not removed ones either.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "StoredList", into = "StoredList")]
pub struct Namespaces {
    by_name: BTreeMap<Arc<str>, Arc<NamespaceEntry>>,
    by_place: SmallMap<Namespace, Arc<NamespaceEntry>>,
    pub(super) removed: Vec<RemovedNamespace>,
    /// The highest id that a namespace has had.
    pub(super) last_id: u32,
}

impl Namespaces {
    /// The namespace with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<NamespaceEntry>> {
        self.by_name.get(name)
    }

    /// The namespace with this id and slot, unless it was removed.
    pub fn find(&self, namespace: Namespace) -> Option<&Arc<NamespaceEntry>> {
        self.by_place.get(&namespace)
    }

    /// All namespaces, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<NamespaceEntry>> {
        self.by_name.values()
    }

    /// Whether there is no namespace. Removed ones do not count.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Whether the cluster has never had a namespace.
    pub fn is_unused(&self) -> bool {
        self.last_id == 0
    }

    /// The namespaces whose keys are still to be deleted, oldest first.
    pub fn removed(&self) -> &[RemovedNamespace] {
        &self.removed
    }

    pub(super) fn insert(&mut self, entry: NamespaceEntry) {
        let entry = Arc::new(entry);
        self.last_id = self.last_id.max(entry.namespace.id());
        self.by_place.insert(entry.namespace, Arc::clone(&entry));
        self.by_name.insert(Arc::clone(&entry.name), entry);
    }

    /// The namespace that holds the next content of `name`.
    pub(super) fn staged_for(&self, name: &str) -> Option<Arc<NamespaceEntry>> {
        self.iter().find(|it| it.staged_for.as_deref() == Some(name)).cloned()
    }

    /// `None`: there is no such namespace.
    pub(super) fn remove(&mut self, name: &str, time_ms: u64) -> Option<()> {
        let namespace = self.by_name.remove(name)?.namespace;
        self.removed.push(RemovedNamespace { namespace, time_ms });
        self.by_place.remove(&namespace).map(drop)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredList {
    last_id: u32,
    live: BTreeMap<String, StoredEntry>,
    /// Id, slot and time.
    removed: Vec<(u32, u16, u64)>,
}

#[derive(Serialize, Deserialize)]
struct StoredEntry {
    id: u32,
    slot: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<u64>,
    eviction: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reads: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    events: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_id: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    staged_for: Option<String>,
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl From<Namespaces> for StoredList {
    fn from(namespaces: Namespaces) -> StoredList {
        let live = namespaces.iter().map(|entry| {
            let stored = StoredEntry {
                id: entry.namespace.id(),
                slot: entry.namespace.slot_number(),
                max_bytes: entry.max_bytes,
                eviction: entry.eviction.text().to_owned(),
                reads: (entry.reads != ReadMode::default()).then(|| entry.reads.text().to_owned()),
                events: entry.events.text(),
                first_id: Some(entry.first_id).filter(|it| *it != entry.namespace.id()),
                staged_for: entry.staged_for.clone(),
                later: entry.later.clone(),
            };
            (entry.name.to_string(), stored)
        });
        let removed =
            namespaces.removed.iter().map(|it| (it.namespace.id(), it.namespace.slot_number(), it.time_ms));
        StoredList { last_id: namespaces.last_id, live: live.collect(), removed: removed.collect() }
    }
}

impl TryFrom<StoredList> for Namespaces {
    type Error = String;

    fn try_from(stored: StoredList) -> Result<Namespaces, String> {
        let place = |id, slot| Namespace::new(id, slot).ok_or("a namespace has an invalid id or slot");
        let mut namespaces = Namespaces { last_id: stored.last_id, ..Namespaces::default() };
        for (
            name,
            StoredEntry { id, slot, max_bytes, eviction, reads, events, first_id, staged_for, later },
        ) in stored.live
        {
            let events =
                EventFlags::parse(events.as_bytes()).ok_or("a namespace has unknown keyspace events")?;
            let (namespace, eviction) = (place(id, slot)?, Eviction::parse(&eviction)?);
            namespaces.insert(NamespaceEntry {
                name: name.into(),
                namespace,
                max_bytes,
                eviction,
                reads: reads.as_deref().map_or(Ok(ReadMode::default()), ReadMode::parse)?,
                events,
                first_id: first_id.unwrap_or(id),
                staged_for,
                later,
            });
        }
        for (id, slot, time_ms) in stored.removed {
            namespaces.removed.push(RemovedNamespace { namespace: place(id, slot)?, time_ms });
        }
        Ok(namespaces)
    }
}
