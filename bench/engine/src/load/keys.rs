//! Keys of 16 bytes that sort like their numbers, and pseudorandom numbers.

use super::KEY_BYTES;

/// A key.
pub type Key = [u8; KEY_BYTES];

/// The key of a number: its double in 16 hexadecimal digits.
pub fn key(number: u64) -> Key {
    let mut key = [0; KEY_BYTES];
    hex::encode_to_slice((number * 2).to_be_bytes(), &mut key).expect("8 bytes are 16 digits");
    key
}

/// Mixes the bits of a number (the finalizer of splitmix64).
pub fn mixed(number: u64) -> u64 {
    let mut bits = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ bits >> 31
}

#[cfg(test)]
mod tests {
    use super::key;

    #[test]
    fn keys_are_ordered_like_their_numbers() {
        assert!(key(9) < key(10));
        assert!(key(255) < key(256));
    }
}
