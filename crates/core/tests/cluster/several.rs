//! Changes for tests that use several keys of the slot of `{k}`.

use bytes::Bytes;
use clockwise_core::{
    changes::change::{Changed, Effect, Entry, Target, Unavailable},
    changes::pages::{PageId, ROOT_BIT},
    records::slot::Slot,
};

/// A digit, then letters. `x` reads the key `{k}x`, and `X` also appends the digit to it. The answer has the old values, with commas
/// between them. `^` makes the key of the request the root of generation 1, with a header and one page.
pub fn apply(change: &[u8], target: Target<'_>) -> Result<Changed, Unavailable> {
    let (mut changed, mut values) = (Changed::new(Effect::None, Bytes::new()), Vec::new());
    let set = |bytes: Bytes, typed| Effect::Set(Entry::new(bytes, None, typed));
    for letter in &change[1..] {
        if *letter == b'^' {
            changed.effect = set([&[ROOT_BIT][..], &1u64.to_le_bytes()].concat().into(), true);
            let page = |number| {
                (PageId { generation: 1, number }.key(Slot::of(target.key)), set(target.key.clone(), false))
            };
            changed.others.extend([0, 1].map(page));
            continue;
        }
        let key = Bytes::from(format!("{{k}}{}", letter.to_ascii_lowercase() as char));
        let old = if key == target.key { target.old.cloned() } else { target.others.get(&key)? };
        let old = old.map(|old| old.bytes).unwrap_or_default();
        let new = set([&old, &change[..1]].concat().into(), false);
        match letter.is_ascii_uppercase() {
            true if key == target.key => changed.effect = new,
            true => changed.others.push((key, new)),
            false => {}
        }
        values.push(old);
    }
    Ok(Changed { reply: values.join(&b',').into(), ..changed })
}
