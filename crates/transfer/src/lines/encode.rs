//! Writes an entry as one line.

use super::VERSION;
use crate::{Entry, Kind, Sibling, Value};
use base64::{Engine, engine::general_purpose::STANDARD};
use std::io::{self, Write};

/// Writes the line of an entry, with its line feed.
pub fn write_entry(out: &mut impl Write, entry: &Entry) -> io::Result<()> {
    write!(out, "{{\"v\":{VERSION},\"db\":{},", entry.key.database())?;
    write_bytes(out, "key", entry.key.name())?;
    if let [only] = &entry.siblings[..] {
        out.write_all(b",")?;
        write_sibling(out, only)?;
    } else {
        out.write_all(b",\"siblings\":[")?;
        for (at, sibling) in entry.siblings.iter().enumerate() {
            out.write_all(if at == 0 { b"{" } else { b",{" })?;
            write_sibling(out, sibling)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"]")?;
    }
    out.write_all(b"}\n")
}

fn write_sibling(out: &mut impl Write, sibling: &Sibling) -> io::Result<()> {
    write!(out, "\"type\":\"{}\",", sibling.value.type_name())?;
    match &sibling.value {
        Value::String(bytes) => write_bytes(out, "value", bytes)?,
    }
    if sibling.kind == Kind::Causal {
        out.write_all(b",\"kind\":\"causal\"")?;
    }
    sibling.expires_ms.map_or(Ok(()), |at_ms| write!(out, ",\"expires_at_ms\":{at_ms}"))
}

/// Writes `"name":"text"`, or `"name_base64":"…"` for other bytes.
pub(crate) fn write_bytes(out: &mut impl Write, name: &str, bytes: &[u8]) -> io::Result<()> {
    // Escapes of control characters would take six bytes each, and some would reach a terminal unescaped.
    let is_binary = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
    match std::str::from_utf8(bytes).ok().filter(|text| !text.contains(is_binary)) {
        Some(text) => {
            write!(out, "\"{name}\":")?;
            Ok(serde_json::to_writer(out, text)?)
        }
        None => write!(out, "\"{name}_base64\":\"{}\"", STANDARD.encode(bytes)),
    }
}
