//! Recognises the input of an import by its first bytes, and unpacks gzip.

use crate::{
    Error, ErrorKind, Result,
    lines::{LineReader, TargetDatabase},
    rdb::{self, FileRecord, RdbReader},
    table::{self, TableOptions, TableReader},
};
use bytes::Bytes;
use clockwise_wire::glob::Pattern;
use flate2::bufread::MultiGzDecoder;
use std::{
    fs,
    io::{self, BufReader, Cursor, Read, Take},
    path::Path,
};

const GZIP: &[u8] = b"\x1f\x8b";
/// The first bytes of compressed files, with the program that unpacks them.
const PACKED: [(&[u8], &str); 7] = [
    (GZIP, "zcat"),
    (b"\x28\xb5\x2f\xfd", "zstdcat"),
    (b"\xfd7zXZ", "xzcat"),
    (b"BZh", "bzcat"),
    (b"\x04\x22\x4d\x18", "lz4cat"),
    (b"7z\xbc\xaf", "7z e -so"),
    (b"PK\x03\x04", "unzip -p"),
];
/// The names with which the ZIP files of spreadsheet programs begin.
const WORKBOOK_PARTS: [&str; 5] = ["[Content_Types].xml", "_rels/", "docProps/", "xl/", "opendocument"];
/// The bytes that tell all formats apart. In a tar archive they end with [`TAR`].
const HEAD_BYTES: u64 = 262;
const TAR: &[u8] = b"\0ustar";
/// Most names that are looked at in a folder.
const FOLDER_NAMES: usize = 10_000;

/// Unpacks gzip, and says where that fails.
struct GzipReader<R>(MultiGzDecoder<Take<BufReader<R>>>);

impl<R: Read> Read for GzipReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| {
            let position = u64::MAX - self.0.get_ref().limit();
            let fault = match error.kind() {
                _ if error.raw_os_error().is_some() => return error,
                io::ErrorKind::UnexpectedEof => "is cut off at",
                _ => "is damaged before",
            };
            io::Error::other(format!("the gzip file {fault} its byte {position}"))
        })
    }
}

/// The records of JSON lines, an RDB file or a table, without the keys that do not match `pattern`. Stop at the first error.
/// `string_bytes`: the longest string that the target takes. `table`: the input is a CSV or TSV file.
pub fn records<'a>(
    input: impl Read + 'a,
    target: TargetDatabase,
    pattern: Option<Bytes>,
    string_bytes: usize,
    table: Option<TableOptions>,
) -> Result<Box<dyn Iterator<Item = Result<FileRecord>> + 'a>> {
    read(Box::new(input), target, pattern.map(Pattern::new), string_bytes, table)
}

/// Not generic, so that the readers are compiled with this crate's optimisation and not with the caller's.
fn read<'a>(
    mut input: Box<dyn Read + 'a>,
    mut target: TargetDatabase,
    pattern: Option<Pattern>,
    string_bytes: usize,
    table: Option<TableOptions>,
) -> Result<Box<dyn Iterator<Item = Result<FileRecord>> + 'a>> {
    let invalid = |message| Error { kind: ErrorKind::Invalid, message };
    let mut head = read_head(&mut input).map_err(|error| invalid(error.to_string()))?;
    if head.starts_with(GZIP) {
        let packed = BufReader::new(Cursor::new(head).chain(input)).take(u64::MAX);
        input = Box::new(GzipReader(MultiGzDecoder::new(packed)));
        head = read_head(&mut input).map_err(|error| invalid(error.to_string()))?;
    }
    let is_rdb = rdb::begins_file(&head);
    if let Some(advice) = other_format(&head)
        && !is_rdb
    {
        return Err(invalid(advice));
    }
    let first = head.iter().find(|byte| byte.is_ascii_graphic());
    if let Some(options) = table {
        if first == Some(&b'{') && options.columns.is_empty()
            || is_rdb && head.contains(&rdb::AUXILIARY_FIELD)
        {
            return Err(invalid(
                "this is no CSV file, and names its keys itself: leave --key-template out".to_owned(),
            ));
        }
        let (input, database) = (Cursor::new(head).chain(input), target.place(None).map_err(invalid)?);
        return Ok(Box::new(
            TableReader::new(input, options, database, pattern, string_bytes).map_err(invalid)?,
        ));
    }
    if !is_rdb
        && first.is_some_and(|first| !b"{[".contains(first))
        && let Some(advice) = table::advice(&mut head, &mut input).map_err(invalid)?
    {
        return Err(invalid(advice));
    }
    let input = Cursor::new(head).chain(input);
    if is_rdb {
        return Ok(Box::new(RdbReader::new(Box::new(input), target, pattern, string_bytes)));
    }
    let selected =
        LineReader::new(input, target).with_string_bytes(string_bytes).filter(move |line| {
            match (line, &pattern) {
                (Ok(entry), Some(pattern)) => pattern.matches(entry.key.name()),
                _ => true,
            }
        });
    Ok(Box::new(selected.map(|line| line.map(FileRecord::Entry))))
}

