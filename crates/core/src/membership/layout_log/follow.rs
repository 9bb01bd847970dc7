//! One server's replica of the layout log. It fetches missing records, *enters* them in order (stores each, and has all
//! shards work under it), and takes part in the ballot for the next record.

use super::{Ballot, BallotOut, InvalidStep, LayoutRecord, Vote, leave::Removal};
use crate::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::{random::Random, small_map::SmallMap, varint::Malformed},
    bug::Bug,
    limits::{ADVANCE_MS, BALLOT_FINISH_MS, LAYOUT_AGAIN_MS, RECORDS, RECORDS_BYTES},
    placement::layout::LayoutSpec,
    protocol::message::LayoutMessage,
};
use alloc::{collections::VecDeque, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::cell::RefCell;

/// An operator's request to change the layout. Each names the epoch that the operator has seen: if
/// another record was decided in the meantime, the request is refused and must be planned again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutChange {
    /// Begin a change to these members, weights and number of replicas.
    Begin {
        /// The epoch on which the change was planned.
        on: Epoch,
        /// The target layout. Its epoch is ignored.
        wanted: LayoutSpec,
        /// Members that leave and will not come back.
        dead: Vec<MemberNumber>,
    },
    /// Give a member that has lost its disk, and with it its votes, a new node id.
    Renew {
        /// The newest epoch.
        on: Epoch,
        /// The member. It takes no part in this decision.
        member: MemberNumber,
        /// Its new node id.
        node: NodeId,
    },
    /// Continue without permanently lost members, when the survivors are not a majority. This bypasses Paxos.
    Recover {
        /// The newest epoch.
        on: Epoch,
        /// The members that are gone. They must never serve again.
        lost: Vec<MemberNumber>,
    },
    /// Take the next step of the change that is under way.
    Advance {
        /// The epoch of the present step.
        on: Epoch,
    },
    /// Abort the change that is under way.
    GiveUp {
        /// The epoch of the present step.
        on: Epoch,
    },
}

/// What the server must do, in the order of the fields.
#[derive(Debug, Default)]
pub struct LayoutLogOut {
    /// Write this vote to disk.
    pub vote: Option<Vec<u8>>,
    /// Write this record to disk, and have all shards work under it. Then call [`LayoutLog::entered`].
    pub enter: Option<Arc<LayoutRecord>>,
    /// Send these messages.
    pub sends: Vec<(MemberNumber, LayoutMessage)>,
    /// A peer has sent a record that does not continue this server's log: the peer belongs to another cluster, or two
    /// records were forced for one epoch.
    pub conflict: Option<MemberNumber>,
}

/// One server's replica of the layout log.
#[derive(Debug)]
pub struct LayoutLog {
    me: MemberNumber,
    /// The newest record that all shards work under.
    newest: Arc<LayoutRecord>,
    /// The record after `newest`, while the shards switch to it.
    entering: Option<Arc<LayoutRecord>>,
    /// Received records that follow `entering`.
    waiting: VecDeque<Bytes>,
    ballot: Ballot,
    reports: Reports,
    /// Caches the last decoded record by its bytes: the acceptor, the proposer and the log all decode the same record.
    decoded: Decoded,
    /// When this server proposes the next step of the change that is under way, in monotonic milliseconds; `None` while
    /// a member is not ready.
    advance_ms: Option<u64>,
    random: Random,
    /// Records are not requested again before this time, in monotonic milliseconds.
    asked_until_ms: u64,
    removal: Removal,
}

impl LayoutLog {
    /// `newest` and `vote` are what the server has on disk; `seed` is for random delays.
    pub fn new(
        me: MemberNumber,
        newest: Arc<LayoutRecord>,
        vote: Option<Vote>,
        seed: u64,
        bug: Bug,
    ) -> LayoutLog {
        let ballot = Ballot::new(me, newest.epoch(), newest.members(), vote, seed, bug);
        LayoutLog {
            me,
            newest,
            entering: None,
            waiting: VecDeque::new(),
            ballot,
            reports: Reports { last: SmallMap::new(), bug },
            decoded: RefCell::default(),
            advance_ms: None,
            random: Random::new(seed ^ 1),
            asked_until_ms: 0,
            removal: Removal::default(),
        }
    }

    /// The vote on disk cannot be read: this server votes on nothing until it has entered the next record.
    pub fn abstain(&mut self) {
        self.ballot.abstain();
    }

    /// The newest record that all shards work under.
    pub fn newest(&self) -> &Arc<LayoutRecord> {
        &self.newest
    }

    /// Whether this server is no member in the newest record.
    pub fn has_left(&self) -> bool {
        self.newest.member(self.me).is_none()
    }

    /// Whether this server was removed and a majority of the members knows that.
    pub fn may_stop(&self) -> bool {
        self.has_left() && self.removal.is_known_to_majority(&self.newest)
    }

    /// A member knows that this server has left.
    pub fn informed(&mut self, member: MemberNumber) {
        self.removal.note_informed(member);
    }

