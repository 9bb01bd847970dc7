//! The requests of one command from their query to their ending: levels, guards and retries.

use super::{
    environment::{Environment, ReadFor},
    failure::Failure,
    guards::Guards,
    procedure::{Answer, Ending, Impact, Query, RunContext},
    read_sets::PieceReads,
    repeats::NumberedWrites,
};
use crate::{
    Change, ChangeResult, PagedChange, Watched,
    change::{numbered::Attempt, piece::OVERTAKEN},
    limits::{FAILOVER_MS, RUN_WINDOW},
    reply::integer,
    without_envelope,
};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    awaited,
    change::{Entry, READ_ONLY},
    gossip::ProtocolLevel,
    request::{AttemptKind, Detail, Level, ListRequest, Op, Outcome, Rejected, Request},
    sizes::Sizes,
};
use clockwise_wire::resp::Reply;
use slab::Slab;

/// What the runner's caller must pass to `core`.
#[derive(Clone, Debug)]
pub enum Dispatch {
    /// A request on behalf of the client.
    Request(Request),
    /// A request that changes nothing that clients can see. `WAIT` and admission control need not know it.
    Unseen(Request),
    /// A listing of keys.
    List(ListRequest),
    /// A count of keys.
    Count {
        /// The cell whose keys are counted.
        cell: u16,
        /// Only the keys that expire.
        expiring: bool,
    },
}

/// What comes back for a request.
#[derive(Debug)]
pub enum Arrival {
    /// Any outcome.
    Outcome(Box<Outcome>),
    /// The live value, for a read that needs [no more](super::Runner::detail_of).
    Value(Option<Entry>),
}

impl From<Outcome> for Arrival {
    fn from(outcome: Outcome) -> Arrival {
        Arrival::Outcome(Box::new(outcome))
    }
}

/// The procedure that waits for a query, and its tag for the query.
pub(super) type Caller = (usize, usize);

/// What a request or a procedure has done to the data of clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Trace {
    Nothing,
    Applied,
    InDoubt,
}

#[derive(Debug)]
struct OpenQuery {
    caller: Caller,
    dispatch: Dispatch,
    impact: Impact,
    detail: Detail,
    /// If the change carries guards: those that are left after it, and whether they have made it a transaction.
    guarded: Option<(Guards, bool)>,
    piece: Option<PieceReads>,
    /// The further keys of an [`Op::Await`].
    awaited: Vec<Bytes>,
    /// The outcome of an earlier attempt, if that was unknown.
    doubt: Option<Failure>,
    since_ms: u64,
    is_numbered: bool,
    attempt: AttemptKind,
    /// Why the last attempt has failed.
    failure: Option<Failure>,
}

