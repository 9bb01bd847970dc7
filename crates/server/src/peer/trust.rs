//! Which of the cluster secrets the peer of one link has proven. The module `rotation` acts on it.

use super::signing::{fits, prove};
use crate::{
    access::secrets::{Authentication, Secret, SecretSet},
    limits::SECRET_GRACE_MS,
};
use clockwise_wire::peer::{SecretProofs, Side};

/// What the two ends of a link have proven to each other.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) handshake: Authentication,
    /// The peer's latest proofs. They may be for a secret that this server gets later.
    theirs: Option<SecretProofs>,
    /// The generation of the secrets that this server has proven last.
    sent: Option<u64>,
    /// The comparison with a generation of this server's secrets.
    compared: Option<(u64, Comparison)>,
    /// Since when the link should not exist, in monotonic milliseconds.
    invalid_since_ms: Option<u64>,
}

/// The secrets of the peer, compared with this server's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Comparison {
    pub(super) has_any: bool,
    pub(super) has_extra: bool,
    pub(super) has_other: bool,
}

impl Trust {
    pub(super) fn new(handshake: Authentication) -> Trust {
        Trust { handshake, theirs: None, sent: None, compared: None, invalid_since_ms: None }
    }

    pub(super) fn on_proofs(&mut self, proofs: SecretProofs) {
        (self.theirs, self.compared) = (Some(proofs), None);
    }

    /// This server's proofs, if the peer has not got them yet.
    pub(super) fn unsent_proofs(&mut self, secrets: &SecretSet) -> Option<SecretProofs> {
        let Authentication { transcript, is_dialer, .. } = &self.handshake;
        let is_news = self.sent.replace(secrets.generation) != Some(secrets.generation);
        is_news.then(|| prove(secrets, transcript, holder(*is_dialer)))
    }

    pub(super) fn compare(&mut self, secrets: &SecretSet) -> Comparison {
        if let Some((_, known)) = self.compared.filter(|(generation, _)| *generation == secrets.generation) {
            return known;
        }
        let Authentication { transcript, is_dialer, secret: first } = &self.handshake;
        let has = |secret: &Secret, proofs: Option<SecretProofs>| match proofs {
            Some(proofs) => fits(secret, transcript, holder(!is_dialer), &proofs),
            None => secret == first,
        };
        let common = secrets.iter().filter(|secret| has(secret, self.theirs)).count();
        // Only the secret that the peer keeps when its extra file is moved counts as having the extra secret.
        let kept = self.theirs.map(|it| SecretProofs { main: it.extra.unwrap_or(it.main), extra: None });
        let comparison = Comparison {
            has_any: common > 0,
            has_extra: secrets.extra.as_ref().is_some_and(|extra| kept.is_some() && has(extra, kept)),
            has_other: self.theirs.map_or(1, |proofs| proofs.iter().count()) > common,
        };
        self.compared = Some((secrets.generation, comparison));
        comparison
    }

    /// Whether the link has been invalid for too long. Servers read a changed file at different times, so a link gets a
    /// grace period.
    pub(super) fn has_expired(&mut self, is_valid: bool, now_ms: u64) -> bool {
        self.invalid_since_ms = (!is_valid).then(|| self.invalid_since_ms.unwrap_or(now_ms));
        self.invalid_since_ms.is_some_and(|since_ms| now_ms >= since_ms + SECRET_GRACE_MS)
    }
}

fn holder(is_dialer: bool) -> Side {
    if is_dialer { Side::HoldingDialer } else { Side::HoldingAcceptor }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::{base::ids::NodeId, membership::witness::Process, placement::layout::Addresses};
    use clockwise_wire::peer::{Hello, Transcript};

    fn secrets(generation: u64, main: &str, extra: Option<&str>) -> SecretSet {
        let secret = |text: &str| Secret::new(text.as_bytes());
        SecretSet { main: secret(main), extra: extra.map(secret), generation }
    }

    /// One end of a link that was opened with the secret `old`.
    fn end(is_dialer: bool, exporter: Option<[u8; 32]>) -> Trust {
        let hello = |nonce| Hello {
            cluster: [1; 16],
            node: NodeId([nonce; 20]),
            member: None,
            shards: 1,
            shard: 0,
            to_shard: 0,
            process: Process { starts: 1, run: 1 },
            session: 1,
            nonce: [nonce; 32],
            addresses: Addresses::default(),
        };
        let transcript = Transcript { dialer: hello(1), acceptor: hello(2), exporter };
        Trust::new(Authentication { transcript, is_dialer, secret: Secret::new(b"old") })
    }

    fn compared(trust: &mut Trust, secrets: &SecretSet) -> [bool; 3] {
        let Comparison { has_any, has_extra, has_other } = trust.compare(secrets);
        [has_any, has_extra, has_other]
    }

    #[test]
    fn a_link_outlasts_the_secret_of_its_handshake() {
        let (mut ours, mut theirs) = (end(true, Some([7; 32])), end(false, Some([7; 32])));
        let (old, both, new) =
            (secrets(0, "old", None), secrets(1, "old", Some("new")), secrets(2, "new", None));
        assert_eq!(compared(&mut ours, &both), [true, false, false]);
        ours.on_proofs(theirs.unsent_proofs(&both).unwrap());
        assert_eq!(theirs.unsent_proofs(&both), None);
        assert_eq!(compared(&mut ours, &old), [true, false, true]);
        assert_eq!(compared(&mut ours, &both), [true, true, false]);
        assert_eq!(compared(&mut ours, &new), [true, false, true]);
        assert_eq!(compared(&mut ours, &secrets(3, "new", Some("old"))), [true, false, false]);
        ours.on_proofs(theirs.unsent_proofs(&new).unwrap());
        assert_eq!(compared(&mut ours, &new), [true, false, false]);
    }

    #[test]
    fn proofs_that_are_reflected_or_of_another_connection_count_for_nothing() {
        let new = secrets(1, "new", None);
        for mut author in [end(true, Some([7; 32])), end(false, Some([8; 32]))] {
            let mut ours = end(true, Some([7; 32]));
            ours.on_proofs(author.unsent_proofs(&new).unwrap());
            assert!(!ours.compare(&new).has_any);
        }
    }

    #[test]
    fn a_link_without_a_common_secret_ends_after_a_grace_period() {
        let (mut ours, new) = (end(true, None), secrets(1, "new", None));
        assert!(!ours.compare(&new).has_any);
        assert!(!ours.has_expired(false, 5) && !ours.has_expired(true, 5 + SECRET_GRACE_MS));
        assert!(
            !ours.has_expired(false, 2 * SECRET_GRACE_MS) && ours.has_expired(false, 3 * SECRET_GRACE_MS)
        );
    }
}
