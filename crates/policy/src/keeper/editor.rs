//! Reads and changes the key that holds the policy.
//!
//! A round reads the key, applies the waiting edits, and writes the result if the key has not changed meanwhile. A round
//! without edits finds a version whose editor has died, and writes the copy again if the key has lost it.

use super::{Effect, KeyOutcome, Situation, copies::Copies};
use crate::{
    document::{ClusterPolicy, Document, PolicyVersion},
    edit::{EditError, EditResult, EditStamp, Edited, PolicyEdit, too_large},
};
use bytes::Bytes;
use clockwise_core::base::random::Random;

/// How often the owners of the key read it, in milliseconds.
const READ_MS: u64 = 5_000;
/// Replaces [`READ_MS`] on a server without a copy.
const READ_MISSING_MS: u64 = 250;
/// How long an edit is retried while no round gets an answer from a majority.
const UNAVAILABLE_MS: u64 = 3_000;
/// How long an edit is retried at most.
const EDIT_MS: u64 = 15_000;
/// How long a decided edit waits for the reachable servers.
const SPREAD_MS: u64 = 1_000;
/// The longest random pause after a round that has failed.
const BACKOFF_MS: u64 = 100;
/// The most edits in one round. Few, so that an edit with an unknown outcome is still in the list of changes later.
const ROUND_EDITS: usize = 16;

/// An edit that is not decided yet.
#[derive(Debug)]
struct OpenEdit {
    ticket: u64,
    edit: PolicyEdit,
    author: String,
    since_ms: u64,
    /// Its results in writes whose outcome is unknown. At most one of them takes effect.
    doubts: Vec<Edited>,
    /// Its result if the write in flight is decided.
    proposed: Option<EditResult>,
}

/// A decided edit whose answer waits for the other servers.
#[derive(Debug)]
struct DecidedEdit {
    ticket: u64,
    edited: Edited,
    until_ms: u64,
}

#[derive(Debug)]
enum Round {
    Idle,
    /// The read serves the edits with tickets in this list: those that were there before it began.
    Reading(Vec<u64>),
    Writing(Document),
}

/// The edits of this server's clients, and the round in flight.
#[derive(Debug)]
pub(super) struct Editor {
    open: Vec<OpenEdit>,
    decided: Vec<DecidedEdit>,
    round: Round,
    random: Random,
    /// No round begins before this time.
    retry_from_ms: u64,
    /// When the last round began.
    read_ms: Option<u64>,
    /// When a round last lost against another editor or was decided.
    progress_ms: u64,
    /// Why the last round has failed.
    obstacle: String,
}

impl Editor {
    pub(super) fn new(seed: u64) -> Editor {
        Editor {
            open: Vec::new(),
            decided: Vec::new(),
            round: Round::Idle,
            random: Random::new(seed),
            retry_from_ms: 0,
            read_ms: None,
            progress_ms: 0,
            obstacle: "no majority has answered in time".to_owned(),
        }
    }

    pub(super) fn add(&mut self, ticket: u64, edit: PolicyEdit, author: String, situation: &Situation) {
        let since_ms = situation.now_ms;
        self.open.push(OpenEdit { ticket, edit, author, since_ms, doubts: Vec::new(), proposed: None });
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.open.is_empty() || self.is_spreading()
    }

    pub(super) fn is_spreading(&self) -> bool {
        !self.decided.is_empty()
    }

    /// Answers the edits that have ended, and begins a round if one is due.
    pub(super) fn poll(&mut self, copies: &Copies, situation: &Situation, effects: &mut Vec<Effect>) {
        let now_ms = situation.now_ms;
        let is_spread =
            |it: &mut DecidedEdit| now_ms >= it.until_ms || copies.all_have(it.edited.version, situation);
        effects.extend(
            self.decided.extract_if(.., is_spread).map(|it| Effect::Answer(it.ticket, Ok(it.edited))),
        );
        if !matches!(self.round, Round::Idle) {
            return;
        }
        self.give_up(copies, situation, effects);
        // An edit of an outdated copy could replace a newer version, if the key has lost that version.
        let edits = if copies.is_current() { ROUND_EDITS } else { 0 };
        let tickets: Vec<u64> = self.open.iter().take(edits).map(|open| open.ticket).collect();
        let is_read_due = |every_ms| self.read_ms.is_none_or(|read_ms| now_ms >= read_ms + every_ms);
        let is_due = !tickets.is_empty()
            || situation.owns_key && is_read_due(READ_MS)
            || copies.record().is_missing() && is_read_due(READ_MISSING_MS);
        if is_due && now_ms >= self.retry_from_ms {
            (self.round, self.read_ms) = (Round::Reading(tickets), Some(now_ms));
            effects.push(Effect::Read);
        }
    }

    /// Answers the edits that have waited for too long.
    fn give_up(&mut self, copies: &Copies, situation: &Situation, effects: &mut Vec<Effect>) {
        let (now_ms, progress_ms) = (situation.now_ms, self.progress_ms);
        let is_late = |open: &mut OpenEdit| {
            now_ms >= (open.since_ms.max(progress_ms) + UNAVAILABLE_MS).min(open.since_ms + EDIT_MS)
        };
        for open in self.open.extract_if(.., is_late) {
            let error = if !open.doubts.is_empty() {
                EditError::Unknown
            } else if copies.is_current() {
                EditError::TryAgain(self.obstacle.clone())
            } else {
                EditError::TryAgain("this server waits for the current ones".to_owned())
            };
            effects.push(Effect::Answer(open.ticket, Err(error)));
        }
    }

