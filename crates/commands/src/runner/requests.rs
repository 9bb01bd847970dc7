//! The requests of one command from their query to their ending: levels, prepares and retries.

use super::{
    environment::{Environment, ReadFor},
    failure::Failure,
    prepares::SentPrepare,
    procedure::{Answer, Ending, Impact, Query, RunContext},
    repeats::NumberedWrites,
    retry::{self, RetryAction, RetryFacts, RetryState},
};
use crate::{
    Change, ChangeResult, PagedChange, Watched, change::numbered::Attempt, limits::RUN_WINDOW,
    reply::integer, without_envelope,
};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::awaited,
    changes::change::{Entry, READ_ONLY},
    protocol::request::{AttemptKind, Detail, Level, ListRequest, Op, Outcome, Rejected, Request},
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
pub(super) enum WriteEffect {
    Nothing,
    Applied,
    Unknown,
}

#[derive(Debug)]
struct OpenQuery {
    caller: Caller,
    dispatch: Dispatch,
    impact: Impact,
    detail: Detail,
    /// The reply is no [`ChangeResult`].
    is_encoded: bool,
    prepare: Option<SentPrepare>,
    /// The further keys of an [`Op::Await`].
    awaited: Vec<Bytes>,
    retry: RetryState,
    /// The wall-clock time from which retries are limited.
    since_ms: u64,
    /// Why the last attempt has failed.
    failure: Option<Failure>,
}

impl OpenQuery {
    fn numbered_request(&mut self) -> &mut Request {
        let Dispatch::Request(request) = &mut self.dispatch else { unreachable!("only writes are numbered") };
        request
    }

