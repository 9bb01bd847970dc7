//! Parses one line, and checks it against the limits of a cluster.

use super::{
    BASE64, PartNumber, TargetDatabase, VERSION, cause, collection::parse_collection, stream::StreamParser,
};
use crate::{
    Entry, Key, Kind, Sibling, Value,
    entry::{Database, Quoted},
};
use base64::Engine;
use bytes::Bytes;
use clockwise_commands::collection::ValueType;
use clockwise_core::limits::{KEY_BYTES, REPLICAS, SIBLINGS};
use serde::{Deserialize, Deserializer, de};
use serde_json::{Number, error::Category, value::RawValue};
use std::{fmt, ops::Range};

/// As milliseconds these times are before 1974, as seconds between 2001 and 5138.
const PROBABLY_SECONDS: Range<u64> = 1_000_000_000..100_000_000_000;

/// Most siblings of a line: each replica may have taken its own.
const LINE_SIBLINGS: usize = REPLICAS * SIBLINGS;

/// The fields of a line, or of one of its siblings. An unknown field is an error, because a misspelt expiry would be lost silently.
#[derive(Deserialize, Default, PartialEq)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct LineFields {
    v: Option<Number>,
    db: Option<Number>,
    key: Option<String>,
    key_base64: Option<String>,
    part: Option<Number>,
    parts: Option<Number>,
    #[serde(rename = "type")]
    type_name: Option<String>,
    value: Option<UnparsedJson>,
    value_base64: Option<UnparsedJson>,
    stream: Option<clockwise_commands::line::StreamFields>,
    kind: Option<String>,
    expires_at_ms: Option<Number>,
    siblings: Option<SiblingList>,
}

/// A value. How it is parsed depends on `type`, which may come later in the line.
#[derive(Deserialize)]
#[serde(transparent)]
struct UnparsedJson(Box<RawValue>);

impl PartialEq for UnparsedJson {
    fn eq(&self, other: &UnparsedJson) -> bool {
        self.0.get() == other.0.get()
    }
}

/// The siblings of a line. Their number is checked during parsing, because each takes far more memory than its text.
#[derive(Default, PartialEq)]
struct SiblingList(Vec<LineFields>);

impl<'de> Deserialize<'de> for SiblingList {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<SiblingList, D::Error> {
        input.deserialize_seq(SiblingList::default())
    }
}

impl<'de> de::Visitor<'de> for SiblingList {
    type Value = SiblingList;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1 to {LINE_SIBLINGS} siblings")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(mut self, mut elements: A) -> Result<SiblingList, A::Error> {
        while let Some(sibling) = elements.next_element::<LineFields>()? {
            if sibling.siblings.is_some() {
                return Err(de::Error::custom("a sibling has no siblings of its own"));
            }
            self.0.push(sibling);
            if self.0.len() > LINE_SIBLINGS {
                break;
            }
        }
        match self.0.len() {
            1..=LINE_SIBLINGS => Ok(self),
            length => Err(de::Error::invalid_length(length, &self)),
        }
    }
}

/// The fields that explain why a line of a later version has other fields.
#[derive(Deserialize)]
struct LineHead {
    v: Option<Number>,
    #[serde(rename = "type")]
    type_name: Option<String>,
}

pub(super) const JSON_ARRAY: &str =
    "this is a JSON array, but each line must be one object: convert the file with `jq -c '.[]'`";

/// Fails if this start of a line is an array, or an object that nothing can make right.
pub(super) fn check_start(start: &str) -> Result<(), String> {
    match serde_json::from_str::<LineFields>(start) {
        _ if start.starts_with('[') => Err(JSON_ARRAY.to_owned()),
        // An error at the last byte may come from the cut.
        Err(error) if start.starts_with('{') && !error.is_eof() && error.column() < start.len() => {
            Err(explain(start, &error))
        }
        _ => Ok(()),
    }
}

pub(super) fn parse_entry(
    line: &str,
    target: &mut TargetDatabase,
    string_bytes: usize,
) -> Result<(Entry, PartNumber), String> {
    if !line.starts_with('{') {
        return Err(if line.starts_with('[') {
            JSON_ARRAY
        } else {
            r#"this is not a JSON object, such as {"key":"a","value":"1"}"#
        }
        .to_owned());
    }
    let mut fields: LineFields = serde_json::from_str(line).map_err(|error| explain(line, &error))?;
    check_version(fields.v.take())?;
    let named = fields.db.take().map(|number| {
        let database = whole(&number).and_then(Database::new);
        database.ok_or_else(|| format!("`db` is {number}, but databases are numbered from 0 to 15"))
    });
    let database = target.place(named.transpose()?)?;
    let name = bytes_of("key", either("key", fields.key.take(), fields.key_base64.take())?, KEY_BYTES)?;
    let number = match [fields.part.take(), fields.parts.take()].map(|number| number.as_ref().map(whole)) {
        [None, None] => PartNumber { part: 1, parts: 1 },
        [Some(Some(part)), Some(Some(parts))] if (1..=parts).contains(&part) => PartNumber { part, parts },
        _ => return Err("`part` must be a number from 1 to `parts`".to_owned()),
    };
    let siblings: Vec<Sibling> = match fields.siblings.take() {
        None => vec![parse_sibling(fields, string_bytes)?],
        Some(_) if fields != LineFields::default() => {
            return Err(
                "with `siblings`, the type, value, kind and expiry belong into each sibling".to_owned()
            );
        }
        Some(SiblingList(siblings)) => {
            siblings.into_iter().map(|it| parse_sibling(it, string_bytes)).collect::<Result<_, _>>()?
        }
    };
    if number.parts > 1 && siblings.iter().any(|it| it.value.kind() == ValueType::Stream) {
        return Err("a stream has no parts: write it as one line".to_owned());
    }
    Ok((Entry { key: Key::new(database, name), siblings }, number))
}

