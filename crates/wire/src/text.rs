//! Tells text from other bytes.

/// Whether bytes need no base64: they are UTF-8 without control characters other than tab, CR and LF. Escapes of the others would
/// take six bytes each, and some would reach a terminal unescaped.
#[inline]
pub fn is_text(bytes: &[u8]) -> bool {
    // Without an early end, the compiler tests many bytes at a time.
    let is_printable_ascii = bytes.iter().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    let is_plain = |c: char| !c.is_control() || matches!(c, '\t' | '\r' | '\n');
    is_printable_ascii || core::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_plain))
}
