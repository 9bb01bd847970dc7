//! Redis connections that race with each other, with the clocks and with failures (rules R75 to R78).

mod deletes;
mod expiry;
mod freeing;
mod pacing;
mod replies;
mod watch;

use super::*;
use clockwise_commands::Environment;
use clockwise_core::records::key::{Database, Namespace};
use clockwise_sim::{Profile, commands::SimConnection};
use clockwise_wire::resp::Reply;
use std::collections::BTreeMap;

/// A cluster with one connection to each server.
struct Race {
    lab: Lab,
    connections: Vec<SimConnection>,
    tickets: u64,
}

fn show(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(long) if long.len() > 100 => format!("{} bytes", long.len()),
        Reply::Bulk(text) | Reply::Simple(text) | Reply::Error(text) => {
            String::from_utf8_lossy(text).split(' ').next().unwrap().into()
        }
        Reply::Array(items) => format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" ")),
        Reply::Null | Reply::NullArray => "nil".into(),
        other => panic!("{other:?}"),
    }
}

impl Race {
    fn new(servers: usize, is_namespace: bool, bug: Bug) -> Race {
        Race::planned(RunPlan::quiet(servers, bug), is_namespace)
    }

    fn planned(plan: RunPlan, is_namespace: bool) -> Race {
        let (servers, bug) = (plan.shards.len(), plan.bug);
        let mut lab = Lab::planned(RunPlan { profile: Profile::CommandsFive, ..plan });
        lab.wait_ms(3_500);
        let database = Database::ZERO.within(Namespace::new(1, 7).filter(|_| is_namespace));
        let connect = |seed| {
            SimConnection::new(Environment { bug, ..Environment::with_defaults(seed) }.within(database))
        };
        Race { lab, connections: (1..=servers as u64).map(connect).collect(), tickets: 0 }
    }

    /// Commas divide the commands, and the replies. An error is shown by its code.
    fn send(&mut self, server: usize, pipeline: &str) -> String {
        let [replies] = self.together([(server, pipeline)]);
        replies
    }

    /// Sends pipelines to different servers at the same moment.
    fn together<const N: usize>(&mut self, pipelines: [(usize, &str); N]) -> [String; N] {
        for (server, pipeline) in pipelines {
            pipeline.split(", ").for_each(|line| self.connections[server - 1].send(line));
        }
        let (world, mut open, mut ends) = (&mut self.lab.world, BTreeMap::new(), [const { None }; N]);
        for step in 0..200_000 {
            for ((server, _), end) in pipelines.iter().zip(&mut ends).filter(|(_, end)| end.is_none()) {
                let connection = &mut self.connections[server - 1];
                let wall_ms = world.servers[server - 1].clock.steady_ms(world.queue.now_us());
                if step % 100 == 99 {
                    connection.tick();
                }
                for (id, mut request) in connection.advance(wall_ms) {
                    if let Op::Set { expires_ms: Some(expires_ms), .. } = &mut request.op {
                        // The world takes a time to live.
                        *expires_ms -= wall_ms;
                    }
                    self.tickets += 1;
                    world.request_arrives(server - 1, self.tickets, request, None);
                    open.insert(self.tickets, (server - 1, id));
                }
                *end = connection.take_replies();
            }
            assert_eq!(world.broken, None);
            if ends.iter().all(Option::is_some) {
                return ends.map(|end| end.unwrap().iter().map(show).collect::<Vec<_>>().join(", "));
            }
            world.run_for(100);
            for (ticket, answer) in world.inbox.drain(..) {
                let ClientAnswer::Outcome { outcome, .. } = answer else { panic!("{answer:?}") };
                if let Some((at, id)) = open.remove(&ticket) {
                    self.connections[at].on_outcome(id, *outcome);
                }
            }
        }
        panic!("no answer to {pipelines:?}")
    }
}