/// Whether an input that begins so ends with a checksum, without which none of its keys can be trusted.
pub fn has_checksum(head: &[u8]) -> bool {
    head.starts_with(GZIP) || rdb::begins_file(head)
}

/// The first bytes of an input, which tell its format.
pub fn read_head(input: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(1).read_to_end(&mut head)?;
    // A line from a slow pipe must not wait for the next one.
    if !matches!(head[..], [] | [b'{']) {
        input.take(HEAD_BYTES - 1).read_to_end(&mut head)?;
    }
    Ok(head)
}

/// What to do with a file of a known format that is not read.
fn other_format(head: &[u8]) -> Option<String> {
    let has = |name: &&str| memchr::memmem::find(head, name.as_bytes()).is_some();
    if head.starts_with(b"PK\x03\x04") && WORKBOOK_PARTS.iter().any(has) {
        return Some("this is a workbook: save its sheet as CSV".to_owned());
    }
    if let Some((_, program)) = PACKED.iter().find(|(start, _)| head.starts_with(start)) {
        return Some(format!("the file is compressed: use `{program} FILE | clockwise import -`"));
    }
    if head.starts_with(b"VCS") {
        return Some("this snapshot of Valkey is compressed as a whole (VCS): use --from, or save it again after `CONFIG SET rdbcompression yes`".to_owned());
    }
    if head.ends_with(TAR) {
        return Some("this is a tar archive: use `tar -xOf FILE MEMBER | clockwise import -`".to_owned());
    }
    let is_manifest = head.starts_with(b"file ") && memchr::memmem::find(head, b" seq ").is_some();
    (is_manifest || rdb::begins_commands(head))
        .then(|| format!("this is an append-only file (AOF) of Redis, or its manifest: {}", rdb::AOF_ADVICE))
}

/// What to do with a folder that was given in place of a file.
pub fn advice_for_folder(folder: &Path) -> String {
    let entries = fs::read_dir(folder).into_iter().flatten().take(FOLDER_NAMES).flatten();
    let names = Vec::from_iter(entries.map(|it| it.file_name().to_string_lossy().into_owned()));
    let find = |ends: &[&str]| names.iter().find(|name| ends.iter().any(|end| name.ends_with(end)));
    // An AOF is newer than the snapshots beside it.
    match (find(&[".aof", ".aof.manifest", "appendonlydir"]), find(&[".rdb", ".rdb.gz"])) {
        (Some(_), _) => format!("It has an append-only file (AOF) of Redis: {}", rdb::AOF_ADVICE),
        (None, Some(name)) => format!("Name a snapshot in it, such as {name:?}"),
        (None, None) => "For a backup, use `clockwise restore --from`".to_owned(),
    }
}
