//! The routing map of a cluster, as a cluster client reads it.

use anyhow::{Context, Result, bail, ensure};
use harness::client::Client;
use std::io::{BufRead, BufReader, Write};

/// The number of slots.
pub const SLOTS: usize = 16_384;

/// The slot of a key without a hash tag.
pub fn slot_of(key: &str) -> usize {
    let step = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
    usize::from(key.bytes().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(byte) << 8), step))) % SLOTS
}

/// The port of each slot's master.
pub fn masters(client: Client) -> Result<Vec<u16>> {
    let mut stream = client.into_stream();
    stream.write_all(b"CLUSTER SLOTS\r\n")?;
    read_map(&mut BufReader::new(stream))
}

fn read_map(input: &mut impl BufRead) -> Result<Vec<u16>> {
    let mut ports = vec![0; SLOTS];
    for _ in 0..header(input)?.1 {
        let [first, last, port, ..] = integers(input)?[..] else { bail!("a range has no master") };
        ports.get_mut(first..=last).context("no range of slots")?.fill(port.try_into()?);
    }
    ensure!(!ports.contains(&0), "a slot has no master");
    Ok(ports)
}

/// The type of the next reply, and its value or length.
fn header(input: &mut impl BufRead) -> Result<(u8, usize)> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let number = line.get(1..).and_then(|digits| digits.trim_end().parse().ok());
    line.bytes().next().zip(number).with_context(|| format!("CLUSTER SLOTS was answered by {line:?}"))
}

/// All integers in the next reply, however it is nested.
fn integers(input: &mut impl BufRead) -> Result<Vec<usize>> {
    Ok(match header(input)? {
        (b':', number) => vec![number],
        (b'*', count) => (0..count).map(|_| integers(input)).collect::<Result<Vec<_>>>()?.concat(),
        _ => input.skip_until(b'\n').map(|_| Vec::new())?,
    })
}

#[cfg(test)]
mod tests {
    use super::{read_map, slot_of};

    #[test]
    fn keys_find_their_master() {
        assert_eq!((slot_of("foo"), slot_of("123456789")), (12_182, 0x31c3));
        let read = |words: &str| read_map(&mut words.replace(' ', "\r\n").as_bytes());
        let map = read("*2 *4 :0 :9 *3 $1 h :71 *0 *2 $1 h :73 *3 :10 :16383 *2 $1 h :72 ").unwrap();
        assert_eq!([map[0], map[9], map[10], map[16_383]], [71, 71, 72, 72]);
        assert!(read("*1 *3 :0 :9 *2 $1 h :71 ").is_err() && read("-CLUSTERDOWN ").is_err());
    }
}
