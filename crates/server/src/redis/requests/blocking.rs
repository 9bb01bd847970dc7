//! Blocking pops and reads of streams. The server's [`WaitList`] says when a client pops, and this module sends the pop and the reply.
//!
//! A pop that is under way is never given up. Whatever ends the wait meanwhile takes effect only if the pop gets nothing, and elements
//! for a client that has gone are pushed back.

use super::handler::{Counted, Handler};
use crate::{
    driver::{Driver, Requester},
    redis::{
        connection::{Connection, PendingPop, PendingRun, PendingWork, PopState, access},
        session::environment,
    },
    state::queues::{Port, ReplyTo, Seq},
};
use clockwise_commands::{
    Answer, CommandResult, Ending, Failure, Notice, Pop, PopFinding, PopTimeout, Runner, WaitList,
    collection::WRONG_TYPE,
};
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Detail, Level, Need, Rejected, Request},
};
use clockwise_wire::resp::Reply;

fn pop_at(client: &mut Connection, seq: Seq) -> Option<&mut PendingPop> {
    match &mut client.replies.get_mut(seq)?.work {
        PendingWork::Pop(pending) => Some(pending),
        _ => None,
    }
}

fn update<T>(driver: &Driver, input: impl FnOnce(&mut WaitList<ReplyTo>) -> T) -> T {
    driver.shared.admin.blocked.update(&driver.shared.mailboxes, input)
}

/// Starts a blocking pop. All commands before it are finished.
pub(crate) fn begin(handler: &mut Handler<'_>, mut pop: Pop) {
    if handler.client.lifecycle.has_hung_up() {
        return handler.disconnect();
    }
    if handler.driver.is_stopping() || handler.driver.core().is_none() {
        return handler.refuse(Rejected::NotReady);
    }
    pop.join_slots();
    let (now_ms, seq) = (handler.driver.reading.now.mono_ms, handler.client.replies.next_seq());
    let deadline_ms =
        if let PopTimeout::AfterMs(timeout_ms) = pop.timeout { now_ms.checked_add(timeout_ms) } else { None };
    let address = ReplyTo { shard: handler.driver.id, connection: handler.connection, seq };
    let waiter = update(handler.driver, |list| list.add_pop(address, &pop, deadline_ms, now_ms));
    let revision = handler.client.session.login.revision();
    let pending = PendingPop { pop, waiter, revision, state: PopState::Waiting };
    handler.begin_barrier(PendingWork::Pop(Box::new(pending)));
    handler.queues.pops += 1;
    handler.account();
    // The flush returns an idle shard to short ticks, which check the timeout.
    handler.driver.flush.schedule();
}

/// Carries out a notice of the wait list. The pop may have ended since.
pub(super) fn on_notice(handler: &mut Handler<'_>, seq: Seq, notice: Notice) {
    let Some(pending) = pop_at(handler.client, seq).filter(|it| matches!(it.state, PopState::Waiting)) else {
        return;
    };
    match notice {
        Notice::Turn(key) => take_turn(handler, seq, key),
        Notice::Blocked => {
            pending.pop.is_blocked = true;
            handler.driver.metrics.blocked_pops.one();
            if let Some(counters) = handler.client.session.login.counters() {
                counters.set_blocked(true);
            }
        }
        Notice::TimedOut => answer(handler, seq, &Reply::NullArray),
        Notice::WrongType => answer(handler, seq, &Reply::Error(WRONG_TYPE.into())),
    }
}

