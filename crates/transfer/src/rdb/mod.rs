//! Reads a snapshot of Redis or Valkey (RDB) once, from front to back. See `docs/internals/formats/rdb.md`.
//!
//! This module finds the keys and the ends of their values. [`clockwise_commands::rdb`] decodes the values.

mod input;
mod layout;
mod templates;
mod value;

use crate::{
    Entry, Key, Result,
    entry::{Database, Quoted},
    err,
    lines::TargetDatabase,
    skipped::{SkipReason, SkippedKey},
};
use clockwise_core::limits::KEY_BYTES;
use clockwise_wire::glob::Pattern;
use input::{Parsed, RdbInput, damaged};
use layout::{ValueLayout, module_name, pass_module_data};
use std::io::Read;
use templates::HashTemplates;
use value::ValueReader;

const REDIS: &[u8] = b"REDIS";
const VALKEY: &[u8] = b"VALKEY";
/// The first version that ends with a checksum.
const CHECKSUM_VERSION: u16 = 5;
/// `redis-cli --rdb -` leaves this many hex digits behind the file, with which the server has marked its end.
const END_MARK_BYTES: u64 = 40;
/// Most bytes of a name in a message.
const SHOWN_BYTES: usize = 200;
pub(crate) const AOF_ADVICE: &str =
    "load the AOF into a Redis, then use --from, or import the file that SAVE writes";

/// The opcodes. Any other first byte of a record is the type of a key.
const HASH_TEMPLATE: u8 = 242;
const KEY_METADATA: u8 = 243;
const VALKEY_SLOT_IMPORT: u8 = 243;
const SLOT_SIZES: u8 = 244;
const FUNCTIONS: u8 = 245;
const EARLY_FUNCTIONS: u8 = 246;
const MODULE_DATA: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
pub(crate) const AUXILIARY_FIELD: u8 = 250;
const DATABASE_SIZES: u8 = 251;
const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// What an import finds in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileRecord {
    /// A key to write.
    Entry(Entry),
    /// A key that Clockwise cannot store.
    Skipped(SkippedKey),
    /// Names other data that is left out.
    Omission(String),
    /// What the operator should know, although no data is left out.
    Warning(String),
}

/// Whether these bytes begin an RDB file, or are all that is left of one.
pub(crate) fn begins_file(head: &[u8]) -> bool {
    !head.is_empty() && [REDIS, VALKEY].iter().any(|magic| head.starts_with(magic) || magic.starts_with(head))
}

/// Whether these bytes begin the commands of an append-only file.
pub(crate) fn begins_commands(head: &[u8]) -> bool {
    matches!(head, [b'*', b'1'..=b'9', ..]) || head.starts_with(b"#TS:")
}

fn shown(name: &[u8]) -> Quoted<'_> {
    Quoted(&name[..name.len().min(SHOWN_BYTES)])
}

/// What is read next.
#[derive(Clone, Copy)]
enum FileSection {
    Header,
    Records,
    Tail,
    Nothing,
}

/// The records of a file. An error names its position, and is the last item.
pub(crate) struct RdbReader<'a> {
    input: RdbInput<'a>,
    section: FileSection,
    version: u16,
    is_valkey: bool,
    /// For each slot, whether its keys are an unfinished copy from another master.
    is_importing: Vec<bool>,
    templates: HashTemplates,
    pattern: Option<Pattern>,
    target: TargetDatabase,
    string_bytes: usize,
    database: u32,
    /// The database of the first key that has matched the pattern.
    first_database: Option<u32>,
    /// What earlier records have said about the next key.
    expires_ms: Option<u64>,
    has_metadata: bool,
    /// The second item of the last record.
    queued: Option<FileRecord>,
}

impl<'a> RdbReader<'a> {
    pub(crate) fn new(
        input: Box<dyn Read + 'a>,
        target: TargetDatabase,
        pattern: Option<Pattern>,
        string_bytes: usize,
    ) -> Self {
        RdbReader {
            input: RdbInput::new(input),
            section: FileSection::Header,
            version: 0,
            is_valkey: false,
            is_importing: vec![false; usize::from(clockwise_core::limits::SLOTS)],
            templates: HashTemplates::default(),
            pattern,
            target,
            string_bytes,
            database: 0,
            first_database: None,
            expires_ms: None,
            has_metadata: false,
            queued: None,
        }
    }

