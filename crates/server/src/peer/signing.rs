//! The signed steps of a handshake, which follow the two hellos.
//!
//! The dialer signs first, with each of its secrets. The acceptor answers with the first of its own secrets that fits.

use super::{channel::Channel, refusal::Refusal};
use crate::{
    access::secrets::{Secret, SecretSet},
    state::Shared,
};
use clockwise_wire::peer::{Handshake, Hello, MAC_BYTES, SecretProofs, Side, Transcript};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::{cell::OnceCell, sync::Arc};
use subtle::ConstantTimeEq;

/// A connection on which both sides have sent their hellos.
#[derive(Debug)]
pub(super) struct Signing {
    pub(super) channel: Channel,
    pub(super) transcript: Transcript,
    secrets: Arc<SecretSet>,
    /// The MAC that came before the last step, for the other side's extra secret.
    extra_proof: Option<[u8; MAC_BYTES]>,
    /// The secret that the other side has proven.
    proven: OnceCell<Secret>,
}

impl Signing {
    pub(super) fn new(shared: &Shared, channel: Channel, dialer: &Hello, acceptor: &Hello) -> Signing {
        let transcript =
            Transcript { dialer: dialer.clone(), acceptor: acceptor.clone(), exporter: channel.exporter };
        let secrets = shared.secrets.current();
        Signing { channel, transcript, secrets, extra_proof: None, proven: OnceCell::new() }
    }

    /// Sends a step with the MAC of `side`.
    pub(super) async fn send(
        &self,
        side: Side,
        step: impl FnOnce([u8; MAC_BYTES]) -> Handshake,
    ) -> Result<(), Refusal> {
        if let Some(secret) = self.proven.get() {
            return self.channel.send(&step(mac(secret, &self.transcript, side))).await;
        }
        let SecretProofs { main, extra } = prove(&self.secrets, &self.transcript, side);
        if let Some(extra) = extra {
            self.channel.send(&Handshake::ExtraProof(extra)).await?;
        }
        self.channel.send(&step(main)).await
    }

    /// Reads the next step. Nothing in it counts before [`Signing::proves`] has checked its MAC.
    pub(super) async fn next(&mut self) -> Result<Handshake, Refusal> {
        self.extra_proof = None;
        match self.channel.next().await? {
            Handshake::ExtraProof(extra) => {
                self.extra_proof = Some(extra);
                self.channel.next().await
            }
            step => Ok(step),
        }
    }

    /// Whether the last step, which has this MAC, proves one of this server's secrets.
    pub(super) fn proves(&self, side: Side, main: [u8; MAC_BYTES]) -> bool {
        let proofs = SecretProofs { main, extra: self.extra_proof };
        let fitting = self.secrets.iter().find(|secret| fits(secret, &self.transcript, side, &proofs));
        fitting.map(|secret| self.proven.get_or_init(|| secret.clone())).is_some()
    }

    /// The secret that the other side has proven.
    pub(super) fn proven(&self) -> Option<&Secret> {
        self.proven.get()
    }
}

/// The MACs of a side with all its secrets.
pub(super) fn prove(secrets: &SecretSet, transcript: &Transcript, side: Side) -> SecretProofs {
    let sign = |secret| mac(secret, transcript, side);
    SecretProofs { main: sign(&secrets.main), extra: secrets.extra.as_ref().map(sign) }
}

/// Whether one of the MACs was made with this secret.
pub(super) fn fits(secret: &Secret, transcript: &Transcript, side: Side, proofs: &SecretProofs) -> bool {
    let expected = mac(secret, transcript, side);
    proofs.iter().any(|proof| proof.ct_eq(&expected).into())
}

fn mac(secret: &Secret, transcript: &Transcript, side: Side) -> [u8; MAC_BYTES] {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.bytes()).expect("HMAC takes keys of any length");
    mac.update(&transcript.signed_bytes(side));
    mac.finalize().into_bytes().into()
}
