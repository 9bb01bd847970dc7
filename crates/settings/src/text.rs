//! Reads text files in the encodings that editors use.

use encoding_rs::UTF_8;
use std::path::Path;

/// Reads a text file. A byte-order mark gives the encoding and is removed; without one the file must be UTF-8.
pub fn read_text(path: &Path, most_bytes: u64) -> Result<String, String> {
    let length = std::fs::metadata(path).map_err(|error| error.to_string())?.len();
    if length > most_bytes {
        return Err(format!("it has {length} bytes, and {most_bytes} are the most"));
    }
    decode_text(&std::fs::read(path).map_err(|error| error.to_string())?)
}

/// The warning for a password or secret that has white space at an end. `source` names it.
pub fn outer_space_warning(source: &str, secret: &str) -> Option<String> {
    (secret.trim() != secret)
        .then(|| format!("{source} begins or ends with white space, which counts as a part of it"))
}

/// Like [`read_text`], for the bytes of a file.
pub fn decode_text(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_damaged) = UTF_8.decode(bytes);
    if is_damaged {
        let line = text.chars().take_while(|c| *c != '\u{fffd}').filter(|c| *c == '\n').count() + 1;
        return Err(format!("line {line} is not {}: save the file with the encoding UTF-8", encoding.name()));
    }
    if text.contains('\0') {
        return Err(
            "it has zero bytes, as UTF-16 without a byte-order mark: save it with the encoding UTF-8".into(),
        );
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::decode_text;

    #[test]
    fn byte_order_marks_decide_and_nothing_is_guessed() {
        let units = || "rack = \"é\"".encode_utf16();
        let little: Vec<u8> = [0xff, 0xfe].into_iter().chain(units().flat_map(u16::to_le_bytes)).collect();
        let big: Vec<u8> = [0xfe, 0xff].into_iter().chain(units().flat_map(u16::to_be_bytes)).collect();
        let marked = "\u{feff}rack = \"é\"".as_bytes().to_vec();
        for bytes in [little, big, marked] {
            assert_eq!(decode_text(&bytes).as_deref(), Ok("rack = \"é\""));
        }
        let latin = decode_text(b"port = 1\nrack = \"\xe9\"").unwrap_err();
        assert!(latin.contains("line 2") && latin.contains("UTF-8"), "{latin}");
        let unmarked = Vec::from_iter("port = 1".encode_utf16().flat_map(u16::to_le_bytes));
        assert!(decode_text(&unmarked).unwrap_err().contains("UTF-16 without a byte-order mark"));
        assert!(decode_text(b"\xff\xfea\0\0\xd8").unwrap_err().starts_with("line 1 is not UTF-16"));
    }
}
