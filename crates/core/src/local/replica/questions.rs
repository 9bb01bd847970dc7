//! The questions of repair that this shard has put to other owners (rule R131).
//!
//! Each question gets exactly one answer: if none comes, this shard declines the question itself. How much may be asked, and how long an
//! answer may take, follows the link to the peer.

use super::{Context, transfers};
use crate::{
    Knob,
    base::{ids::MemberNumber, rate_limit::RateLimit, small_map::SmallMap},
    knob,
    limits::{ANSWER_PATIENCE_MS, EXCHANGE_BYTES, PULL_WINDOW_BYTES},
    membership::layout_log::Stage,
    protocol::message::{Answer, Asker, Body, Exchange, Fitness, Question, QuestionId},
    protocol::task::FetchId,
    records::{slot::Slot, storage::Refusal},
};
use alloc::{collections::BTreeMap, vec::Vec};

/// The smallest window. It holds four pages, so that the link stays busy while one is stored.
const LEAST_WINDOW_BYTES: Knob = knob!(LEAST_WINDOW_BYTES, 64 * 1024, 16_384..=32_768);
/// An answer that takes this much longer than a ping has waited in a queue.
const QUEUED_MS: u64 = 250;

/// What is known of the way from one peer.
#[derive(Debug)]
struct Link {
    /// The expected size of all open answers stays near this.
    window_bytes: usize,
    expected_bytes: usize,
    /// The size of recent answers. An open one is expected to have it.
    average_bytes: usize,
    /// The longest recent round trip.
    slowest_ms: u64,
    narrowed_ms: u64,
}

impl Link {
    fn new() -> Link {
        let least = LEAST_WINDOW_BYTES.get();
        let window_bytes = (4 * least).min(PULL_WINDOW_BYTES.get());
        Link { window_bytes, expected_bytes: 0, average_bytes: least / 4, slowest_ms: 0, narrowed_ms: 0 }
    }

    /// Halves the window, once for all questions that were open together.
    fn narrow(&mut self, asked_ms: u64, now_ms: u64) {
        if asked_ms >= self.narrowed_ms {
            (self.window_bytes, self.narrowed_ms) =
                ((self.window_bytes / 2).max(LEAST_WINDOW_BYTES.get()), now_ms);
        }
    }
}

#[derive(Debug)]
struct OpenQuestion {
    fetch: FetchId,
    expected_bytes: usize,
    /// The time that a long record may need.
    transit_ms: u64,
}

/// What keeps a question back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Throttle {
    /// The shard's budget for transfers, or the window of the link.
    Budget,
    /// The operator's limit for layout changes or for other data centres.
    RateLimit,
}

/// The open questions, and the links that they use.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    open: BTreeMap<QuestionId, OpenQuestion>,
    links: SmallMap<MemberNumber, Link>,
    /// The operator's limit for layout changes.
    pub(crate) moves: RateLimit,
    /// The size of all questions and answers that were sent, apart from those of rebuilds.
    pub(crate) sent_bytes: u64,
}

impl Questions {
    /// Whether another question may be asked. If not, the caller tries again after an answer or a tick.
    pub(crate) fn admit(fetch: FetchId, cx: &Context<'_>) -> Result<(), Throttle> {
        let Questions { open, links, moves, .. } = &cx.replica.questions;
        // A copy refills the windows at each answer, and would keep the other askers out until it ends.
        let has_share = || open.values().any(|it| it.fetch.asker == fetch.asker);
        if links.get(&fetch.peer).is_some_and(|link| link.expected_bytes >= link.window_bytes) && has_share()
        {
            return Err(Throttle::Budget);
        }
        if fetch.asker == Asker::Round {
            return Ok(());
        }
        // A long record on one link must not stop the others.
        let expected_bytes: usize =
            links.values().map(|link| link.expected_bytes.min(link.window_bytes)).sum();
        let is_crowded = expected_bytes >= transfers::most_pending_bytes(cx) && has_share();
        if is_crowded || !transfers::may_step(cx) || cx.store.admits() == Err(Refusal::Backlog) {
            return Err(Throttle::Budget);
        }
        let is_limited =
            obeys_dc_limit(fetch) && !cx.may_fetch_from(fetch.peer) || is_move(fetch, cx) && !moves.allows();
        if is_limited { Err(Throttle::RateLimit) } else { Ok(()) }
    }

    /// The size at which a page from this peer should end, and the most that it may have.
    pub(crate) fn page_bytes(peer: MemberNumber, cx: &mut Context<'_>) -> (usize, usize) {
        let link = cx.replica.questions.links.entry(peer).or_insert_with(Link::new);
        let bytes = (link.window_bytes / 4).min(EXCHANGE_BYTES.get());
        (bytes, (2 * bytes).max(4 * link.average_bytes))
    }

