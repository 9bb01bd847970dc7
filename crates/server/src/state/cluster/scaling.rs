//! What automatic scaling shares with the rest of the server: an operator's pause, this server's scaling activity, and the
//! cluster as the scaler sees it. The thread in `autoscale` decides and acts.

use crate::system::{clock::Clock, sync::Mutex};
use crate::telemetry::recent;
use clockwise_admin::view::{ScaleEvent, ScaleView};
use clockwise_core::placement::scale::{ResourceLoad, ScaleReport};
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Events that are remembered.
const EVENTS: usize = 50;

/// The state of automatic scaling that other threads read.
#[derive(Debug, Default)]
pub(crate) struct Scaling {
    paused: AtomicBool,
    can_act: AtomicBool,
    acts: AtomicBool,
    state: Mutex<State>,
}

/// The scaler's latest view and its recent events.
#[derive(Debug, Default)]
struct State {
    view: ScaleView,
    /// Each event's time in monotonic milliseconds, and its text.
    events: VecDeque<(u64, String)>,
}

impl Scaling {
    /// The report that gossip carries to the other servers.
    pub(crate) fn report(&self, load: Option<ResourceLoad>) -> ScaleReport {
        let [scales, paused, acts] = [&self.can_act, &self.paused, &self.acts].map(|it| it.load(Relaxed));
        ScaleReport { load, scales, paused, acts }
    }

    /// Pauses or resumes scaling on this server.
    pub(crate) fn pause(&self, paused: bool) {
        self.paused.store(paused, Relaxed);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.load(Relaxed)
    }

    /// Stores the scaler's latest view.
    pub(crate) fn publish(&self, view: ScaleView, acts: bool) {
        self.can_act.store(view.can_act, Relaxed);
        self.acts.store(acts, Relaxed);
        self.state.lock().view = view;
    }

    pub(crate) fn note(&self, text: String, now_ms: u64) {
        recent::push(&mut self.state.lock().events, (now_ms, text), EVENTS);
    }

    /// The answer to `CW.SCALE STATUS`.
    pub(crate) fn status(&self, clock: &Clock) -> ScaleView {
        let now_ms = clock.read().now.mono_ms;
        let state = self.state.lock();
        let event = |(at_ms, text): &(u64, String)| ScaleEvent {
            age_ms: now_ms.saturating_sub(*at_ms),
            text: text.clone(),
        };
        let events = state.events.iter().map(event).collect();
        ScaleView { paused: self.is_paused(), events, ..state.view.clone() }
    }
}
