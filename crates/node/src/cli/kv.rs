//! `get`, `put` and `del`.

use super::collections::ReadCollection;
use crate::{
    flags::DatabaseFlags,
    out::{self, CommandResult},
};
use clap::{Args, ValueEnum};
use clockwise::settings::parse_ms;
use clockwise_admin::client::{Client, to_json};
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::resp::Reply;
use serde_json::Value;
use std::{
    io::{self, Read},
    process::ExitCode,
};

/// The exit code of a read that found nothing.
const NO_VALUE: u8 = 4;
/// Where to find the items that the server has not sent.
const ELSEWHERE: &str = "`clockwise export --match KEY` for all items, or the console for pages of them";

/// Whether only owners count towards the level.
#[derive(ValueEnum, Clone, Copy)]
enum Strictness {
    /// Only the key's owners count, and a read waits for its read repair
    Strict,
    /// Servers that stand in for an owner that is down count too
    Sloppy,
}

/// The level and deadline of a request.
#[derive(Args)]
struct RequestFlags {
    /// Whether other servers may stand in for the key's owners. How many must answer, such as `quorum`, is set with --r
    /// for reads and --w for writes [default: that of the user or the server; else strict, or sloppy with --context
    /// and --causal]
    #[arg(long, value_name = "strict|sloppy", ignore_case = true)]
    level: Option<Strictness>,
    /// Deadline, in milliseconds or with a unit, such as 2s [default: the server's]
    #[arg(long, value_name = "TIME", value_parser = parse_ms)]
    timeout_ms: Option<u64>,
}

/// Flags of `get`.
#[derive(Args)]
pub struct Get {
    /// The key
    key: String,
    /// How many replicas must answer: one, quorum, all, local_quorum, each_quorum or a number [default: the server's]
    #[arg(long, value_name = "N")]
    r: Option<String>,
    #[command(flatten)]
    request: RequestFlags,
    /// Print the value alone, as it is, or a collection as JSON; fails if there are several
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Print the whole answer as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: DatabaseFlags,
}

/// Flags of `put`.
#[derive(Args)]
#[command(
    after_help = "Without --context and --causal the write is plain, as by SET: it replaces what the server \
                        has seen. With --context it replaces exactly what the read saw that gave the context; \
                        with --causal it replaces nothing, and concurrent values stay side by side."
)]
pub struct Put {
    /// The key
    key: String,
    /// The value; without one it is read from standard input
    value: Option<String>,
    /// How many replicas must acknowledge: one, quorum, all, local_quorum, each_quorum or a number [default: the server's]
    #[arg(long, value_name = "N")]
    w: Option<String>,
    #[command(flatten)]
    request: RequestFlags,
    /// The context that a read answered
    #[arg(long, value_name = "TOKEN")]
    context: Option<String>,
    /// Write beside whatever is there
    #[arg(long, conflicts_with = "context")]
    causal: bool,
    /// Time to live, in milliseconds or with a unit, such as 10s or 7d
    #[arg(long = "ttl-ms", visible_alias = "ttl", value_name = "TIME", value_parser = parse_ms)]
    ttl_ms: Option<u64>,
    #[command(flatten)]
    server: DatabaseFlags,
}

/// Flags of `del`.
#[derive(Args)]
pub struct Del {
    /// The key
    key: String,
    /// How many replicas must acknowledge: one, quorum, all, local_quorum, each_quorum or a number [default: the server's]
    #[arg(long, value_name = "N")]
    w: Option<String>,
    #[command(flatten)]
    request: RequestFlags,
    /// The context that a read answered: deletes exactly what it covers
    #[arg(long, value_name = "TOKEN")]
    context: Option<String>,
    #[command(flatten)]
    server: DatabaseFlags,
}