fn take_turn(handler: &mut Handler<'_>, seq: Seq, key: usize) {
    handler.follow_policy();
    let (client, reading) = (&*handler.client, handler.driver.reading);
    let pending = client.blocking_pop().expect("the caller has found the pop");
    let allowed = match () {
        () if client.lifecycle.is_closing() => return answer(handler, seq, &Reply::NullArray),
        () if client.session.login.revision() == pending.revision => Ok(()),
        () => access::check_held(client, handler.driver, pending.pop.args()),
    };
    if let Err(text) = allowed {
        return answer(handler, seq, &Reply::Error(text.into()));
    }
    let (shared, is_namespaced) = (&handler.driver.shared, client.session.database.namespace().is_some());
    if is_namespaced {
        shared.admin.blocked.note_turn(reading.now.mono_ms);
    }
    if shared.admin.pause.holds(pending.pop.writes(), reading.now.mono_ms)
        || is_namespaced && shared.lifecycle.stopping()
    {
        return update(handler.driver, |list| {
            list.end_turn(pending.waiter, PopFinding::Refused, reading.now.mono_ms)
        });
    }
    let (runner, name) = (
        Runner::of_turn(&pending.pop, key, environment(&client.session, handler.driver)),
        pending.pop.keys()[key].clone(),
    );
    // Latency metrics and the slow log count the last pop, and not the wait.
    let place = handler.client.replies.get_mut(seq).expect("the caller has found the pop");
    place.started_us = reading.mono_us;
    place.key = name;
    run(handler.client, seq, runner, PopState::Popping { ending: None });
}

fn run(client: &mut Connection, seq: Seq, runner: Runner, state: PopState) {
    let pending = pop_at(client, seq).expect("the caller has found the pop");
    pending.state = state;
    let run = PendingRun::new(runner, pending.pop.writes());
    client.runs.start(seq, run);
}

/// The runner of the pop at `seq` has ended. Returns the result if it is the reply.
pub(super) fn on_ending(handler: &mut Handler<'_>, seq: Seq, ending: Ending) -> Option<CommandResult> {
    let is_last = handler.client.blocking_pop().is_some_and(PendingPop::has_last_turn);
    let is_gone = if is_last { handler.client.has_gone() } else { handler.client.lifecycle.is_closing() };
    let gone = is_gone.then(|| environment(&handler.client.session, handler.driver));
    let pending = pop_at(handler.client, seq).expect("the caller has found the pop");
    let (finding, result) =
        (PopFinding::of_turn(&mut pending.pop, &ending), ending.and_then(Answer::into_result));
    let ending = match std::mem::replace(&mut pending.state, PopState::Waiting) {
        PopState::Popping { ending } => ending,
        PopState::LastTurn => None,
        PopState::Waiting | PopState::PushingBack => {
            pushed_back(handler, seq, result.err(), finding);
            return None;
        }
    };
    update(handler.driver, |list| list.end_turn(pending.waiter, finding, handler.driver.reading.now.mono_ms));
    if let (Some(env), PopFinding::Elements, Ok(elements)) = (gone, finding, &result)
        && let Some(runner) = Runner::of_push_back(&pending.pop, elements.clone(), env)
    {
        run(handler.client, seq, runner, PopState::PushingBack);
    } else if finding.is_final() {
        forget(handler, seq);
        return Some(result);
    } else if let Some(reply) = ending {
        answer(handler, seq, &reply);
    } else if is_last {
        end_without_reply(handler, seq);
    }
    None
}

fn pushed_back(handler: &mut Handler<'_>, seq: Seq, failure: Option<Failure>, finding: PopFinding) {
    if finding == PopFinding::Elements {
        handler.driver.metrics.pushed_back.one();
    } else {
        handler.driver.metrics.not_pushed_back.one();
        let why =
            failure.as_ref().map_or_else(|| "the key is full or has another type".into(), Failure::text);
        tracing::warn!(
            remote = %handler.client.remote,
            why,
            "a client has gone during its blocking pop, and pushing its elements back has failed"
        );
    }
    answer(handler, seq, &Reply::NullArray);
}

/// Ends the wait of a connection with this reply, unless a pop that is under way gets elements. Returns whether the connection waited.
pub(crate) fn interrupt(handler: &mut Handler<'_>, reply: Reply) -> bool {
    let Some(seq) = handler.client.barrier else { return false };
    let Some(pending) = pop_at(handler.client, seq) else { return false };
    match &mut pending.state {
        PopState::Waiting => answer(handler, seq, &reply),
        PopState::Popping { ending } => _ = ending.get_or_insert(reply),
        PopState::LastTurn | PopState::PushingBack => return false,
    }
    true
}