fn parse_sibling(mut fields: LineFields, string_bytes: usize) -> Result<Sibling, String> {
    let value_type = parse_type(fields.type_name.take())?;
    let value = parse_value(value_type, &mut fields, string_bytes)?;
    let kind = match fields.kind.take().as_deref() {
        None | Some("register") => Kind::Register,
        Some("causal") if value.is_collection() => return Err("only a string can be causal".to_owned()),
        Some("causal") => Kind::Causal,
        Some(_) => return Err("`kind` must be \"register\" or \"causal\"".to_owned()),
    };
    let expires_ms = fields.expires_at_ms.take().map(|number| parse_expiry(&number)).transpose()?;
    if fields != LineFields::default() {
        return Err("a sibling has only a type, a value, a kind and an expiry".to_owned());
    }
    Ok(Sibling { value, kind, expires_ms })
}

fn parse_value(value_type: ValueType, fields: &mut LineFields, string_bytes: usize) -> Result<Value, String> {
    let (UnparsedJson(json), is_base64) = either("value", fields.value.take(), fields.value_base64.take())?;
    if value_type == ValueType::Stream {
        let mut parser = StreamParser::new();
        parser.push_json(json.get(), is_base64)?;
        return parser.finish(fields.stream.take().unwrap_or_default(), is_base64);
    }
    if fields.stream.is_some() {
        return Err("only the type stream has the field `stream`".to_owned());
    }
    if value_type != ValueType::String {
        return parse_collection(value_type, json.get(), is_base64).map(Value::Collection);
    }
    if json.get().starts_with(['{', '[']) {
        return Err("the value is no string: give its `type` as hash, set, zset, list or stream".to_owned());
    }
    let string =
        serde_json::from_str(json.get()).map_err(|error| format!("in the value: {}", cause(&error)))?;
    bytes_of("value", (string, is_base64), string_bytes).map(Value::String)
}

fn parse_expiry(number: &Number) -> Result<u64, String> {
    match whole(number).filter(|at_ms| i64::try_from(*at_ms).is_ok_and(|at_ms| at_ms > 0)) {
        Some(at_ms) if !PROBABLY_SECONDS.contains(&at_ms) => Ok(at_ms),
        Some(_) => Err(format!(
            "`expires_at_ms` is {number}, which looks like seconds: give milliseconds since 1970"
        )),
        None => Err(format!(
            "`expires_at_ms` is {number}: give whole milliseconds since 1970, or leave it out for no expiry"
        )),
    }
}

/// A whole number. Some tools write them as `1.0` or `1.8e12`.
fn whole(number: &Number) -> Option<u64> {
    let is_exact = |float: &f64| float.fract() == 0.0 && (0.0..=2f64.powi(53)).contains(float);
    number.as_u64().or_else(|| number.as_f64().filter(is_exact).map(|float| float as u64))
}

fn check_version(version: Option<Number>) -> Result<(), String> {
    match version.filter(|version| whole(version) != Some(VERSION)) {
        Some(version) => {
            Err(format!("`v` is {version}, but this program reads version {VERSION}: use a later one"))
        }
        None => Ok(()),
    }
}

fn parse_type(name: Option<String>) -> Result<ValueType, String> {
    let Some(name) = name else { return Ok(ValueType::String) };
    ValueType::from_name(name.as_bytes()).ok_or_else(|| {
        let start: String = name.chars().take(20).collect();
        format!(
            "the type is {}, but this version stores only string, hash, set, zset, list and stream",
            Quoted(start.as_bytes())
        )
    })
}

/// The field `name` or `name_base64`, and whether it is the second.
fn either<T>(name: &str, text: Option<T>, base64: Option<T>) -> Result<(T, bool), String> {
    match (text, base64) {
        (Some(text), None) => Ok((text, false)),
        (None, Some(base64)) => Ok((base64, true)),
        (None, None) => Err(format!("`{name}` is missing")),
        (Some(_), Some(_)) => Err(format!("give `{name}` or `{name}_base64`, not both")),
    }
}

/// The bytes of the field `name` or `name_base64`.
fn bytes_of(name: &str, (string, is_base64): (String, bool), most: usize) -> Result<Bytes, String> {
    let bytes = match is_base64 {
        true => BASE64.decode(string).map_err(|error| format!("`{name}_base64` is not base64: {error}"))?,
        false => string.into_bytes(),
    };
    if bytes.len() > most {
        return Err(format!("the {name} has {} bytes, and the limit is {most}", bytes.len()));
    }
    Ok(bytes.into())
}

fn explain(line: &str, error: &serde_json::Error) -> String {
    if let Ok(LineHead { v, type_name }) = serde_json::from_str(line)
        && let Err(why) = check_version(v).and_then(|()| parse_type(type_name))
    {
        return why;
    }
    if error.classify() == Category::Eof {
        return "the object does not end on this line: the file is cut off, or needs `jq -c .`".to_owned();
    }
    format!("{} (column {})", cause(error), error.column())
}
