//! Which owners take no writes, and what that means for namespaces and slots.

use crate::{
    grade::Grade,
    names::find_member,
    survey::{Survey, Surveyed},
    view::NamespaceView,
};
use clockwise_core::{protocol::message::Fitness, records::slot::Slot};

/// The state of a namespace's owners.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamespaceHealth {
    /// `Unavailable` without a majority of owners that take writes.
    pub grade: Grade,
    /// The owners that take no writes.
    pub hindered: Vec<String>,
    /// What is wrong, as a sentence that names them.
    pub problem: Option<String>,
    /// Whether an owner has answered, and so has told the namespace's size.
    pub is_measured: bool,
}

impl NamespaceHealth {
    /// Evaluates the answers of the owners.
    pub fn of(namespace: &NamespaceView, survey: &Survey) -> NamespaceHealth {
        let owners = || survey.servers.iter().filter(|it| namespace.owners.contains(&it.member.member));
        let (hindered, reasons): (Vec<_>, Vec<_>) = owners()
            .filter_map(|owner| Some((&owner.member.member, hindrance(owner)?)))
            .map(|(name, why)| (name.clone(), format!("{name} {why}")))
            .unzip();
        let grade = grade(hindered.len(), namespace.owners.len());
        let effect = match grade {
            Grade::Healthy => None,
            Grade::Degraded => Some("it is short of a copy"),
            Grade::Unavailable => Some("too few owners take its writes"),
        };
        let problem = effect.map(|effect| format!("{effect}: {}", reasons.join(", ")));
        NamespaceHealth { grade, hindered, problem, is_measured: owners().any(|it| it.answer.is_ok()) }
    }
}

/// The grade of each slot, by its owners that take writes. Empty without a layout, or if all do.
pub fn slot_grades(survey: &Survey) -> Vec<Grade> {
    let Some(record) = &survey.record else { return Vec::new() };
    let hindered = survey.servers.iter().filter(|server| !server.joins && hindrance(server).is_some());
    let hindered =
        Vec::from_iter(hindered.filter_map(|it| find_member(record.everyone(), &it.member.member)));
    let of_slot = |slot| {
        let owners = record.layout().owners(slot);
        grade(owners.iter().filter(|owner| hindered.contains(owner)).count(), owners.len())
    };
    if hindered.is_empty() { Vec::new() } else { Slot::all().map(of_slot).collect() }
}

fn grade(hindered: usize, owners: usize) -> Grade {
    match hindered {
        0 => Grade::Healthy,
        _ if 2 * hindered < owners => Grade::Degraded,
        _ => Grade::Unavailable,
    }
}

/// Why an owner takes no writes. One that only refuses the survey, as for a missing login, still has its link.
fn hindrance(owner: &Surveyed) -> Option<&'static str> {
    match &owner.answer {
        Err(_) => (!owner.member.live).then_some("does not answer"),
        Ok(reply) if reply.view.metrics.disk_full() => Some("has a full disk"),
        Ok(reply) => (reply.view.health.fitness == Fitness::HungDisk.name()).then_some("has a hung disk"),
    }
}
