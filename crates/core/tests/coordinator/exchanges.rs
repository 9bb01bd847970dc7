//! Builds and recognises the questions and answers of repair.

use bytes::Bytes;
use clockwise_core::{
    limits::EXCHANGE_BYTES,
    protocol::message::{Answer, Asker, Body, Exchange, Filter, Pull, Question, QuestionId, Watermarks},
};

pub fn asking(asker: Asker, question: Question) -> Body {
    Body::Exchange(Exchange::Ask { id: QuestionId { number: 5, asked_ms: 0 }, asker, question })
}

pub fn pull(filter: Filter, after: Option<Bytes>) -> Question {
    let (watermarks, bytes) = (Watermarks::default(), EXCHANGE_BYTES.real as u32);
    Question::Pull(Box::new(Pull { fetch: 1, watermarks, filter, after, bytes, most_bytes: 2 * bytes }))
}

pub fn question_in(body: &Body) -> Option<&Question> {
    if let Body::Exchange(Exchange::Ask { question, .. }) = body { Some(question) } else { None }
}

pub fn answer_in(body: &Body) -> Option<&Answer> {
    if let Body::Exchange(Exchange::Answer { answer, .. }) = body { Some(answer) } else { None }
}

/// Whether a message begins an exchange of anti-entropy.
pub fn asks_roots(body: &Body) -> bool {
    matches!(question_in(body), Some(Question::Roots(_)))
}

pub fn has_records(body: &Body) -> bool {
    matches!(answer_in(body), Some(Answer::Page(page)) if !page.records.is_empty())
}
