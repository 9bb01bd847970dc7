//! Numbers the writes of a command in a namespace, so that each can be sent again whatever its outcome was (rule R67).

use super::procedure::RunContext;
use crate::{
    ChangeResult, WriteNumber,
    change::{numbered::Attempt, preview::Preview},
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Op, Request},
};

/// The numbered writes of one command.
#[derive(Debug, Default)]
pub(super) struct NumberedWrites {
    count: u32,
    /// A numbered write is in flight. A higher number would supersede it, so further writes get none meanwhile.
    is_open: bool,
    /// The first attempt of the open write, while that is the only one with an unknown outcome.
    unknown_first: Option<Bytes>,
    /// What the result of the open write may refer to.
    preview: Preview,
}

fn change_of(request: &mut Request) -> Option<&mut Bytes> {
    if let Op::Rmw { change } | Op::Await { change } = &mut request.op { Some(change) } else { None }
}

impl NumberedWrites {
    /// Puts a write into its envelope. Returns whether that was possible.
    pub(super) fn begin(&mut self, request: &mut Request, cx: &RunContext) -> bool {
        let (Some(first), Some(change), false) = (cx.env.number, change_of(request), self.is_open) else {
            return false;
        };
        if change.len() + Attempt::BYTES > cx.env.limits().change_bytes {
            return false;
        }
        let mut number = WriteNumber { request: first.request + self.count, ..first };
        if cx.env.bug.is(Bug::LastReplyShared) {
            number.connection |= 0xff;
        }
        *change = Attempt { number, sent_ms: cx.wall_ms, is_repeat: false, previewed: None }.wrap(change);
        (self.count, self.is_open) = (self.count + 1, true);
        true
    }

    /// Whether the answer to a first attempt is a preview. Then nothing was applied, and the request is ready to be sent again.
    pub(super) fn take_preview(&mut self, reply: &Bytes, request: &mut Request) -> bool {
        let Some(preview) = Preview::decode(reply) else { return false };
        let change = change_of(request).expect("only changes are numbered");
        let (attempt, inner) = Attempt::open(change).expect("it has its envelope");
        *change = Attempt { previewed: Some(preview.digests().into()), ..attempt }.wrap(&inner);
        self.preview = preview;
        true
    }

    /// The result in a reply that refers to the preview.
    pub(super) fn resolve(&self, reply: &Bytes, bug: Bug) -> Option<ChangeResult> {
        self.preview.resolve(reply, bug)
    }

    /// Marks the open write as a repeat, perhaps with another change.
    pub(super) fn repeat(&mut self, request: &mut Request, instead: Option<Bytes>, cx: &RunContext) {
        let change = change_of(request).expect("only changes are numbered");
        let (mut attempt, inner) = Attempt::open(change).expect("it has its envelope");
        if instead.is_none() {
            self.unknown_first = (!attempt.is_repeat).then(|| change.clone());
        }
        if cx.env.bug.is(Bug::RepeatRenumbered) {
            (attempt.number.request, self.count) = (self.count, self.count + 1);
        }
        *change = Attempt { is_repeat: true, ..attempt }.wrap(&instead.unwrap_or(inner));
    }

    /// False if a repeat may have taken effect. The answer to the first attempt proves nothing then.
    pub(super) fn only_first_is_unknown(&self) -> bool {
        self.unknown_first.is_some()
    }

    /// Turns the open write back into its first attempt.
    pub(super) fn restore_first(&mut self, request: &mut Request) {
        let first = self.unknown_first.take().expect("only the first attempt is unknown");
        *change_of(request).expect("only changes are numbered") = first;
    }

    /// Takes the open write out of its envelope.
    pub(super) fn end(&mut self, request: &mut Request) {
        if let Some(change) = change_of(request) {
            *change = crate::without_envelope(change);
        }
        self.is_open = false;
        self.unknown_first = None;
        self.preview = Preview::default();
    }
}
