//! Cleans up after a scaler that has died halfway. That needs a provider which lists its servers: see [`View::provided`].
//!
//! An *orphan* is a listed server that is no member while no scaler acts. Orphans are never added here: if the cluster must grow,
//! the provider names them in its answer to the next order, after it has checked them.

use super::{
    decision::{Decision, Stay, needs_no_more},
    order::View,
    turn::{actors, another_acts},
};
use crate::{
    base::ids::MemberNumber,
    limits::{SCALE_KEEP_MS, SCALE_TURN_MS},
};
use alloc::{string::String, vec::Vec};

/// What is done about orphans.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Cleanup {
    /// The cluster does not need these servers.
    Stop(Vec<String>),
    /// The layout change waits for these dead servers.
    Abort(Vec<String>),
}

/// The cleanup that is needed, and since when.
#[derive(Clone, Debug, Default)]
pub(super) struct Orphans(Option<(Cleanup, u64)>);

/// The listed servers that are no members. The list may be older than the layout.
pub(super) fn surplus(view: &View) -> Vec<String> {
    view.provided.iter().flatten().filter(|name| !view.names.contains(name)).cloned().collect()
}

impl Orphans {
    /// To be called at each tick. `is_busy`: this scaler has a task.
    pub(super) fn see(
        &mut self,
        me: MemberNumber,
        decision: &Decision,
        view: &View,
        is_busy: bool,
        now_ms: u64,
    ) {
        let surplus = surplus(view);
        let needed = match decision {
            _ if is_busy || surplus.is_empty() || another_acts(me, &view.servers) => None,
            Decision::Stay(Stay::Changing) => {
                let is_stuck = view.lost.iter().any(|name| surplus.contains(name));
                is_stuck.then(|| Cleanup::Abort(view.lost.clone()))
            }
            decision => needs_no_more(decision).then_some(Cleanup::Stop(surplus)),
        };
        let before = self.0.take().filter(|(before, _)| Some(before) == needed.as_ref());
        self.0 = before.or(needed.map(|cleanup| (cleanup, now_ms)));
    }

    /// The cleanup, once the servers before this one have had their turn. A dead server gets `timeout_ms` to return.
    pub(super) fn take_due(
        &mut self,
        me: MemberNumber,
        view: &View,
        timeout_ms: u64,
        now_ms: u64,
    ) -> Option<Cleanup> {
        let place = actors(&view.servers, None).iter().position(|actor| *actor == me)? as u64;
        let is_due = |(cleanup, since_ms): &mut (Cleanup, u64)| {
            let wait_ms = if matches!(cleanup, Cleanup::Stop(_)) { SCALE_KEEP_MS } else { timeout_ms };
            now_ms >= *since_ms + wait_ms + place * SCALE_TURN_MS
        };
        self.0.take_if(is_due).map(|(cleanup, _)| cleanup)
    }
}
