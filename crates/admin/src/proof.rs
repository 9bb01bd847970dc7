//! The MACs of `CW.PROVE`, the login by cluster secret. Client and server both use this module. Does no I/O.
//!
//! The client proves first, so a stranger gets nothing from a server with which to guess the secret.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// A random number, a channel binding or a MAC.
pub type Block = [u8; 32];

/// Who proves.
#[derive(Clone, Copy, Debug)]
pub enum Prover {
    /// The side that logs in.
    Client,
    /// The side that has checked the client's proof.
    Server,
}

/// What a proof covers.
#[derive(Clone, Copy, Debug)]
pub struct Transcript {
    /// The server's random number.
    pub challenge: Block,
    /// The client's random number.
    pub nonce: Block,
    /// The TLS exporter of the connection, so that a proof is useless on any other. `None` in plain text.
    pub binding: Option<Block>,
}

impl Transcript {
    /// The proof that `prover` has the secret.
    pub fn sign(&self, prover: Prover, secret: &[u8]) -> Block {
        self.mac(prover, secret).finalize().into_bytes().into()
    }

    /// Checks a proof in constant time. An empty secret proves nothing.
    pub fn verify(&self, prover: Prover, secret: &[u8], proof: &[u8]) -> bool {
        !secret.is_empty() && self.mac(prover, secret).verify_slice(proof).is_ok()
    }

    fn mac(&self, prover: Prover, secret: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
        mac.update(match prover {
            Prover::Client => b"clockwise login 1 client",
            Prover::Server => b"clockwise login 1 server",
        });
        [self.challenge, self.nonce].iter().chain(&self.binding).for_each(|block| mac.update(block));
        mac
    }
}

#[cfg(test)]
mod tests {
    use super::{Prover, Transcript};
    use crate::hex::hex;

    const SECRET: &[u8] = b"0123456789abcdef";
    const PLAIN: Transcript = Transcript { challenge: [1; 32], nonce: [2; 32], binding: None };
    const BOUND: Transcript = Transcript { binding: Some([3; 32]), ..PLAIN };

    /// The expected values are from Python's `hmac`.
    #[test]
    fn proofs_have_golden_bytes() {
        assert_eq!(
            hex(&PLAIN.sign(Prover::Client, SECRET)),
            "d55acadb1556268b0ff8352a2e653468436094013bf4249cdad2dd25a266e980"
        );
        assert_eq!(
            hex(&BOUND.sign(Prover::Server, SECRET)),
            "63f5a31ba6c605e46fda1dadd47fe68831bae915d7f1ba792836d33efe99b6db"
        );
    }

    #[test]
    fn a_proof_holds_for_one_side_of_one_connection() {
        let proof = BOUND.sign(Prover::Client, SECRET);
        assert!(BOUND.verify(Prover::Client, SECRET, &proof));
        assert!(!BOUND.verify(Prover::Server, SECRET, &proof));
        assert!(!BOUND.verify(Prover::Client, b"0123456789abcdeg", &proof));
        assert!(!BOUND.verify(Prover::Client, SECRET, &proof[..16]));
        for other in [
            PLAIN,
            Transcript { binding: Some([4; 32]), ..BOUND },
            Transcript { challenge: [4; 32], ..BOUND },
            Transcript { nonce: [4; 32], ..BOUND },
        ] {
            assert!(!other.verify(Prover::Client, SECRET, &proof), "{other:?}");
        }
        assert!(!PLAIN.verify(Prover::Client, b"", &PLAIN.sign(Prover::Client, b"")));
    }
}
