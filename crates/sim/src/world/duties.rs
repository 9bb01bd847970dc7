//! Runs the duties that shards leave to their program, as a server does. They end with their process.

use crate::{
    event::Event,
    server::ShardInput,
    world::{TICK_US, World},
};
use clockwise_commands::{Answer, Dispatch, Environment, RunState, RunThread, Runner};
use clockwise_core::{
    changes::transaction::Duty,
    protocol::request::{Outcome, Ticket},
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// The tickets from here on belong to duties.
const FIRST_TICKET: u64 = 1 << 56;

/// The duties of all servers that have not ended.
#[derive(Debug, Default)]
pub(super) struct Duties {
    open: BTreeMap<u64, (Duty, Runner)>,
    /// Those whose wake-up is planned.
    sleeping: BTreeSet<u64>,
    /// By ticket: the duty, and its number for the request.
    requests: BTreeMap<u64, (u64, u32)>,
    /// The last number of a duty or a ticket.
    number: u64,
}

impl Duties {
    pub(super) fn begin(world: &mut World, server: usize, duty: Duty) {
        let env = Environment {
            server: world.servers[server].number,
            replicas: world.record.layout().replicas(),
            bug: world.plan.bug,
            ..Environment::with_defaults(world.work_rng.u64(..))
        };
        world.note(|| format!("s{} begins {duty:?}", server + 1));
        let runner = Runner::of_duty(&duty, env);
        world.duties.number += 1;
        world.duties.open.insert(world.duties.number, (duty, runner));
        Duties::run(world, server, world.duties.number, false);
    }

    /// Returns the outcome if the request is not that of a duty.
    pub(super) fn reply(
        world: &mut World,
        server: usize,
        ticket: Ticket,
        outcome: Outcome,
    ) -> Option<Outcome> {
        let Some((duty, number)) = world.duties.requests.remove(&ticket.0) else { return Some(outcome) };
        world.note(|| format!("s{} answers {}: {outcome:?}", server + 1, ticket.0));
        world.duties.open.get_mut(&duty)?.1.on_outcome(number, outcome);
        Duties::plan(world, server, duty, false);
        None
    }

    fn plan(world: &mut World, server: usize, duty: u64, wakes: bool) {
        let process_number = world.servers[server].process_number;
        world
            .queue
            .after(if wakes { TICK_US } else { 0 }, Event::Duty { server, process_number, duty, wakes });
    }

    pub(super) fn run(world: &mut World, server: usize, id: u64, mut wakes: bool) {
        let wall_ms = world.servers[server].clock.steady_ms(world.queue.now_us());
        while let Some((_, runner)) = world.duties.open.get_mut(&id) {
            if std::mem::take(&mut wakes) {
                world.duties.sleeping.remove(&id);
                runner.wake();
            }
            let (slot, input) = match (runner.advance(wall_ms, RunThread::Worker), runner.take()) {
                (RunState::Ended(ending), _) => {
                    let (duty, _) = world.duties.open.remove(&id).expect("it has just run");
                    (
                        slot_of(&duty),
                        ShardInput::DutyDone(duty, ending.map(Answer::into_replies).unwrap_or_default()),
                    )
                }
                (_, Some((number, Dispatch::Request(request) | Dispatch::Unseen(request)))) => {
                    world.duties.number += 1;
                    let ticket = Ticket(FIRST_TICKET + world.duties.number);
                    world.duties.requests.insert(ticket.0, (id, number));
                    (request.slot(), ShardInput::Request(ticket, request))
                }
                (RunState::Sleep, _) if world.duties.sleeping.insert(id) => {
                    return Duties::plan(world, server, id, true);
                }
                _ => return,
            };
            world.note(|| format!("s{} takes of a duty: {input:?}", server + 1));
            world.drive(server, world.servers[server].shard_of(Some(slot)), input);
        }
    }
}

/// The slot whose shard has asked for a duty.
fn slot_of(duty: &Duty) -> Slot {
    match duty {
        Duty::Finish(attempt, _) => attempt.primary,
        Duty::Inquire(_, keys) => Slot::of(&keys[0]),
        Duty::Group(key, _) | Duty::Rename(key) => Slot::of(key),
    }
}
