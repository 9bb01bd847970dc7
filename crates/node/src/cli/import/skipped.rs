//! Names the keys that an import leaves out.

use crate::out;
use clockwise_transfer::skipped::SkippedKey;
use std::io;

/// Prints skipped keys. As JSON they are the first field of the result, so that none is kept in memory.
pub(super) struct SkipReport {
    pub(super) json: bool,
    pub(super) count: u64,
}

impl SkipReport {
    const JSON_START: &str = "{\"skipped_keys\":[";

    pub(super) fn add(&mut self, key: &SkippedKey) -> io::Result<()> {
        self.count += 1;
        if !self.json {
            return out::line(format!("Skipped {key}"));
        }
        let mut text = Vec::from(if self.count == 1 { SkipReport::JSON_START } else { "," });
        text.push(b'\n');
        key.write_json(&mut text)?;
        out::raw(&text)
    }

    /// Ends the JSON object with the fields of `rest`.
    pub(super) fn close_json(&self, mut rest: serde_json::Value) -> io::Result<()> {
        rest["skipped"] = self.count.into();
        let start = if self.count == 0 { SkipReport::JSON_START } else { "\n" };
        out::line(format!("{start}],{}", &rest.to_string()[1..]))
    }
}