    pub(super) fn on_outcome(
        &mut self,
        outcome: KeyOutcome,
        copies: &mut Copies,
        situation: &Situation,
        effects: &mut Vec<Effect>,
    ) {
        let obstacle = match (std::mem::replace(&mut self.round, Round::Idle), outcome) {
            (Round::Reading(tickets), KeyOutcome::Read(values)) => {
                match self.on_read(&tickets, &values, copies, situation, effects) {
                    Ok(()) => return,
                    Err(obstacle) => obstacle.to_owned(),
                }
            }
            (Round::Writing(document), KeyOutcome::Written) => {
                if copies.adopt(document, situation, effects) {
                    copies.push(situation, effects);
                }
                return self.conclude(situation, effects);
            }
            (Round::Writing(_), KeyOutcome::Unknown) => {
                for open in &mut self.open {
                    let edited = open.proposed.take().and_then(Result::ok);
                    open.doubts.extend(edited.filter(|edited| edited.version != PolicyVersion::NONE));
                }
                "no majority has answered in time".to_owned()
            }
            (_, KeyOutcome::Outdated) => {
                self.progress_ms = situation.now_ms;
                "too many edits at the same time".to_owned()
            }
            (_, KeyOutcome::Rejected(why)) => why,
            _ => "no majority has answered in time".to_owned(),
        };
        self.obstacle = obstacle;
        self.open.iter_mut().for_each(|open| open.proposed = None);
        self.retry_from_ms = situation.now_ms + 1 + self.random.bits() % BACKOFF_MS;
    }

    /// Learns from the key's values, and writes the key if there are edits or if it is behind the copy.
    fn on_read(
        &mut self,
        tickets: &[u64],
        values: &[Bytes],
        copies: &mut Copies,
        situation: &Situation,
        effects: &mut Vec<Effect>,
    ) -> Result<(), &'static str> {
        const UNREADABLE: &str = "a later release has written them, and this server cannot read them";
        let mut in_key = PolicyVersion::NONE;
        for value in values {
            in_key = in_key.max(Document::version_of(value).ok_or(UNREADABLE)?);
            if copies.offer(value, situation, effects) {
                copies.push(situation, effects);
            }
        }
        if values.is_empty() {
            copies.note_empty_key();
        }
        if in_key > copies.record().version() {
            return Err(UNREADABLE);
        }
        if !copies.is_current() {
            return Ok(());
        }
        let copy = copies.record().document();
        let document = match self.propose(tickets, copy, situation) {
            Ok(edited) => edited.or_else(|| copy.filter(|copy| copy.version() > in_key).cloned()),
            Err(error) => {
                let proposals = self.open.iter_mut().filter_map(|open| open.proposed.as_mut());
                proposals.for_each(|proposed| *proposed = Err(error.clone()));
                None
            }
        };
        match document {
            Some(document) => {
                effects.push(Effect::Write(document.bytes().clone()));
                self.round = Round::Writing(document);
            }
            None => self.conclude(situation, effects),
        }
        Ok(())
    }

    /// Applies the edits of a round to the copy. Returns the new document, if anything has changed.
    fn propose(
        &mut self,
        tickets: &[u64],
        copy: Option<&Document>,
        situation: &Situation,
    ) -> Result<Option<Document>, EditError> {
        if tickets.is_empty() {
            return Ok(None);
        }
        let base = copy.map(|copy| ClusterPolicy::clone(copy.policy())).unwrap_or_default();
        let mut policy = base.clone();
        for open in self.open.iter_mut().filter(|open| tickets.contains(&open.ticket)) {
            let (author, id) = (&open.author, self.random.bits());
            let stamp = EditStamp { author, time_ms: situation.wall_ms, epoch: situation.epoch, id };
            let earlier = earlier_result(&open.doubts, &base);
            open.proposed = Some(earlier.unwrap_or_else(|| open.edit.apply(&mut policy, stamp)));
        }
        if policy.version == base.version {
            return Ok(None);
        }
        Document::new(policy).map(Some).ok_or_else(too_large)
    }

    /// The results of the round are final.
    fn conclude(&mut self, situation: &Situation, effects: &mut Vec<Effect>) {
        for OpenEdit { ticket, proposed, doubts, .. } in
            self.open.extract_if(.., |open| open.proposed.is_some())
        {
            self.progress_ms = situation.now_ms;
            match proposed.expect("only these were taken") {
                Ok(edited) => {
                    self.decided.push(DecidedEdit { ticket, edited, until_ms: situation.now_ms + SPREAD_MS });
                }
                // A refusal writes nothing, so it does not stop an earlier write from taking effect.
                Err(_) if !doubts.is_empty() => effects.push(Effect::Answer(ticket, Err(EditError::Unknown))),
                Err(error) => effects.push(Effect::Answer(ticket, Err(error))),
            }
        }
    }
}

/// What has become of an edit's earlier writes. `None`: the policy has none of them.
fn earlier_result(doubts: &[Edited], policy: &ClusterPolicy) -> Option<EditResult> {
    let is_listed = |doubt: &&Edited| policy.changes.iter().any(|change| change.id == doubt.version.id);
    if let Some(done) = doubts.iter().find(is_listed) {
        return Some(Ok(*done));
    }
    let first_listed = policy.changes.front()?.number;
    doubts.iter().any(|doubt| doubt.version.number < first_listed).then_some(Err(EditError::Unknown))
}