    fn header(&mut self) -> Parsed {
        let header: [u8; 9] = self.input.array()?;
        let digits = header.strip_prefix(REDIS).or(header.strip_prefix(VALKEY));
        let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        self.version = version.filter(|it| *it > 0).ok_or_else(|| damaged("it has no RDB version"))?;
        (self.is_valkey, self.section) = (header.starts_with(VALKEY), FileSection::Records);
        Ok(())
    }

    fn record(&mut self) -> Parsed<Option<FileRecord>> {
        let (input, omit) = (&mut self.input, |what| Ok(Some(FileRecord::Omission(what))));
        // Redis takes -1 for no expiry, and other negative times for past ones.
        let expiry = |at_ms: i64| (at_ms != -1).then_some(at_ms.max(0) as u64);
        match input.byte()? {
            END => return self.checksum(),
            DATABASE => {
                let number = u32::try_from(input.number()?);
                self.database = number.map_err(|_| damaged("a database has an impossible number"))?;
            }
            EXPIRY_SECONDS => self.expires_ms = expiry(i64::from(i32::from_le_bytes(input.array()?)) * 1_000),
            EXPIRY_MS => self.expires_ms = expiry(i64::from_le_bytes(input.array()?)),
            DATABASE_SIZES => input.pass_numbers(2)?,
            SLOT_SIZES => input.pass_numbers(3)?,
            FREQUENCY => input.pass(1)?,
            IDLE_TIME => input.pass_numbers(1)?,
            AUXILIARY_FIELD => {
                let (name, value) =
                    (input.string()?.unwrap_or_default(), input.string()?.unwrap_or_default());
                match &name[..] {
                    b"lua" => return omit(format!("the cached script {}", shown(&value))),
                    b"keydb-subexpire-key" => {
                        return omit(format!("the expiry of the member {}", shown(&value)));
                    }
                    b"aof-base" if value == "1" => {
                        return omit(format!("all writes after this base of an AOF: {AOF_ADVICE}"));
                    }
                    _ => {}
                }
            }
            MODULE_DATA => {
                let name = module_name(input)?;
                pass_module_data(input)?;
                return omit(format!("the data that the module type {name} keeps outside keys"));
            }
            opcode @ (FUNCTIONS | EARLY_FUNCTIONS) => {
                // The code with the name in its first line; or the name, the engine, perhaps a description, and the code.
                let text = input.string()?.unwrap_or_default();
                if opcode == EARLY_FUNCTIONS {
                    input.pass_string()?;
                    let has_description = input.number()? != 0;
                    input.pass_strings(1 + u64::from(has_description))?;
                }
                let first_line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
                return omit(format!("the function library {}", shown(first_line)));
            }
            VALKEY_SLOT_IMPORT if self.is_valkey => {
                let name = input.string()?.unwrap_or_default();
                for _ in 0..input.number()? {
                    let slots = input.number()? as usize..=input.number()? as usize;
                    self.is_importing
                        .get_mut(slots)
                        .ok_or_else(|| damaged("a migration has impossible slots"))?
                        .fill(true);
                }
                return omit(format!("the unfinished slot migration {}", shown(&name)));
            }
            KEY_METADATA => {
                input.pass_counted(|class| class.pass(4).and_then(|()| pass_module_data(class)))?;
                self.has_metadata = true;
            }
            HASH_TEMPLATE if !self.is_valkey => self.templates.read_one(input)?,
            type_byte => return self.key(type_byte),
        }
        Ok(None)
    }

