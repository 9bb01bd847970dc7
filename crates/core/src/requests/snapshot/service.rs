//! Takes snapshots for clients, and passes their questions to the owners. Nothing is kept between two questions, so a client can go
//! on through any other server.

use super::{
    pins::{Asker, PinJob, Pins},
    query::{CHAINED, SnapshotQuery, SnapshotQuestion, SnapshotSources},
};
use crate::{
    Knob,
    base::ids::{Epoch, MemberNumber},
    base::{small_map::SmallMap, small_sort::SmallSort},
    knob,
    local::replica::Context,
    membership::layout_log::Stage,
    protocol::message::{Body, Message},
    protocol::request::{Level, Outcome, Receipt, Rejected, RmwAnswer, Ticket},
    protocol::task::Members,
    records::{slot::Slot, storage::Page},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// Most questions of clients that wait for members.
const ROUNDS: Knob = knob!(ROUNDS, 64, 2..=4);
/// Longest wait for a member that reads its pin, ...
const READ_MS: u64 = 15_000;
/// ... and for one that confirms its pause.
const RESUME_MS: u64 = 2_000;

/// A question that was sent to members.
#[derive(Debug)]
struct SnapshotRound {
    ticket: Ticket,
    query: SnapshotQuery,
    epoch: Epoch,
    until_ms: u64,
    awaited: Members,
    /// The first answer of each member that has refused nothing.
    answers: SmallMap<MemberNumber, Bytes>,
}

/// The snapshots of a shard.
#[derive(Debug, Default)]
pub(crate) struct SnapshotService {
    pins: Pins,
    rounds: BTreeMap<u64, SnapshotRound>,
}

impl SnapshotService {
    pub(crate) fn has_work(&self) -> bool {
        self.pins.is_pausing() || !self.rounds.is_empty()
    }

    /// To be called before each question. No hint of the shard is older than this.
    pub(crate) fn note_hints(&mut self, oldest: Hlc) {
        self.pins.oldest_hint = oldest;
    }

    /// A client asks.
    pub(crate) fn begin(&mut self, ticket: Ticket, query: SnapshotQuery, cx: &mut Context<'_>) {
        let is_asked = |member: &MemberNumber| query.question.member().is_none_or(|it| it == *member);
        let awaited: Members =
            participants(cx).filter(is_asked).filter(|member| cx.is_live(*member)).collect();
        let refusal = match query.question {
            SnapshotQuestion::Resume => Rejected::BadRequest,
            SnapshotQuestion::Keep | SnapshotQuestion::End => {
                self.ask(awaited, 0, query, cx);
                return reply(ticket, Bytes::new(), cx);
            }
            _ if self.rounds.len() >= ROUNDS.get() => Rejected::Overloaded,
            ref question => {
                let usual_ms = if *question == SnapshotQuestion::Release { RESUME_MS } else { READ_MS };
                let until_ms = cx.now.mono_ms + question.wait_ms().unwrap_or(usual_ms);
                let (epoch, answers) = (cx.layout.epoch(), SmallMap::new());
                return self.start(SnapshotRound { ticket, query, epoch, until_ms, awaited, answers }, cx);
            }
        };
        cx.out.replies.push((ticket, Outcome::Rejected(refusal)));
    }

    fn start(&mut self, round: SnapshotRound, cx: &mut Context<'_>) {
        if round.awaited.is_empty() {
            return self.finish(round, cx);
        }
        let (number, members, query) = (cx.next_request_id(), round.awaited.clone(), round.query.clone());
        self.rounds.insert(number, round);
        self.ask(members, number, query, cx);
    }

    fn ask(&mut self, members: Members, number: u64, query: SnapshotQuery, cx: &mut Context<'_>) {
        let me = cx.config.me;
        let others = members.iter().copied().filter(|member| *member != me).collect();
        let body = Body::Snapshot { is_answer: false, round: number, content: query.encode().into() };
        cx.send_all(others, Some(query.cell), 0, body);
        if members.contains(&me)
            && let Some(answer) = self.pins.asked((me, number), query, cx)
        {
            self.answered(me, number, answer, cx);
        }
    }

    /// A message of another server.
    pub(crate) fn receive(&mut self, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
        let Message {
            epoch,
            slot: Some(cell),
            body: Body::Snapshot { is_answer, round: number, content },
            ..
        } = message
        else {
            return;
        };
        if is_answer {
            return self.answered(from, number, content, cx);
        }
        // The pins of a snapshot are taken under one layout, and stay valid under later ones.
        let is_valid = |query: &SnapshotQuery| {
            query.cell == cell && (epoch == cx.layout.epoch() || query.question.wait_ms().is_none())
        };
        let answer = match SnapshotQuery::decode(content).ok().filter(is_valid) {
            Some(query) => self.pins.asked((from, number), query, cx),
            None => Some(Bytes::new()),
        };
        if let Some(answer) = answer {
            self.answer((from, number), cell, answer, cx);
        }
    }

    /// A question could not be sent.
    pub(crate) fn unsent(&mut self, peer: MemberNumber, number: u64) {
        if let Some(round) = self.rounds.get_mut(&number) {
            round.note(peer, Bytes::new());
        }
    }

    /// Passes on the result of a job. False: it is the job of something else.
    pub(crate) fn paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(job) = self.pins.job_done(page) else { return false };
        if let PinJob::Answer(asker) = job {
            let answer = page.records.first().map(|(_, answer)| answer.clone());
            self.answer(asker, page.slot, answer.unwrap_or_default(), cx);
        }
        true
    }

    fn answer(&mut self, (to, number): Asker, cell: Slot, answer: Bytes, cx: &mut Context<'_>) {
        match to == cx.config.me {
            true => self.answered(to, number, answer, cx),
            false => {
                cx.send(to, Some(cell), 0, Body::Snapshot { is_answer: true, round: number, content: answer })
            }
        }
    }

    fn answered(&mut self, from: MemberNumber, number: u64, answer: Bytes, cx: &mut Context<'_>) {
        let Some(mut round) = self.rounds.remove(&number) else { return };
        round.note(from, answer);
        match round.awaited.is_empty() {
            true => self.finish(round, cx),
            false => _ = self.rounds.insert(number, round),
        }
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        while let Some((&number, _)) = self.rounds.iter().find(|(_, round)| {
            round.until_ms <= cx.now.mono_ms || !round.awaited.iter().any(|member| cx.is_live(*member))
        }) {
            let round = self.rounds.remove(&number).expect("the round was just found");
            self.finish(round, cx);
        }
        self.pins.tick(cx);
    }

    fn finish(&mut self, mut round: SnapshotRound, cx: &mut Context<'_>) {
        round.answers.retain(|member, _| !round.awaited.contains(member));
        match round.query.question {
            // This is the moment of the snapshot. A pin that comes later may have later writes.
            SnapshotQuestion::Take(_) => {
                let late = core::mem::replace(&mut round.awaited, round.answers.keys().copied().collect());
                self.ask(late, 0, SnapshotQuery { question: SnapshotQuestion::End, ..round.query }, cx);
                (round.query.question, round.until_ms) =
                    (SnapshotQuestion::Resume, cx.now.mono_ms + RESUME_MS);
                self.start(round, cx);
            }
            SnapshotQuestion::Hold(..) => {
                self.ask(
                    round.awaited.clone(),
                    0,
                    SnapshotQuery { question: SnapshotQuestion::End, ..round.query },
                    cx,
                );
                reply(round.ticket, round.sources(cx).encode(), cx);
            }
            SnapshotQuestion::Resume | SnapshotQuestion::Release => {
                reply(round.ticket, round.sources(cx).encode(), cx)
            }
            _ => reply(round.ticket, round.answers.into_values().next().unwrap_or_default(), cx),
        }
    }
}

