//! The policy document, its version, and its bytes. The format is described in `docs/internals/formats/policy.md`.

use crate::{Feeds, Namespaces, User, Users};
use bytes::{Buf, BufMut, Bytes};
use clockwise_core::records::key::Namespace;
use clockwise_wire::namespace::unknown;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::Arc,
};

/// The longest encoded document.
pub const POLICY_BYTES: usize = clockwise_core::limits::SMALL_VALUE_BYTES;
/// How many changes a document lists.
pub const CHANGES: usize = 200;
/// The first byte of a document.
const FORMAT: u8 = 1;

/// The version of a document. The order of the fields is the order of versions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct PolicyVersion {
    /// The epoch of the layout under which the last edit was made. An edit after `recover` therefore wins over every
    /// version that was lost with the old majority.
    pub epoch: u64,
    /// Counts the edits. Operators see this number.
    pub number: u64,
    /// The random id of the last edit. Tells apart two documents that got the same number after a loss of data.
    pub id: u64,
}

impl PolicyVersion {
    /// The version of a cluster whose policy was never edited.
    pub const NONE: PolicyVersion = PolicyVersion { epoch: 0, number: 0, id: 0 };

    pub(crate) fn put(self, out: &mut Vec<u8>) {
        [self.epoch, self.number, self.id].into_iter().for_each(|field| out.put_u64_le(field));
    }

    pub(crate) fn get(bytes: &mut impl Buf) -> Option<PolicyVersion> {
        let mut field = || bytes.try_get_u64_le().ok();
        Some(PolicyVersion { epoch: field()?, number: field()?, id: field()? })
    }
}

/// One entry in the list of changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PolicyChange {
    /// The number of the version that the edit made.
    pub number: u64,
    /// The id of that version.
    pub id: u64,
    /// When the edit was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// Who made the edit.
    pub author: String,
    /// What changed, without passwords and hashes.
    pub summary: String,
    /// Fields of later releases.
    #[serde(flatten)]
    pub(crate) later: Map<String, Value>,
}

/// The users and the settings of a cluster. The default is the policy of a cluster that never had an edit.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ClusterPolicy {
    /// Stored before the JSON text.
    #[serde(skip)]
    pub version: PolicyVersion,
    /// The users and their rights.
    pub users: Users,
    /// The namespaces.
    #[serde(default, skip_serializing_if = "Namespaces::is_unused")]
    pub namespaces: Namespaces,
    /// The change feeds.
    #[serde(default, skip_serializing_if = "Feeds::is_empty")]
    pub feeds: Feeds,
    /// The settings that were set for the whole cluster: the text of each, by name.
    pub settings: BTreeMap<String, String>,
    /// The last changes, oldest first.
    pub changes: VecDeque<PolicyChange>,
    /// Fields of later releases.
    #[serde(flatten)]
    later: Map<String, Value>,
}

/// Shows only the version, so that no hash of a password reaches a log.
impl fmt::Debug for ClusterPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterPolicy").field("version", &self.version).finish_non_exhaustive()
    }
}

impl ClusterPolicy {
    /// Where the keys of a user of this policy are. `None`: in the sharded keyspace. The error is the reply to a client.
    pub fn namespace_of(&self, user: &User) -> Result<Option<Namespace>, String> {
        let find = |name| self.namespaces.get(name).map(|entry| entry.namespace).ok_or_else(|| unknown(name));
        user.namespace().map(find).transpose()
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        self.version.put(&mut bytes);
        serde_json::to_writer(&mut bytes, self).expect("all keys of maps are strings");
        bytes
    }
}

/// The bytes are not a document that this release can read. The cause is left out, because it could quote a hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unreadable;

/// A policy with its bytes. Servers pass the bytes on unchanged.
#[derive(Clone)]
pub struct Document {
    policy: Arc<ClusterPolicy>,
    bytes: Bytes,
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.policy.fmt(f)
    }
}

impl Document {
    /// Encodes a policy. Drops the oldest changes if there are too many, or if the document would be too long.
    /// `None`: it is too long even with one change.
    pub fn new(mut policy: ClusterPolicy) -> Option<Document> {
        policy.changes.drain(..policy.changes.len().saturating_sub(CHANGES));
        loop {
            let bytes = policy.encode();
            if bytes.len() <= POLICY_BYTES {
                return Some(Document { policy: Arc::new(policy), bytes: bytes.into() });
            }
            if policy.changes.len() < 2 {
                return None;
            }
            policy.changes.drain(..policy.changes.len().div_ceil(8));
        }
    }

    /// Reads a document.
    pub fn decode(bytes: &[u8]) -> Result<Document, Unreadable> {
        let (version, text) = split(bytes).ok_or(Unreadable)?;
        let policy: ClusterPolicy = serde_json::from_slice(text).or(Err(Unreadable))?;
        // Copied, because a part of a frame would keep the whole input buffer alive.
        Ok(Document {
            policy: Arc::new(ClusterPolicy { version, ..policy }),
            bytes: Bytes::copy_from_slice(bytes),
        })
    }

    /// The version of an encoded document, without reading the rest.
    pub fn version_of(bytes: &[u8]) -> Option<PolicyVersion> {
        split(bytes).map(|(version, _)| version)
    }

    /// The version of the policy.
    pub fn version(&self) -> PolicyVersion {
        self.policy.version
    }

    /// The decoded policy.
    pub fn policy(&self) -> &Arc<ClusterPolicy> {
        &self.policy
    }

    /// The encoded policy.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

fn split(bytes: &[u8]) -> Option<(PolicyVersion, &[u8])> {
    if bytes.len() > POLICY_BYTES {
        return None;
    }
    let mut rest = bytes.strip_prefix(&[FORMAT])?;
    let version = PolicyVersion::get(&mut rest).filter(|version| version.number > 0)?;
    Some((version, rest))
}
