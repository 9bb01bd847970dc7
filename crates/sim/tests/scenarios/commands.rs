//! Sloppy Redis commands on the minority side of a partition, and plain writes that share a round.

use super::*;
use clockwise_core::records::slot::Slot;
use clockwise_sim::{
    Profile,
    commands::{SimConnection, history::SentCommand},
};
use std::collections::VecDeque;

/// Five servers. The owners of the tag `{t}` are cut off from the other two.
struct Partition {
    lab: Lab,
    owner: usize,
    stand_in: usize,
    cuts: Vec<(usize, usize, u64)>,
    tickets: u64,
    /// How many plain writes the last pipeline has sent.
    plain_writes: usize,
}

impl Partition {
    fn new() -> Partition {
        let mut lab =
            Lab::planned(RunPlan { profile: Profile::CommandsFive, ..RunPlan::quiet(5, Bug::None) });
        lab.wait_ms(3_500);
        let (owners, others): (Vec<_>, Vec<_>) =
            (1..=5).partition(|server| lab.world.servers[server - 1].owns(Slot::of(b"t")));
        let mut cuts = Vec::new();
        for (a, b) in owners.iter().flat_map(|a| others.iter().map(move |b| (*a, *b))) {
            cuts.extend([(a, b, lab.cut(a, b)), (b, a, lab.cut(b, a))]);
            lab.world.break_link(a - 1, b - 1);
        }
        lab.wait_ms(3_500);
        Partition { lab, owner: owners[0], stand_in: others[0], cuts, tickets: 0, plain_writes: 0 }
    }

    fn heal(&mut self) {
        self.cuts.drain(..).for_each(|(from, to, cut)| self.lab.heal(from, to, cut));
        self.lab.world.drain_hints();
        assert_eq!(self.lab.world.broken, None);
    }

    /// Commas divide the commands, and the replies. An error is shown by its code.
    fn send(&mut self, server: usize, pipeline: &str) -> String {
        let lines: Vec<String> = pipeline.split(", ").map(str::to_owned).collect();
        let mut connection = SimConnection::new(sloppy(self.tickets));
        lines.iter().for_each(|line| connection.send(line));
        self.lab.wait_ms(10);
        self.plain_writes = 0;
        let mut open = VecDeque::new();
        loop {
            let world = &mut self.lab.world;
            for (id, request) in
                connection.advance(world.servers[server - 1].clock.steady_ms(world.queue.now_us()))
            {
                self.tickets += 1;
                self.plain_writes += usize::from(matches!(request.op, Op::Set { .. } | Op::Delete { .. }));
                world.request_arrives(server - 1, self.tickets, request, None);
                open.push_back((id, self.tickets));
            }
            let Some((id, ticket)) = open.pop_front() else { break };
            match self.lab.answer(ticket).or_else(|| self.lab.answer(ticket)) {
                Some(ClientAnswer::Outcome { outcome, .. }) => connection.on_outcome(id, *outcome),
                other => panic!("{pipeline}: {other:?}"),
            }
        }
        let commands = SentCommand::of_pipeline(&lines, &connection.take_replies().unwrap(), 0, 0);
        let show = |it: SentCommand| {
            it.reply.map_or_else(|error| error.split(' ').next().unwrap().into(), |words| words.join(" "))
        };
        commands.into_iter().map(show).collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn plain_commands_need_no_majority_in_a_pipeline_but_in_a_transaction() {
    let mut cluster = Partition::new();
    let mut send = |pipeline| cluster.send(cluster.stand_in, pipeline);
    assert_eq!(send("SET {t}a 4, SET {t}b 5, INCR {t}n, GET {t}b, SET {t}c 6"), "OK, OK, TRYAGAIN, 5, OK");
    assert_eq!(send("MULTI, SET {t}a 7, SET other 8, EXEC"), "TRYAGAIN, TRYAGAIN");
    cluster.heal();
    assert_eq!(cluster.send(cluster.owner, "MGET {t}a {t}b {t}c {t}n other"), "4 5 6");
}

#[test]
fn a_write_that_shares_a_round_ranks_among_plain_writes_by_its_time() {
    let writes = "SET {t}a shared, DEL {t}b, SET {t}c shared, DEL {t}d, SET {t}e same, DEL {t}f";
    let pipeline = format!("INCR {{t}}n, {writes}");
    let mut cluster = Partition::new();
    assert_eq!(cluster.send(cluster.owner, "MSET {t}d first {t}e same {t}f first"), "OK");
    assert_eq!(cluster.send(cluster.stand_in, "MSET {t}a early {t}b early {t}e early {t}f early"), "OK");
    assert!(cluster.send(cluster.owner, &pipeline).contains("OK, 0, OK, 1, OK, 1"));
    assert_eq!(cluster.plain_writes, 0, "all writes share a change");
    assert_eq!(cluster.send(cluster.stand_in, "MSET {t}c late {t}d late"), "OK");
    cluster.heal();
    let values = cluster.send(cluster.owner, "GET {t}a, GET {t}b, GET {t}c, GET {t}d, GET {t}e, GET {t}f");
    assert_eq!(values, "shared, , late, late, same, ", "{pipeline}");
}
