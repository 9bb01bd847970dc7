//! Parses the value of a hash, set, sorted set or list. The limit of a collection is checked after each item.

use super::{BASE64, cause};
use base64::Engine;
use clockwise_commands::{
    collection::{Collection, Score, ValueType},
    limits::{ITEM_BYTES, WHOLE_BYTES},
    rdb::{ItemBuffer, ItemsError},
};
use serde::{Deserialize, Deserializer, de};
use serde_json::value::RawValue;
use std::fmt;

/// The collection in the JSON text of `value` or `value_base64`.
pub(super) fn parse_collection(kind: ValueType, json: &str, is_base64: bool) -> Result<Collection, String> {
    let (mut input, visitor) =
        (serde_json::Deserializer::from_str(json), ItemVisitor { items: ItemBuffer::new(kind), is_base64 });
    let parsed = match kind {
        ValueType::Hash => input.deserialize_map(visitor),
        _ => input.deserialize_seq(visitor),
    };
    parsed.map_err(|error| format!("in the {}: {}", kind.name(), cause(&error)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = r#"an object such as {"member":"a","score":1.5}"#)]
struct ScoredMember<'a> {
    member: String,
    /// The text, because the JSON parser does not always find the nearest double.
    #[serde(borrow)]
    score: &'a RawValue,
}

struct ItemVisitor {
    items: ItemBuffer,
    is_base64: bool,
}

impl ItemVisitor {
    fn push<E: de::Error>(&mut self, string: String) -> Result<(), E> {
        let bytes = match self.is_base64 {
            true => BASE64
                .decode(string)
                .map_err(|error| E::custom(format!("a string is not base64: {error}")))?,
            false => string.into_bytes(),
        };
        self.items.push(&bytes).map_err(explain)
    }
}

impl<'de> de::Visitor<'de> for ItemVisitor {
    type Value = Collection;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.items.kind() {
            ValueType::Hash => r#"an object such as {"field":"value"}"#,
            ValueType::SortedSet => r#"an array such as [{"member":"a","score":1.5}]"#,
            _ => r#"an array such as ["a","b"]"#,
        })
    }

    fn visit_map<A: de::MapAccess<'de>>(mut self, mut fields: A) -> Result<Collection, A::Error> {
        while let Some((field, value)) = fields.next_entry()? {
            self.push(field)?;
            self.push(value)?;
        }
        self.items.finish().map_err(explain)
    }

    fn visit_seq<A: de::SeqAccess<'de>>(mut self, mut elements: A) -> Result<Collection, A::Error> {
        if self.items.kind() == ValueType::SortedSet {
            while let Some(ScoredMember { member, score }) = elements.next_element()? {
                self.push(member)?;
                let score = Score::parse(score.get().trim_matches('"').as_bytes());
                score
                    .ok_or(ItemsError::NotANumber)
                    .and_then(|score| self.items.push_score(score))
                    .map_err(explain)?;
            }
        } else {
            while let Some(element) = elements.next_element()? {
                self.push(element)?;
            }
        }
        self.items.finish().map_err(explain)
    }
}

fn explain<E: de::Error>(error: ItemsError) -> E {
    match error {
        ItemsError::TooLarge => E::custom(format!("the items exceed the limit of {WHOLE_BYTES} bytes")),
        ItemsError::StringTooLong => E::custom(format!("an item exceeds the limit of {ITEM_BYTES} bytes")),
        ItemsError::Empty => {
            E::custom("there is no item, and an empty collection is no key: leave the line out")
        }
        ItemsError::Incomplete => E::custom("the last item is incomplete"),
        ItemsError::Duplicate => E::custom("a field or member is there twice"),
        ItemsError::NotANumber => {
            E::custom(r#"a score must be a number that fits a double, "inf" or "-inf""#)
        }
    }
}
