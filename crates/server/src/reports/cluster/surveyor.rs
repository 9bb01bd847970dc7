//! The survey of all members that all viewers share. A request starts one, unless the last one is recent.
//!
//! A member gets one question at a time. A member that has failed to answer is hardly waited for, so a server that hangs
//! delays only one survey. Its answer counts in the next survey after it arrives.

use super::members::{self, Pending};
use crate::{
    limits::{SURVEY_AGAIN_WAIT_MS, SURVEY_KEEP_MS, SURVEY_MEMBERS, SURVEY_REFUSED_MS, SURVEY_WAIT_MS},
    reports::status::{self, SlotHealth},
    state::Shared,
};
use clockwise_admin::{
    client::Client,
    error::{Error, ErrorKind, Result},
    findings::Grade,
    owners::slot_grades,
    survey::{StatusReply, Survey, Surveyed, everyone, status_of},
    view::{ChangeView, HistoryView, Identified, MemberView, StatusView},
};
use clockwise_core::membership::layout_log::LayoutRecord;
use clockwise_policy::ClusterPolicy;
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::oneshot::error::TryRecvError,
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

/// The failure of an older question says nothing about a live member.
const ERROR_AGE: Duration = Duration::from_secs(10);

/// What one server has answered.
pub(super) struct MemberAnswer {
    /// When the answer arrived.
    pub(super) at: Instant,
    pub(super) status: StatusView,
    pub(super) history: HistoryView,
    pub(super) change: ChangeView,
}

/// The cluster at one moment.
pub(crate) struct Snapshot {
    /// This server's time at the start of the survey, in milliseconds since 1970.
    pub(super) now_ms: u64,
    /// This server is the first one.
    pub(super) survey: Survey,
    /// The last answer of each member by its name, also if the member does not answer now.
    pub(super) answers: BTreeMap<String, Arc<MemberAnswer>>,
    /// For each slot; empty without a layout.
    pub(super) slots: Vec<SlotHealth>,
    /// A member that has not answered in time, but was live when the others gave their answers.
    pub(super) hanging: Option<String>,
    /// This server's copy.
    pub(super) policy: Arc<ClusterPolicy>,
}

/// The last survey, and the contacts to the other members by their names.
#[derive(Default)]
pub(super) struct Surveyor {
    last: Option<(Instant, Arc<Snapshot>)>,
    contacts: BTreeMap<String, Contact>,
}

#[derive(Default)]
struct Contact {
    pending: Option<Pending<MemberAnswer>>,
    answer: Option<Arc<MemberAnswer>>,
    /// Why the last question has no answer.
    error: Option<Error>,
    /// Whether the member's link answered at the time of the last question.
    was_live: bool,
    /// When the last question was sent.
    asked_at: Option<Instant>,
    /// After a refused login: when to try again.
    retry_at: Option<Instant>,
}

impl Surveyor {
    /// The last survey if that is recent, else a new one. May be cancelled at any point.
    pub(super) async fn snapshot(&mut self, shared: &Arc<Shared>) -> Option<Arc<Snapshot>> {
        let keep = Duration::from_millis(SURVEY_KEEP_MS);
        if let Some((_, snapshot)) = self.last.as_ref().filter(|(made, _)| made.elapsed() < keep) {
            return Some(Arc::clone(snapshot));
        }
        let (now_ms, server) = (shared.clock.read().now.wall_ms, Arc::clone(shared));
        let (record, own, mut slots) = spawn_blocking(move || look_at_self(&server)).await.ok()?;
        let (own, began) = (Arc::new(own), Instant::now());
        let members = everyone(&own.status, record.as_ref());
        self.contacts.retain(|name, _| members.iter().any(|(member, _)| member.member == *name));
        for (member, joins) in members.iter().filter(|(member, _)| !member.own).take(SURVEY_MEMBERS) {
            let contact = self.contacts.entry(member.member.clone()).or_default();
            contact.ask(shared, member, *joins, &own.status.identity);
        }
        for contact in self.contacts.values_mut() {
            contact.wait(began).await;
        }
        let hangs = |member: &&MemberView| {
            member.live && self.contacts.get(&member.member).is_some_and(|contact| contact.pending.is_some())
        };
        let hanging =
            members.iter().map(|(member, _)| member).find(hangs).map(|member| member.member.clone());
        let (mut servers, mut answers) = (Vec::new(), BTreeMap::new());
        for (member, joins) in members {
            let (last, error) = match self.contacts.get(&member.member) {
                _ if member.own => (Some(Arc::clone(&own)), None),
                Some(contact) => (contact.answer.clone(), contact.error.clone()),
                None => (None, None),
            };
            let answer = match (&last, error) {
                (_, Some(error)) => Err(error),
                (Some(last), None) => Ok(reply(&last.status)),
                (None, None) => Err(not_asked()),
            };
            answers.extend(last.map(|last| (member.member.clone(), last)));
            servers.push(Surveyed { member, joins, answer });
        }
        let survey = Survey { first: reply(&own.status), record, servers };
        discount_stuck_copies(&mut slots, &survey);
        let snapshot =
            Arc::new(Snapshot { now_ms, survey, answers, slots, hanging, policy: shared.policy.current() });
        self.last = Some((Instant::now(), Arc::clone(&snapshot)));
        Some(snapshot)
    }
}

