//! The texts that describe the scaler's decisions, tasks and failures.

use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{Decision, Direction, More, Need, Pressure, Resource, Stay, Task, Trouble},
    records::slot::Slot,
};
use std::mem::{Discriminant, discriminant};

/// A decision in one word.
pub(super) fn word(decision: &Decision) -> &'static str {
    match decision {
        Decision::Grow { .. } => "grow",
        Decision::Shrink { .. } => "shrink",
        Decision::Stay(_) => "stay",
    }
}

/// The reason for a decision. `dc` and `namespace` give names.
pub(super) fn reason(
    decision: &Decision,
    dc: &dyn Fn(u16) -> String,
    namespace: &dyn Fn(Slot) -> String,
) -> String {
    let pressure = |load: &Pressure| pressure(load, dc);
    match decision {
        Decision::Grow { more, need } => {
            let more: Vec<String> = more.iter().map(|more| servers_to_add(more, dc)).collect();
            let why = match need {
                Need::Load { now, gain_permille: 1_000 } => format!("{} is expected", pressure(now)),
                Need::Load { now, gain_permille } => format!(
                    "{} is expected, and a new server counts as {} % of a present one",
                    pressure(now),
                    gain_permille / 10
                ),
                Need::TooFew { least } => format!("there must be at least {least} servers"),
            };
            format!("{why}: {} to add", more.join(" and "))
        }
        Decision::Shrink { server, then } => {
            let (name, dc, most) = (measure(then.resource), dc(then.dc), percent(then));
            format!(
                "{server} is not needed: without it, {name} in {dc} would reach at most {most} of the target"
            )
        }
        Decision::Stay(why) => match why {
            Stay::Paused(server) => {
                format!("an operator has paused scaling at {server}: `clockwise autoscale resume` goes on")
            }
            Stay::Changing => "a change of the cluster is under way".to_owned(),
            Stay::Down(server) => format!("{server} is down: nothing changes before it is back or removed"),
            Stay::Unmeasured(server) => {
                format!("the load of {server} is not known: it has just started")
            }
            Stay::Resting { then, left_ms, now } => {
                let (what, now) = (if *then == Direction::Grow { "added" } else { "removed" }, pressure(now));
                let left_s = left_ms.div_ceil(1_000);
                format!(
                    "the last change is too recent: with {now}, a server is {what} in {left_s}s at the earliest"
                )
            }
            Stay::AtMost(now) => format!("{} is expected, but the maximum is reached", pressure(now)),
            Stay::OneNamespace { slot, now } => format!(
                "{} is expected, but the namespace {} alone is the limit, and more servers would not help it: divide the \
                 namespace, or move it to larger servers",
                pressure(now),
                namespace(*slot)
            ),
            Stay::AtLeast(now) => {
                format!(
                    "{} is expected, and the minimum, the replicas, a data centre or moved namespaces need all servers",
                    pressure(now)
                )
            }
            Stay::Fits { now, then } => {
                format!(
                    "{} is expected, and it would be up to {} with a server less",
                    pressure(now),
                    percent(then)
                )
            }
        },
    }
}

/// Identifies the reason for a decision, ignoring load figures: the cause, the server concerned, and the number of
/// servers to add.
pub(super) type ReasonKey = (Cause, Option<MemberNumber>, u16);

/// The variant of a decision and of its reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Grow(Discriminant<Need>),
    Shrink,
    Resting(Direction),
    Stay(Discriminant<Stay>),
}

pub(super) fn reason_key(decision: &Decision) -> ReasonKey {
    let kind = match decision {
        Decision::Grow { need, .. } => Cause::Grow(discriminant(need)),
        Decision::Shrink { .. } => Cause::Shrink,
        Decision::Stay(Stay::Resting { then, .. }) => Cause::Resting(*then),
        Decision::Stay(why) => Cause::Stay(discriminant(why)),
    };
    let server = match decision {
        Decision::Shrink { server, .. } => Some(*server),
        Decision::Stay(Stay::Paused(server) | Stay::Down(server) | Stay::Unmeasured(server)) => Some(*server),
        _ => None,
    };
    let more = match decision {
        Decision::Grow { more, .. } => more.iter().map(|more| more.servers).sum(),
        _ => 0,
    };
    (kind, server, more)
}

