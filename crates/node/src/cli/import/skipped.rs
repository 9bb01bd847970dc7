//! Names the keys that an import or an export leaves out.

use crate::out::{self, CommandResult};
use clockwise_transfer::skipped::SkippedKey;
use std::io;

/// Prints skipped keys. As JSON they are the first field of the result, so that none is kept in memory.
pub struct SkipReport {
    pub json: bool,
    pub count: u64,
}

impl SkipReport {
    const JSON_START: &str = "{\"skipped_keys\":[";

    pub fn add(&mut self, key: &SkippedKey) -> io::Result<()> {
        self.count += 1;
        if !self.json {
            return out::line(format!("Skipped {key}"));
        }
        let mut text = Vec::from(if self.count == 1 { SkipReport::JSON_START } else { "," });
        text.push(b'\n');
        key.write_json(&mut text)?;
        out::raw(&text)
    }

    /// Passes a result on. An error ends the JSON object, if one was begun.
    pub fn unless_failed<T>(&self, result: clockwise_transfer::Result<T>) -> CommandResult<T> {
        if let Err(error) = &result
            && self.json
            && self.count > 0
        {
            self.close_json(serde_json::json!({ "error": error.message }))?;
        }
        Ok(result?)
    }

    /// Ends the JSON object with the fields of `rest`, which may have its own count.
    pub fn close_json(&self, mut rest: serde_json::Value) -> io::Result<()> {
        if rest["skipped"].is_null() {
            rest["skipped"] = self.count.into();
        }
        let start = if self.count == 0 { SkipReport::JSON_START } else { "\n" };
        out::line(format!("{start}],{}", &rest.to_string()[1..]))
    }
}
