//! Gives requests to a shard on the same paths as a real server, and checks the fast path against the records.

use clockwise_core::{
    base::ids::Epoch,
    protocol::outbox::Outbox,
    protocol::request::{Detail, FastKind, Op, Outcome, ReadAnswer, Receipt, Request, Ticket, WriteAnswer},
    records::storage::Storage,
    records::version::{Record, Version},
    shard::Shard,
    time::hlc::Now,
};

/// One of this many requests asks for its full outcome, as requests over HTTP do.
const WHOLE_EVERY: u64 = 4;

/// Answers a request from memory, or begins it.
pub fn begin(
    shard: &mut Shard,
    ticket: Ticket,
    request: Request,
    now: Now,
    store: &mut dyn Storage,
    out: &mut Outbox,
) {
    let (slot, key, level) = (request.slot(), &request.key, request.level);
    if request.op == Op::Get {
        let value = shard.value_from_memory(slot, key, level, now, store, out);
        if let Some(answer) = shard.read_from_memory(key, level, now, store, out) {
            value.inspect(|value| check_string(value.as_deref(), &answer.record, now));
            return out.replies.push((ticket, Outcome::Read(answer)));
        }
    }
    let detail = if ticket.0.is_multiple_of(WHOLE_EVERY) { Detail::Full } else { Detail::ValueOnly };
    shard.on_request((ticket, detail), slot, request, now, store, out);
}

/// Turns outcomes of the fast path into full outcomes, so that the checkers judge both alike.
pub fn complete_replies(epoch: Epoch, now: Now, out: &mut Outbox) {
    for (ticket, bare) in out.fast_replies.drain(..) {
        assert_ne!(bare.acks[0].member, bare.acks[1].member, "an owner counts once");
        let mut record = Record::decode(bare.record.clone()).expect("an owner has stored it");
        let receipt = Receipt { epoch, required: 2, acks: bare.acks.into_iter().collect() };
        let outcome = match bare.kind {
            FastKind::Read(_) | FastKind::Typed => {
                check_string(bare.clone().into_value().as_deref(), &record, now);
                let entry = record.plain(now.wall_ms).and_then(Version::entry);
                assert_eq!(bare.into_entry(), entry, "both paths read the same value");
                // A server replies with the value that was found, even if it expires meanwhile.
                record.versions.iter_mut().for_each(|it| it.is_found_alive = true);
                Outcome::Read(ReadAnswer::new(record, receipt))
            }
            FastKind::Written => Outcome::Written(WriteAnswer {
                reply: record.token().into(),
                time: record.hi,
                existed: true,
                receipt,
            }),
        };
        out.replies.push((ticket, outcome));
    }
}

fn check_string(found: Option<&[u8]>, record: &Record, now: Now) {
    let string = record.plain(now.wall_ms).and_then(Version::entry).filter(|entry| !entry.typed);
    assert_eq!(found, string.as_ref().map(|entry| &entry.bytes[..]), "GET and CW.GET have the same value");
}
