//! What a server has of the policy, and how the meta record `policy` stores that.

use crate::document::{ClusterPolicy, Document, PolicyVersion};
use bytes::Bytes;
use std::sync::Arc;

/// The record of a member that has not got the policy yet. Any other record is a document.
const AWAITED: &[u8] = &[0];

/// A server's copy of the policy.
#[derive(Clone, Debug, Default)]
pub enum PolicyRecord {
    /// As far as the server knows, the policy was never edited. The folder has no record.
    #[default]
    Unedited,
    /// The server has joined or rejoined a cluster, and does not know yet whether the cluster has a policy.
    Awaited,
    /// The record cannot be read. The cluster probably has a policy.
    Damaged,
    /// A decided version.
    Document(Document),
}

impl PolicyRecord {
    /// Reads a record that exists.
    pub fn decode(bytes: &[u8]) -> PolicyRecord {
        match bytes {
            AWAITED => PolicyRecord::Awaited,
            _ => Document::decode(bytes).map_or(PolicyRecord::Damaged, PolicyRecord::Document),
        }
    }

    /// The bytes of the record. `None`: there must be no record.
    pub fn encode(&self) -> Option<Bytes> {
        match self {
            PolicyRecord::Unedited => None,
            PolicyRecord::Awaited => Some(Bytes::from_static(AWAITED)),
            // Reads as damaged again, so that a copy of the folder stays closed as well.
            PolicyRecord::Damaged => Some(Bytes::new()),
            PolicyRecord::Document(document) => Some(document.bytes().clone()),
        }
    }

    /// The document, if there is one.
    pub fn document(&self) -> Option<&Document> {
        if let PolicyRecord::Document(document) = self { Some(document) } else { None }
    }

    /// The version of the document, or [`PolicyVersion::NONE`].
    pub fn version(&self) -> PolicyVersion {
        self.document().map_or(PolicyVersion::NONE, Document::version)
    }

    /// The policy to enforce. A damaged record lets nobody in.
    pub fn policy(&self) -> Arc<ClusterPolicy> {
        match self {
            PolicyRecord::Document(document) => Arc::clone(document.policy()),
            PolicyRecord::Unedited | PolicyRecord::Awaited => Arc::default(),
            PolicyRecord::Damaged => {
                let closed = r#"{"users":{"default":"off"},"settings":{},"changes":[]}"#;
                Arc::new(serde_json::from_str(closed).expect("the text is a policy"))
            }
        }
    }

    /// Whether the server has nothing to judge logins by.
    pub fn is_missing(&self) -> bool {
        matches!(self, PolicyRecord::Awaited | PolicyRecord::Damaged)
    }
}
