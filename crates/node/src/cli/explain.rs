//! `explain`: where a key is stored, and who holds which version of it.

use crate::{
    flags::DatabaseFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::client::to_json;
use serde_json::Value;
use std::process::ExitCode;
use time::UtcDateTime;

/// Flags of `explain`.
#[derive(Args)]
pub struct Explain {
    /// The key
    key: String,
    /// Print the answer as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: DatabaseFlags,
}

impl Explain {
    /// Sends `CW.EXPLAIN`, and prints the reply.
    pub fn run(self) -> CommandResult {
        let reply = self.server.connect_to_database()?.call(&[b"CW.EXPLAIN", self.key.as_bytes()])?;
        let answer = to_json(&reply);
        if self.json {
            out::line(serde_json::to_string_pretty(&answer)?)?;
        } else {
            let mut text = verdict(&answer);
            outline(&answer, 0, &mut text);
            out::print(&text)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// One line that says whether all owners hold the same versions.
fn verdict(answer: &Value) -> String {
    let owners = answer.get("owners").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let answered = |owner: &&Value| owner.get("answered").and_then(Value::as_bool).unwrap_or(false);
    let mut copies: Vec<(&Value, Vec<&str>)> = Vec::new();
    for owner in owners.iter().filter(answered) {
        let (digest, member) = (&owner["digest"], owner["member"].as_str().unwrap_or("?"));
        match copies.iter_mut().find(|(other, _)| *other == digest) {
            Some((_, members)) => members.push(member),
            None => copies.push((digest, vec![member])),
        }
    }
    let empty = |members: &[&str]| {
        let first = owners.iter().find(|owner| owner["member"].as_str() == members.first().copied());
        first.is_some_and(|owner| owner["versions"].as_array().is_none_or(Vec::is_empty))
    };
    let mut parts: Vec<String> = match copies.as_slice() {
        [(_, members)] if members.len() == owners.len() => {
            vec![format!(
                "all {} owners hold the same{}",
                members.len(),
                if empty(members) { ": no value" } else { "" }
            )]
        }
        copies => {
            let describe = |(_, members): &(&Value, Vec<&str>)| {
                let what = if empty(members) { "no value" } else { "one state" };
                format!("{} hold {what}", members.join(", "))
            };
            copies.iter().map(describe).collect()
        }
    };
    let silent: Vec<&str> =
        owners.iter().filter(|owner| !answered(owner)).filter_map(|owner| owner["member"].as_str()).collect();
    if !silent.is_empty() {
        parts.push(format!("{} did not answer", silent.join(", ")));
    }
    if parts.is_empty() { String::new() } else { format!("{}\n\n", parts.join("; ")) }
}

/// Appends the date to a version's time, which is `milliseconds.counter`.
fn dated(time: &str) -> Option<String> {
    let (ms, _) = time.split_once('.')?;
    Some(format!("{time} ({})", date(ms.parse().ok()?)?))
}

/// Milliseconds since 1970 as a date of UTC. `None` after the year 9999.
fn date(ms: u64) -> Option<String> {
    let time = UtcDateTime::from_unix_timestamp((ms / 1_000).cast_signed()).ok()?;
    let (hour, minute, second) = time.as_hms();
    Some(format!("{} {hour:02}:{minute:02}:{second:02}.{:03} UTC", time.date(), ms % 1_000))
}

/// Nested names and values, indented.
fn outline(value: &Value, depth: usize, out: &mut String) {
    let indent = "  ".repeat(depth);
    let leaf = |value: &Value| match value {
        // A line feed in a key or a value would look like a field of its own.
        Value::String(text) => Some(text.replace('\n', "\\n").replace('\r', "\\r")),
        Value::Array(items) if items.is_empty() => Some("none".to_owned()),
        Value::Array(items) if items.iter().all(|item| !item.is_object() && !item.is_array()) => Some(
            items
                .iter()
                .map(|item| item.as_str().map_or(item.to_string(), str::to_owned))
                .collect::<Vec<_>>()
                .join(" "),
        ),
        Value::Object(_) | Value::Array(_) => None,
        Value::Null => Some("-".to_owned()),
        other => Some(other.to_string()),
    };
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let time = if name == "time" { field.as_str().and_then(dated) } else { None };
                match time.or_else(|| leaf(field)) {
                    Some(text) => out.push_str(&format!("{indent}{name}: {text}\n")),
                    None => {
                        out.push_str(&format!("{indent}{name}:\n"));
                        outline(field, depth + 1, out);
                    }
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                let start = out.len();
                outline(item, depth + 1, out);
                // The first line of an item carries a dash.
                if out.len() >= start + indent.len() + 2 {
                    out.replace_range(start + indent.len()..start + indent.len() + 2, "- ");
                }
            }
        }
        other => out.push_str(&format!("{indent}{}\n", leaf(other).unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::{date, outline, verdict};
    use serde_json::{Value, json};

    #[test]
    fn the_verdict_comes_first() {
        let owner = |member: &str, digest: Option<&str>| {
            let versions: &[u8] = if digest == Some("a") { &[1] } else { &[] };
            json!({ "member": member, "answered": digest.is_some(), "digest": digest, "versions": versions })
        };
        let first_line = |owners: &[Value]| verdict(&json!({ "owners": owners })).trim_end().to_owned();
        let (first, second) = (owner("s1", Some("a")), owner("s2", Some("a")));
        assert_eq!(first_line(&[first.clone(), second.clone()]), "all 2 owners hold the same");
        let all = [first, second, owner("s3", Some("b")), owner("s4", None)];
        assert_eq!(first_line(&all), "s1, s2 hold one state; s3 hold no value; s4 did not answer");
        assert_eq!(verdict(&json!({})), "");
    }

    #[test]
    fn times_have_dates() {
        assert_eq!(date(1_797_561_705_207).unwrap(), "2026-12-18 02:41:45.207 UTC");
        assert_eq!(date(951_782_400_000).unwrap(), "2000-02-29 00:00:00.000 UTC");
        assert_eq!(date(1_709_251_199_999).unwrap(), "2024-02-29 23:59:59.999 UTC");
        assert_eq!(date(u64::MAX), None);
    }

    #[test]
    fn a_key_stays_on_its_line() {
        let mut text = String::new();
        outline(&json!({ "key": "a\r\nslot: 1" }), 0, &mut text);
        assert_eq!(text, "key: a\\r\\nslot: 1\n");
    }

    #[test]
    fn nested_answers_are_indented() {
        let answer = json!({ "slot": 7, "owners": ["s1", "s2"], "holdings": [{ "member": "s1", "versions": [{ "clock": "([s1,1])" }] }] });
        let mut text = String::new();
        outline(&answer, 0, &mut text);
        assert_eq!(
            text,
            "slot: 7\nowners: s1 s2\nholdings:\n  - member: s1\n    versions:\n      - clock: ([s1,1])\n"
        );
    }
}