/// What the scaler is doing. `None` if it is idle.
pub(super) fn task(task: &Task) -> Option<String> {
    Some(match task {
        Task::None => return None,
        Task::Starting { .. } => "waits for the provider to start servers".to_owned(),
        Task::Arriving => "waits for the started servers to announce themselves".to_owned(),
        Task::Adding(names) => format!("adds {}", names.join(", ")),
        Task::Asking { .. } => "asks the provider which server it can stop".to_owned(),
        Task::Removing(server, name) => format!("removes {server} at {name}"),
        Task::Moving => "moves namespaces".to_owned(),
        Task::Stopping { .. } => "has the provider stop servers that are not needed any more".to_owned(),
    })
}

/// Why an attempt was given up.
pub(super) fn trouble(trouble: &Trouble) -> String {
    match trouble {
        Trouble::Failed => "the provider could not start servers".to_owned(),
        Trouble::OthersWait(names) => format!(
            "{} wait already: add them with `clockwise cluster plan --add waiting`, or stop them",
            names.join(", ")
        ),
        Trouble::NoAnswer => "the provider did not answer in time".to_owned(),
        Trouble::NeverCame(names) => format!(
            "the provider started {}, which did not announce themselves in time: see their logs, and whether a member \
             is among their --seeds",
            names.join(", ")
        ),
        Trouble::Died(names) => {
            format!("{} died, or ran out of disk space, while their data was copied", names.join(", "))
        }
        Trouble::NotAdded(names) => format!("{} could not be added", names.join(", ")),
        Trouble::NotAsked => "the provider could not be asked which server may leave".to_owned(),
        Trouble::Vetoed => {
            "the provider agrees to stop none of the servers that this one could remove".to_owned()
        }
        Trouble::NoRoom => "with a server less, a disk would be too full".to_owned(),
        Trouble::NotRemoved(server) => format!("{server} was not removed: another change was decided"),
        Trouble::NotStopped(names) => {
            format!("the provider does not stop {}: stop them yourself", names.join(", "))
        }
    }
}

fn servers_to_add(more: &More, dc: &dyn Fn(u16) -> String) -> String {
    let servers = if more.servers == 1 { "server" } else { "servers" };
    format!("{} {servers} in {}", more.servers, dc(more.dc))
}

/// A resource in one word, for programs.
pub(super) fn resource(resource: Resource) -> &'static str {
    match resource {
        Resource::Cpu => "cpu",
        Resource::Memory => "memory",
        Resource::Disk => "disk",
        Resource::Operations => "operations",
    }
}

fn percent(load: &Pressure) -> String {
    format!("{} %", load.permille / 10)
}

fn pressure(load: &Pressure, dc: &dyn Fn(u16) -> String) -> String {
    format!("{} in {} at {} of its target", measure(load.resource), dc(load.dc), percent(load))
}

/// The name of a resource in messages for people.
fn measure(resource: Resource) -> &'static str {
    match resource {
        Resource::Cpu => "CPU",
        Resource::Memory => "memory for indexes",
        Resource::Disk => "disk",
        Resource::Operations => "the rate of operations",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::base::ids::MemberNumber;

    #[test]
    fn reasons_name_what_counts() {
        let dc = |_| "dc1".to_owned();
        let now = Pressure { dc: 0, resource: Resource::Cpu, permille: 1_340 };
        let grow = Decision::Grow {
            more: vec![More { dc: 0, servers: 2 }],
            need: Need::Load { now, gain_permille: 1_000 },
        };
        assert_eq!(
            reason(&grow, &dc, &|_| String::new()),
            "CPU in dc1 at 134 % of its target is expected: 2 servers in dc1 to add"
        );
        let more = Decision::Grow {
            more: vec![More { dc: 0, servers: 3 }],
            need: Need::Load { now, gain_permille: 600 },
        };
        assert!(
            reason(&more, &|_| "dc1".into(), &|_| String::new())
                .contains("a new server counts as 60 % of a present one")
        );
        assert_ne!(
            reason_key(&grow),
            reason_key(&more),
            "the number that is ordered is the one that was told last"
        );
        let then = Pressure { dc: 0, resource: Resource::Operations, permille: 650 };
        assert_eq!(
            reason(&Decision::Shrink { server: MemberNumber(4), then }, &dc, &|_| String::new()),
            "s4 is not needed: without it, the rate of operations in dc1 would reach at most 65 % of the target"
        );
        let down = Decision::Stay(Stay::Down(MemberNumber(3)));
        assert!(reason(&down, &dc, &|_| String::new()).starts_with("s3 is down"));
        assert_ne!(reason_key(&grow), reason_key(&down));
        assert_eq!((word(&grow), word(&down)), ("grow", "stay"));
    }
}
