//! Renders outcomes as replies in a connection's output, and counts them.

use super::{
    pending::{Pending, PendingWork, Ready},
    queues::{Queues, raise_estimate},
    state::Connection,
};
use crate::{
    driver::Driver,
    limits::CLIENT_READ_BYTES,
    redis::render::{ReplyKind, Verdict, draft_for_read, write_outcome},
    system::clock::Reading,
};
use clockwise_commands::{Metric, collection::WRONG_TYPE};
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::ReplyWriter;

/// Renders a reply and the replies that waited for it, as far as they fit the output.
#[inline(always)]
pub(crate) fn render_replies(
    mut next: Option<Ready>,
    client: &mut Connection,
    driver: &Driver,
    queues: &mut Queues,
) {
    let protocol = client.session.protocol;
    while let Some(mut ready) = next {
        if let Ready::One(Pending { metric: Metric::Eval | Metric::Exec, .. }, outcome) = &ready {
            client.audit_outcome(driver, outcome);
        }
        let (out, expected) = (client.output.buffer(), ready.bytes());
        let begin = out.len();
        if expected > CLIENT_READ_BYTES {
            make_room(out, &mut ready, expected);
        }
        let mut parts = 1;
        let writer = &mut ReplyWriter::new(out, protocol);
        let counted = match &ready {
            Ready::Value(pending, value) => {
                writer.optional(value.as_deref());
                Some((pending, Verdict::Done))
            }
            Ready::Entry(pending, entry) => {
                entry_reply(pending, entry.as_deref(), &driver.reading, writer);
                Some((pending, Verdict::Done))
            }
            Ready::Done(pending) => {
                if pending.metric == Metric::Expire {
                    writer.integer(1)
                } else {
                    writer.ok()
                }
                Some((pending, Verdict::Done))
            }
            Ready::One(pending @ Pending { work: PendingWork::One(kind), .. }, outcome) => {
                let mut published = Vec::new();
                let verdict = write_outcome(kind, outcome, driver, &mut published, writer);
                if !published.is_empty() {
                    client.subscriber.iter_mut().for_each(|it| it.on_script_result(&published));
                    queues.pubsub.outgoing.push_all(driver, client.session.database, &published);
                }
                Some((pending, verdict))
            }
            Ready::Ran(pending, reply) => {
                parts = reply.requests.max(1);
                out.extend_from_slice(&reply.bytes);
                Some((pending, reply.verdict))
            }
            Ready::Bytes(bytes) => {
                out.extend_from_slice(bytes);
                None
            }
            Ready::One(..) => None,
        };
        driver.metrics.traffic.replied(&out[begin..]);
        if let Some(counters) = client.session.login.counters() {
            let took_us = |it: &Pending| driver.reading.mono_us.saturating_sub(it.started_us);
            counters.count_reply(&out[begin..], counted.map(|(it, _)| (it.metric, it.command, took_us(it))));
        }
        if let Some((pending, verdict)) = counted {
            if begin == 0 {
                client.cork.note_first(pending);
            }
            count_ended(pending, verdict, client, driver, queues);
        }
        // For a command over several keys, the size per key.
        let bytes = (client.output.buffer().len() - begin) / parts;
        if client.is_silent() {
            client.output.buffer().truncate(begin);
        }
        client.replied(bytes);
        let is_get = || counted.is_some_and(|(pending, _)| matches!(pending.metric, Metric::Get));
        raise_estimate(&mut queues.large_reply, bytes, is_get);
        next = client.next_reply();
    }
}

#[inline(always)]
fn count_ended(
    pending: &Pending,
    verdict: Verdict,
    client: &mut Connection,
    driver: &Driver,
    queues: &mut Queues,
) {
    let counters = &driver.metrics.commands[pending.metric];
    match verdict {
        Verdict::Done => counters.done.one(),
        Verdict::Rejected => counters.rejected.one(),
        Verdict::Unknown => counters.unknown.one(),
    }
    if verdict == Verdict::Unknown && may_have_published(pending, client) {
        queues.pubsub.outgoing.push_gap(driver);
    }
    queues.ended.push((pending.metric, pending.started_us));
    note_if_slow(pending, client, driver);
}

/// Whether the result of a command would have had messages, which are lost with it.
fn may_have_published(pending: &Pending, client: &Connection) -> bool {
    matches!(pending.metric, Metric::Eval | Metric::Exec) && client.results_carry_messages()
}

#[inline(always)]
fn note_if_slow(pending: &Pending, client: &Connection, driver: &Driver) {
    driver.shared.admin.slow_log.note(
        pending.metric,
        &pending.key,
        driver.reading.mono_us.saturating_sub(pending.started_us),
        || {
            (
                client.session.database.namespace().zip(client.session.login.namespace()),
                client.remote,
                &client.session.name,
            )
        },
    );
}

/// Prepares the output for a large reply. A rendered reply becomes the buffer of an empty output, which saves a copy.
#[inline(never)]
fn make_room(out: &mut Vec<u8>, ready: &mut Ready, expected: usize) {
    match ready {
        Ready::Bytes(bytes) if out.is_empty() => std::mem::swap(out, bytes),
        Ready::Ran(_, reply) if out.is_empty() => std::mem::swap(out, &mut reply.bytes),
        // Reserved exactly: a buffer that grows by doubling takes up to twice the memory.
        _ => out.reserve_exact(expected + expected / 64),
    }
}

/// Writes the reply to a read on the fast path: to a `GET` that has found a collection, or to any other command.
#[inline(never)]
fn entry_reply(pending: &Pending, entry: Option<&Entry>, reading: &Reading, writer: &mut ReplyWriter<'_>) {
    let PendingWork::One(ReplyKind::Read(read)) = &pending.work else { return writer.error(WRONG_TYPE) };
    writer.reply(&read.reply(&draft_for_read(entry.cloned(), reading)));
}