    /// Proposes the record for an operator's request. It replaces an undecided proposal of this
    /// server. Another server's record may be decided instead.
    pub fn change(&mut self, change: LayoutChange, now_ms: u64) -> Result<LayoutLogOut, InvalidStep> {
        let (LayoutChange::Begin { on, .. }
        | LayoutChange::Renew { on, .. }
        | LayoutChange::Recover { on, .. }
        | LayoutChange::Advance { on }
        | LayoutChange::GiveUp { on }) = change;
        if on != self.newest.epoch() || self.entering.is_some() {
            return Err(InvalidStep::NotTheNext);
        }
        if self.ballot.abstains() && !matches!(change, LayoutChange::Recover { .. }) {
            return Err(InvalidStep::NoVote);
        }
        let record = match change {
            LayoutChange::Recover { lost, .. } => {
                let record = self.newest.recover(&lost).map_err(InvalidStep::Layout)?;
                return Ok(self.decided(&record.encode().into()));
            }
            LayoutChange::Begin { wanted, dead, .. } => {
                self.newest.begin(wanted, dead).map_err(InvalidStep::Layout)?
            }
            LayoutChange::Renew { member, node, .. } => {
                let record = self.newest.with_node(member, node).map_err(InvalidStep::Layout)?;
                return self.propose(&record, Some(member), now_ms);
            }
            LayoutChange::Advance { .. } => self.newest.advance().ok_or(InvalidStep::BadStep)?,
            LayoutChange::GiveUp { .. } => self.newest.give_up().ok_or(InvalidStep::BadStep)?,
        };
        self.propose(&record, None, now_ms)
    }

    fn propose(
        &mut self,
        record: &LayoutRecord,
        without: Option<MemberNumber>,
        now_ms: u64,
    ) -> Result<LayoutLogOut, InvalidStep> {
        self.newest
            .may_be_followed_by(record, &|member| self.reports.is_ready(member, self.newest.epoch()))?;
        let is_valid = |record: &Bytes| is_valid(&self.newest, &self.decoded, record);
        let out = self.ballot.propose(record.encode().into(), without, now_ms, &is_valid);
        Ok(self.voted(out))
    }

    /// A member, perhaps this one, has done its part under the record of this epoch.
    pub fn reported_ready(&mut self, member: MemberNumber, epoch: Epoch) {
        // A report for a later record is kept, and counts once this server has entered that record.
        let last = self.reports.last.entry(member).or_default();
        *last = epoch.max(*last);
    }

