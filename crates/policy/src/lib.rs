//! The policy: one document with the users, the namespaces, the change feeds and the settings of the whole cluster. No I/O.
#![forbid(unsafe_code)]

mod acl;
mod document;
mod edit;
mod feeds;
mod keeper;
mod message;
mod namespaces;
mod record;

pub use acl::{DEFAULT_USER, Denial, KeyAccess, PasswordHash, Role, Rules, User, Users};
pub use document::{CHANGES, ClusterPolicy, Document, POLICY_BYTES, PolicyChange, PolicyVersion, Unreadable};
pub use edit::{EditError, EditResult, EditStamp, Edited, PolicyEdit};
pub use feeds::{FeedEdit, FeedEntry, Feeds};
pub use keeper::{Effect, Input, Keeper, KeyOutcome, PolicyPeer, Situation};
pub use message::PolicyMessage;
pub use namespaces::{NamespaceEdit, NamespaceEntry, Namespaces, RemovedNamespace, SlotChooser};
pub use record::PolicyRecord;
