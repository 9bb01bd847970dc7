//! The text form of a context token: base64url without padding, which needs no quoting in a shell, a header or a URL.
//!
//! `clockwise_core::records::version::Token` seals and opens the content; here it is opaque.

use crate::{error::WireError, limits::CONTEXT_TEXT_BYTES};
use alloc::{string::String, vec::Vec};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

/// Encodes a sealed token.
pub fn to_text(sealed: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(sealed)
}

/// Decodes a sealed token. Does not check whether it is genuine.
pub fn from_text(text: &[u8]) -> Result<Vec<u8>, WireError> {
    if text.is_empty() || text.len() > CONTEXT_TEXT_BYTES {
        return Err(WireError::answer("ERR invalid context: expected up to 1368 letters of base64url"));
    }
    URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| WireError::answer("ERR invalid context: not base64url, or not complete"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_of_every_length_are_decoded_as_encoded() {
        for length in 1..=clockwise_core::limits::TOKEN_BYTES {
            let sealed: Vec<u8> = (0..length).map(|i| (i * 37) as u8).collect();
            let text = to_text(&sealed);
            assert!(text.len() <= CONTEXT_TEXT_BYTES && !text.contains(['+', '/', '=']));
            assert_eq!(from_text(text.as_bytes()).as_ref(), Ok(&sealed));
        }
    }

    #[test]
    fn text_that_is_not_base64url_is_refused() {
        let long = "A".repeat(CONTEXT_TEXT_BYTES + 1);
        for text in ["", "A", "AA==", "A+/A", "AB", "ä", " AAA", &long] {
            assert!(matches!(from_text(text.as_bytes()), Err(WireError::Answer(_))), "{text}");
        }
        assert_eq!(CONTEXT_TEXT_BYTES, 1368, "the error text contains this number");
    }
}
