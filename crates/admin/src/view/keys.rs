//! The answers of `CW.KEYS`: hot keys, and the keys that a scan has found.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

/// A key as a client names it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyName {
    /// The database.
    pub db: u8,
    /// The name, if it is UTF-8.
    pub key: Option<String>,
    /// The name in base64, for text and binary names alike.
    pub base64: String,
}

impl KeyName {
    /// The key with this name in a database.
    pub fn new(db: u8, name: &[u8]) -> KeyName {
        KeyName { db, key: std::str::from_utf8(name).ok().map(str::to_owned), base64: STANDARD.encode(name) }
    }

    /// The bytes of the name.
    pub fn bytes(&self) -> Vec<u8> {
        STANDARD.decode(&self.base64).unwrap_or_default()
    }
}

/// A key with its place in the cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct PlacedKey {
    /// Database and name.
    #[serde(flatten)]
    pub name: KeyName,
    /// The slot.
    pub slot: u16,
    /// The members that own the slot.
    pub owners: Vec<String>,
    /// The namespace, in a report that covers several keyspaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// The members whose part a report lacks.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Unanswered {
    /// Their names.
    pub unanswered: Vec<String>,
    /// For each of these members, a sentence with the reason.
    pub warnings: Vec<String>,
}

/// The keys with the most requests.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub struct HotKeysView {
    /// The hottest key comes first.
    pub keys: Vec<HotKeyView>,
    /// The estimated requests for all keys.
    pub requests_per_second: f64,
    /// One request in this many is a sample.
    pub sample_one_in: u32,
    /// The rates are means over this time.
    pub window_ms: u64,
    /// The members whose requests are missing.
    #[serde(flatten)]
    pub unanswered: Unanswered,
    /// The namespaces that a report about the sharded keyspace does not cover, if the user may list them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces_left_out: Vec<String>,
}

/// The estimated requests for one key.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub struct HotKeyView {
    /// The key.
    #[serde(flatten)]
    pub key: PlacedKey,
    /// Reads and writes together.
    pub requests_per_second: f64,
    /// Requests that cannot change the key.
    pub reads_per_second: f64,
    /// All other requests.
    pub writes_per_second: f64,
    /// The key's part of the requests for all keys, from 0 to 1.
    pub share: f64,
    /// The samples on which the estimate rests.
    pub samples: u64,
}

/// The keys that one part of a scan has found.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
pub struct FoundKeysView {
    /// No key is in two parts of one scan.
    pub keys: Vec<FoundKeyView>,
    /// Where the next part begins. `None`: the scan has ended. An answer without the field is invalid.
    #[serde(deserialize_with = "Option::deserialize")]
    pub cursor: Option<String>,
    /// The share of all slots that lies before the cursor, from 0 to 1.
    pub progress: f64,
    /// The live keys that were read. A search also reads keys behind its cursor, which the next part counts again.
    pub examined: u64,
    /// The keys that fit the query, also those beyond its limit. In a search, only those of this part.
    pub matched: u64,
    /// The slots of which no owner could be read.
    pub missing_slots: u32,
    /// The members that could not be read. Other owners of their slots were read instead.
    #[serde(flatten)]
    pub unanswered: Unanswered,
    /// The namespaces that a report about the sharded keyspace does not cover, if the user may list them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces_left_out: Vec<String>,
}

/// What one owner holds of a key.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct FoundKeyView {
    /// The key.
    #[serde(flatten)]
    pub key: PlacedKey,
    /// What `TYPE` answers.
    pub r#type: String,
    /// The length of all live values together.
    pub bytes: u64,
    /// The number of live values. Several values are siblings.
    pub values: u32,
    /// The time to live of the value that `GET` returns. `None`: the value does not expire.
    pub ttl_ms: Option<u64>,
    /// If the key has a lock, the other fields describe the value before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<LockView>,
}

/// The transaction across slots that has locked a key.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct LockView {
    /// The id of its attempt, in hexadecimal.
    pub transaction: String,
    /// The time since its first attempt began.
    pub age_ms: u64,
    /// The slot that decides it.
    pub primary_slot: u16,
    /// The owners of that slot. The lock stays until a majority of them answers.
    pub primary_owners: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_cursor_does_not_end_a_scan() {
        let json = serde_json::to_string(&FoundKeysView::default()).unwrap();
        assert_eq!(serde_json::from_str::<FoundKeysView>(&json).unwrap().cursor, None);
        assert!(serde_json::from_str::<FoundKeysView>(&json.replace(r#""cursor":null,"#, "")).is_err());
    }
}
