//! SipHash-1-3 for what every write hashes: a key, and a few numbers. The results are those of the crate `siphasher`,
//! but numbers are taken as words, not as bytes. That takes a third of the instructions.

/// A keyed hash of numbers and bytes, in the order in which they are added.
pub(crate) struct Sip {
    state: [u64; 4],
    /// The trailing bytes that do not fill a word, in little-endian order.
    tail: u64,
    tail_bits: u32,
    length: u64,
}

impl Sip {
    /// For a hash of 64 bits.
    #[inline]
    pub(crate) fn new(key: &[u8; 16]) -> Sip {
        let key = u128::from_le_bytes(*key);
        let (low, high) = (key as u64, (key >> 64) as u64);
        let state = [
            low ^ 0x736f_6d65_7073_6575,
            high ^ 0x646f_7261_6e64_6f6d,
            low ^ 0x6c79_6765_6e65_7261,
            high ^ 0x7465_6462_7974_6573,
        ];
        Sip { state, tail: 0, tail_bits: 0, length: 0 }
    }

    /// For a hash of 128 bits.
    #[inline]
    pub(crate) fn new_128(key: &[u8; 16]) -> Sip {
        let mut sip = Sip::new(key);
        sip.state[1] ^= 0xee;
        sip
    }

    /// Adds the eight bytes of a number, lowest first.
    #[inline]
    pub(crate) fn word(&mut self, word: u64) {
        self.length += 8;
        self.absorb(self.tail | word << self.tail_bits);
        // Two shifts, because without a tail this would be a shift by 64 bits, which overflows.
        self.tail = word >> 1 >> (63 - self.tail_bits);
    }

    /// Adds bytes.
    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|word| self.word(u64::from_le_bytes(*word)));
        for &byte in rest {
            self.length += 1;
            self.tail |= u64::from(byte) << self.tail_bits;
            self.tail_bits += 8;
            if self.tail_bits == 64 {
                self.absorb(self.tail);
                (self.tail, self.tail_bits) = (0, 0);
            }
        }
    }

    #[inline]
    pub(crate) fn finish(mut self) -> u64 {
        self.close();
        self.state[2] ^= 0xff;
        self.last_rounds()
    }

    #[inline]
    pub(crate) fn finish_128(mut self) -> u128 {
        self.close();
        self.state[2] ^= 0xee;
        let low = self.last_rounds();
        self.state[1] ^= 0xdd;
        u128::from(self.last_rounds()) << 64 | u128::from(low)
    }

    #[inline]
    fn close(&mut self) {
        self.absorb(self.tail | self.length << 56);
    }

    #[inline]
    fn absorb(&mut self, word: u64) {
        self.state[3] ^= word;
        self.round();
        self.state[0] ^= word;
    }

    #[inline]
    fn last_rounds(&mut self) -> u64 {
        (0..3).for_each(|_| self.round());
        self.state[0] ^ self.state[1] ^ self.state[2] ^ self.state[3]
    }

    #[inline]
    fn round(&mut self) {
        let [mut a, mut b, mut c, mut d] = self.state;
        a = a.wrapping_add(b);
        c = c.wrapping_add(d);
        b = b.rotate_left(13) ^ a;
        d = d.rotate_left(16) ^ c;
        a = a.rotate_left(32).wrapping_add(d);
        c = c.wrapping_add(b);
        b = b.rotate_left(17) ^ c;
        d = d.rotate_left(21) ^ a;
        self.state = [a, b, c.rotate_left(32), d];
    }
}

#[cfg(test)]
mod tests {
    use super::Sip;
    use alloc::vec::Vec;
    use core::hash::Hasher;
    use siphasher::{sip::SipHasher13, sip128::Hasher128, sip128::SipHasher13 as SipHasher13Of128};

    /// Words and bytes in turn, with every length of the tail.
    #[test]
    fn the_hashes_are_those_of_siphasher() {
        let mut rng = fastrand::Rng::with_seed(1);
        for lengths in (0..40).flat_map(|first| [0, 1, 7, 8, 24].map(|second| [first, second])) {
            let key: [u8; 16] = core::array::from_fn(|_| rng.u8(..));
            let (mut short, mut long) = (Sip::new(&key), Sip::new_128(&key));
            let mut all = Vec::new();
            for length in lengths {
                let (word, bytes): (u64, Vec<u8>) = (rng.u64(..), (0..length).map(|_| rng.u8(..)).collect());
                for sip in [&mut short, &mut long] {
                    sip.word(word);
                    sip.bytes(&bytes);
                }
                all.extend(word.to_le_bytes());
                all.extend(bytes);
            }
            let (mut expected, mut expected_128) =
                (SipHasher13::new_with_key(&key), SipHasher13Of128::new_with_key(&key));
            expected.write(&all);
            expected_128.write(&all);
            assert_eq!(short.finish(), expected.finish(), "{lengths:?}");
            assert_eq!(long.finish_128(), expected_128.finish128().as_u128(), "{lengths:?}");
        }
    }
}
