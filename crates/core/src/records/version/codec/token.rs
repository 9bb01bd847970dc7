//! The encoding of a token between servers, which is also the body of a client's token: `hi · seen · mark`.

use super::{get_mark, get_time, put_mark, put_time};
use crate::{
    base::varint::{Malformed, Reader},
    records::version::{DotSet, Token},
};
use alloc::vec::Vec;

impl Token {
    /// Appends the encoded token, without a checksum: frames between servers have one.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_time(out, self.hi);
        self.seen.encode(out);
        put_mark(out, self.mark, self.hi);
    }

    /// Reads an encoded token.
    pub fn decode(reader: &mut Reader) -> Result<Token, Malformed> {
        let hi = get_time(reader)?;
        let seen = DotSet::decode(reader)?;
        Ok(Token { seen, mark: get_mark(reader, hi)?, hi })
    }
}
