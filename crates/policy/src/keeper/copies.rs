//! Compares this server's copy of the policy with those of its peers, and decides whether the copy is current.
//!
//! The server that decides a version pushes the document to all. Everything else is a comparison of versions, after which
//! the server that is behind fetches the document from one peer.

use super::{Effect, PolicyPeer, Situation};
use crate::{
    document::{Document, PolicyVersion},
    message::PolicyMessage,
    record::PolicyRecord,
};
use bytes::Bytes;
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};

/// How long a check waits for peers that do not answer, in milliseconds. Covers a redial and its handshake.
const CHECK_MS: u64 = 2_000;
/// Replaces [`CHECK_MS`] while the cluster is not known to have a policy.
const CHECK_UNEDITED_MS: u64 = 1_000;
/// The pause before a peer is asked again, while its version differs or a check needs its answer.
const ASK_AGAIN_MS: u64 = 200;
/// The pause before the document is fetched again.
const FETCH_AGAIN_MS: u64 = 400;
/// How long a link or a message proves a peer reachable. Covers the age of the liveness in the situation.
const HEARD_MS: u64 = 400;
/// The pause between two routine comparisons, each with the next peer.
const COMPARE_MS: u64 = 1_000;

/// What is known of a peer's copy.
#[derive(Debug, Default)]
struct PeerCopy {
    /// The version in its last message.
    version: Option<PolicyVersion>,
    is_stored: bool,
    /// The peer may have missed messages, or restarted, since its last message.
    is_relinked: bool,
    /// The peer counts as reachable until then, because a link or a message is newer than the liveness of the situation.
    heard_until_ms: u64,
    /// The peer is not asked again before this time.
    ask_from_ms: u64,
    /// The peer has pushed a document, and waits until it is stored here.
    awaits_store: bool,
}

/// A comparison with the peers after a start or a stall. Until it ends, the copy is not current.
#[derive(Debug)]
struct Check {
    since_ms: u64,
    /// The peers that have answered during this check, and whether each was current itself.
    answers: SmallMap<MemberNumber, bool>,
}

/// This server's copy, and what it knows of the other copies.
#[derive(Debug)]
pub(super) struct Copies {
    record: PolicyRecord,
    is_stored: bool,
    check: Option<Check>,
    /// The number in this server's questions. Each check has a new one, so that older answers do not count.
    question: u64,
    peers: SmallMap<MemberNumber, PeerCopy>,
    /// A majority of the key's owners had no value during this process.
    key_was_empty: bool,
    fetch_from_ms: u64,
    compare_from_ms: u64,
    /// Rotate the peer of a fetch and that of a routine comparison.
    fetches: usize,
    comparisons: usize,
    /// The highest version that could not be read.
    unreadable: PolicyVersion,
}

impl Copies {
    pub(super) fn new(record: PolicyRecord, is_current: bool, seed: u64, now_ms: u64) -> Copies {
        let checks = !is_current || record.is_missing();
        Copies {
            record,
            is_stored: true,
            check: checks.then(|| Check { since_ms: now_ms, answers: SmallMap::new() }),
            question: (seed >> 1) + 1,
            peers: SmallMap::new(),
            key_was_empty: false,
            fetch_from_ms: 0,
            compare_from_ms: now_ms + COMPARE_MS,
            fetches: 0,
            comparisons: usize::from(seed as u16),
            unreadable: PolicyVersion::NONE,
        }
    }

    pub(super) fn record(&self) -> &PolicyRecord {
        &self.record
    }

    pub(super) fn is_current(&self) -> bool {
        self.check.is_none()
    }

    pub(super) fn peer_versions(&self) -> SmallMap<MemberNumber, PolicyVersion> {
        self.peers.iter().filter_map(|(member, copy)| Some((*member, copy.version?))).collect()
    }

    /// Keeps an entry for exactly the peers of the situation.
    pub(super) fn follow_members(&mut self, situation: &Situation) {
        for peer in &situation.peers {
            self.peers.entry(peer.member).or_default();
        }
        if self.peers.len() > situation.peers.len() {
            self.peers.retain(|member, _| situation.peers.iter().any(|peer| peer.member == *member));
        }
    }

    pub(super) fn begin_check(&mut self, now_ms: u64) {
        self.check = Some(Check { since_ms: now_ms, answers: SmallMap::new() });
        self.question += 1;
        self.peers.values_mut().for_each(|copy| copy.ask_from_ms = 0);
    }

    pub(super) fn on_link(&mut self, peer: MemberNumber, situation: &Situation) {
        if let Some(copy) = self.peers.get_mut(&peer) {
            (copy.is_relinked, copy.ask_from_ms) = (true, 0);
            copy.heard_until_ms = situation.now_ms + HEARD_MS;
        }
    }

