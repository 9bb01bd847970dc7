//! Which sketches of other servers a shard still has to merge into its own. It asks for one page at a time.

use crate::{base::ids::MemberNumber, local::eviction::UseScope};
use alloc::collections::VecDeque;

/// After this time without an answer, the next sketch has its turn.
const ANSWER_MS: u64 = 1_000;

/// The next page of one server's sketch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SketchCursor {
    pub(super) scope: UseScope,
    pub(super) source: MemberNumber,
    pub(super) from: u32,
}

#[derive(Default, Debug)]
pub(super) struct SketchCopies {
    /// At most one for each scope and member. The last one was asked for.
    due: VecDeque<SketchCursor>,
    /// Monotonic milliseconds.
    waits_until_ms: u64,
}

impl SketchCopies {
    /// Replaces the sources of a scope.
    pub(super) fn plan(&mut self, scope: UseScope, sources: impl IntoIterator<Item = MemberNumber>) {
        self.due.retain(|it| it.scope != scope);
        sources.into_iter().for_each(|source| self.due.push_front(SketchCursor { scope, source, from: 0 }));
    }

    /// The page to ask for now, if any.
    pub(super) fn ask(
        &mut self,
        now_ms: u64,
        is_live: impl Fn(MemberNumber) -> bool,
    ) -> Option<SketchCursor> {
        if now_ms < self.waits_until_ms {
            return None;
        }
        self.due.rotate_left(self.due.iter().position(|it| is_live(it.source))? + 1);
        self.waits_until_ms = now_ms + ANSWER_MS;
        self.due.back().copied()
    }

    pub(super) fn answered(&mut self, page: SketchCursor, next: u32) {
        if let Some(at) = self.due.iter().rposition(|it| *it == page) {
            self.due.remove(at);
            if next > page.from {
                self.due.push_back(SketchCursor { from: next, ..page });
            }
            self.waits_until_ms = 0;
        }
    }
}
