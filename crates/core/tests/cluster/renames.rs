//! Changes for tests that write the hidden keys that a `RENAME` of a release up to 0.6 has left.

use bytes::Bytes;
use clockwise_core::{
    changes::change::{Changed, Effect, Entry},
    changes::pages::{PageId, ROOT_BIT},
    records::key::TransactionKey::{RenameIntent, RenameReceipt, RenameValue},
    records::slot::Slot,
};

/// A step, the first id, and the id after the last one, with spaces between them.
pub fn apply(change: &[u8], slot: Slot) -> Changed {
    let words: Vec<&str> = std::str::from_utf8(change).expect("text").split(' ').collect();
    let [first, end] = [words[1], words[2]].map(|id| id.parse::<u128>().expect("an id"));
    let mut changed = Changed::new(Effect::None, Bytes::new());
    let set = |expires_ms| Effect::Set(Entry::string("v".into(), expires_ms));
    for id in first..end {
        let [intent, receipt, value] =
            [RenameIntent, RenameReceipt, RenameValue].map(|kind| kind.key(slot.number(), id));
        changed.others.extend(match words[0] {
            "park" => vec![(value, set(None)), (intent, set(None))],
            "park-pages" => {
                let bytes = [&[ROOT_BIT][..], &1u64.to_le_bytes()].concat().into();
                let root = Effect::Set(Entry::new(bytes, None, true));
                let header = Effect::Set(Entry::string(value.clone(), None));
                vec![(value, root), (PageId::header(1).key(slot), header), (intent, set(None))]
            }
            "receipt" => vec![(receipt, set(Some(1_600_000)))],
            "finish" => vec![(value, Effect::Delete), (intent, Effect::Delete)],
            step => panic!("no step {step}"),
        });
    }
    changed
}