/// The input of a connection has ended. A client that waits counts as gone, also if it has closed only its sending side.
pub(crate) fn abandon(handler: &mut Handler<'_>) {
    if handler.client.blocking_pop().is_some_and(|pending| !pending.has_last_turn()) {
        handler.disconnect();
        interrupt(handler, Reply::NullArray);
    }
}

/// The server stops. Standalone clients reconnect after a close, but may exit after an error.
pub(crate) fn on_stop(handler: &mut Handler<'_>) {
    let client = &mut *handler.client;
    // A Sentinel client must still be told of the new master.
    if client.port == Port::Sentinel {
        return;
    }
    let may_follow_sentinel =
        client.port == Port::Plain && handler.driver.shared.settings.sentinel_socket.is_some();
    if may_follow_sentinel || client.session.database.namespace().is_some() {
        client.begun_before_stop = Some(Seq::MAX);
        return send_away(handler);
    }
    client.begun_before_stop = client.last_begun();
    client.wake();
    interrupt(handler, Reply::Error(Failure::Rejected(Rejected::NotReady).text().into()));
}

/// Ends a wait without a reply, and closes the connection once the commands that have begun are answered.
pub(crate) fn send_away(handler: &mut Handler<'_>) {
    handler.client.wake();
    handler.client.lifecycle.drain();
    finish_turn(handler);
    handler.queues.leaving.push(handler.connection);
}

/// The connection is about to close. A pop that is under way still gives its elements to the client: those of a move could not go back.
fn finish_turn(handler: &mut Handler<'_>) {
    let Some(seq) = handler.client.barrier else { return };
    let Some(pending) = pop_at(handler.client, seq) else { return };
    match pending.state {
        PopState::Waiting => end_without_reply(handler, seq),
        PopState::Popping { .. } => pending.state = PopState::LastTurn,
        PopState::LastTurn | PopState::PushingBack => {}
    }
}

/// The replies of earlier commands are still sent.
fn end_without_reply(handler: &mut Handler<'_>, seq: Seq) {
    forget(handler, seq);
    handler.finish(seq, Counted::No, Vec::new());
}

/// Finishes a pop that has got no elements.
fn answer(handler: &mut Handler<'_>, seq: Seq, reply: &Reply) {
    forget(handler, seq);
    handler.finish_with(seq, Counted::Done, |writer| writer.reply(reply));
}

/// Takes a pop out of the wait list and of the counts.
fn forget(handler: &mut Handler<'_>, seq: Seq) {
    let pending = pop_at(handler.client, seq).expect("the caller has found the pop");
    update(handler.driver, |list| list.remove(pending.waiter));
    let blocked = &handler.driver.metrics.blocked_pops;
    blocked.set(blocked.get() - u64::from(pending.pop.is_blocked));
    if pending.pop.is_blocked
        && let Some(counters) = handler.client.session.login.counters()
    {
        counters.set_blocked(false);
    }
    handler.queues.pops -= 1;
}

/// Time passed, in a shard that has blocking pops: times out clients, and probes keys.
pub(crate) fn on_tick(driver: &mut Driver) {
    let now_ms = driver.reading.now.mono_ms;
    let is_paused = driver.shared.admin.pause.holds(true, now_ms);
    let probes = update(driver, |list| {
        list.expire(now_ms);
        if is_paused { Vec::new() } else { list.due_probes(now_ms) }
    });
    // The lowest level, which is a majority for a change: a client may need fewer owners than the default level does.
    let level = Level { need: Need::One, strict: false };
    for probe in probes {
        let ((key, op), requester) = (probe.request(), Requester::Probe(Box::new(probe)));
        driver.submit(Detail::Full, requester, Request { key, op, level, timeout_ms: DEFAULT_TIMEOUT_MS });
    }
}