    pub(super) fn on_message(
        &mut self,
        from: MemberNumber,
        message: PolicyMessage,
        situation: &Situation,
        effects: &mut Vec<Effect>,
    ) {
        let is_news = !message.document.is_empty() && self.offer(&message.document, situation, effects);
        // A member that has just joined may be ahead of this server's layout. It gets its answer all the same.
        if let Some(copy) = self.peers.get_mut(&from) {
            (copy.version, copy.is_stored) = (Some(message.version), message.is_stored);
            copy.is_relinked = false;
            copy.heard_until_ms = situation.now_ms + HEARD_MS;
            copy.awaits_store |= is_news || !self.is_stored && message.asks != 0;
            if let Some(check) = self.check.as_mut()
                && message.answers == self.question
            {
                *check.answers.entry(from).or_default() |= message.is_current;
            }
        }
        if message.asks != 0 {
            let sends_document = message.wants_document && message.version < self.record.version();
            let answer = PolicyMessage { answers: message.asks, ..self.message(sends_document) };
            effects.push(Effect::Send(from, answer));
        }
    }

    pub(super) fn on_stored(&mut self, version: PolicyVersion, effects: &mut Vec<Effect>) {
        if version != self.record.version() {
            return;
        }
        self.is_stored = true;
        let message = self.message(false);
        for (member, copy) in &mut self.peers {
            if std::mem::take(&mut copy.awaits_store) {
                effects.push(Effect::Send(*member, message.clone()));
            }
        }
    }

    /// Adopts a decided document if it is newer than the copy. Returns whether it was adopted.
    pub(super) fn offer(&mut self, bytes: &[u8], situation: &Situation, effects: &mut Vec<Effect>) -> bool {
        let is_new =
            |version: &PolicyVersion| *version > self.record.version() && *version != self.unreadable;
        let Some(version) = Document::version_of(bytes).filter(is_new) else { return false };
        match Document::decode(bytes) {
            Ok(document) => self.adopt(document, situation, effects),
            Err(_) => {
                self.unreadable = version;
                effects.push(Effect::Unreadable(version));
                false
            }
        }
    }

    /// Like [`Self::offer`], for a document that is decoded already.
    pub(super) fn adopt(
        &mut self,
        document: Document,
        situation: &Situation,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if document.version() <= self.record.version() {
            return false;
        }
        if let Some(check) = self.check.as_mut()
            && self.record.is_missing()
        {
            // The first document may come late and from an outdated peer, so the others get their time from now.
            check.since_ms = situation.now_ms;
        }
        self.replace(PolicyRecord::Document(document), effects);
        self.fetch_from_ms = 0;
        if self.check.is_none() {
            // The push of the same document is probably on its way to the others.
            self.peers.values_mut().for_each(|copy| copy.ask_from_ms = situation.now_ms + ASK_AGAIN_MS);
        }
        true
    }

    fn replace(&mut self, record: PolicyRecord, effects: &mut Vec<Effect>) {
        effects.push(Effect::Adopt(record.clone()));
        (self.record, self.is_stored) = (record, false);
    }

    /// Sends the document to all reachable peers that are not known to have it.
    pub(super) fn push(&self, situation: &Situation, effects: &mut Vec<Effect>) {
        for (peer, copy) in self.reachable(situation) {
            if copy.version < Some(self.record.version()) {
                effects.push(Effect::Send(
                    peer.member,
                    PolicyMessage { asks: self.question, ..self.message(true) },
                ));
            }
        }
    }

    pub(super) fn note_empty_key(&mut self) {
        self.key_was_empty = true;
    }

    /// Whether this server and all reachable peers have stored this version or a later one.
    pub(super) fn all_have(&self, version: PolicyVersion, situation: &Situation) -> bool {
        let has = |copy: &PeerCopy| copy.is_stored && copy.version >= Some(version);
        version == PolicyVersion::NONE
            || self.is_stored && self.reachable(situation).all(|(_, copy)| has(copy))
    }

    /// Whether a question is open that needs a timer.
    pub(super) fn is_busy(&self, situation: &Situation) -> bool {
        self.check.is_some() || self.reachable(situation).any(|(_, copy)| self.differs(copy))
    }

