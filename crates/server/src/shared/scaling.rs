//! What automatic scaling shares with the rest of the server: an operator's pause, this server's scaling activity, and the
//! cluster as the scaler sees it. The thread in `autoscale` decides and acts.

use super::{Shared, control::Control};
use crate::sync::Mutex;
use clockwise_admin::view::{ScaleEvent, ScaleView};
use clockwise_core::{
    ids::MemberNumber,
    layout::Member,
    layout_log::LayoutRecord,
    scale::{ResourceLoad, ScaleReport, ScaledServer, View},
};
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
        let events = &mut self.state.lock().events;
        if events.len() >= EVENTS {
            events.pop_front();
        }
        events.push_back((now_ms, text));
    }
}

/// The answer to `CW.SCALE STATUS`.
pub(crate) fn scaling(shared: &Shared) -> ScaleView {
    let now_ms = shared.clock.read().now.mono_ms;
    let state = shared.scaling.state.lock();
    let event = |(at_ms, text): &(u64, String)| ScaleEvent {
        age_ms: now_ms.saturating_sub(*at_ms),
        text: text.clone(),
    };
    let events = state.events.iter().map(event).collect();
    ScaleView { paused: shared.scaling.is_paused(), events, ..state.view.clone() }
}

/// Pauses scaling, or ends the pause, and stores that state for the next start.
pub(crate) fn pause_scaling(shared: &Shared, paused: bool) {
    shared.scaling.pause(paused);
    // If the control queue is full, the pause does not survive a restart.
    let _kept = shared.control.send(Control::ScalePause);
}

/// The cluster as this server sees it, and this server's number. `None` while this server is not a member.
pub(crate) fn view(shared: &Shared) -> Option<(MemberNumber, View)> {
    let record = shared.record()?;
    let layout = record.layout();
    let me = layout.by_node(shared.node)?.number;
    let (membership, topology) = (shared.membership(), shared.topology()?);
    let is_down = |number| membership.member(number).is_some_and(|gossip| gossip.state == "down");
    let members = &layout.spec().members;
    let rack = |name: &str| members.iter().position(|member| member.rack == name).unwrap_or(0) as u16;
    let servers = members.iter().map(|member| ScaledServer {
        number: member.number,
        dc: layout.dc(member.number).unwrap_or(0),
        rack: rack(&member.rack),
        weight: member.weight,
        up: member.number == me || topology.is_live(member.number) && !is_down(member.number),
        report: match member.number == me {
            // Gossip's report of this server is a few seconds old, but an operator's pause must take effect immediately.
            true => shared.scaling.report(membership.report(me).load),
            false => membership.report(member.number),
        },
    });
    // A member may have moved since the layout was made, and another one may have its old address.
    let name = |member: &Member| {
        let known = shared.book.addresses(member.number);
        known.unwrap_or_else(|| member.addresses.clone()).cluster
    };
    let by_dc = layout.spec().replicas_by_dc.iter();
    Some((
        me,
        View {
            servers: servers.collect(),
            names: members.iter().map(name).collect(),
            replicas: layout.spec().replicas,
            replicas_by_dc: by_dc.filter_map(|(dc, &count)| Some((layout.dc_named(dc)?, count))).collect(),
            changing: record.next().is_some(),
            waiting: shared.new_servers(),
            lost: lost(&record, &is_down),
        },
    ))
}

/// New servers of the change under way that are down.
fn lost(record: &LayoutRecord, is_down: &dyn Fn(MemberNumber) -> bool) -> Vec<String> {
    let next = record.next().map(|next| next.layout.spec().members.as_slice()).unwrap_or_default();
    let joins = next.iter().filter(|member| record.layout().member(member.number).is_none());
    joins.filter(|member| is_down(member.number)).map(|member| member.addresses.cluster.clone()).collect()
}
