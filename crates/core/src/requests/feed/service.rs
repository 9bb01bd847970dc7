//! Asks all members for a page of changes, and answers the questions of other servers.

use super::{
    page::{are_enough, merge},
    query::ChangesQuery,
    rows::ChangeLister,
};
use crate::{
    Knob,
    base::ids::{Epoch, MemberNumber},
    base::small_sort::SmallSort,
    knob,
    limits::FEED_FENCE_MS,
    local::{hints::Hints, replica::Context},
    protocol::message::{Body, Fitness},
    protocol::request::{Outcome, Receipt, Rejected, RmwAnswer, Ticket},
    records::{slot::Slot, storage::Page},
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The most questions of readers that wait for members.
const ROUNDS: Knob = knob!(ROUNDS, 512, 40..=64);
/// The longest wait for a majority.
const MAJORITY_MS: u64 = 15_000;
/// The further wait for the other members, ...
const PATIENCE_MS: u64 = 300;
/// ... and if going on without one would cost a second scan, or has long kept GC waiting.
const LONG_PATIENCE_MS: u64 = 3_000;

/// A question that was sent to members.
#[derive(Debug)]
struct ChangeRound {
    ticket: Ticket,
    query: ChangesQuery,
    epoch: Epoch,
    began_ms: u64,
    patience_ms: u64,
    /// When a majority is enough.
    settles_ms: u64,
    awaited: Vec<MemberNumber>,
    answers: Vec<(MemberNumber, Bytes)>,
}

impl ChangeRound {
    fn is_over(&self, cx: &Context<'_>) -> bool {
        let answered = || Vec::from_iter(self.answers.iter().map(|(member, _)| *member));
        !self.awaited.iter().any(|member| cx.is_live(*member))
            || cx.now.mono_ms >= self.began_ms + MAJORITY_MS
            || cx.now.mono_ms >= self.settles_ms && are_enough(&self.query, &answered(), cx)
    }

    fn finish(self, cx: &mut Context<'_>) {
        let answers = if self.epoch == cx.layout.epoch() { self.answers } else { Vec::new() };
        let answer = RmwAnswer { reply: merge(self.query, answers, cx), receipt: Receipt::default() };
        cx.out.replies.push((self.ticket, Outcome::Changed(answer)));
    }
}

/// The part of a shard in change feeds.
#[derive(Debug, Default)]
pub(crate) struct FeedService {
    rounds: BTreeMap<u64, ChangeRound>,
    lister: ChangeLister,
}

impl FeedService {
    pub(crate) fn has_work(&self) -> bool {
        !self.rounds.is_empty() || self.lister.has_work()
    }

    /// A reader asks.
    pub(crate) fn begin(
        &mut self,
        ticket: Ticket,
        mut query: ChangesQuery,
        hints: &Hints,
        cx: &mut Context<'_>,
    ) {
        if self.rounds.len() >= ROUNDS.get() {
            return cx.out.replies.push((ticket, Outcome::Rejected(Rejected::Overloaded)));
        }
        let (me, everyone) = (cx.config.me, cx.layout_record.everyone());
        let mut live = Vec::from_iter(everyone.iter().map(|it| it.number).filter(|it| cx.is_live(*it)));
        live.small_sort_by_key(|it| (cx.is_late(*it) || cx.is_unfit(*it), *it != me, !cx.is_near(*it)));
        // A member that catches up would make the reader scan again and again.
        let fit = Vec::from_iter(live.iter().copied().filter(|it| cx.fitness(*it) != Fitness::Behind));
        let asked = if fit.len() < live.len() && are_enough(&query, &fit, cx) { fit } else { live };
        let is_overdue = query.floor().wall_ms() + 3 * FEED_FENCE_MS.real < cx.now.wall_ms;
        let is_patient = asked.len() == everyone.len() && (is_overdue || query.is_scan());
        query.address(asked.clone(), cx);
        let (number, mut content) = (cx.next_request_id(), Vec::new());
        query.encode(&mut content);
        let body = Body::Changes { is_answer: false, round: number, content: content.into() };
        cx.send_all(asked.iter().copied().filter(|it| *it != me).collect(), Some(query.cell), 0, body);
        if asked.contains(&me) {
            self.lister.asked((me, number, query.cell), &query, hints, cx);
        }
        let round = ChangeRound {
            ticket,
            query,
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            patience_ms: if is_patient { LONG_PATIENCE_MS } else { PATIENCE_MS },
            settles_ms: u64::MAX,
            awaited: asked,
            answers: Vec::new(),
        };
        self.rounds.insert(number, round);
        self.send_ready(cx);
    }

    /// Another server asks. The answers to one question are of one layout.
    pub(crate) fn asked(
        &mut self,
        (from, number, cell): (MemberNumber, u64, Slot),
        (epoch, content): (Epoch, Bytes),
        hints: &Hints,
        cx: &mut Context<'_>,
    ) {
        match ChangesQuery::decode(content).ok().filter(|it| it.cell == cell && epoch == cx.layout.epoch()) {
            Some(query) => self.lister.asked((from, number, cell), &query, hints, cx),
            None => self.lister.refuse((from, number, cell)),
        }
        self.send_ready(cx);
    }

    /// A member has answered. An empty answer is a refusal.
    pub(crate) fn answered(&mut self, from: MemberNumber, number: u64, answer: Bytes, cx: &mut Context<'_>) {
        let Some(round) = self.rounds.get_mut(&number).filter(|it| it.awaited.contains(&from)) else {
            return;
        };
        round.awaited.retain(|member| *member != from);
        round.answers.extend((!answer.is_empty()).then_some((from, answer)));
        round.settles_ms = cx.now.mono_ms + round.patience_ms + (cx.now.mono_ms - round.began_ms);
        if round.awaited.is_empty() {
            self.rounds.remove(&number).expect("the round was just found").finish(cx);
        }
    }

    /// Passes on the result of a job. False: it is the job of something else.
    pub(crate) fn paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let is_own = self.lister.paged(page);
        self.send_ready(cx);
        is_own
    }

    /// Sends the answers whose records are durable.
    pub(crate) fn send_ready(&mut self, cx: &mut Context<'_>) {
        for ((to, round, cell), content) in self.lister.take_ready(cx) {
            match to == cx.config.me {
                true => self.answered(to, round, content, cx),
                false => cx.send(to, Some(cell), 0, Body::Changes { is_answer: true, round, content }),
            }
        }
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.send_ready(cx);
        let over = Vec::from_iter(self.rounds.extract_if(.., |_, round| round.is_over(cx)));
        over.into_iter().for_each(|(_, round)| round.finish(cx));
    }
}
