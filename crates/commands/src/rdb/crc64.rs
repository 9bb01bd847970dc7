//! The checksum of a payload: CRC-64 with the polynomial 0xad93d23594c935a9, reflected, start 0.

/// The checksum after further bytes.
///
/// Takes eight bytes in each step. Byte by byte, the longest payload would hold up a shard for over 5 ms.
pub fn extend(crc: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let crc = words.iter().fold(crc, |crc: u64, word| {
        let mixed = (crc ^ u64::from_le_bytes(*word)).to_be_bytes();
        mixed.iter().zip(&TABLES).fold(0, |sum, (byte, table)| sum ^ table[usize::from(*byte)])
    });
    rest.iter().fold(crc, |crc, byte| (crc >> 8) ^ TABLES[0][usize::from(crc as u8 ^ byte)])
}

/// Table `n` has the checksums of one byte that `n` zeros follow.
static TABLES: [[u64; 256]; 8] = {
    let polynomial = 0xad93_d235_94c9_35a9_u64.reverse_bits();
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let (mut crc, mut bit) = (byte as u64, 0);
        while bit < 64 {
            crc = if crc & 1 != 0 { (crc >> 1) ^ polynomial } else { crc >> 1 };
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};
