//! The reply to `CW.DUMP`: what a backup keeps of a key.

use crate::version_view::{bytes_of, kind_name};
use clockwise_commands::{DumpDetail, collection::Collection, rdb};
use clockwise_core::{
    key,
    layout::Layout,
    version::{Record, Version},
};
use clockwise_wire::{context, resp::ReplyWriter};
use sha2::{Digest, Sha256};

const DIGEST_BYTES: usize = 16;

/// Writes the reply for the record that a read of the stored `key` has found.
pub(super) fn write(
    (key, record): (&[u8], &Record),
    detail: DumpDetail,
    layout: Option<&Layout>,
    wall_ms: u64,
    writer: &mut ReplyWriter<'_>,
) {
    if detail == DumpDetail::Context {
        let sealed = layout.and_then(|layout| record.token().seal(&layout.spec().token_key, key).ok());
        return writer.optional(sealed.map(|sealed| context::to_text(&sealed)).as_deref().map(str::as_bytes));
    }
    let mut live: Vec<&Version> =
        record.versions.iter().filter(|version| !version.expired(wall_ms)).collect();
    if live.is_empty() {
        return writer.null();
    }
    // `GET` answers the last one.
    live.sort_unstable_by_key(|version| (version.time, version.dot));
    let value_bytes: usize = live.iter().filter_map(|version| bytes_of(version)).map(<[u8]>::len).sum();
    if live.iter().any(|version| version.typed && collection_in(version).is_none()) {
        return writer.error("ERR the key has a value of a type that this server does not know");
    }
    writer.array(3);
    writer.bulk(&digest(&live));
    writer.integer((key::name(key).len() + value_bytes) as i64);
    if detail == DumpDetail::Digest {
        live.clear();
    }
    writer.array(live.len());
    for version in live {
        let collection = collection_in(version);
        writer.array(4);
        writer.bulk(collection.as_ref().map_or("string", |it| it.kind().name()).as_bytes());
        writer.bulk(kind_name(version.kind).as_bytes());
        match version.expires_ms {
            Some(at_ms) => writer.integer(i64::try_from(at_ms).unwrap_or(i64::MAX)),
            None => writer.null(),
        }
        match collection {
            Some(collection) => writer.bulk(&rdb::encode_collection(&collection)),
            None => writer.optional(bytes_of(version)),
        }
    }
}

fn collection_in(version: &Version) -> Option<Collection> {
    Collection::of(&version.entry()?)
}

/// A dot names one write of a key, and so its value. The values are not hashed, because 8 MiB would hold up the shard. The times
/// tell the writes of different clusters apart.
fn digest(versions: &[&Version]) -> [u8; DIGEST_BYTES] {
    let mut hash = Sha256::new();
    for Version { dot, time, expires_ms, .. } in versions {
        let actor = u64::from(dot.actor.member.0) << 32 | u64::from(dot.actor.incarnation);
        for word in [actor, dot.counter, time.0, expires_ms.unwrap_or(0)] {
            hash.update(word.to_le_bytes());
        }
    }
    *hash.finalize().first_chunk().expect("SHA-256 has 32 bytes")
}
