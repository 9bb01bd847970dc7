//! The result of a comparison, and which owners are named for a difference.

use super::protocol::{HashedRecord, RawKey};
use crate::view::{KeyName, NamespaceView};
use clockwise_core::{
    base::ids::MemberNumber,
    records::key::{self, StoredKey},
    records::slot::Slot,
    time::hlc::Hlc,
};
use serde::Serialize;

/// What a comparison has found.
#[derive(Serialize, Debug)]
pub struct Verification {
    /// Everything was compared, and nothing differs.
    pub equal: bool,
    /// Everything was compared.
    pub complete: bool,
    /// How many owners a slot has.
    pub copies: usize,
    /// The live keys of clients that were read.
    pub keys: u64,
    /// The keys that differed only for a while.
    pub settled: u64,
    /// The keys that differ.
    pub differences: Vec<Difference>,
    /// What was left out, and why.
    pub not_compared: Vec<String>,
}

/// How the copies of a key differ.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// The servers lack the key.
    Missing,
    /// The servers have another value, type or expiry.
    Changed,
    /// The servers have a key that the other owners have deleted.
    Returned,
}

/// A key whose copies differ.
#[derive(Serialize, Debug)]
pub struct Difference {
    /// How they differ.
    pub kind: DifferenceKind,
    /// The owners that are probably wrong.
    pub servers: Vec<String>,
    /// The slot.
    pub slot: u16,
    /// The namespace. One that is no longer listed is `#` and its id.
    pub namespace: Option<String>,
    /// The key of a client, or the stored bytes of an internal key.
    #[serde(flatten)]
    pub name: KeyName,
    /// No client can name the key.
    pub internal: bool,
    /// The difference is in one page of this large value.
    pub page: bool,
    /// What each owner has.
    pub owners: Vec<OwnerCopy>,
}

/// What one owner has of a key that differs.
#[derive(Serialize, Debug)]
pub struct OwnerCopy {
    /// The member.
    pub server: String,
    /// The latest write or delete, in milliseconds since 1970. `None`: there is no record.
    pub written_ms: Option<u64>,
    /// The first 16 hex digits of each value's SHA-256.
    pub hashes: Vec<String>,
    /// The expiry of each value.
    pub expires_ms: Vec<Option<u64>>,
}

impl Difference {
    pub(super) fn new(
        stored: &RawKey,
        copies: &[(MemberNumber, HashedRecord)],
        namespaces: &[NamespaceView],
    ) -> Difference {
        let root = copies.iter().find_map(|(_, copy)| copy.root.as_ref());
        let named = &root.unwrap_or(stored).0;
        let (name, internal) = match StoredKey::parse(named) {
            StoredKey::Client(database, name) => (KeyName::new(database.number(), name), false),
            StoredKey::Internal => (KeyName::new(0, named), true),
        };
        let namespace = key::namespace_of(named).map(|namespace| {
            let listed = namespaces.iter().find(|it| it.id == namespace.id());
            listed.map_or_else(|| format!("#{}", namespace.id()), |it| it.name.clone())
        });
        let owner = |(member, copy): &(MemberNumber, HashedRecord)| OwnerCopy {
            server: member.to_string(),
            written_ms: copy.time.map(|time| Hlc(time).wall_ms()),
            hashes: copy.values.iter().map(|value| format!("{:016x}", value.hash)).collect(),
            expires_ms: copy.values.iter().map(|value| value.expires_ms).collect(),
        };
        let (kind, servers) = classify(copies);
        let (slot, owners) = (Slot::of(&stored.0).number(), copies.iter().map(owner).collect());
        Difference { kind, servers, slot, namespace, name, internal, page: root.is_some(), owners }
    }
}

/// The latest write is taken to be right. Among copies of the same write, the majority is.
fn classify(copies: &[(MemberNumber, HashedRecord)]) -> (DifferenceKind, Vec<String>) {
    let named = |is_wrong: &dyn Fn(&HashedRecord) -> bool| {
        copies.iter().filter(|(_, copy)| is_wrong(copy)).map(|(member, _)| member.to_string()).collect()
    };
    let (without, with): (Vec<_>, Vec<_>) =
        copies.iter().map(|(_, copy)| copy).partition(|copy| copy.values.is_empty());
    let latest = with.iter().filter_map(|copy| copy.time).max();
    if without.is_empty() {
        let newest: Vec<_> = with.iter().filter(|copy| copy.time == latest).collect();
        let votes = |copy: &HashedRecord| newest.iter().filter(|other| other.agrees_with(copy)).count();
        return (DifferenceKind::Changed, named(&|copy| 2 * votes(copy) <= newest.len()));
    }
    let has_later_delete = without.iter().any(|copy| copy.time > latest);
    // A collected tombstone leaves no trace but the watermark, so only a majority tells it from a lost record.
    let may_have_collected = without.iter().filter(|copy| copy.time.max(Some(copy.watermark)) >= latest);
    if has_later_delete || may_have_collected.count() > with.len() {
        (DifferenceKind::Returned, named(&|copy| !copy.values.is_empty()))
    } else {
        (DifferenceKind::Missing, named(&|copy| copy.values.is_empty()))
    }
}
