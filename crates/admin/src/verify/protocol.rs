//! The argument and the reply of `CW.VERIFY`, with which one server tells what it stores. Both are JSON.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clockwise_core::limits::STORED_KEY_BYTES;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// The most pages of a question.
pub const PAGES: usize = 64;
/// The most records of a page.
pub const PAGE_RECORDS: usize = 8_192;
/// The most records of all pages of a question.
pub const QUESTION_RECORDS: usize = 65_536;
/// A page also ends when it has this many bytes for each record that it may have.
pub const BYTES_PER_RECORD: usize = 256;
/// The most keys that a question looks up.
pub const LOOKUPS: usize = 256;

/// A stored key, written in base64.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RawKey(pub Bytes);

impl Serialize for RawKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for RawKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawKey, D::Error> {
        match STANDARD.decode(String::deserialize(deserializer)?) {
            Ok(key) if key.len() <= STORED_KEY_BYTES => Ok(RawKey(key.into())),
            _ => Err(D::Error::custom("expected a key in base64")),
        }
    }
}

/// What a server is asked.
#[derive(Serialize, Deserialize, Debug)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CopyQuestion {
    /// Gets a [`HashedPage`] for each page.
    Scan {
        /// The pages.
        pages: Vec<PageRequest>,
        /// The most records of each page, tombstones included.
        records: usize,
        /// Leaves out the keys of clients that are not in the namespace with this id.
        namespace: Option<u32>,
    },
    /// Gets a [`HashedRecord`] for each key.
    LookUp(Vec<RawKey>),
}

/// Where a page begins.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub struct PageRequest {
    /// The slot.
    pub slot: u16,
    /// The page has only keys above this one.
    pub after: Option<RawKey>,
    /// Whether the answer names the keys.
    pub list: bool,
}

/// What a server answers.
#[derive(Serialize, Deserialize, Debug)]
pub struct CopyAnswer<T> {
    /// The epoch of the server's layout.
    pub epoch: u64,
    /// One for each page or key, in the order of the question.
    pub results: Vec<Result<T, Unreadable>>,
}

/// Why a server cannot tell what a slot has.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Unreadable {
    /// It does not own the slot.
    NotOwner,
    /// It is still fetching the slot.
    Incomplete,
    /// The disk has failed, or the bytes are damaged.
    Damaged,
}

/// How far a page reaches. A page that reaches further sorts later.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[serde(rename_all = "snake_case")]
pub enum PageReach {
    /// Up to and including this key, which need not be live. More may follow.
    More(RawKey),
    /// To the end of the slot.
    Complete,
}

/// The live keys of a page.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HashedPage {
    /// How far the page reaches.
    pub end: PageReach,
    /// The wrapping sum of the hashes of the keys, each with its values.
    pub sum: u64,
    /// The keys with these hashes in order, if they were asked for.
    pub listed: Vec<(RawKey, u64)>,
    /// How many keys there are.
    pub live: u64,
    /// How many of them are keys of clients.
    pub keys: u64,
    /// The server's counter of the slot's live keys. It only serves to estimate the progress.
    pub slot_live: u64,
    /// The bytes that were read.
    pub bytes: u64,
}

/// What a server stores of one key.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub struct HashedRecord {
    /// The hybrid logical time of the latest write or delete. `None`: there is no record.
    pub time: Option<u64>,
    /// The values that are neither expired nor flushed, sorted.
    pub values: Vec<HashedValue>,
    /// The GC watermark of the slot.
    pub watermark: u64,
    /// For a page of a large value: the key that the page belongs to.
    pub root: Option<RawKey>,
    /// The bytes that were read.
    pub bytes: u64,
}

impl HashedRecord {
    /// Whether both have the same values, whichever writes have set them.
    pub(super) fn agrees_with(&self, other: &HashedRecord) -> bool {
        self.values.iter().map(HashedValue::content).eq(other.values.iter().map(HashedValue::content))
    }
}

/// One of the concurrent values of a key.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HashedValue {
    /// The first 8 bytes of the SHA-256 of the stored bytes, big-endian.
    pub hash: u64,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// It is no plain string.
    pub typed: bool,
    /// Member, incarnation and counter of its write.
    pub dot: [u64; 3],
}

impl HashedValue {
    /// What must be equal at all owners.
    pub fn content(&self) -> [u64; 3] {
        [self.hash, self.expires_ms.unwrap_or(0), self.typed.into()]
    }
}
