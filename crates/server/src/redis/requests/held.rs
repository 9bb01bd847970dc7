//! Held commands: they wait for earlier commands, without holding up the commands on other slots behind them.
//!
//! A held command has passed all checks and has its place among the replies. [`Lanes`](clockwise_commands::Lanes) says when it starts, and its deadline counts
//! from then. `CLIENT PAUSE` can still delay it, and `CLIENT KILL` or a change of rights can still refuse it.

use super::handler::{Counted, Handler};
use crate::{
    driver::ReplySize,
    limits::{CONNECTION_REPLY_BYTES, FIRST_READS},
    redis::{
        connection::{Held, Pending, PendingRun, PendingWork, access},
        render::ReplyKind,
        session::environment,
    },
    state::queues::Seq,
};
use clockwise_commands::{Call, Change, Command, Flag, LaneUse, Runner};
use clockwise_core::{
    limits::STRING_BYTES,
    protocol::request::{Level, Request},
    records::slot::Slot,
};
use clockwise_wire::resp::Args;

/// Starts a [simple](Command::is_simple) command, or holds it if its lane is not free.
#[inline(never)]
pub(crate) fn start_or_hold(handler: &mut Handler<'_>, call: Call, args: &Args, uses: LaneUse) {
    let client = &mut *handler.client;
    let key = call.command.key().expect("a simple command has a key").clone();
    let pending = Pending {
        key,
        command: client.command.take(),
        lane: Some(uses.lane),
        ..Pending::new(handler.metric, 0, PendingWork::Run)
    };
    let (seq, read) = (client.replies.start(pending), client.read_level());
    if client.held.lanes.is_free(&uses) {
        client.held.lanes.start(uses);
        return start(handler, seq, uses.slot, read, call);
    }
    if !call.has_small_reply() {
        let mut bytes = client.estimate(ReplySize::Foreign, handler.queues.large_reply);
        // The estimate of a new connection has seen no reply yet.
        if uses.is_ordered() && seq < FIRST_READS as Seq && call.spec.has_flag(Flag::ReadOnly) {
            bytes = bytes.max(CONNECTION_REPLY_BYTES / FIRST_READS);
        }
        client.replies.charge(seq, bytes);
    }
    // A script or a transaction is larger than its arguments.
    let change_bytes =
        if let Command::Modify { change, .. } = &call.command { change.held_bytes() } else { 0 };
    let bytes = size_of::<(Call, Held)>() + args.frame_bytes().max(change_bytes);
    let checked = client.due.is_none().then(|| (args.clone(), client.session.login.revision()));
    client.held.bytes += bytes;
    client.held.without_request += 1;
    client.held.lanes.hold(uses, call, Held { seq, slot: uses.slot, bytes, checked, read });
    handler.account();
}

/// Starts the held commands whose lanes are idle.
pub(super) fn start_rounds(handler: &mut Handler<'_>) {
    while handler.client.held.lanes.has_round()
        && !handler.client.held.awaits_write
        && !waits_for_pause(handler)
    {
        handler.follow_policy();
        let mut env = environment(&handler.client.session, handler.driver);
        let mut round = handler
            .client
            .held
            .lanes
            .next_round(&env, handler.driver.in_flight.round_pace().share())
            .expect("a lane is idle");
        round.commands.retain(|(_, held)| is_still_allowed(handler, held));
        if !round.is_shared || round.commands.is_empty() {
            round
                .commands
                .into_iter()
                .for_each(|(call, held)| start(handler, held.seq, held.slot, held.read, call));
            continue;
        }
        let client = &mut *handler.client;
        for (call, held) in &round.commands {
            let pending = client.replies.get_mut(held.seq).expect("a held command keeps its place");
            pending.started_us = handler.driver.reading.mono_us;
            if call.may_write() {
                client.written.note_write(&pending.key, handler.connections);
            }
        }
        let places: Vec<Seq> = round.commands.iter().map(|(_, held)| held.seq).collect();
        let first = places[0];
        client.held.without_request += places.len() - 1;
        client.replies.get_mut(first).expect("a held command keeps its place").work =
            PendingWork::Round(places);
        let now_ms = handler.driver.reading.now.mono_ms;
        let share = env
            .is_namespaced()
            .then(|| handler.driver.in_flight.round_pace().begin(round.commands.len(), now_ms));
        env.accepts_lease &= round.commands.iter().all(|(_, held)| !held.read.strict);
        let mut runner = Runner::of_round(round.commands.iter().map(|(call, _)| call), env);
        runner.pace(usize::MAX);
        // After large replies the round reserves memory first: the result of a write cannot be dropped.
        let may_be_large = round.commands.iter().any(|(call, _)| !call.has_small_reply());
        let wanted_bytes =
            if may_be_large { client.estimate(ReplySize::Foreign, 0).min(STRING_BYTES) } else { 0 };
        let may_write = round.commands.iter().any(|(call, _)| call.may_write());
        client
            .runs
            .start(first, PendingRun { wanted_bytes, may_write, share, ..PendingRun::new(runner, true) });
    }
}

/// A round has ended. Scripts of the next one may run on this thread for milliseconds. So the replies leave first, and the clients
/// work meanwhile.
pub(super) fn reply_before_scripts(handler: &mut Handler<'_>) {
    let next = handler.client.held.lanes.held().next();
    if next.is_some_and(|(call, _)| matches!(call.command, Command::Modify { change: Change::Eval(_), .. })) {
        handler.client.held.awaits_write = true;
        handler.mark_dirty();
    }
}

/// Whether the held commands must wait for the end of a pause. Once one waits, all do, so that none overtakes it.
fn waits_for_pause(handler: &mut Handler<'_>) -> bool {
    let (held, driver) = (&mut handler.client.held, &*handler.driver);
    let holds = |is_write| driver.shared.admin.pause.holds(is_write, driver.reading.now.mono_ms);
    if !held.is_paused && holds(true) && holds(held.lanes.held().any(|(call, _)| call.may_write())) {
        held.is_paused = true;
        handler.queues.paused.push(handler.connection);
    }
    held.is_paused
}

/// Answers a command with an error if the connection was killed, or if the rights have changed and forbid it.
fn is_still_allowed(handler: &mut Handler<'_>, held: &Held) -> bool {
    handler.client.held.bytes -= held.bytes;
    handler.client.held.without_request -= 1;
    let checked = match &held.checked {
        Some(_) if handler.client.held.is_killed => Err("ERR the connection was killed".to_owned()),
        Some((args, revision)) if handler.client.session.login.revision() != *revision => {
            access::check_held(handler.client, handler.driver, args)
        }
        _ => Ok(()),
    };
    checked.map_err(|text| handler.finish_with(held.seq, Counted::No, |writer| writer.error(&text))).is_ok()
}

#[inline(always)]
fn start(handler: &mut Handler<'_>, seq: Seq, slot: Slot, read: Level, call: Call) {
    let (reading, has_small_reply) = (handler.driver.reading, call.has_small_reply());
    let (key, op, kind) = ReplyKind::request_of(call.command, reading.now.wall_ms);
    let detail = kind.detail();
    let pending = handler.client.replies.get_mut(seq).expect("a held command keeps its place");
    pending.started_us = reading.mono_us;
    pending.work = PendingWork::One(kind);
    let session = &handler.client.session;
    let level = if op.is_write() { session.levels.write } else { read };
    let request = Request { key, op, level, timeout_ms: session.timeout_ms };
    let bytes = handler.submit(detail, (seq, 0), slot, request);
    handler.client.replies.charge(seq, if has_small_reply { 0 } else { bytes });
}
