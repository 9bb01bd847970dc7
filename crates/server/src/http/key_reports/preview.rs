//! The beginning of a value, for `/v1/keys/key`.

use crate::reports::collection_view::{self, CollectionSummary};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_admin::view::{CollectionView, Element};
use clockwise_commands::collection::{Collection, ValueType};
use serde::Serialize;

/// What an element counts beside its bytes, so that the limit also bounds the number of empty elements.
const ELEMENT_BYTES: usize = 16;

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Preview<'a> {
    String {
        r#type: &'static str,
        value: Option<&'a str>,
        base64: String,
        cut: bool,
    },
    Collection {
        #[serde(flatten)]
        content: CollectionView<std::vec::IntoIter<Element<'a>>>,
        /// The number of all elements.
        length: usize,
        cut: bool,
        /// Whether the last element that is shown lacks its end.
        element_cut: bool,
    },
}

impl<'a> Preview<'a> {
    pub(super) fn of_string(whole: &'a [u8], limit: usize) -> Preview<'a> {
        let (value, bytes) = beginning(whole, limit);
        let (base64, cut) = (STANDARD.encode(bytes), bytes.len() < whole.len());
        Preview::String { r#type: ValueType::String.name(), value, base64, cut }
    }

    /// `start`: some of the first bytes.
    pub(super) fn of_long_string(start: &'a [u8], limit: usize) -> Preview<'a> {
        let (value, bytes) = beginning(start, limit);
        Preview::String { r#type: ValueType::String.name(), value, base64: STANDARD.encode(bytes), cut: true }
    }

    /// No elements.
    pub(super) fn of_summary(summary: &CollectionSummary) -> Preview<'a> {
        let content = CollectionView { type_name: summary.r#type, elements: Vec::new().into_iter() };
        Preview::Collection { content, length: summary.length, cut: true, element_cut: false }
    }

    /// The first elements, with at most `limit` bytes. The name of a field is never cut, because it could then equal another name.
    pub(super) fn of_collection(collection: &'a Collection, limit: usize) -> Preview<'a> {
        let (mut shown, mut left, mut element_cut) = (Vec::new(), limit, false);
        let size = |element: Element<'_>| element.strings().0.len() + element.strings().1.len();
        for whole in collection_view::elements(collection) {
            if element_cut {
                break;
            }
            let Some(room) = left.checked_sub(ELEMENT_BYTES) else { break };
            let element = match whole {
                Element::Field(name, _) | Element::EntryField(_, name, _) if name.len() > room => break,
                Element::Field(name, value) => Element::Field(name, beginning(value, room - name.len()).1),
                Element::EntryField(id, name, value) => {
                    Element::EntryField(id, name, beginning(value, room - name.len()).1)
                }
                Element::Member(member) => Element::Member(beginning(member, room).1),
                Element::Scored(member, score) => Element::Scored(beginning(member, room).1, score),
            };
            if size(element) == 0 && size(whole) > 0 {
                break;
            }
            (left, element_cut) = (room - size(element), size(element) < size(whole));
            shown.push(element);
        }
        let next = collection_view::elements(collection).nth(shown.len());
        element_cut |= shown
            .last()
            .and_then(|last| last.entry_id())
            .is_some_and(|id| next.and_then(Element::entry_id) == Some(id));
        let (length, cut) = (collection.shown_len(), element_cut || next.is_some());
        let content = CollectionView { type_name: collection.kind().name(), elements: shown.into_iter() };
        Preview::Collection { content, length, cut, element_cut }
    }
}

/// At most `limit` bytes of a value, also as text if they are UTF-8. Text is not cut inside a character.
pub(super) fn beginning(value: &[u8], limit: usize) -> (Option<&str>, &[u8]) {
    let mut bytes = &value[..limit.min(value.len())];
    if let Err(error) = std::str::from_utf8(bytes)
        && error.error_len().is_none()
        && bytes.len() < value.len()
    {
        bytes = &bytes[..error.valid_up_to()];
    }
    (std::str::from_utf8(bytes).ok(), bytes)
}

#[cfg(test)]
mod tests {
    use super::beginning;

    #[test]
    fn truncated_text_stays_valid_utf8() {
        assert_eq!(beginning("aé".as_bytes(), 2), (Some("a"), &b"a"[..]));
        assert_eq!(beginning("aé".as_bytes(), 9), (Some("aé"), "aé".as_bytes()));
        assert_eq!(beginning(b"a\xc3", 9), (None, &b"a\xc3"[..]));
        assert_eq!(beginning(b"\xffab", 2), (None, &b"\xffa"[..]));
    }
}
