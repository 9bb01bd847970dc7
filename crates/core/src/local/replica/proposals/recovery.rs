//! Accepted proposals after a restart, and under a new layout (rule R33).

use super::held;
use crate::{
    local::replica::Context,
    local::replica::proposals::Acceptor,
    records::slot::Slot,
    records::storage::{LoadError, Page},
};
use alloc::collections::BTreeSet;

impl Acceptor {
    /// Notes the slots that may have stored proposals from before this process started.
    pub(crate) fn begin_loading(slots: &BTreeSet<Slot>, cx: &mut Context<'_>) {
        cx.replica.acceptor.unread = Some(slots.clone());
        cx.replica.acceptor.began_ms = cx.now.mono_ms;
        cx.replica.acceptor.commits.raise_floor(cx.config.clock_floor.0);
    }

    /// Loads the stored proposals from a page of a slot for hints, after a restart.
    pub(crate) fn load_page(page: &Page, cx: &mut Context<'_>) {
        if page.result == Err(LoadError::Io) {
            // The same page is read again, and nothing is voted on until then.
            return;
        }
        let slot = page.slot.of_keys();
        if !held::restore(page, cx) || page.result.is_err() {
            cx.replica.acceptor.barred.insert(slot);
        }
    }

    /// All stored proposals of a slot were read.
    pub(crate) fn slot_loaded(slot: Slot, cx: &mut Context<'_>) {
        let acceptor = &mut cx.replica.acceptor;
        if let Some(unread) = &mut acceptor.unread {
            unread.remove(&slot);
        }
        if acceptor.parts.drop_incomplete() {
            acceptor.barred.insert(slot);
        }
        // The layout that took the slot away may have come before its proposals were read.
        if !acceptor.proposals.of_slot(slot).is_empty() && !cx.holds(slot) {
            held::drop_lost(cx);
        }
    }

    /// A new layout has taken effect.
    pub(crate) fn follow_layout(cx: &mut Context<'_>) {
        cx.replica.acceptor.barred.clear();
        held::drop_lost(cx);
        for (_, accepted) in cx.replica.acceptor.proposals.iter_mut() {
            accepted.may_predate_layout = true;
        }
    }
}
