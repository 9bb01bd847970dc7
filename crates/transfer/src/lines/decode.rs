//! Parses one line, and checks it against the limits of a cluster.

use super::{TargetDatabase, VERSION};
use crate::{
    Entry, Key, Kind, Sibling, Value,
    entry::{Database, Quoted},
};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use clockwise_core::limits::{KEY_BYTES, REPLICAS, SIBLINGS, VALUE_BYTES};
use serde::{Deserialize, Deserializer, de};
use serde_json::{Number, error::Category};
use std::{fmt, ops::Range};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// As milliseconds these times are before 1974, as seconds between 2001 and 5138.
const PROBABLY_SECONDS: Range<u64> = 1_000_000_000..100_000_000_000;
/// Most characters of a message of the JSON parser, which quotes its input.
const MESSAGE_CHARACTERS: usize = 300;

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
    #[serde(rename = "type")]
    type_name: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    kind: Option<String>,
    expires_at_ms: Option<Number>,
    siblings: Option<SiblingList>,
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

pub(super) fn parse_entry(line: &str, target: &mut TargetDatabase) -> Result<Entry, String> {
    if !line.starts_with('{') {
        return Err(if line.starts_with('[') {
            "this is a JSON array, but each line must be one object: convert the file with `jq -c '.[]'`"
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
    let name = bytes_of("key", fields.key.take(), fields.key_base64.take(), KEY_BYTES)?;
    let siblings = match fields.siblings.take() {
        None => vec![parse_sibling(fields)?],
        Some(_) if fields != LineFields::default() => {
            return Err(
                "with `siblings`, the type, value, kind and expiry belong into each sibling".to_owned()
            );
        }
        Some(SiblingList(siblings)) => siblings.into_iter().map(parse_sibling).collect::<Result<_, _>>()?,
    };
    Ok(Entry { key: Key::new(database, name), siblings })
}

fn parse_sibling(mut fields: LineFields) -> Result<Sibling, String> {
    check_type(fields.type_name.take())?;
    let value = bytes_of("value", fields.value.take(), fields.value_base64.take(), VALUE_BYTES)?;
    let kind = match fields.kind.take().as_deref() {
        None | Some("register") => Kind::Register,
        Some("causal") => Kind::Causal,
        Some(_) => return Err("`kind` must be \"register\" or \"causal\"".to_owned()),
    };
    let expires_ms = fields.expires_at_ms.take().map(|number| parse_expiry(&number)).transpose()?;
    if fields != LineFields::default() {
        return Err("a sibling has only a type, a value, a kind and an expiry".to_owned());
    }
    Ok(Sibling { value: Value::String(value), kind, expires_ms })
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

fn check_type(name: Option<String>) -> Result<(), String> {
    match name.filter(|name| name != "string") {
        Some(name) => {
            let start: String = name.chars().take(20).collect();
            Err(format!("the type is {}, but this version stores only strings", Quoted(start.as_bytes())))
        }
        None => Ok(()),
    }
}

/// The bytes of the field `name` or `name_base64`.
fn bytes_of(name: &str, text: Option<String>, base64: Option<String>, most: usize) -> Result<Bytes, String> {
    let bytes = match (text, base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(base64)) => {
            BASE64.decode(base64).map_err(|error| format!("`{name}_base64` is not base64: {error}"))?
        }
        (None, None) => return Err(format!("`{name}` is missing")),
        (Some(_), Some(_)) => return Err(format!("give `{name}` or `{name}_base64`, not both")),
    };
    if bytes.len() > most {
        return Err(format!("the {name} has {} bytes, and the limit is {most}", bytes.len()));
    }
    Ok(bytes.into())
}

fn explain(line: &str, error: &serde_json::Error) -> String {
    if let Ok(LineHead { v, type_name }) = serde_json::from_str(line)
        && let Err(why) = check_version(v).and_then(|()| check_type(type_name))
    {
        return why;
    }
    if error.classify() == Category::Eof {
        return "the object does not end on this line: the file is cut off, or needs `jq -c .`".to_owned();
    }
    // The parser counts lines too, but has seen only this one.
    let text = error.to_string();
    let why = text.rsplit_once(" at line ").map_or(&text[..], |(why, _)| why);
    let why: String =
        why.chars().map(|c| if c.is_control() { '?' } else { c }).take(MESSAGE_CHARACTERS).collect();
    format!("{why} (column {})", error.column())
}
