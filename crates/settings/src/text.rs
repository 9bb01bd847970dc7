//! Reads text files in the encodings that editors use.

use std::path::Path;

/// Reads a text file. A byte-order mark gives the encoding and is removed; without one the file must be UTF-8.
pub fn read_text(path: &Path, most_bytes: u64) -> Result<String, String> {
    let length = std::fs::metadata(path).map_err(|error| error.to_string())?.len();
    if length > most_bytes {
        return Err(format!("it has {length} bytes, and {most_bytes} are the most"));
    }
    decode_text(std::fs::read(path).map_err(|error| error.to_string())?)
}

/// The warning for a password or secret that has white space at an end. `source` names it.
pub fn outer_space_warning(source: &str, secret: &str) -> Option<String> {
    (secret.trim() != secret)
        .then(|| format!("{source} begins or ends with white space, which counts as a part of it"))
}

/// Like [`read_text`], for the bytes of a file.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> =
            bytes[2..].chunks(2).map(|pair| unit([pair[0], *pair.get(1).unwrap_or(&0)])).collect();
        String::from_utf16(&units).map_err(|_| "its byte-order mark says UTF-16, but it is not".to_owned())
    };
    match bytes.as_slice() {
        [0xff, 0xfe, ..] => return utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => return utf16(u16::from_be_bytes),
        _ => {}
    }
    if bytes.contains(&0) {
        return Err(
            "it has zero bytes, as UTF-16 without a byte-order mark: save it with the encoding UTF-8"
                .to_owned(),
        );
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let line = error.as_bytes()[..error.utf8_error().valid_up_to()].split(|byte| *byte == b'\n').count();
        format!("line {line} is not UTF-8: save the file with the encoding UTF-8")
    })?;
    Ok(text.strip_prefix('\u{feff}').map_or(text.clone(), str::to_owned))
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
            assert_eq!(decode_text(bytes).as_deref(), Ok("rack = \"é\""));
        }
        let latin = decode_text(b"port = 1\nrack = \"\xe9\"".to_vec()).unwrap_err();
        assert!(latin.contains("line 2") && latin.contains("UTF-8"), "{latin}");
        assert!(decode_text(units().flat_map(u16::to_le_bytes).collect()).unwrap_err().contains("UTF-16"));
    }
}
