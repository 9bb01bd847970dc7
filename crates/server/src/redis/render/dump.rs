//! The reply to `CW.DUMP`: what a backup keeps of a key.

use super::values::{context_of, is_root};
use crate::reports::version_view::kind_name;
use bytes::Bytes;
use clockwise_commands::{
    DumpDetail, WholeReply,
    collection::{Collection, Root, ValueType},
    limits::UNDIVIDED_BYTES,
    rdb,
};
use clockwise_core::{
    changes::change::Entry,
    placement::layout::Layout,
    records::key,
    records::version::{Record, Version},
};
use clockwise_wire::resp::{Reply, ReplyWriter};
use sha2::{Digest, Sha256};

const DIGEST_BYTES: usize = 16;

/// Writes the reply for the record that a read of the stored `key` has found.
pub(crate) fn write(
    (key, record): (&[u8], &Record),
    detail: DumpDetail,
    layout: Option<&Layout>,
    wall_ms: u64,
    writer: &mut ReplyWriter<'_>,
) {
    if detail == DumpDetail::Context {
        return context_of(&record.token(), key, layout, writer);
    }
    writer.reply(&values((key, record), detail, wall_ms, None));
}

/// Whether the reply has only the root of the record's collection. The client then reads the pages with `CW.FETCH`, which sees no root behind
/// a newer sibling.
#[cold]
pub(crate) fn answers_root(record: &Record, wall_ms: u64) -> bool {
    let root = record.plain(wall_ms).and_then(Version::entry).as_ref().and_then(Root::of);
    root.is_some_and(|root| root.whole_bytes() > UNDIVIDED_BYTES)
}

/// The reply for a record with a collection in pages. The items may be newer than the digest. That only makes the
/// next backup fetch them again.
#[derive(Debug)]
pub(crate) struct WholeDump {
    pub(crate) key: Bytes,
    pub(crate) record: Record,
    pub(crate) wall_ms: u64,
}

impl WholeReply for WholeDump {
    fn reply(&self, value: Option<Entry>) -> Reply {
        let record = (&self.key[..], &self.record);
        match value {
            None => Reply::Null,
            // The string may be a sibling that only hides the collection.
            Some(entry) if ValueType::of(&entry) == ValueType::String => {
                Reply::Error("TRYAGAIN the key got another value while its collection was read".into())
            }
            whole => values(record, DumpDetail::Values, self.wall_ms, whole),
        }
    }
}

/// `whole` takes the place of the root. A record has at most one, because a root is a plain value.
fn values(
    (key, record): (&[u8], &Record),
    detail: DumpDetail,
    wall_ms: u64,
    mut whole: Option<Entry>,
) -> Reply {
    let live = record.siblings(wall_ms);
    if live.is_empty() {
        return Reply::Null;
    }
    let (mut value_bytes, mut values) = (0, Vec::new());
    for version in &live {
        let entry = if whole.is_some() && is_root(version) { whole.take() } else { version.entry() };
        let (root, collection) = (entry.as_ref().and_then(Root::of), entry.as_ref().and_then(Collection::of));
        if entry.as_ref().is_some_and(|entry| entry.typed) && root.is_none() && collection.is_none() {
            return Reply::Error("ERR the key has a value of a type that this server does not know".into());
        }
        let stored_bytes = entry.as_ref().map_or(0, |entry| entry.bytes.len());
        let other_type = if root.is_some() { "root" } else { "string" };
        value_bytes += root.map_or(stored_bytes, |root| root.whole_bytes());
        if detail != DumpDetail::Digest {
            let expires_ms = entry.as_ref().map_or(version.expires_ms, |entry| entry.expires_ms);
            let payload = collection.as_ref().map(|it| Bytes::from(rdb::encode_collection(it)));
            values.push(Reply::Array(vec![
                Reply::Bulk(collection.map_or(other_type, |it| it.kind().name()).into()),
                Reply::Bulk(kind_name(version.kind).into()),
                expires_ms
                    .map_or(Reply::Null, |at_ms| Reply::Integer(i64::try_from(at_ms).unwrap_or(i64::MAX))),
                payload.or(entry.map(|entry| entry.bytes)).map_or(Reply::Null, Reply::Bulk),
            ]));
        }
    }
    let (digest, size) = (Bytes::copy_from_slice(&digest(&live)), key::name(key).len() + value_bytes);
    Reply::Array(vec![Reply::Bulk(digest), Reply::Integer(size as i64), Reply::Array(values)])
}

/// The values are not hashed, because 8 MiB would hold up the shard.
fn digest(versions: &[&Version]) -> [u8; DIGEST_BYTES] {
    let mut hash = Sha256::new();
    versions.iter().for_each(|version| hash.update(version.identity().as_flattened()));
    *hash.finalize().first_chunk().expect("SHA-256 has 32 bytes")
}