    /// `known_bytes`: the answer is known to be at least this long.
    pub(crate) fn ask(fetch: FetchId, question: Question, known_bytes: usize, cx: &mut Context<'_>) {
        let id = QuestionId { number: cx.next_request_id(), asked_ms: cx.now.mono_ms };
        let questions = &mut cx.replica.questions;
        let link = questions.links.entry(fetch.peer).or_insert_with(Link::new);
        let expected_bytes = link.average_bytes.max(known_bytes);
        link.expected_bytes += expected_bytes;
        // Long records that were asked for earlier come first.
        let long_bytes = if expected_bytes > EXCHANGE_BYTES.real { link.expected_bytes } else { 0 };
        let transit_ms = transfers::transit_ms(long_bytes);
        questions.open.insert(id, OpenQuestion { fetch, expected_bytes, transit_ms });
        if fetch.asker != Asker::Rebuild {
            questions.sent_bytes += question.bytes() as u64;
        }
        let ask = Exchange::Ask { id, asker: fetch.asker, question };
        cx.send(fetch.peer, Some(fetch.slot), 0, Body::Exchange(ask));
    }

    /// Returns who waits for this answer.
    pub(crate) fn answered(
        from: MemberNumber,
        id: QuestionId,
        answer: &Answer,
        cx: &mut Context<'_>,
    ) -> Option<FetchId> {
        let (now_ms, bytes) = (cx.now.mono_ms, answer.bytes());
        // The time of another process says nothing.
        let link = cx.replica.questions.links.get_mut(&from);
        let link = link.filter(|_| id.number >> u32::BITS == u64::from(cx.config.starts))?;
        let trip_ms = now_ms.saturating_sub(id.asked_ms);
        link.slowest_ms = trip_ms.max(link.slowest_ms - link.slowest_ms.div_ceil(8));
        link.average_bytes = (3 * link.average_bytes + bytes) / 4;
        if trip_ms > cx.liveness.fastest_ms(from) + QUEUED_MS {
            link.narrow(id.asked_ms, now_ms);
        } else {
            link.window_bytes = (link.window_bytes + bytes / 4).min(PULL_WINDOW_BYTES.get());
        }
        let fetch = cx.replica.questions.close(id, from)?;
        transfers::charge_answer(fetch.asker, answer, cx);
        if obeys_dc_limit(fetch) {
            cx.fetched(from, bytes);
        }
        if is_move(fetch, cx) {
            cx.replica.questions.moves.spend(bytes);
        }
        Some(fetch)
    }

    /// The expected size of the open answers to one asker.
    pub(crate) fn awaited_bytes(&self, asker: Asker) -> u64 {
        self.open
            .values()
            .filter(|open| open.fetch.asker == asker)
            .map(|open| open.expected_bytes as u64)
            .sum()
    }

    /// Ends a question to this peer. Returns who has asked it.
    pub(crate) fn close(&mut self, id: QuestionId, peer: MemberNumber) -> Option<FetchId> {
        self.open.get(&id).filter(|open| open.fetch.peer == peer)?;
        let open = self.open.remove(&id)?;
        self.links.get_mut(&peer)?.expected_bytes -= open.expected_bytes;
        Some(open.fetch)
    }

    /// Ends the questions whose answers will not come.
    pub(crate) fn close_lost(&mut self, is_lost: impl Fn(FetchId) -> bool) -> Vec<FetchId> {
        let lost = self.open.iter().filter(|(_, open)| is_lost(open.fetch));
        let lost: Vec<_> = lost.map(|(id, open)| (*id, open.fetch.peer)).collect();
        lost.into_iter().filter_map(|(id, peer)| self.close(id, peer)).collect()
    }

    /// Time passed: ends the questions whose answers are overdue.
    pub(crate) fn close_overdue(cx: &mut Context<'_>) -> Vec<FetchId> {
        let now_ms = cx.now.mono_ms;
        cx.replica.questions.moves.refill(now_ms);
        let Questions { open, links, .. } = &cx.replica.questions;
        let is_overdue = |id: &QuestionId, peer: MemberNumber, transit_ms: u64| {
            let works = cx.liveness.is_live(peer) && cx.fitness(peer) != Fitness::HungDisk;
            let slow_ms = links.get(&peer).map_or(0, |link| transit_ms.max(4 * link.slowest_ms));
            now_ms >= id.asked_ms + ANSWER_PATIENCE_MS + if works { slow_ms } else { 0 }
        };
        let old = open.iter().take_while(|(id, _)| now_ms >= id.asked_ms + ANSWER_PATIENCE_MS);
        let overdue = old.filter(|(id, open)| is_overdue(id, open.fetch.peer, open.transit_ms));
        let overdue: Vec<_> = overdue.map(|(id, open)| (*id, open.fetch.peer)).collect();
        let questions = &mut cx.replica.questions;
        let close = |(id, peer): (QuestionId, MemberNumber)| {
            questions.links.get_mut(&peer)?.narrow(id.asked_ms, now_ms);
            questions.close(id, peer)
        };
        overdue.into_iter().filter_map(close).collect()
    }
}

/// GC frees space, and a catch-up ends the stage in which writes need two quorums. Neither is charged, because their debt could grow
/// without end and stop all other repair.
fn obeys_dc_limit(fetch: FetchId) -> bool {
    !matches!(fetch.asker, Asker::Round | Asker::CatchUp)
}

fn is_move(fetch: FetchId, cx: &Context<'_>) -> bool {
    fetch.asker == Asker::Rebuild && is_moving_here(fetch.slot, cx)
}

/// Whether a layout change is copying the slot to this server.
pub(crate) fn is_moving_here(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy && cx.gains(slot)
}