impl OpenQuery {
    fn ending(&self, mut outcome: Outcome, numbered: &NumberedWrites, cx: &mut RunContext) -> Ending {
        if self.is_numbered {
            match (&mut outcome, self.attempt == AttemptKind::Repeat) {
                (Outcome::Changed(changed), is_repeat) => match Attempt::result_of_repeat(&changed.reply) {
                    Some(result) => changed.reply = result,
                    // The caller reports the doubt instead of any failure.
                    None if is_repeat => {
                        return Err(match ChangeResult::decode(&changed.reply) {
                            Some(ChangeResult::Reply(Reply::Error(error))) => Failure::Refused(error),
                            _ => Failure::Skipped,
                        });
                    }
                    None => {}
                },
                (Outcome::Rejected(Rejected::RecordTooLarge), true) => {
                    return Err(Failure::batch_too_large(cx.env.limits()));
                }
                (Outcome::Rejected(why), true) => return Err(Failure::Rejected(*why)),
                _ => {}
            }
            if let Outcome::Changed(changed) = &outcome
                && let Some(result) = numbered.resolve(&changed.reply, cx.env.bug)
            {
                return Ok(Answer::Result(result));
            }
        }
        if let (Some(reads), Outcome::Changed(changed)) = (&self.piece, &mut outcome)
            && !cx.read_sets.take_report(reads, &mut changed.reply)
        {
            return Err(Failure::Refused(OVERTAKEN.into()));
        }
        match (&self.dispatch, outcome) {
            // The procedure can divide the change, as if the commands had noticed the limit.
            (
                Dispatch::Request(Request { op: Op::Rmw { change }, .. }),
                Outcome::Rejected(Rejected::RecordTooLarge),
            ) => Ok(Answer::Result(ChangeResult::too_large(
                without_envelope(change),
                Failure::batch_too_large(cx.env.limits()).text(),
            ))),
            (_, outcome) => ending_of(outcome),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OpenRequests {
    open: Slab<OpenQuery>,
    unsent: VecDeque<usize>,
    /// Failed requests that are sent again with the next tick.
    resting: Vec<usize>,
    in_flight: usize,
    /// When a request last succeeded, in wall-clock milliseconds.
    progress_ms: u64,
    has_applied: bool,
    numbered: NumberedWrites,
    pub(super) may_have_applied: bool,
    /// The keys that the connection watches.
    pub(super) watched: Watched,
}

impl OpenRequests {
    pub(super) fn add(&mut self, caller: Caller, query: Query, cx: &RunContext) {
        let (env, mut guarded, mut piece, mut awaited) = (&cx.env, None, None, Vec::new());
        let request = |key, op, level| Request { key, op, level, timeout_ms: env.timeout_ms };
        let is_value = matches!(query, Query::Read(_, ReadFor::ClientValue));
        let (mut dispatch, impact) = match query {
            Query::Read(key, purpose) => {
                let level =
                    env.level_of(purpose, self.watched.get(&key).is_some_and(|watch| !watch.is_sloppy()));
                (Dispatch::Request(request(key, Op::Get, level)), Impact::Read)
            }
            Query::Write(key, op) => {
                assert!(!cx.guards.cover(&key, env.allows_batches), "a plain write cannot carry guards");
                (Dispatch::Request(request(key, op, env.write)), Impact::Write)
            }
            Query::Await(mut keys, change, impact) => {
                awaited = keys.split_off(1);
                (awaiting(keys.remove(0), &change, impact, env), impact)
            }
            Query::Change(key, change, Impact::Unseen) => {
                let change = encode_unseen(&change, env);
                (Dispatch::Unseen(request(key, Op::Rmw { change }, Level::MAJORITY)), Impact::Unseen)
            }
            Query::Change(key, mut change, impact) => {
                if cx.guards.cover(&key, env.allows_batches) {
                    guarded = Some((
                        cx.guards.after(&key, &change).compared_at(cx.wall_ms),
                        !matches!(change, Change::Transaction(_)),
                    ));
                    change = cx.guards.attach(&key, change);
                }
                let (change, reads) = cx.read_sets.encode(&key, &change, env);
                piece = reads;
                (Dispatch::Request(request(key, Op::Rmw { change }, env.write)), impact)
            }
            Query::List(list, purpose) => {
                let level = env.level_of(purpose, false);
                (Dispatch::List(ListRequest { level, timeout_ms: env.timeout_ms, ..list }), Impact::Read)
            }
            Query::Count { cell, expiring } => (Dispatch::Count { cell, expiring }, Impact::Read),
            Query::Run(_) => unreachable!("the runner starts procedures"),
        };
        let is_numbered = match (&mut dispatch, impact) {
            (Dispatch::Request(request), Impact::Write | Impact::Conditional) => {
                self.numbered.begin(request, cx)
            }
            _ => false,
        };
        let is_repeatable = is_numbered
            || env.is_namespaced()
                && matches!(impact, Impact::Read | Impact::Unseen | Impact::Idempotent)
                && matches!(&dispatch, Dispatch::Request(it) | Dispatch::Unseen(it) if it.op.is_write());
        let query = OpenQuery {
            attempt: if is_repeatable { AttemptKind::First } else { AttemptKind::Only },
            failure: None,
            is_numbered,
            caller,
            dispatch,
            impact,
            detail: if is_value { Detail::ValueOnly } else { Detail::Full },
            guarded,
            piece,
            awaited,
            doubt: None,
            since_ms: cx.wall_ms,
        };
        self.unsent.push_back(self.open.insert(query));
    }

    /// Whether a procedure may start a further query, while at most `most_unsent` wait for the caller.
    pub(super) fn has_room(&self, most_unsent: usize) -> bool {
        self.unsent.len() < most_unsent
            && self.resting.is_empty()
            && self.in_flight + self.unsent.len() < RUN_WINDOW.get()
    }

    pub(super) fn peek(&self) -> Option<&Dispatch> {
        self.unsent.front().map(|id| &self.open[*id].dispatch)
    }

    pub(super) fn take(&mut self) -> Option<(usize, Dispatch)> {
        let id = self.unsent.pop_front()?;
        self.in_flight += 1;
        let mut dispatch = self.open[id].dispatch.clone();
        if let Dispatch::Request(request) | Dispatch::Unseen(request) = &mut dispatch
            && let Op::Await { change } = &mut request.op
        {
            *change = awaited::wrap(&self.open[id].awaited, change.clone());
        }
        Some((id, dispatch))
    }

    pub(super) fn detail_of(&self, id: usize) -> Detail {
        self.open[id].detail
    }

    pub(super) fn attempt_of(&self, id: usize) -> AttemptKind {
        self.open[id].attempt
    }

    /// Makes the retries in a namespace end by the deadlines of their first attempts. False: one is too late for that, or has lacked a
    /// majority, which is when clients give up and write through another server.
    pub(super) fn keep_first_deadlines(&mut self, cx: &RunContext) -> bool {
        let left_ms =
            |query: &OpenQuery| cx.env.timeout_ms.saturating_sub(cx.wall_ms.abs_diff(query.since_ms));
        let is_late = |query: &OpenQuery| {
            left_ms(query) == 0 || query.failure.as_ref().is_some_and(Failure::lacks_majority)
        };
        if !cx.env.is_namespaced() || self.resting.iter().any(|id| is_late(&self.open[*id])) {
            return false;
        }
        for &id in &self.resting {
            let left_ms = left_ms(&self.open[id]);
            if let Dispatch::Request(request) = &mut self.open[id].dispatch {
                request.timeout_ms = left_ms;
            }
        }
        true
    }

    /// Keeps the writes that wait for a retry from taking effect. One in doubt is repeated without its change, which rules out the earlier
    /// attempts. Returns the others, which the caller must end.
    pub(super) fn cancel(&mut self, cx: &mut RunContext) -> Vec<(usize, Rejected)> {
        let mut refused = Vec::new();
        for &id in &self.resting {
            let query = &mut self.open[id];
            let is_recent = cx.wall_ms.abs_diff(query.since_ms) < cx.env.timeout_ms / 2;
            let (Dispatch::Request(request), Impact::Write | Impact::Conditional) =
                (&mut query.dispatch, query.impact)
            else {
                // The writes behind a read would be just as late.
                cx.is_cancelled |= !is_recent || query.failure.as_ref().is_some_and(Failure::lacks_majority);
                continue;
            };
            // What only rules out earlier attempts cannot be late.
            request.timeout_ms = request.timeout_ms.max(cx.env.timeout_ms);
            match (query.attempt, &query.failure) {
                (AttemptKind::LateAnswer, _) => {}
                (AttemptKind::Repeat, _) => {
                    let refusal = Change::Error { error: Failure::cancelled().text().into() };
                    self.numbered.repeat(request, Some(refusal.encode()), cx);
                }
                // Backpressure must not lose the writes of a client that awaits no replies.
                (_, Some(Failure::Rejected(Rejected::Overloaded | Rejected::DiskFull))) if is_recent => {
                    continue;
                }
                (_, Some(Failure::Rejected(why))) => refused.push((id, *why)),
                _ => continue,
            }
            cx.is_cancelled = true;
        }
        self.resting.retain(|id| refused.iter().all(|(other, _)| other != id));
        self.in_flight += refused.len();
        refused
    }

    pub(super) fn reserve(&mut self, requests: usize) {
        self.open.reserve(requests);
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Whether only retries are left.
    pub(super) fn is_stalled(&self) -> bool {
        !self.resting.is_empty() && self.in_flight == 0 && self.unsent.is_empty()
    }

    pub(super) fn wake(&mut self) {
        self.unsent.extend(self.resting.drain(..));
    }

    /// A request that has waited to see whether another one is applied. None was, so the command can be refused as a whole.
    pub(super) fn give_up(&mut self, cx: &RunContext) -> Option<Caller> {
        if !self.is_stalled() || self.has_applied || cx.is_patient || cx.env.is_namespaced() {
            return None;
        }
        let is_repeatable = |id: &usize| matches!(self.open[*id].impact, Impact::Unseen | Impact::Idempotent);
        let at = self.resting.iter().rposition(|id| !is_repeatable(id))?;
        Some(self.open.remove(self.resting.remove(at)).caller)
    }

    /// Takes the outcome of a request. `None`: the request is going to be sent again.
    pub(super) fn end(
        &mut self,
        id: usize,
        arrival: Arrival,
        cx: &mut RunContext,
    ) -> Option<(Caller, Ending, Trace)> {
        self.in_flight -= 1;
        if let OpenQuery {
            is_numbered: true,
            attempt: AttemptKind::First,
            dispatch: Dispatch::Request(request),
            ..
        } = &mut self.open[id]
            && let Arrival::Outcome(outcome) = &arrival
            && let Outcome::Changed(changed) = &**outcome
            && self.numbered.take_preview(&changed.reply, request)
        {
            self.unsent.push_back(id);
            return None;
        }
        let mut ending = match arrival {
            Arrival::Outcome(outcome) => self.open[id].ending(*outcome, &self.numbered, cx),
            Arrival::Value(value) => Ok(Answer::Value(value)),
        };
        match &ending {
            Err(failure) if self.retries(id, failure, cx) => return None,
            Err(_) => {}
            Ok(_) => self.progress_ms = cx.wall_ms,
        }
        let OpenQuery { caller, impact, guarded, doubt, is_numbered, dispatch, .. } = self.open.remove(id);
        if let (true, Dispatch::Request(mut request)) = (is_numbered, dispatch) {
            self.numbered.end(&mut request);
            ending = ending.map_err(|failure| doubt.clone().unwrap_or(failure));
        }
        // A procedure may answer an error in a result with further writes, but not a failure.
        if cx.is_cancelled
            && matches!(&ending, Ok(Answer::Result(ChangeResult::Reply(Reply::Error(text)))) if Failure::Refused(text.clone()) == Failure::cancelled())
        {
            ending = Err(Failure::cancelled());
        }
        match (&guarded, &mut ending) {
            (Some(_), Ok(Answer::Result(ChangeResult::Conflict))) => {
                // What is left of the command takes its writes back.
                cx.guards = Guards::default();
                ending = Err(Failure::Conflict);
            }
            (Some((_, true)), Ok(Answer::Result(ChangeResult::Transaction(results)))) => {
                ending = results.pop().map(Answer::Result).ok_or_else(Failure::mismatch);
            }
            _ => {}
        }
        if let Ok(Answer::Result(ChangeResult::TooLarge(oversized))) = &ending {
            // A copy, so that the change in the result is freed.
            cx.exceeded = Some(Bytes::copy_from_slice(&oversized.error));
        }
        let is_refused =
            matches!(&ending, Ok(Answer::Result(result)) if result.is_error()) || ending.is_err();
        match (impact, doubt, &ending) {
            (Impact::Unseen, _, &Err(Failure::Unknown { required, acked })) => {
                ending = Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }));
            }
            (Impact::Idempotent, Some(doubt), _) if is_refused => ending = Err(doubt),
            _ => {}
        }
        let trace = trace_of(impact, &ending);
        self.may_have_applied |= trace != Trace::Nothing;
        if trace == Trace::Applied {
            self.has_applied = true;
            if let Some((left, _)) = guarded {
                cx.guards = left;
            }
        }
        Some((caller, ending, trace))
    }

    /// Queues a failed request for the next tick, if a second attempt is safe and may help.
    fn retries(&mut self, id: usize, failure: &Failure, cx: &RunContext) -> bool {
        let query = &mut self.open[id];
        let is_namespaced = cx.env.is_namespaced();
        // Beside a large change, the first attempt may have taken all the time for repeats.
        if query.failure.replace(failure.clone()).is_none() && is_namespaced && cx.env.deadline_ms.is_none() {
            query.since_ms = query.since_ms.max(cx.wall_ms.saturating_sub(cx.env.timeout_ms));
        }
        if query.attempt == AttemptKind::First && matches!(failure, Failure::Unknown { .. }) {
            query.attempt = AttemptKind::Repeat;
        }
        let may_help = match (failure, &mut query.dispatch) {
            _ if query.attempt == AttemptKind::LateAnswer => {
                *failure == Failure::Rejected(Rejected::Overloaded)
            }
            _ if cx.is_cancelled && query.attempt != AttemptKind::Repeat => false,
            (Failure::Unknown { .. }, Dispatch::Request(request)) if query.is_numbered => {
                self.numbered.repeat(request, None, cx);
                (query.doubt, self.may_have_applied) = (Some(failure.clone()), true);
                true
            }
            // The repeat is too large, or a full namespace has refused it with its last reply. The refusal is certain once it is stored.
            (Failure::Refused(error), Dispatch::Request(request))
                if query.is_numbered && query.doubt.is_some() =>
            {
                self.numbered.repeat(request, Some(Change::Error { error: error.clone() }.encode()), cx);
                true
            }
            // The last reply takes space, which a delete must not need.
            (Failure::Rejected(Rejected::DiskFull), Dispatch::Request(request))
                if query.is_numbered && query.doubt.is_none() =>
            {
                self.numbered.end(request);
                query.is_numbered = false;
                query.attempt = AttemptKind::Only;
                true
            }
            // Software for one Redis takes an error for final, so a failover must not show.
            _ if is_namespaced
                && (failure.lacks_majority() || *failure == Failure::Rejected(Rejected::NotReady)) =>
            {
                query.doubt.is_some()
                    || cx.env.closes_when_cut_off
                    || cx.wall_ms.abs_diff(query.since_ms) < FAILOVER_MS
            }
            (Failure::Rejected(Rejected::Overloaded), _) => true,
            (Failure::Rejected(Rejected::ReadTimeout { .. }), _) => self.has_applied,
            (Failure::Unknown { .. }, _) => {
                query.doubt = Some(failure.clone());
                matches!(query.impact, Impact::Unseen | Impact::Idempotent)
                    || is_namespaced && query.impact == Impact::Read
            }
            // No repeat can tell the result, but the first proposer may only have stalled.
            (_, Dispatch::Request(request)) if query.is_numbered => {
                query.attempt = AttemptKind::LateAnswer;
                self.numbered.recall_first(request)
            }
            _ => false,
        };
        let retries = may_help && cx.env.has_patience(query.since_ms.max(self.progress_ms), cx.wall_ms);
        self.resting.extend(retries.then_some(id));
        retries
    }
}

/// The request of a client that may wait.
fn awaiting(key: Bytes, change: &Change, impact: Impact, env: &Environment) -> Dispatch {
    let request = Request {
        key,
        op: Op::Await { change: change.encode() },
        level: env.write,
        timeout_ms: env.timeout_ms,
    };
    match impact {
        Impact::Write => Dispatch::Request(request),
        _ => Dispatch::Unseen(Request { level: Level::MAJORITY, ..request }),
    }
}

/// Whether an unseen change has only commands, which are reads then. A script may take long.
fn is_short_read(change: &Change) -> bool {
    match change.target().1 {
        Change::Transaction(changes) => changes.iter().all(is_short_read),
        Change::Paged(paged) => matches!(**paged, PagedChange::Read { .. } | PagedChange::Fetch { .. }),
        other => matches!(other, Change::Command(_) | Change::IfResultsFit { .. }),
    }
}

/// In a namespace, a change that only reads says so (rule R80).
fn encode_unseen(change: &Change, env: &Environment) -> Bytes {
    let encoded = change.encode();
    let is_declared = env.is_namespaced()
        && env.level >= ProtocolLevel::V11
        && encoded.len() < Sizes::SMALL.change_bytes
        && is_short_read(change);
    if is_declared { [&[READ_ONLY], &encoded[..]].concat().into() } else { encoded }
}

/// What an outcome says, without its receipt.
pub(crate) fn ending_of(outcome: Outcome) -> Ending {
    match outcome {
        Outcome::Read(read) => Ok(Answer::Record(read.record)),
        Outcome::Written(written) => Ok(Answer::Result(integer(written.existed).into())),
        Outcome::Changed(changed) => ChangeResult::decode(&changed.reply)
            .map(Answer::Result)
            .ok_or(Failure::Unknown { required: changed.receipt.required, acked: 0 }),
        Outcome::Counted(keys) => Ok(Answer::Counts(Box::new((keys, Default::default())))),
        Outcome::Listed(page) => Ok(Answer::Page(page)),
        other => Err(Failure::of(&other).unwrap_or_else(Failure::mismatch)),
    }
}

fn trace_of(impact: Impact, ending: &Ending) -> Trace {
    match (impact, ending) {
        (Impact::Read | Impact::Unseen, _) => Trace::Nothing,
        (_, Err(Failure::Unknown { .. })) => Trace::InDoubt,
        (_, Err(_)) => Trace::Nothing,
        (_, Ok(Answer::Result(result))) if result.is_error() || *result == ChangeResult::Conflict => {
            Trace::Nothing
        }
        (
            Impact::Conditional,
            Ok(Answer::Result(ChangeResult::Reply(Reply::Null | Reply::NullArray | Reply::Integer(0)))),
        ) => Trace::Nothing,
        (_, Ok(_)) => Trace::Applied,
    }
}
