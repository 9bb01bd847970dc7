//! Tokens: the context of a client, in a form that is bound to the key.
//!
//! A token is accepted only if this cluster has made it for this key. A forged one could name dots that do not exist
//! yet, and so hide values and force new incarnations. Tokens are not secret and do not expire; an old one only covers
//! less.

use super::{DotSet, Mark, Record};
use crate::{
    base::ids::Dot,
    base::varint::{Malformed, Reader},
    limits::TOKEN_BYTES,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::hash::Hasher;
use siphasher::sip::SipHasher24;

/// The first byte of a token at a client.
const FORMAT: u8 = 1;

/// The length of the checksum at the end.
const CHECKSUM_BYTES: usize = 8;

/// This many ranges always fit into a token, however long each is.
const RANGES_THAT_FIT: usize = 24;

/// What a client or writer has seen of a key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Token {
    /// All dots that it has seen.
    pub seen: DotSet,
    /// The highest plain write that it has seen.
    pub mark: Mark,
    /// The latest time that it has seen.
    pub hi: Hlc,
}

/// Why a token is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenError {
    /// Not a token, or one in an unknown format.
    Malformed,
    /// Forged or damaged, or made for another key or by another cluster.
    Forged,
    /// It would be longer than [`crate::limits::TOKEN_BYTES`].
    TooLong,
}

/// The cluster's secret key for the checksums of tokens. It is part of the layout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TokenKey(pub [u8; 16]);

impl core::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("TokenKey(..)")
    }
}

impl TokenKey {
    /// Keyed SipHash-2-4 over the key of the record and the bytes of the token before the checksum.
    pub fn checksum(&self, key: &[u8], sealed: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let mut hasher = SipHasher24::new_with_key(&self.0);
        hasher.write(&(key.len() as u64).to_le_bytes());
        hasher.write(key);
        hasher.write(sealed);
        hasher.finish().to_le_bytes()
    }
}

impl Record {
    /// The context of a client that has read this record.
    pub fn token(&self) -> Token {
        Token { seen: self.seen.clone(), mark: self.mark, hi: self.hi }
    }
}

impl Token {
    /// The context of a blind write, which has seen nothing.
    pub const EMPTY: Token = Token { seen: DotSet::EMPTY, mark: None, hi: Hlc::ZERO };

    /// Encodes the token for a client, without leaving anything out: format byte, body, checksum.
    ///
    /// Fails with [`TokenError::TooLong`] if that would exceed [`TOKEN_BYTES`]. The token of a read must not be trimmed
    /// instead: a client that merges siblings with a trimmed token would leave some of them behind (rule R17).
    pub fn seal(&self, token_key: &TokenKey, key: &[u8]) -> Result<Vec<u8>, TokenError> {
        let mut sealed = Vec::with_capacity(64);
        sealed.push(FORMAT);
        self.encode(&mut sealed);
        if sealed.len() + CHECKSUM_BYTES > TOKEN_BYTES {
            return Err(TokenError::TooLong);
        }
        let checksum = token_key.checksum(key, &sealed);
        sealed.extend_from_slice(&checksum);
        Ok(sealed)
    }

    /// The token for the reply to the write `newest`, short enough to be sealed. It leaves out the oldest ranges, but
    /// never the one with `newest`. So the client's own older writes can come back as siblings. Its next read returns a
    /// compact token again.
    pub fn trimmed(self, newest: Dot) -> Token {
        let ranges = self.seen.ranges().len();
        if ranges <= RANGES_THAT_FIT || self.fits() {
            return self;
        }
        let by_importance = self.seen.by_importance(newest);
        let keep = |count: usize| {
            let mut seen = DotSet::EMPTY;
            by_importance[..count].iter().for_each(|range| seen.add_range(range.actor, range.lo, range.hi));
            Token { seen, mark: self.mark, hi: self.hi }
        };
        // One range always fits. A range takes at least two bytes, so `too_many` ranges never fit.
        let (mut fits, mut too_many) = (1, ranges.min(TOKEN_BYTES / 2) + 1);
        while fits + 1 < too_many {
            let middle = fits.midpoint(too_many);
            if keep(middle).fits() {
                fits = middle;
            } else {
                too_many = middle;
            }
        }
        keep(fits)
    }

    /// Whether it can be sealed.
    fn fits(&self) -> bool {
        let mut encoded = Vec::new();
        self.encode(&mut encoded);
        1 + encoded.len() + CHECKSUM_BYTES <= TOKEN_BYTES
    }

    /// Decodes a client's token and checks that it belongs to this key and cluster.
    pub fn open(bytes: Bytes, token_key: &TokenKey, key: &[u8]) -> Result<Token, TokenError> {
        if bytes.len() > TOKEN_BYTES {
            return Err(TokenError::TooLong);
        }
        let end = bytes.len().checked_sub(CHECKSUM_BYTES).ok_or(TokenError::Malformed)?;
        if end == 0 || bytes[0] != FORMAT {
            return Err(TokenError::Malformed);
        }
        if bytes[end..] != token_key.checksum(key, &bytes[..end]) {
            return Err(TokenError::Forged);
        }
        let read = |mut body: Reader| -> Result<Token, Malformed> {
            let token = Token::decode(&mut body)?;
            body.end().map(|()| token)
        };
        read(Reader::new(bytes.slice(1..end))).map_err(|Malformed| TokenError::Malformed)
    }
}