    fn key(&mut self, type_byte: u8) -> Parsed<Option<FileRecord>> {
        let (start, version, database) = (self.input.position() - 1, self.version, self.database);
        let (expires_ms, has_metadata) = (self.expires_ms.take(), std::mem::take(&mut self.has_metadata));
        let layout = ValueLayout::of(type_byte, self.is_valkey).ok_or_else(|| {
            format!(
                "the type {type_byte} is unknown in RDB version {version}. The file is damaged, or is of a newer server: \
                 load it there, and use --from"
            )
        })?;
        let name = match self.input.string()? {
            Ok(name) => name,
            Err(length) => {
                let _passed = ValueReader::new(&mut self.input, type_byte, false).read(
                    layout,
                    &self.templates,
                    self.string_bytes,
                )?;
                return Ok(Some(FileRecord::Omission(format!(
                    "the key at byte {start}: its name has {length} bytes"
                ))));
            }
        };
        let is_selected = self.pattern.as_ref().is_none_or(|pattern| pattern.matches(&name));
        let place = if is_selected { self.place()? } else { None };
        let value = ValueReader::new(&mut self.input, type_byte, place.is_some() && name.len() <= KEY_BYTES)
            .read(layout, &self.templates, self.string_bytes)
            .map_err(|why| format!("{why} (in key {}, which begins at byte {start})", shown(&name)))?;
        let named = || format!("key {} of database {database}", shown(&name));
        let reason = match (place, value) {
            _ if !is_selected => return Ok(None),
            _ if self.is_valkey
                && self.is_importing[usize::from(Key::new(Database::ZERO, name.clone()).slot())] =>
            {
                return Ok(Some(FileRecord::Omission(format!(
                    "{}: another master still owns its slot",
                    named()
                ))));
            }
            (None, _) => SkipReason::Database,
            _ if name.len() > KEY_BYTES => SkipReason::KeyTooLong,
            (_, Err(reason)) => reason,
            (_, Ok(None)) => {
                return Ok(Some(FileRecord::Warning(format!(
                    "{} has no items, so it does not exist",
                    named()
                ))));
            }
            (Some(place), Ok(Some(value))) => {
                self.queued =
                    has_metadata.then(|| FileRecord::Omission(format!("a module's metadata of {}", named())));
                return Ok(Some(FileRecord::Entry(Entry::single(Key::new(place, name), value, expires_ms))));
            }
        };
        Ok(Some(FileRecord::Skipped(SkippedKey { database, name, reason })))
    }

    /// Where a key of the present database goes. `None`: Clockwise has no such database.
    fn place(&mut self) -> Parsed<Option<Database>> {
        let (number, first) = (self.database, *self.first_database.get_or_insert(self.database));
        match (self.target, Database::new(number)) {
            (TargetDatabase::Moved { to, .. }, _) if number == first => Ok(Some(to)),
            (TargetDatabase::Moved { .. }, _) => Err(format!(
                "database {number} follows {first}, but --db takes the keys of one database only"
            )),
            (TargetDatabase::Only(only), Some(named)) if named != only => Err(format!(
                "a key is in database {named}, but --server names database {only}: leave that out, or move the keys with --db {only}"
            )),
            (_, named) => Ok(named),
        }
    }

    fn checksum(&mut self) -> Parsed<Option<FileRecord>> {
        self.section = FileSection::Tail;
        let computed = self.input.checksum();
        match if self.version < CHECKSUM_VERSION { 0 } else { u64::from_le_bytes(self.input.array()?) } {
            stated if stated == computed => Ok(None),
            0 => Ok(Some(FileRecord::Warning(
                "the file has no checksum, so a damaged value may go unnoticed".to_owned(),
            ))),
            _ => Err(damaged("its checksum does not match, so any key or value may be wrong")),
        }
    }

    /// Reads all that follows the checksum, so that gzip checks its own too.
    fn tail(&mut self) -> Parsed<Option<FileRecord>> {
        self.section = FileSection::Nothing;
        let (start, mut head) = (self.input.position(), Vec::new());
        self.input.visit(END_MARK_BYTES, |bytes| head.extend_from_slice(bytes))?;
        self.input.visit(u64::MAX, |_| {})?;
        let length = self.input.position() - start;
        let what = match length {
            0 => return Ok(None),
            END_MARK_BYTES if head.iter().all(u8::is_ascii_hexdigit) => return Ok(None),
            _ if begins_commands(&head) => {
                format!("are the writes of an AOF after its snapshot: {AOF_ADVICE}")
            }
            _ if begins_file(&head) => "are another RDB file: import each by itself".to_owned(),
            _ => "follow the end of the snapshot".to_owned(),
        };
        Ok(Some(FileRecord::Omission(format!("the {length} bytes from byte {start} on, which {what}"))))
    }
}

impl Iterator for RdbReader<'_> {
    type Item = Result<FileRecord>;

    fn next(&mut self) -> Option<Result<FileRecord>> {
        let mut found = Ok(self.queued.take());
        while let Ok(None) = found {
            found = match self.section {
                FileSection::Header => self.header().map(|()| None),
                FileSection::Records => self.record(),
                FileSection::Tail => self.tail(),
                FileSection::Nothing => return None,
            };
        }
        let failed = |why| {
            self.section = FileSection::Nothing;
            err!(Invalid, "byte {}: {why}", self.input.position())
        };
        found.map_err(failed).transpose()
    }
}