    /// The members whose ready report the current layout change still needs.
    pub fn waits_for(&self) -> impl Iterator<Item = MemberNumber> + '_ {
        let epoch = self.newest.epoch();
        self.newest.awaited().iter().copied().filter(move |member| !self.reports.is_ready(*member, epoch))
    }

    /// When [`LayoutLog::on_tick`] will propose the next step, in monotonic milliseconds.
    pub fn advance_ms(&self) -> Option<u64> {
        self.advance_ms
    }

    /// A peer works under a newer record.
    pub fn peer_has_newer(&mut self, from: MemberNumber, now_ms: u64) -> LayoutLogOut {
        let mut out = LayoutLogOut::default();
        if now_ms >= self.asked_until_ms && self.entering.is_none() {
            self.asked_until_ms = now_ms + LAYOUT_AGAIN_MS;
            out.sends.push((from, LayoutMessage::Fetch { after: self.newest.epoch() }));
        }
        out
    }

    /// A message of another server. `stored` reads a record from disk.
    pub fn on_message(
        &mut self,
        from: MemberNumber,
        message: LayoutMessage,
        now_ms: u64,
        stored: &dyn Fn(Epoch) -> Option<Bytes>,
    ) -> LayoutLogOut {
        match message {
            LayoutMessage::Ballot(message) => {
                let is_valid = |record: &Bytes| is_valid(&self.newest, &self.decoded, record);
                let out = self.ballot.on_message(from, message, now_ms, &is_valid);
                self.voted(out)
            }
            LayoutMessage::Fetch { after } => {
                let mut out = LayoutLogOut::default();
                let records = self.records_after(after, stored);
                if !records.is_empty() {
                    out.sends.push((from, LayoutMessage::Records(records)));
                }
                out
            }
            // After leaving, this server fetches records only to learn which members know of its removal.
            LayoutMessage::Records(_) if self.has_left() => {
                self.informed(from);
                LayoutLogOut::default()
            }
            LayoutMessage::Records(records) if self.entering.is_none() => {
                self.waiting = records.into();
                self.enter_next(Some(from))
            }
            LayoutMessage::Records(_) => LayoutLogOut::default(),
        }
    }

    /// Time passed. To be called several times a second. Once all awaited members are ready, proposes the next step of
    /// the change that is under way.
    pub fn on_tick(&mut self, now_ms: u64) -> LayoutLogOut {
        if self.has_left() {
            let sends = self.removal.poll_members(&self.newest, now_ms);
            return LayoutLogOut { sends, ..LayoutLogOut::default() };
        }
        let is_valid = |record: &Bytes| is_valid(&self.newest, &self.decoded, record);
        let out = self.ballot.on_tick(now_ms, &is_valid);
        let out = self.voted(out);
        let may_advance = self.newest.next().is_some()
            && self.entering.is_none()
            && !self.ballot.abstains()
            && !self.ballot.is_proposing()
            && self.waits_for().next().is_none();
        if !may_advance {
            self.advance_ms = None;
            return out;
        }
        // After a random delay one member proposes first. The others see its proposal, or propose the same record.
        let delay_ms = self.random.below(ADVANCE_MS as usize) as u64;
        if now_ms < *self.advance_ms.get_or_insert(now_ms + delay_ms) || out.vote.is_some() {
            return out;
        }
        self.advance_ms = Some(now_ms + BALLOT_FINISH_MS);
        match self.newest.advance() {
            Some(record) => self.propose(&record, None, now_ms).unwrap_or(out),
            None => out,
        }
    }

    /// All shards work under the record that [`LayoutLogOut::enter`] named.
    pub fn entered(&mut self) -> LayoutLogOut {
        let Some(newest) = self.entering.take() else { return LayoutLogOut::default() };
        self.ballot.entered(newest.epoch(), newest.members());
        self.newest = newest;
        self.advance_ms = None;
        self.enter_next(None)
    }

    /// The entered records after epoch `after`: as many as fit into a message, but at least one.
    fn records_after(&self, after: Epoch, stored: &dyn Fn(Epoch) -> Option<Bytes>) -> Vec<Bytes> {
        let mut records = Vec::new();
        let mut bytes = 0;
        for epoch in after.0 + 1..=self.newest.epoch().0 {
            let Some(record) = stored(Epoch(epoch)) else { break };
            bytes += record.len();
            if records.len() == RECORDS.get() || bytes > RECORDS_BYTES.get() && !records.is_empty() {
                break;
            }
            records.push(record);
        }
        records
    }

    /// Enters the first waiting record that this server lacks.
    fn enter_next(&mut self, from: Option<MemberNumber>) -> LayoutLogOut {
        let mut out = LayoutLogOut::default();
        while let Some(bytes) = self.waiting.pop_front() {
            match decode(bytes, &self.newest, &self.decoded) {
                Ok(record) if record.epoch() <= self.newest.epoch() => {}
                Ok(record) if record.follows(&self.newest) || self.reports.bug.is(Bug::RecordSkipped) => {
                    self.entering = Some(Arc::clone(&record));
                    out.enter = Some(record);
                    return out;
                }
                // Earlier records are missing. Request them, and this record again with them.
                Ok(record) if record.epoch().0 > self.newest.epoch().0 + 1 => {
                    self.waiting.clear();
                    let fetch = LayoutMessage::Fetch { after: self.newest.epoch() };
                    out.sends.extend(from.map(|from| (from, fetch)));
                }
                _ => {
                    self.waiting.clear();
                    out.conflict = from;
                }
            }
        }
        out
    }

    /// Enters a decided record, and sends it to all members.
    fn decided(&mut self, record: &Bytes) -> LayoutLogOut {
        self.waiting = [record.clone()].into();
        let mut out = self.enter_next(None);
        let everyone = self.newest.everyone();
        let others = everyone.iter().map(|member| member.number).filter(|member| *member != self.me);
        out.sends =
            others.map(|member| (member, LayoutMessage::Records(alloc::vec![record.clone()]))).collect();
        out
    }

    /// Converts the ballot's effects into effects of the log.
    fn voted(&mut self, voted: BallotOut) -> LayoutLogOut {
        let mut out = voted.decided.map(|record| self.decided(&record)).unwrap_or_default();
        out.vote = voted.vote_changed.then(|| self.ballot.vote().encode());
        out.sends.extend(voted.sends.into_iter().map(|(to, message)| (to, LayoutMessage::Ballot(message))));
        out
    }
}

/// The reports of members that they have done their part for a change.
#[derive(Debug)]
struct Reports {
    /// For each member the epoch of its last report.
    last: SmallMap<MemberNumber, Epoch>,
    bug: Bug,
}

impl Reports {
    fn is_ready(&self, member: MemberNumber, epoch: Epoch) -> bool {
        let reported = self.last.get(&member);
        reported.is_some_and(|last| *last == epoch || self.bug.is(Bug::OldReportCounts))
            || self.bug.is(Bug::CopyNotAwaited)
    }
}

type Decoded = RefCell<Option<(Bytes, Arc<LayoutRecord>)>>;

fn decode(bytes: Bytes, newest: &LayoutRecord, last: &Decoded) -> Result<Arc<LayoutRecord>, Malformed> {
    if let Some((known, record)) = &*last.borrow()
        && *known == bytes
    {
        return Ok(Arc::clone(record));
    }
    let record = Arc::new(LayoutRecord::decode_after(bytes.clone(), Some(newest))?);
    last.replace(Some((bytes, Arc::clone(&record))));
    Ok(record)
}

/// The acceptors' check that a record may follow the newest one. The proposer has checked who is ready (rule R21).
fn is_valid(newest: &LayoutRecord, last: &Decoded, record: &Bytes) -> bool {
    let record = decode(record.clone(), newest, last);
    record.is_ok_and(|record| newest.may_be_followed_by(&record, &|_| true).is_ok())
}
