//! Routes the questions and answers of repair.

use super::Machines;
use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, Questions},
    protocol::message::{Answer, Asker, Declined, Exchange, Question},
    protocol::task::FetchId,
    records::slot::Slot,
    repair::pull::{Asked, Fetches},
    repair::rebuild::sizes_in,
};
use alloc::vec::Vec;

impl Machines {
    pub(super) fn fetches(&mut self, asker: Asker) -> &mut dyn Fetches {
        match asker {
            Asker::AntiEntropy => &mut self.comparer,
            Asker::Round => &mut self.gc,
            Asker::CatchUp => &mut self.catch_up,
            Asker::Rebuild => &mut self.rebuilds,
        }
    }

    pub(super) fn exchange(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        exchange: Exchange,
        cx: &mut Context<'_>,
    ) {
        match exchange {
            Exchange::Ask { id, asker, question } => {
                let asked = Asked { from, id, asker, slot };
                match question {
                    Question::Roots(root) => asked.answer(self.comparer.compare_root(asked, root, cx), cx),
                    Question::Slots(group) => asked.answer(self.comparer.roots(asked, group, cx), cx),
                    Question::Sizes => asked.answer(sizes_in(slot.cell(), cx), cx),
                    question => self.pulls.asked(asked, question, cx),
                }
            }
            Exchange::Answer { id, answer } => {
                if let Some(fetch) = Questions::answered(from, id, &answer, cx) {
                    self.fetches(fetch.asker).answered(fetch, answer, cx);
                }
            }
        }
    }

    /// The link to a peer is down or full.
    pub(super) fn exchange_unsent(
        &mut self,
        peer: MemberNumber,
        message: (Slot, &Exchange),
        cx: &mut Context<'_>,
    ) {
        match message {
            (_, Exchange::Ask { id, .. }) => {
                let fetch = cx.replica.questions.close(*id, peer);
                self.decline(fetch.into_iter().collect(), cx);
            }
            // A short answer may still fit, and the peer would wait long for a page.
            (slot, &Exchange::Answer { id, answer: Answer::Page(_) }) => {
                Asked { from: peer, id, asker: Asker::Rebuild, slot }
                    .answer(Answer::Declined(Declined::Busy), cx)
            }
            _ => {}
        }
    }

    /// These questions will get no answer.
    pub(super) fn decline_lost(&mut self, is_lost: impl Fn(FetchId) -> bool, cx: &mut Context<'_>) {
        let lost = cx.replica.questions.close_lost(is_lost);
        self.decline(lost, cx);
    }

    pub(super) fn decline(&mut self, fetches: Vec<FetchId>, cx: &mut Context<'_>) {
        for fetch in fetches {
            self.fetches(fetch.asker).answered(fetch, Answer::Declined(Declined::Busy), cx);
        }
    }
}