impl SnapshotRound {
    fn note(&mut self, from: MemberNumber, answer: Bytes) {
        let Some(at) = self.awaited.iter().position(|member| *member == from) else { return };
        self.awaited.remove(at);
        match answer.is_empty() {
            true => _ = self.answers.remove(&from),
            false => _ = self.answers.entry(from).or_insert(answer),
        }
    }

    fn sources(&self, cx: &Context<'_>) -> SnapshotSources {
        let is_slow = |member: MemberNumber| cx.is_late(member) || cx.is_unfit(member);
        let of_slot = |(at, slot): (usize, Slot)| {
            let counts = |owner: &MemberNumber| {
                self.epoch == cx.layout.epoch()
                    && self.answers.get(owner).is_some_and(|it| {
                        self.query.question == SnapshotQuestion::Release || it.get(1 + at) > Some(&0)
                    })
            };
            let mut owners: Vec<_> = cx.layout.owners(slot).iter().copied().filter(counts).collect();
            owners.small_sort_by_key(|owner| (is_slow(*owner), *owner != cx.config.me, !cx.is_near(*owner)));
            if cx.config.bug.is(crate::bug::Bug::SnapshotOfOneOwner) {
                return (1, owners.pop().into_iter().collect());
            }
            // In Joint, a majority of the next owners may already acknowledge writes under the next layout.
            let pinned = cx.layout_record.holders(slot).iter().filter(|it| self.answers.contains_key(it));
            if cx.tally(slot, Level::MAJORITY, pinned.copied()) < cx.needed(slot, Level::MAJORITY.need) {
                owners.clear();
            }
            (cx.layout.owners(slot).len() / 2 + 1, owners)
        };
        let mut members = participants(cx);
        SnapshotSources {
            wall_ms: cx.now.wall_ms,
            lacks_member: members.any(|it| cx.is_live(it) && !is_slow(it) && !self.answers.contains_key(&it)),
            slots: Slot::of_cell(self.query.cell.cell()).enumerate().map(of_slot).collect(),
            is_chained: self.answers.values().any(|it| it[1..].contains(&CHAINED)),
        }
    }
}

/// The members whose pins can count.
fn participants(cx: &Context<'_>) -> impl Iterator<Item = MemberNumber> {
    let is_joint = cx.layout_record.stage() == Stage::Joint;
    let members = cx.layout_record.everyone().into_iter().map(|member| member.number);
    members.filter(move |member| is_joint || cx.layout.member(*member).is_some())
}

fn reply(ticket: Ticket, reply: Bytes, cx: &mut Context<'_>) {
    cx.out.replies.push((ticket, Outcome::Changed(RmwAnswer { reply, receipt: Receipt::default() })));
}
