//! Slots, and how keys map to them: exactly as in Redis Cluster, so that its clients route correctly.

use crate::{
    limits::{CELLS, SLOTS, STORED_SLOTS},
    records::key,
};

/// One of the [`SLOTS`] partitions of the keys: the unit of ownership and repair.
///
/// In storage, each slot has a second one beside it for the hints that a stand-in holds: [`Slot::hints`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Slot(u16);

impl From<crate::records::key::Namespace> for Slot {
    fn from(namespace: crate::records::key::Namespace) -> Slot {
        Slot::new(namespace.slot_number()).expect("a namespace has a valid slot")
    }
}

impl Slot {
    /// The first one.
    pub const FIRST: Slot = Slot(0);
    /// The last one that has keys.
    pub const LAST: Slot = Slot(SLOTS - 1);

    /// The slot with this number, if there is one.
    pub fn new(number: u16) -> Option<Slot> {
        (number < SLOTS).then_some(Slot(number))
    }

    /// The stored slot with this number, if there is one; it may be a slot for hints.
    pub fn stored(number: u16) -> Option<Slot> {
        (number < STORED_SLOTS).then_some(Slot(number))
    }

    /// The slot in which the hints of this slot are stored, in the same cell.
    #[inline]
    pub fn hints(self) -> Slot {
        Slot(self.0 % SLOTS + SLOTS)
    }

    /// Whether this is a slot for hints.
    #[inline]
    pub fn keeps_hints(self) -> bool {
        self.0 >= SLOTS
    }

    /// The slot of the keys: this one, or the one whose hints are stored here.
    pub fn of_keys(self) -> Slot {
        Slot(self.0 % SLOTS)
    }

    /// The slot of a stored key: that of its name, without the prefix of a [hidden key](crate::records::key), or the one that its prefix names.
    pub fn of(key: &[u8]) -> Slot {
        if !key::is_hidden(key) {
            return Slot::of_client(key);
        }
        key::slot_number(key).map_or_else(|| Slot::of_client(key::name(key)), |number| Slot(number % SLOTS))
    }

    /// The slot of all keys of a namespace.
    pub fn of_namespace(namespace: key::Namespace) -> Slot {
        Slot(namespace.slot_number())
    }

    /// The slot of a key as a client names it: CRC16 of the key or of its `{hash tag}`, mod 16384.
    pub fn of_client(key: &[u8]) -> Slot {
        Slot(crc16(hash_tag(key)) % SLOTS)
    }

    /// Its number.
    pub fn number(self) -> u16 {
        self.0
    }

    /// The cell of a data folder that it is in.
    pub fn cell(self) -> u16 {
        self.0 % CELLS
    }

    /// All slots of keys in order.
    pub fn all() -> impl Iterator<Item = Slot> {
        (0..SLOTS).map(Slot)
    }

    /// The slots of keys in a cell, in order.
    pub fn of_cell(cell: u16) -> impl Iterator<Item = Slot> {
        (cell..SLOTS).step_by(usize::from(CELLS)).map(Slot)
    }
}

/// The part of a key that is hashed: the text between the first `{` and the next `}` if it is not empty, else the whole
/// key.
fn hash_tag(key: &[u8]) -> &[u8] {
    if !has_brace(key) {
        return key;
    }
    let Some(open) = key.iter().position(|&byte| byte == b'{') else { return key };
    let rest = &key[open + 1..];
    match rest.iter().position(|&byte| byte == b'}') {
        Some(length) if length > 0 => &rest[..length],
        _ => key,
    }
}

/// Most keys have no `{`, so eight bytes are compared at a time.
fn has_brace(key: &[u8]) -> bool {
    const ONES: u64 = u64::MAX / 0xff;
    let is_in = |word: &[u8; 8]| {
        let word = u64::from_le_bytes(*word) ^ (ONES * u64::from(b'{'));
        word.wrapping_sub(ONES) & !word & (ONES << 7) != 0
    };
    match key.last_chunk() {
        Some(last) => is_in(last) || key[..key.len() - 1].as_chunks().0.iter().any(is_in),
        None => key.contains(&b'{'),
    }
}

/// CRC16/XMODEM (polynomial 0x1021, start 0). Each step depends on the previous step, so eight bytes are processed per step.
fn crc16(bytes: &[u8]) -> u16 {
    let (words, rest) = bytes.as_chunks::<8>();
    let of = |zeros: usize, byte: u8| TABLES[zeros][usize::from(byte)];
    let crc = words.iter().fold(0u16, |crc, word| {
        let first = of(7, word[0] ^ (crc >> 8) as u8) ^ of(6, word[1] ^ crc as u8);
        (2..8).fold(first, |crc, at| crc ^ of(7 - at, word[at]))
    });
    rest.iter().fold(crc, |crc, &byte| (crc << 8) ^ of(0, (crc >> 8) as u8 ^ byte))
}

/// The CRC of each byte with up to seven zero bytes after it.
static TABLES: [[u16; 256]; 8] = {
    let mut tables = [[0u16; 256]; 8];
    let mut index = 0;
    while index < 256 {
        let mut crc = (index as u16) << 8;
        let mut bit = 0;
        while bit < 64 {
            crc = if crc & 0x8000 != 0 { (crc << 1) ^ 0x1021 } else { crc << 1 };
            tables[bit / 8][index] = crc;
            bit += 1;
        }
        index += 1;
    }
    tables
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc_matches_the_check_value_of_the_redis_specification() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
    }

    #[test]
    fn slots_match_redis() {
        // From `redis-cli cluster keyslot`.
        for (key, slot) in [("foo", 12182), ("bar", 5061), ("a", 15495), ("somekey", 11058), ("", 0)] {
            assert_eq!(Slot::of(key.as_bytes()).number(), slot, "{key}");
        }
    }

    #[test]
    fn hints_are_kept_in_the_cell_of_their_slot() {
        for slot in Slot::all() {
            let hints = slot.hints();
            assert!(hints.keeps_hints() && !slot.keeps_hints() && Slot::new(hints.number()).is_none());
            assert_eq!((hints.cell(), hints.of_keys()), (slot.cell(), slot));
            assert_eq!(Slot::stored(hints.number()), Some(hints));
        }
    }

    #[test]
    fn keys_of_every_length_have_the_bytewise_crc_and_show_their_brace() {
        for length in 0..40 {
            let key: alloc::vec::Vec<u8> = (0..length).map(|at| 124 + 3 * at).collect();
            let step = |crc: u16, byte: &u8| (crc << 8) ^ TABLES[0][usize::from((crc >> 8) as u8 ^ byte)];
            assert_eq!((crc16(&key), has_brace(&key)), (key.iter().fold(0, step), false));
            assert!((0..=key.len()).all(|at| has_brace(&[&key[..at], b"{", &key[at..]].concat())));
        }
    }

    #[test]
    fn hash_tags_follow_the_first_pair_of_braces() {
        assert_eq!(hash_tag(b"{user1000}.following"), b"user1000");
        assert_eq!(hash_tag(b"foo{}{bar}"), b"foo{}{bar}");
        assert_eq!(hash_tag(b"foo{{bar}}zap"), b"{bar");
        assert_eq!(hash_tag(b"foo{bar}{zap}"), b"bar");
        assert_eq!(hash_tag(b"foo{bar"), b"foo{bar");
    }
}
