//! Random questions and answers of repair.

use super::{encoded_record, hlc, key, list_end, number, stamp};
use clockwise_core::{
    protocol::message::{
        Answer, Asker, Declined, Exchange, Filter, KeyDigest, Pull, PulledPage, Question, QuestionId,
        Watermarks,
    },
    records::tree::{HashSpan, Sum},
};
use fastrand::Rng;

pub(super) fn exchange(rng: &mut Rng) -> Exchange {
    let id = QuestionId { number: number(rng), asked_ms: number(rng) };
    let asker = [Asker::AntiEntropy, Asker::Round, Asker::CatchUp, Asker::Rebuild][rng.usize(..4)];
    match rng.bool() {
        true => Exchange::Ask { id, asker, question: question(rng) },
        false => Exchange::Answer { id, answer: answer(rng) },
    }
}

fn names(rng: &mut Rng) -> Vec<u64> {
    (16..32).filter(|_| rng.bool()).collect()
}

fn question(rng: &mut Rng) -> Question {
    let watermarks = Watermarks { fence: hlc(rng), watermark: hlc(rng) };
    let filter = match rng.u8(..10) {
        0 => return Question::Roots(rng.u128(..)),
        1 => return Question::Slots(rng.u8(..8)),
        2 => return Question::Sums(watermarks),
        3 => return Question::Ranges((1..9).filter(|_| rng.bool()).collect()),
        4 => Filter::All,
        5 => Filter::Times { since: hlc(rng), until: hlc(rng) },
        6 => Filter::Sums { names: names(rng), above: hlc(rng), repairs: number(rng) },
        7 => {
            Filter::Spans((0..rng.u32(..4)).map(|at| HashSpan { from: 900 * at, to: 900 * at + 7 }).collect())
        }
        8 => Filter::Keys((0..rng.usize(..5)).map(|_| key(rng)).collect()),
        _ => Filter::Buffer,
    };
    let (fetch, after) = (number(rng), rng.bool().then(|| key(rng)));
    Question::Pull(Box::new(Pull {
        fetch,
        watermarks,
        filter,
        after,
        bytes: rng.u32(..),
        most_bytes: rng.u32(..),
    }))
}

fn answer(rng: &mut Rng) -> Answer {
    let roots = |rng: &mut Rng| (0..rng.usize(..9)).map(|_| rng.u128(..)).collect();
    let digest = |rng: &mut Rng| KeyDigest { key: key(rng), digest: rng.u64(..), bytes: rng.u32(..) };
    match rng.u8(..7) {
        0 => Answer::Groups(roots(rng)),
        1 => Answer::Roots { group: rng.u8(..8), roots: roots(rng) },
        2 => {
            let sum = |name, rng: &mut Rng| Sum { name, value: rng.u128(1..) };
            let sums = rng.bool().then(|| names(rng).into_iter().map(|name| sum(name, rng)).collect());
            Answer::Sums { stamp: stamp(rng), repairs: number(rng), sums }
        }
        3 => Answer::Ranges { depth: rng.u8(..), sums: names(rng) },
        4 => {
            let reasons =
                [Declined::Busy, Declined::Incomplete, Declined::Rebuilding, Declined::TooLong(rng.u32(..))];
            Answer::Declined(reasons[rng.usize(..4)])
        }
        _ => Answer::Page(Box::new(PulledPage {
            stamp: stamp(rng),
            records: (0..rng.usize(..4)).map(|_| (key(rng), encoded_record(rng))).collect(),
            digests: (0..rng.usize(..4)).map(|_| digest(rng)).collect(),
            end: list_end(rng, key),
            omitted: rng.u128(..),
            live: number(rng),
        })),
    }
}
