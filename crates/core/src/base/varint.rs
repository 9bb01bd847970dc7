//! LEB128 unsigned integers and byte strings with a length, of which all formats of this crate are made. Decoding never
//! panics, and never allocates memory for a length before it has seen that many bytes.

use alloc::vec::Vec;
use bytes::Bytes;

/// The bytes do not match the format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed;

/// Appends `value` in 1 to 10 bytes.
#[inline(always)]
pub fn put_u64(out: &mut Vec<u8>, value: u64) {
    if value < 0x80 { out.push(value as u8) } else { put_long(out, value) }
}

/// The top bit of each byte in a word.
const CONTINUES: u64 = 0x8080_8080_8080_8080;

/// Encodes without a loop, because ballots and times take nine bytes.
#[inline(never)]
fn put_long(out: &mut Vec<u8>, value: u64) {
    if value < 0x4000 {
        return out.extend_from_slice(&[value as u8 | 0x80, (value >> 7) as u8]);
    }
    let length = (70 - value.leading_zeros() as usize) / 7;
    let word = value & 0x0fff_ffff | (value & 0x00ff_ffff_f000_0000) << 4;
    let word = word & 0x0000_3fff_0000_3fff | (word & 0x0fff_c000_0fff_c000) << 2;
    let word = word & 0x007f_007f_007f_007f | (word & 0x3f80_3f80_3f80_3f80) << 1;
    let end = out.len() + length;
    let mut bytes = [0; 10];
    bytes[..8].copy_from_slice(&(word | CONTINUES >> (8 * 9usize.saturating_sub(length))).to_le_bytes());
    // The top bit of the ninth byte is set exactly if the value needs a tenth.
    (bytes[8], bytes[9]) = ((value >> 56) as u8, 1);
    out.extend_from_slice(&bytes);
    out.truncate(end);
}

/// The LEB128 integer at the front of `bytes`, and its length. `None` if it is cut off or does not fit 64 bits.
#[inline(never)]
pub fn front_u64(bytes: &[u8]) -> Option<(u64, usize)> {
    let Some(word) = bytes.first_chunk().map(|word| u64::from_le_bytes(*word)) else {
        let length = bytes.iter().position(|byte| *byte < 0x80)? + 1;
        return Some((
            bytes[..length].iter().rfold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)),
            length,
        ));
    };
    let ends = !word & CONTINUES;
    let word = word & (ends ^ ends.wrapping_sub(1));
    let word = word & 0x007f_007f_007f_007f | (word & 0x7f00_7f00_7f00_7f00) >> 1;
    let word = word & 0x0000_3fff_0000_3fff | (word & 0x3fff_0000_3fff_0000) >> 2;
    let low = word & 0x0fff_ffff | (word & 0x0fff_ffff_0000_0000) >> 4;
    match bytes[8..] {
        _ if ends != 0 => Some((low, ends.trailing_zeros() as usize / 8 + 1)),
        [ninth @ ..0x80, ..] => Some((low | u64::from(ninth) << 56, 9)),
        [ninth, tenth @ ..2, ..] => Some((low | u64::from(ninth & 0x7f) << 56 | u64::from(tenth) << 63, 10)),
        _ => None,
    }
}

/// Appends a signed integer in zigzag encoding, so that small numbers are short whatever their sign.
pub fn put_i64(out: &mut Vec<u8>, value: i64) {
    put_u64(out, ((value << 1) ^ (value >> 63)) as u64);
}

/// Appends a length and the bytes.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Reads a buffer from the front. Byte strings are returned as slices that share the buffer.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes: Bytes,
    at: usize,
}

impl Reader {
    /// Starts at the first byte.
    pub fn new(bytes: Bytes) -> Reader {
        Reader { bytes, at: 0 }
    }

    /// How many bytes are left.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// One byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        let byte = *self.bytes.get(self.at).ok_or(Malformed)?;
        self.at += 1;
        Ok(byte)
    }

    /// A LEB128 integer; an encoding that does not fit 64 bits is malformed.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, Malformed> {
        match self.bytes.get(self.at) {
            // Nearly all integers take one byte.
            Some(&byte) if byte < 0x80 => {
                self.at += 1;
                Ok(u64::from(byte))
            }
            _ => self.long_u64(),
        }
    }

    /// Reads what [`put_i64`] has written.
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        self.u64().map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn long_u64(&mut self) -> Result<u64, Malformed> {
        let (value, length) = front_u64(&self.bytes[self.at..]).ok_or(Malformed)?;
        self.at += length;
        Ok(value)
    }

    /// A LEB128 integer that must fit 32 bits.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        u32::try_from(self.u64()?).map_err(|_| Malformed)
    }

    /// `count` bytes, sharing the buffer.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<Bytes, Malformed> {
        if count > self.remaining() {
            return Err(Malformed);
        }
        let taken = self.bytes.slice(self.at..self.at + count);
        self.at += count;
        Ok(taken)
    }

    /// A length and that many bytes.
    #[inline]
    pub fn bytes(&mut self) -> Result<Bytes, Malformed> {
        let count = usize::try_from(self.u64()?).map_err(|_| Malformed)?;
        self.take(count)
    }

    /// A fixed number of bytes, copied.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let end = self.at.checked_add(N).ok_or(Malformed)?;
        let slice = self.bytes.get(self.at..end).ok_or(Malformed)?;
        self.at = end;
        slice.try_into().map_err(|_| Malformed)
    }

    /// Fails if bytes are left.
    #[inline]
    pub fn end(&self) -> Result<(), Malformed> {
        if self.remaining() == 0 { Ok(()) } else { Err(Malformed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn integers_of_every_length_have_the_bytes_of_leb128() {
        let around = |bit: u32| [(1 << bit) - 1, 1 << bit, 0xdb6d_5a3c_96e1_78f5 >> bit, u64::MAX >> bit];
        for value in (0..64).flat_map(around) {
            let (mut expected, mut rest) = (vec![7], value);
            while rest >= 0x80 {
                expected.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            expected.push(rest as u8);
            let mut out = vec![7];
            put_u64(&mut out, value);
            assert_eq!(out, expected);
            let length = out.len() - 1;
            out.extend([0xff; 10]);
            for end in 0..out.len() {
                assert_eq!(front_u64(&out[1..=end]), (end >= length).then_some((value, length)));
            }
        }
        assert_eq!(front_u64(&[[0xff; 9].as_slice(), &[2]].concat()), None);
    }
}
