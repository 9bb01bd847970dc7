//! The change feeds of a cluster. Their positions change too often for the policy, so hidden keys hold them.

use crate::Namespaces;
use clockwise_commands::feed::Feed;
use clockwise_core::records::key::Namespace;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The most feeds. Each server reads the position of each every few seconds.
const FEEDS: usize = 256;
/// The least retention.
const LEAST_KEEP_MS: u64 = 1_000;

/// One feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeedEntry {
    /// Unique in its keyspace.
    pub name: String,
    /// See [`Feed::id`].
    pub id: u64,
    /// The id and the slot of its namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace: Option<(u32, u16)>,
    /// A glob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The feed ends when it is this far behind.
    pub keep_ms: u64,
    /// When it was added, in milliseconds since 1970.
    pub added_ms: u64,
    /// Why it has ended. It then holds nothing, and cannot be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<String>,
    /// Fields of later releases.
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl FeedEntry {
    /// `None`: the sharded keyspace.
    pub fn namespace(&self) -> Option<Namespace> {
        self.namespace.and_then(|(id, slot)| Namespace::new(id, slot))
    }

    /// What its readers need to know.
    pub fn feed(&self) -> Feed {
        let pattern = self.pattern.clone().map(Into::into);
        Feed { id: self.id, namespace: self.namespace(), pattern, added_ms: self.added_ms }
    }
}

/// A change of the feeds.
#[derive(Clone, Debug)]
pub enum FeedEdit {
    /// Adds a feed, or replaces one that has ended. A running feed with the same pattern only gets the retention.
    Add {
        /// Its keyspace and name.
        name: (Option<Namespace>, String),
        /// See [`FeedEntry::pattern`].
        pattern: Option<String>,
        /// See [`FeedEntry::keep_ms`].
        keep_ms: u64,
    },
    /// Removes the feed of this keyspace and name.
    Remove((Option<Namespace>, String)),
    /// Ends the feed with this id, for a reason.
    End(u64, String),
}

/// All feeds.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Feeds(Vec<FeedEntry>);

impl Feeds {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All, in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = &FeedEntry> {
        self.0.iter()
    }

    /// The feed of this keyspace and name. The error is the reply to a client.
    pub fn get(&self, namespace: Option<Namespace>, name: &str) -> Result<&FeedEntry, String> {
        let found = self.0.iter().find(|it| it.name == name && it.namespace() == namespace);
        found.ok_or_else(|| format!("NOFEED this keyspace has no feed {name}: see `clockwise changes list`"))
    }

    /// A feed goes with its namespace, also when a restore replaces the keys.
    pub(crate) fn keep_those_of(&mut self, namespaces: &Namespaces) {
        self.0.retain(|it| it.namespace().is_none_or(|namespace| namespaces.find(namespace).is_some()));
    }

    /// `id` is random.
    pub(crate) fn apply(&mut self, edit: &FeedEdit, time_ms: u64, id: u64) -> Result<(), String> {
        match edit.clone() {
            FeedEdit::Add { keep_ms, .. } if keep_ms < LEAST_KEEP_MS => {
                return Err("ERR a feed must be kept for at least a second".to_owned());
            }
            FeedEdit::Add { name: (namespace, name), pattern, keep_ms } => {
                let is_named = |it: &FeedEntry| it.name == name && it.namespace() == namespace;
                self.0.retain(|it| !is_named(it) || it.ended.is_none());
                let is_full = self.0.len() >= FEEDS;
                match self.0.iter_mut().find(|it| is_named(it)) {
                    Some(same) if same.pattern == pattern => same.keep_ms = keep_ms,
                    Some(_) => {
                        return Err(format!("ERR the feed {name} has another pattern: remove it first"));
                    }
                    None if is_full => return Err(format!("ERR a cluster can have at most {FEEDS} feeds")),
                    None => {
                        let namespace = namespace.map(|it| (it.id(), it.slot_number()));
                        let (added_ms, ended, later) = (time_ms, None, Map::new());
                        self.0.push(FeedEntry {
                            name,
                            id,
                            namespace,
                            pattern,
                            keep_ms,
                            added_ms,
                            ended,
                            later,
                        });
                    }
                }
            }
            FeedEdit::Remove((namespace, name)) => {
                let id = self.get(namespace, &name)?.id;
                self.0.retain(|it| it.id != id);
            }
            FeedEdit::End(id, why) => {
                self.0
                    .iter_mut()
                    .filter(|it| it.id == id)
                    .for_each(|it| _ = it.ended.get_or_insert(why.clone()));
            }
        }
        Ok(())
    }
}

impl FeedEdit {
    pub(crate) fn summary(&self) -> String {
        match self {
            FeedEdit::Add { name: (_, name), .. } => format!("add feed {name}"),
            FeedEdit::Remove((_, name)) => format!("remove feed {name}"),
            FeedEdit::End(_, why) => format!("end a feed: {why}"),
        }
    }
}