impl Get {
    /// Reads and prints.
    pub fn run(mut self) -> CommandResult {
        let mut client = self.server.connect_to_database()?;
        // `CW.GET` is sloppy by default, but this command reads like `GET`.
        self.request.level.get_or_insert_with(|| Strictness::of_reads(&mut client));
        let mut command = vec!["CW.GET".to_owned(), self.key];
        self.request.options("R", self.r, &mut command);
        let reply = match client.call_words(&command) {
            // `CW.GET` comes first, because some users have only that command. A namespace refuses it.
            Err(error)
                if error
                    .reply()
                    .is_some_and(|reply| reply.starts_with("WRONGTYPE") || reply.contains("namespace")) =>
            {
                command[0] = "CW.READ".to_owned();
                client.call_words(&command)?
            }
            reply => reply?,
        };
        let values = reply.field(b"values").and_then(Reply::as_elements).unwrap_or_default();
        let collections: Vec<_> = values.iter().map(ReadCollection::of).collect();
        if self.json {
            out::line(serde_json::to_string_pretty(&with_collections(to_json(&reply), &collections))?)?;
        } else if !self.raw {
            out::print(&listing(&to_json(&reply), &collections))?;
        }
        if self.raw && values.len() > 1 {
            let count = values.len();
            return Err(format!("the key has {count} concurrent values; leave --raw out to see them").into());
        }
        let Some(value) = values.first() else { return Ok(ExitCode::from(NO_VALUE)) };
        match &collections[0] {
            _ if !self.raw => {}
            Some(ReadCollection { type_name: "string", .. }) => {
                match client.call(&[b"GET", command[1].as_bytes()])? {
                    Reply::Bulk(string) => out::raw(&string)?,
                    _ => return Ok(ExitCode::from(NO_VALUE)),
                }
            }
            Some(ReadCollection { note: Some(note), .. }) => return Err((*note).into()),
            Some(collection) => out::line(collection.json().to_string())?,
            None => out::raw(value.field(b"value").and_then(Reply::as_bytes).unwrap_or_default())?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Put {
    /// Writes.
    pub fn run(self) -> CommandResult {
        let value = match self.value {
            Some(value) => value.into_bytes(),
            None => {
                let mut value = Vec::new();
                io::stdin().lock().take(STRING_BYTES as u64 + 1).read_to_end(&mut value)?;
                if value.len() > STRING_BYTES {
                    return Err(format!("the value is too long (at most {STRING_BYTES} bytes)").into());
                }
                value
            }
        };
        let mut client = self.server.connect_to_database()?;
        let causal = self.causal || self.context.is_some();
        let mut rest = Vec::from_iter(option("PX", self.ttl_ms));
        if causal {
            self.request.options("W", self.w, &mut rest);
            rest.extend(option("CONTEXT", self.context));
        } else {
            self.request.session(&mut client, self.w)?;
        }
        let name: &[u8] = if causal { b"CW.SET" } else { b"SET" };
        let mut command: Vec<&[u8]> = vec![name, self.key.as_bytes(), &value];
        command.extend(rest.iter().map(|word| word.as_bytes()));
        let reply = client.call(&command)?;
        answer(&reply)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Del {
    /// Deletes.
    pub fn run(self) -> CommandResult {
        let mut client = self.server.connect_to_database()?;
        let mut command = vec!["DEL".to_owned(), self.key];
        if let Some(token) = self.context {
            command[0] = "CW.DEL".to_owned();
            self.request.options("W", self.w, &mut command);
            command.extend(["CONTEXT".to_owned(), token]);
        } else {
            self.request.session(&mut client, self.w)?;
        }
        match client.call_words(&command)? {
            Reply::Integer(0) => out::line("there was nothing")?,
            reply => answer(&reply)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl RequestFlags {
    /// Adds level and deadline as options of a `CW.` command.
    fn options(&self, letter: &str, need: Option<String>, command: &mut Vec<String>) {
        command.extend(option(letter, need));
        command.extend(self.level.map(|level| level.word().to_owned()));
        command.extend(option("TIMEOUT", self.timeout_ms));
    }

    /// Sets level and deadline as defaults of the connection, because the Redis commands do not have these options.
    fn session(&self, client: &mut Client, need: Option<String>) -> CommandResult<()> {
        let mut command = vec!["CW.SESSION".to_owned()];
        command.extend(option("W", need));
        command.extend(option("LEVEL", self.level.map(Strictness::word)));
        command.extend(option("TIMEOUT", self.timeout_ms));
        if command.len() > 1 {
            client.call_words(&command)?;
        }
        Ok(())
    }
}

impl Strictness {
    /// That of the connection's `GET`. Strict if the user may not ask.
    fn of_reads(client: &mut Client) -> Strictness {
        let session = client.call(&[b"CW.SESSION"]).ok();
        match session.as_ref().and_then(|session| session.field(b"r_level")?.as_bytes()) {
            Some(b"sloppy") => Strictness::Sloppy,
            _ => Strictness::Strict,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Strictness::Strict => "STRICT",
            Strictness::Sloppy => "SLOPPY",
        }
    }
}

/// The name and the value of an option, if it has a value.
fn option(name: &str, value: Option<impl ToString>) -> impl Iterator<Item = String> {
    value.map(|value| [name.to_owned(), value.to_string()]).into_iter().flatten()
}

/// Prints `OK`, and the context if the answer has one.
fn answer(reply: &Reply) -> io::Result<()> {
    out::line("OK")?;
    match to_json(reply).get("context").and_then(Value::as_str) {
        Some(context) => out::line(format!("context  {context}")),
        None => Ok(()),
    }
}

/// The answer with its collections in the shape that HTTP and exports have. `collections` has an entry for each value.
fn with_collections(mut answer: Value, collections: &[Option<ReadCollection<'_>>]) -> Value {
    let values = answer["values"].as_array_mut().into_iter().flatten();
    for (value, collection) in values.zip(collections) {
        if let (Value::Object(fields), Some(Value::Object(mut content))) =
            (value, collection.as_ref().map(ReadCollection::json))
        {
            content.extend(std::mem::take(fields).into_iter().filter(|(name, _)| name != "value"));
            *fields = content;
        }
    }
    answer
}

/// Values with their clocks, then the context, then who answered.
fn listing(answer: &Value, collections: &[Option<ReadCollection<'_>>]) -> String {
    let values = answer.get("values").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let mut text = String::new();
    for (value, collection) in values.iter().zip(collections) {
        let part = |name: &'static str| (name, value.get(name).and_then(plain));
        let first = collection.as_ref().map_or_else(|| part("value"), |it| ("type", Some(it.summary())));
        let elsewhere = if value["type"] == "string" { "`clockwise get --raw KEY`" } else { ELSEWHERE };
        let see = ("see", part("note").1.map(|_| elsewhere.to_owned()));
        let parts = [first, part("note"), see, part("clock"), part("time"), part("ttl_ms")];
        let rows = parts.into_iter().filter_map(|(name, part)| Some(vec![name.to_owned(), part?]));
        text.push_str(&out::columns(&rows.collect::<Vec<_>>()));
        text.extend(collection.as_ref().map(ReadCollection::lines));
        text.push('\n');
    }
    if values.is_empty() {
        text.push_str("(no value)\n\n");
    }
    let mut rows = Vec::new();
    rows.extend(answer.get("context").and_then(plain).map(|context| vec!["context".to_owned(), context]));
    rows.extend(answer.get("receipt").map(|receipt| vec!["answered".to_owned(), witnesses(receipt)]));
    text.push_str(&out::columns(&rows));
    text
}

/// A value on one line; nothing for null.
fn plain(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Null => None,
        other => Some(other.to_string()),
    }
}

/// Lists the servers in a receipt, for example `s1, s2 as stand-in; 2 needed`.
fn witnesses(receipt: &Value) -> String {
    let name = |ack: &Value| {
        let member = ack.get("member").and_then(plain).unwrap_or_default();
        let owner = ack.get("owner").and_then(Value::as_bool).unwrap_or(true);
        if owner { member } else { format!("{member} as stand-in") }
    };
    let acks = receipt.get("acks").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let names: Vec<String> = acks.iter().map(name).collect();
    let needed = receipt.get("required").and_then(Value::as_u64).unwrap_or(0);
    format!("{}; {needed} needed", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::listing;
    use serde_json::json;

    #[test]
    fn siblings_are_listed_one_by_one() {
        let value = |value: &str, clock: &str| json!({ "value": value, "clock": clock, "time": "7.0", "ttl_ms": null });
        let acks = json!([{ "member": "s2", "owner": true }, { "member": "s4", "owner": false }]);
        let receipt = json!({ "required": 2, "acks": acks });
        let values = json!([value("x", "([s1,1])"), value("y", "([s2,1])")]);
        let answer = json!({ "context": "AQ", "values": values, "tombstone": false, "receipt": receipt });
        assert_eq!(
            listing(&answer, &[None, None]),
            "value  x\nclock  ([s1,1])\ntime   7.0\n\nvalue  y\nclock  ([s2,1])\ntime   7.0\n\n\
             context   AQ\nanswered  s2, s4 as stand-in; 2 needed\n"
        );
        assert!(
            listing(&json!({ "context": "AQ", "values": [] }), &[]).starts_with("(no value)\n\ncontext  AQ")
        );
    }
}