    /// Ends the check if possible, and asks the peers that are due. `is_spreading`: an edit waits for the peers' disks.
    pub(super) fn poll(&mut self, is_spreading: bool, situation: &Situation, effects: &mut Vec<Effect>) {
        self.end_check(situation, effects);
        let now_ms = situation.now_ms;
        let source = self.next_source(situation);
        let partner = self.next_partner(situation);
        let is_due = |(peer, copy): &(&PolicyPeer, &PeerCopy)| {
            let is_awaited =
                self.check.as_ref().is_some_and(|it| it.answers.get(&peer.member) != Some(&true));
            let is_open = self.differs(copy) || is_spreading && !copy.is_stored;
            [source, partner].contains(&Some(peer.member))
                || now_ms >= copy.ask_from_ms && (is_awaited || is_open && is_reachable(peer, copy, now_ms))
        };
        let due: Vec<MemberNumber> =
            self.with_copies(situation).filter(is_due).map(|(peer, _)| peer.member).collect();
        for member in due {
            let wants_document = source == Some(member);
            let question = PolicyMessage { asks: self.question, wants_document, ..self.message(false) };
            effects.push(Effect::Send(member, question));
            self.peers.entry(member).or_default().ask_from_ms = now_ms + ASK_AGAIN_MS;
        }
    }

    fn end_check(&mut self, situation: &Situation, effects: &mut Vec<Effect>) {
        let Some(check) = &self.check else { return };
        let has_document = self.record.document().is_some();
        let answered = situation.peers.iter().filter(|peer| check.answers.contains_key(&peer.member)).count();
        let all_answered = answered == situation.peers.len();
        let is_vouched = check.answers.values().any(|is_current| *is_current);
        let is_majority = 2 * (answered + 1) > situation.peers.len() + 1;
        let is_enough = all_answered || is_majority && is_vouched;
        let is_late =
            situation.now_ms >= check.since_ms + if has_document { CHECK_MS } else { CHECK_UNEDITED_MS };
        let ends = match self.record {
            PolicyRecord::Unedited | PolicyRecord::Document(_) => is_enough || is_late,
            // Without a copy there is nothing to fall back on, so no peer may know of a document.
            _ if self.peers.values().any(|copy| copy.version > Some(PolicyVersion::NONE)) => false,
            PolicyRecord::Awaited if all_answered && self.key_was_empty => true,
            PolicyRecord::Awaited | PolicyRecord::Damaged => is_vouched && (is_enough || is_late),
        };
        if ends && self.sources(situation).next().is_none() {
            if self.record.is_missing() {
                self.replace(PolicyRecord::Unedited, effects);
            }
            self.check = None;
            effects.push(Effect::Current);
        }
    }

    /// The peer to fetch the document from now, if any.
    fn next_source(&mut self, situation: &Situation) -> Option<MemberNumber> {
        let sources: Vec<MemberNumber> = self.sources(situation).collect();
        if sources.is_empty() || situation.now_ms < self.fetch_from_ms {
            return None;
        }
        self.fetch_from_ms = situation.now_ms + FETCH_AGAIN_MS;
        self.fetches += 1;
        Some(sources[self.fetches % sources.len()])
    }

    /// The peer for a routine comparison now, if any.
    fn next_partner(&mut self, situation: &Situation) -> Option<MemberNumber> {
        if situation.now_ms < self.compare_from_ms {
            return None;
        }
        self.compare_from_ms = situation.now_ms + COMPARE_MS;
        self.comparisons += 1;
        let at = self.comparisons.checked_rem(self.reachable(situation).count())?;
        self.reachable(situation).nth(at).map(|(peer, _)| peer.member)
    }

    /// The reachable peers with a newer version.
    fn sources<'a>(&'a self, situation: &'a Situation) -> impl Iterator<Item = MemberNumber> + 'a {
        let is_newer = |(_, copy): &(&PolicyPeer, &PeerCopy)| copy.version > Some(self.record.version());
        self.reachable(situation).filter(is_newer).map(|(peer, _)| peer.member)
    }

    fn differs(&self, copy: &PeerCopy) -> bool {
        copy.is_relinked || copy.version != Some(self.record.version())
    }

    fn with_copies<'a>(
        &'a self,
        situation: &'a Situation,
    ) -> impl Iterator<Item = (&'a PolicyPeer, &'a PeerCopy)> {
        situation.peers.iter().filter_map(|peer| Some((peer, self.peers.get(&peer.member)?)))
    }

    fn reachable<'a>(
        &'a self,
        situation: &'a Situation,
    ) -> impl Iterator<Item = (&'a PolicyPeer, &'a PeerCopy)> {
        self.with_copies(situation).filter(|(peer, copy)| is_reachable(peer, copy, situation.now_ms))
    }

    fn message(&self, with_document: bool) -> PolicyMessage {
        let document = if with_document { self.record.document() } else { None };
        PolicyMessage {
            version: self.record.version(),
            is_current: self.is_current(),
            is_stored: self.is_stored,
            document: document.map_or_else(Bytes::new, |document| document.bytes().clone()),
            ..PolicyMessage::default()
        }
    }
}

fn is_reachable(peer: &PolicyPeer, copy: &PeerCopy, now_ms: u64) -> bool {
    peer.is_live || now_ms < copy.heard_until_ms
}