fn look_at_self(shared: &Shared) -> (Option<LayoutRecord>, MemberAnswer, Vec<SlotHealth>) {
    let record = shared.record().map(|record| LayoutRecord::clone(&record));
    let (status, history, change) = (status::status(shared), shared.history.view(), status::change(shared));
    (record, MemberAnswer { at: Instant::now(), status, history, change }, status::slot_health(shared))
}

/// A copy on a hung or full disk still answers reads, but misses every write.
fn discount_stuck_copies(slots: &mut [SlotHealth], survey: &Survey) {
    for (health, grade) in slots.iter_mut().zip(slot_grades(survey)) {
        if *health == SlotHealth::Whole && grade != Grade::Healthy {
            *health = SlotHealth::Short;
        }
    }
}

/// The reports need only the parsed status.
fn reply(status: &StatusView) -> StatusReply {
    StatusReply { json: Value::Null, view: status.clone() }
}

fn not_asked() -> Error {
    let message = format!("not asked: a server asks at most {SURVEY_MEMBERS} others. Use `clockwise status`");
    Error { kind: ErrorKind::Invalid, message }
}

impl Contact {
    /// Sends a question, unless one is under way.
    fn ask(&mut self, shared: &Arc<Shared>, member: &MemberView, joins: bool, own: &Identified) {
        match self.pending.as_mut().map(Pending::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Err(TryRecvError::Closed)) => self.settle(Err(members::no_thread())),
            Some(Ok(result)) => self.settle(result),
            None => {}
        }
        if self.retry_at.is_some_and(|retry_at| Instant::now() < retry_at) {
            return;
        }
        // The error may be hours old. A member that is back, or was not asked for long, gets the full time.
        let is_outdated = self.asked_at.replace(Instant::now()).is_some_and(|at| at.elapsed() > ERROR_AGE);
        if member.live && (!self.was_live || is_outdated) {
            self.error = None;
        }
        self.was_live = member.live;
        let (address, member, own) = (member.addresses.cluster.clone(), member.clone(), own.clone());
        self.pending =
            Some(members::ask(shared, address, move |client| question(client, &member, joins, &own)));
    }

    async fn wait(&mut self, began: Instant) {
        let Some(pending) = &mut self.pending else { return };
        let wait_ms = if self.error.is_some() { SURVEY_AGAIN_WAIT_MS } else { SURVEY_WAIT_MS };
        match timeout_at(began + Duration::from_millis(wait_ms), pending).await {
            Ok(result) => self.settle(result.unwrap_or_else(|_| Err(members::no_thread()))),
            Err(_) => {
                let message = format!("no answer within {SURVEY_WAIT_MS} ms");
                self.error.get_or_insert(Error { kind: ErrorKind::Unavailable, message });
            }
        }
    }

    fn settle(&mut self, result: Result<MemberAnswer>) {
        let is_refused = result.as_ref().is_err_and(|error| error.reply().is_some());
        self.retry_at = is_refused.then(|| Instant::now() + Duration::from_millis(SURVEY_REFUSED_MS));
        self.pending = None;
        match result {
            Ok(answer) => (self.answer, self.error) = (Some(Arc::new(answer)), None),
            Err(error) => self.error = Some(error),
        }
    }
}

fn question(mut client: Client, member: &MemberView, joins: bool, own: &Identified) -> Result<MemberAnswer> {
    let status = status_of(&mut client, member, joins, own)?.view;
    let history = client.json(&[b"CW.STATUS", b"HISTORY"])?;
    let change = client.change_status()?;
    Ok(MemberAnswer { at: Instant::now(), status, history, change })
}

impl Snapshot {
    /// The name of this server, if it is a member.
    pub(super) fn own_name(&self) -> Option<&str> {
        self.survey
            .servers
            .iter()
            .find(|server| server.member.own)
            .map(|server| server.member.member.as_str())
    }

    /// The epoch of this server's newest record; 0 without one.
    pub(super) fn epoch(&self) -> u64 {
        self.survey.record.as_ref().map_or(0, |record| record.epoch().0)
    }
}