    fn ending(&self, mut outcome: Outcome, numbered: &NumberedWrites, cx: &RunContext) -> Ending {
        if self.retry.is_numbered() {
            match (&mut outcome, self.retry.attempt() == AttemptKind::Repeat) {
                (Outcome::Changed(changed), is_repeat) => match Attempt::result_of_repeat(&changed.reply) {
                    Some(result) => changed.reply = result,
                    // The caller reports the unknown outcome instead of any failure.
                    None if is_repeat => {
                        return Err(match ChangeResult::decode(&changed.reply) {
                            Some(ChangeResult::Reply(Reply::Error(error))) => Failure::Refused(error),
                            // The result is lost. A refusal would be stored in its place.
                            _ => Failure::Rejected(Rejected::BadRequest),
                        });
                    }
                    None => {}
                },
                (Outcome::Rejected(Rejected::RecordTooLarge), true) => {
                    return Err(Failure::batch_too_large());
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
        match (&self.dispatch, outcome) {
            (_, Outcome::Changed(changed)) if self.is_encoded => Ok(Answer::Encoded(changed.reply)),
            (_, Outcome::Rejected(Rejected::RecordTooLarge)) if self.is_encoded => {
                Err(Failure::batch_too_large())
            }
            // The procedure may run the change in steps, as if the commands had noticed the limit.
            (
                Dispatch::Request(Request { op: Op::Rmw { change }, .. }),
                Outcome::Rejected(Rejected::RecordTooLarge),
            ) => Ok(Answer::Result(ChangeResult::too_large(
                without_envelope(change),
                Failure::batch_too_large().text(),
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
    retry_queue: Vec<usize>,
    in_flight: usize,
    /// When a request last succeeded, in wall-clock milliseconds.
    progress_ms: u64,
    has_applied: bool,
    numbered: NumberedWrites,
    pub(super) may_have_applied: bool,
    /// The keys that the connection watches.
    pub(super) watched: Watched,
    /// The requests are not strict, which tells `core` that a lease may answer them.
    pub(super) accepts_lease: bool,
}

impl OpenRequests {
    pub(super) fn add(&mut self, caller: Caller, query: Query, cx: &mut RunContext) {
        let (query, prepare) = as_prepare(query, cx);
        let (env, mut awaited, is_encoded) = (
            &cx.env,
            Vec::new(),
            matches!(query, Query::Encoded(..) | Query::Write(_, Op::DeleteListed { .. })),
        );
        let request = |key, op, level| Request { key, op, level, timeout_ms: env.timeout_ms };
        let relaxed = |level: Level| Level { strict: level.strict && !self.accepts_lease, ..level };
        let detail = match query {
            Query::Read(_, ReadFor::ClientValue) => Detail::ValueOnly,
            _ => Detail::Full,
        };
        let (mut dispatch, impact) = match query {
            Query::Read(key, purpose) => {
                let level =
                    env.level_of(purpose, self.watched.get(&key).is_some_and(|watch| !watch.is_sloppy()));
                (Dispatch::Request(request(key, Op::Get, relaxed(level))), Impact::Read)
            }
            Query::Write(key, op) => (Dispatch::Request(request(key, op, env.write)), Impact::Write),
            Query::Await(mut keys, change, impact) => {
                awaited = keys.split_off(1);
                (awaiting(keys.remove(0), &change, impact, env), impact)
            }
            Query::Change(key, change, Impact::Unseen) => {
                let change = encode_unseen(&change, env);
                (Dispatch::Unseen(request(key, Op::Rmw { change }, relaxed(Level::MAJORITY))), Impact::Unseen)
            }
            Query::Change(key, change, impact) => {
                (Dispatch::Request(request(key, Op::Rmw { change: change.encode() }, env.write)), impact)
            }
            Query::Encoded(key, change, impact @ (Impact::Unseen | Impact::Renewal)) => {
                (Dispatch::Unseen(request(key, Op::Rmw { change }, Level::MAJORITY)), impact)
            }
            Query::Encoded(key, change, impact) => {
                (Dispatch::Request(request(key, Op::Rmw { change }, env.write)), impact)
            }
            Query::List(list, purpose) => {
                let level = env.level_of(purpose, false);
                (Dispatch::List(ListRequest { level, timeout_ms: env.timeout_ms, ..list }), Impact::Read)
            }
            Query::Count { cell, expiring } => (Dispatch::Count { cell, expiring }, Impact::Read),
            Query::Run(_) => unreachable!("the runner starts procedures"),
        };
        let query = OpenQuery {
            retry: self.prepare_retries(&mut dispatch, impact, cx),
            failure: None,
            caller,
            dispatch,
            impact,
            detail,
            is_encoded,
            prepare,
            awaited,
            since_ms: cx.wall_ms,
        };
        self.unsent.push_back(self.open.insert(query));
    }

    /// Gives a write its number if possible, and returns the first state of the request.
    fn prepare_retries(&mut self, dispatch: &mut Dispatch, impact: Impact, cx: &RunContext) -> RetryState {
        match (dispatch, impact) {
            (Dispatch::Request(request), Impact::Write | Impact::Conditional) => {
                if self.numbered.begin(request, cx) { RetryState::Numbered } else { RetryState::Plain }
            }
            (
                Dispatch::Request(request) | Dispatch::Unseen(request),
                Impact::Read | Impact::Unseen | Impact::Idempotent,
            ) if cx.env.is_namespaced() && request.op.is_write() => RetryState::Repeatable,
            _ => RetryState::Plain,
        }
    }

    /// Whether a procedure may start a further query, while at most `max_unsent` wait for the caller.
    pub(super) fn has_room(&self, max_unsent: usize) -> bool {
        self.unsent.len() < max_unsent
            && self.retry_queue.is_empty()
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
        self.open[id].retry.attempt()
    }

    /// Makes the retries in a namespace end by the deadlines of their first attempts. False: one is too late for that, or has lacked a
    /// majority, which is when clients give up and write through another server.
    pub(super) fn keep_first_deadlines(&mut self, cx: &RunContext) -> bool {
        let left_ms =
            |query: &OpenQuery| cx.env.timeout_ms.saturating_sub(cx.wall_ms.abs_diff(query.since_ms));
        let is_late = |query: &OpenQuery| {
            left_ms(query) == 0 || query.failure.as_ref().is_some_and(Failure::lacks_majority)
        };
        if !cx.env.is_namespaced() || self.retry_queue.iter().any(|id| is_late(&self.open[*id])) {
            return false;
        }
        for &id in &self.retry_queue {
            let left_ms = left_ms(&self.open[id]);
            if let Dispatch::Request(request) = &mut self.open[id].dispatch {
                request.timeout_ms = left_ms;
            }
        }
        true
    }

    /// Keeps the writes that wait for a retry from taking effect. One with an unknown outcome is repeated without its change, which rules out the earlier
    /// attempts. Returns the others, which the caller must end.
    pub(super) fn cancel(&mut self, cx: &mut RunContext) -> Vec<(usize, Rejected)> {
        let mut refused = Vec::new();
        for &id in &self.retry_queue {
            let query = &mut self.open[id];
            let is_recent = cx.wall_ms.abs_diff(query.since_ms) < cx.env.timeout_ms / 2;
            let (Dispatch::Request(request), Impact::Write | Impact::Conditional) =
                (&mut query.dispatch, query.impact)
            else {
                // If a read is too late, so are the writes that follow it.
                cx.is_cancelled |= !is_recent || query.failure.as_ref().is_some_and(Failure::lacks_majority);
                continue;
            };
            // A repeat that only rules out earlier attempts applies nothing, so it gets the full timeout.
            request.timeout_ms = request.timeout_ms.max(cx.env.timeout_ms);
            match (query.retry.attempt(), &query.failure) {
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
        self.retry_queue.retain(|id| refused.iter().all(|(other, _)| other != id));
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
        !self.retry_queue.is_empty() && self.in_flight == 0 && self.unsent.is_empty()
    }

    pub(super) fn wake(&mut self) {
        self.unsent.extend(self.retry_queue.drain(..));
    }

    /// Removes a request that waits for a retry, if nothing was applied and nothing is in flight. Its caller can then refuse the whole command.
    pub(super) fn give_up(&mut self, cx: &RunContext) -> Option<Caller> {
        if !self.is_stalled() || self.has_applied || cx.retries_overload || cx.env.is_namespaced() {
            return None;
        }
        let is_repeatable = |id: &usize| matches!(self.open[*id].impact, Impact::Unseen | Impact::Idempotent);
        let at = self.retry_queue.iter().rposition(|id| !is_repeatable(id))?;
        Some(self.open.remove(self.retry_queue.remove(at)).caller)
    }

    /// Takes the outcome of a request. `None`: the request is going to be sent again.
    pub(super) fn end(
        &mut self,
        id: usize,
        arrival: Arrival,
        cx: &mut RunContext,
    ) -> Option<(Caller, Ending, WriteEffect)> {
        self.in_flight -= 1;
        if let OpenQuery { retry: RetryState::Numbered, dispatch: Dispatch::Request(request), .. } =
            &mut self.open[id]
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
            Err(failure) if self.schedule_retry(id, failure, cx) => return None,
            Ok(_) if self.open[id].impact != Impact::Renewal => self.progress_ms = cx.wall_ms,
            _ => {}
        }
        let OpenQuery { caller, impact, prepare, retry, dispatch, .. } = self.open.remove(id);
        if retry.is_numbered()
            && let Dispatch::Request(mut request) = dispatch
        {
            self.numbered.end(&mut request);
            ending = ending.map_err(|failure| retry.unknown_outcome().unwrap_or(failure));
        }
        // A procedure may answer an error in a result with further writes, but not a failure.
        if cx.is_cancelled
            && matches!(&ending, Ok(Answer::Result(ChangeResult::Reply(Reply::Error(text)))) if Failure::Refused(text.clone()) == Failure::cancelled())
        {
            ending = Err(Failure::cancelled());
        }
        if let Some((sent, attempt)) = prepare.zip(cx.attempt.as_mut()) {
            ending = attempt.prepared(sent, ending, cx.env.bug);
        }
        let is_refused =
            matches!(&ending, Ok(Answer::Result(result)) if result.is_error()) || ending.is_err();
        match (impact, &ending) {
            (Impact::Unseen, &Err(Failure::Unknown { required, acked })) => {
                ending = Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }));
            }
            (Impact::Idempotent, _) if is_refused => {
                if let Some(unknown) = retry.unknown_outcome() {
                    ending = Err(unknown);
                }
            }
            _ => {}
        }
        let effect = effect_of(impact, &ending);
        self.may_have_applied |= effect != WriteEffect::Nothing || impact == Impact::Decisive;
        self.has_applied |= effect == WriteEffect::Applied;
        Some((caller, ending, effect))
    }

    /// Queues a failed request for the next tick, if a second attempt is safe and may help.
    fn schedule_retry(&mut self, id: usize, failure: &Failure, cx: &RunContext) -> bool {
        let query = &mut self.open[id];
        let is_namespaced = cx.env.is_namespaced();
        let is_first_failure = query.failure.replace(failure.clone()).is_none();
        // A first attempt that has waited for a large change must not use up the time for retries.
        if is_first_failure && is_namespaced && cx.env.deadline_ms.is_none() {
            query.since_ms = query.since_ms.max(cx.wall_ms.saturating_sub(cx.env.timeout_ms));
        }
        let facts = RetryFacts {
            impact: if query.prepare.is_some() && cx.env.bug.is(Bug::PrepareResent) {
                Impact::Unseen
            } else {
                query.impact
            },
            is_namespaced,
            is_cancelled: cx.is_cancelled,
            closes_when_cut_off: cx.env.closes_when_cut_off,
            has_applied: self.has_applied,
            only_first_is_unknown: self.numbered.only_first_is_unknown(),
            elapsed_ms: cx.wall_ms.abs_diff(query.since_ms),
        };
        let (state, action) = retry::decide(query.retry, failure, facts);
        query.retry = state;
        match action {
            RetryAction::Fail => return false,
            RetryAction::Resend => {}
            RetryAction::Repeat => {
                self.numbered.repeat(query.numbered_request(), None, cx);
                self.may_have_applied = true;
            }
            RetryAction::StoreRefusal(error) => {
                self.numbered.repeat(query.numbered_request(), Some(Change::Error { error }.encode()), cx);
            }
            RetryAction::DropNumber => self.numbered.end(query.numbered_request()),
            RetryAction::AskForLateAnswer => self.numbered.restore_first(query.numbered_request()),
        }
        if !cx.env.may_keep_waiting(query.since_ms.max(self.progress_ms), cx.wall_ms) {
            return false;
        }
        self.retry_queue.push(id);
        true
    }
}

/// Inside a transaction across slots, each read and change is a prepare. The pages of a load belong to no key yet.
fn as_prepare(query: Query, cx: &mut RunContext) -> (Query, Option<SentPrepare>) {
    let Some(attempt) = &mut cx.attempt else { return (query, None) };
    let (key, change) = match &query {
        Query::Change(_, Change::Paged(paged), _) if matches!(**paged, PagedChange::Load { .. }) => {
            return (query, None);
        }
        Query::Change(key, change, _) => (key, change.encode()),
        Query::Read(key, _) => (key, Bytes::new()),
        Query::Encoded(..) => return (query, None),
        other => unreachable!("no command in a transaction waits, lists or writes plainly: {other:?}"),
    };
    let (prepare, sent) = attempt.prepare(key, change);
    (Query::Encoded(key.clone(), prepare, Impact::Prepare), Some(sent))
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

/// Whether an unseen change has only commands, which are reads then, and scripts that cannot write.
fn is_read(change: &Change) -> bool {
    match change.target().1 {
        Change::Transaction(changes) => changes.iter().all(is_read),
        Change::Eval(script) => script.reads_only,
        Change::Paged(paged) => matches!(**paged, PagedChange::Read { .. } | PagedChange::Fetch { .. }),
        other => matches!(other, Change::Command(_) | Change::IfResultsFit { .. }),
    }
}

/// In a namespace, a change that only reads says so (rule R80).
fn encode_unseen(change: &Change, env: &Environment) -> Bytes {
    let encoded = change.encode();
    let is_declared =
        env.is_namespaced() && encoded.len() < clockwise_core::limits::SMALL_CHANGE_BYTES && is_read(change);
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

fn effect_of(impact: Impact, ending: &Ending) -> WriteEffect {
    match (impact, ending) {
        (Impact::Read | Impact::Unseen | Impact::Prepare | Impact::Renewal | Impact::Decisive, _) => {
            WriteEffect::Nothing
        }
        (_, Err(Failure::Unknown { .. })) => WriteEffect::Unknown,
        (_, Err(_)) => WriteEffect::Nothing,
        (_, Ok(Answer::Result(result))) if result.is_error() || *result == ChangeResult::Conflict => {
            WriteEffect::Nothing
        }
        (
            Impact::Conditional,
            Ok(Answer::Result(ChangeResult::Reply(Reply::Null | Reply::NullArray | Reply::Integer(0)))),
        ) => WriteEffect::Nothing,
        (_, Ok(_)) => WriteEffect::Applied,
    }
}
