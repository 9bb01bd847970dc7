//! Builds RDB files, and reads them without a server.

use clockwise_commands::rdb::extend_checksum;
use clockwise_transfer::{import_file, lines::TargetDatabase, rdb::FileRecord};
use std::io::{Read, Write};

/// Each opcode, and each type that the golden payloads lack.
pub(super) const RARE_RECORDS: [&[u8]; 23] = [
    b"\xfa\x05ctime\xc0\x01\xfe\x00\xfb\x01\x00\xf4\x01\x01\x00",
    b"\xfa\x03lua\x08return 1",
    b"\xf5\x0e#!lua name=a\nx",
    b"\xf6\x01b\x03LUA\x01\x01d\x01x",
    b"\xf7\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00\x02\x02\x01\x01\x03....\x04........\x05\x01x\x00",
    b"\xf2\x03\x01\x01f",
    b"\xfd\x00\x94\x35\x77\xf8\x05\xf9\xff\x00\x07seconds\xc1\x39\x30",
    b"\xfc\x00\x40\x94\x52\xa3\x03\0\0\xfa\x01a\x01b\x00\x02ms\xc3\x05\x0a\x00a\xe0\x00\x00",
    b"\xf3\x01abcd\x02\x07\x00\x00\xc0\x07\x01v",
    b"\x01\x04list\x02\x01a\x01a",
    b"\x03\x04zset\x02\x01a\xfe\x01b\x031.5",
    b"\x09\x06zipmap\x07\x01\x01f\x01\x007\xff",
    b"\x0a\x07ziplist\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf3\xff",
    b"\x1e\x06packed\x0b\x0b\0\0\0\x02\0\x03\x01\x07\x01\xff",
    b"\x20\x05plain\x03\x017",
    b"\x1a\x06stream\0\0\x05\0\0\0\0\0\0\0\x01\x01\0\0\0",
    b"\x02\x05empty\x00",
    b"\x16\x02h1\x01\x05\x01f\x01v",
    b"\x17\x02h2\x00",
    b"\x1c\x05array\x03\x01\x02\x00\x00\x01x\x01\x01........\x02\x02........",
    b"\xfe\x10\x00\x04high\x01v",
    b"\xfe\x03\x00\x05third\x01v",
    b"\xfc\x01\0\0\0\0\0\0\0\x00\x04past\x01v",
];

pub(super) fn file_of(header: &str, records: &[&[u8]]) -> Vec<u8> {
    let mut file = [header.as_bytes(), &records.concat(), b"\xff"].concat();
    file.extend(extend_checksum(0, &file).to_le_bytes());
    file
}

pub(super) fn file(records: &[&[u8]]) -> Vec<u8> {
    file_of("REDIS0015", records)
}

pub(super) fn length(number: usize) -> Vec<u8> {
    [&[0x81][..], &(number as u64).to_be_bytes()].concat()
}

pub(super) fn string(bytes: &[u8]) -> Vec<u8> {
    [&length(bytes.len()), bytes].concat()
}

/// A compressed string of one letter, 88 times as long as it is in the file.
pub(super) fn compressed(about_bytes: usize) -> Vec<u8> {
    let (runs, head) = (about_bytes / 264, &b"\xc3"[..]);
    [head, &length(2 + 3 * runs), &length(1 + 264 * runs), b"\0a", &b"\xe0\xff\0".repeat(runs)].concat()
}

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

/// The payloads of real servers, each with a file that has its value and then a string.
pub(super) fn golden() -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    include_str!("../../../../../commands/src/rdb/golden.txt").lines().map(|line| {
        let payload = hex::decode(line.rsplit(' ').next().unwrap()).unwrap();
        let header = if line.starts_with("valkey") { "VALKEY080" } else { "REDIS0014" };
        let file =
            file_of(header, &[&payload[..1], b"\x01k", &payload[1..payload.len() - 10], b"\0\x01z\x01v"]);
        (payload, file)
    })
}

pub(super) fn read(input: impl Read) -> Result<Vec<FileRecord>, String> {
    import_file::records(input, TargetDatabase::AsNamed, None, clockwise_core::limits::STRING_BYTES, None)
        .and_then(Iterator::collect)
        .map_err(|error| error.message)
}
