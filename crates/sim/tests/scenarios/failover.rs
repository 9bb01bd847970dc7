//! What clients see while one server or link fails (rules R70 to R72).

use super::*;
use clockwise_commands::Environment;
use clockwise_core::{
    protocol::request::{AttemptKind, Ticket},
    records::key::{Database, Namespace},
    records::slot::Slot,
};
use clockwise_sim::{
    Profile,
    commands::{PROBED_DATABASE, SimConnection},
    lasting::{Hang, LastingFault},
    server::ProcessState,
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::collections::BTreeMap;

/// No client of a healthy server waits longer, in milliseconds.
const LONGEST_MS: u64 = 700;
const PIPELINES: [&str; 5] =
    ["GET n", "INCR n", "SET s 1", "GET n, GET s", "MULTI, INCR n, LPUSH q job, LTRIM q 0 3, EXEC"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Kill,
    Stop,
    Pause,
    Partition,
    Deaf,
    Mute,
    /// Only the link to the first, or to the last, of the other servers.
    Link(bool),
    HungDisk,
    StalledLog,
}

struct Client {
    connection: SimConnection,
    server: usize,
    pipeline: String,
    /// When the open pipeline was sent, or when the next one is.
    at_ms: u64,
    is_open: bool,
    is_looping: bool,
    has_gone: bool,
    replies: Vec<Reply>,
}

struct Scene {
    lab: Lab,
    env: Environment,
    rng: Rng,
    /// The proposer, the other owners, and then the other servers.
    roles: Vec<usize>,
    clients: Vec<Client>,
    requests: BTreeMap<u64, (usize, (usize, u32))>,
    cuts: Vec<(usize, usize, u64)>,
    now_ms: u64,
    tickets: u64,
    repeats: u64,
    increments: i64,
    /// The longest wait, with its start, its server and its pipeline.
    longest: (u64, u64, usize, String),
}

impl Scene {
    fn new(servers: usize, seed: u64, bug: Bug) -> Scene {
        let plan = RunPlan { profile: Profile::NamespacesThree, ..RunPlan::quiet(servers, bug) };
        let mut lab = Lab::planned(plan);
        lab.wait_ms(5_000);
        let namespace = Namespace::new(1, 7);
        let (slot, layout) = (Slot::of_namespace(namespace.unwrap()), lab.world.record.layout());
        let master = layout.owners(slot)[0];
        let mut roles: Vec<usize> = (1..=servers).collect();
        roles.sort_by_key(|server| (*server != master.0 as usize, !lab.world.servers[server - 1].owns(slot)));
        Scene {
            lab,
            env: Environment { bug, ..Environment::with_defaults(0) }
                .within(Database::ZERO.within(namespace)),
            rng: Rng::with_seed(seed),
            roles,
            clients: Vec::new(),
            requests: BTreeMap::new(),
            cuts: Vec::new(),
            now_ms: 0,
            tickets: 0,
            repeats: 0,
            increments: 0,
            longest: Default::default(),
        }
    }

    fn connect(&mut self, server: usize, pipeline: &str, is_looping: bool) -> usize {
        let connection = SimConnection::new(Environment { seed: self.rng.u64(..), ..self.env });
        let (pipeline, at_ms) = (pipeline.to_owned(), self.now_ms);
        self.clients.push(Client {
            connection,
            server,
            pipeline,
            at_ms,
            is_open: false,
            is_looping,
            has_gone: false,
            replies: Vec::new(),
        });
        self.clients.len() - 1
    }

    fn ask(&mut self, server: usize, command: &str) -> Reply {
        let client = self.connect(server, command, false);
        self.reply_of(client)
    }

    fn reply_of(&mut self, client: usize) -> Reply {
        while self.clients[client].replies.is_empty() {
            assert!(self.now_ms < 60_000, "the command does not end");
            self.run(1);
        }
        self.clients[client].replies.remove(0)
    }

    fn run(&mut self, for_ms: u64) {
        for _ in 0..for_ms {
            (0..self.clients.len()).for_each(|client| self.drive(client));
            self.lab.wait_ms(1);
            self.now_ms += 1;
            for (ticket, answer) in std::mem::take(&mut self.lab.world.inbox) {
                let ClientAnswer::Outcome { outcome, .. } = answer else { panic!("{answer:?}") };
                let (client, id) = self.requests.remove(&ticket).unwrap();
                self.clients[client].connection.on_outcome(id, *outcome);
            }
        }
        assert_eq!(self.lab.world.broken, None);
    }

    fn drive(&mut self, index: usize) {
        let (client, world) = (&mut self.clients[index], &mut self.lab.world);
        if !client.is_open {
            if client.at_ms != self.now_ms {
                return;
            }
            client.pipeline.split(", ").for_each(|line| client.connection.send(line));
            client.is_open = true;
        }
        let wall_ms = world.servers[client.server - 1].clock.steady_ms(world.queue.now_us());
        let mut requests = client.connection.advance(wall_ms);
        if self.now_ms.is_multiple_of(10) {
            if client.has_gone {
                client.connection.limit_retries(wall_ms);
                requests.extend(client.connection.advance(wall_ms));
            }
            client.connection.tick();
            requests.extend(client.connection.advance(wall_ms));
        }
        for (id, request) in requests {
            self.tickets += 1;
            let ticket = Ticket(self.tickets).with_attempt(client.connection.attempt_of(id));
            self.repeats += u64::from(ticket.attempt() == AttemptKind::Repeat);
            self.requests.insert(ticket.0, (index, id));
            world.request_arrives(client.server - 1, ticket.0, request, None);
        }
        let Some(replies) = client.connection.take_replies() else { return };
        if self.now_ms - client.at_ms > self.longest.0 {
            self.longest = (self.now_ms - client.at_ms, client.at_ms, client.server, client.pipeline.clone());
        }
        self.increments += i64::from(client.pipeline.contains("INCR n"));
        client.is_open = false;
        if client.is_looping {
            assert!(
                !replies.iter().any(|it| matches!(it, Reply::Error(_))),
                "{}: {replies:?}",
                client.pipeline
            );
            client.at_ms = self.now_ms + self.rng.u64(1..40);
        }
        client.replies = replies;
    }

    fn inflict(&mut self, fault: Fault, victim: usize) {
        let mut others: Vec<usize> = self.roles.iter().copied().filter(|it| *it != victim).collect();
        match fault {
            Fault::Kill => return self.lab.stop(victim, Stop::Kill),
            Fault::Stop => return self.lab.world.begin_stop(victim - 1),
            Fault::Pause => return self.lab.world.servers[victim - 1].state = ProcessState::Paused,
            Fault::HungDisk => return self.lab.world.servers[victim - 1].disk_slowness = 8_000,
            Fault::StalledLog => return self.stall_log(victim, true),
            Fault::Link(is_first) => others = vec![others[if is_first { 0 } else { others.len() - 1 }]],
            Fault::Partition | Fault::Deaf | Fault::Mute => {}
        }
        for other in others {
            for (from, to, except) in [(victim, other, Fault::Deaf), (other, victim, Fault::Mute)] {
                if fault != except {
                    self.cuts.push((from, to, self.lab.cut(from, to)));
                }
            }
        }
    }

    fn heal(&mut self, fault: Fault, victim: usize) {
        self.cuts.drain(..).for_each(|(from, to, cut)| self.lab.heal(from, to, cut));
        self.lab.world.servers[victim - 1].disk_slowness = 1;
        match fault {
            Fault::Kill => self.lab.world.start_server(victim - 1),
            Fault::Pause => self.lab.world.resume(victim - 1),
            Fault::StalledLog => self.stall_log(victim, false),
            _ => {}
        }
    }

    fn stall_log(&mut self, server: usize, is_stalled: bool) {
        self.lab.world.overload.applies = false;
        let units = &mut self.lab.world.servers[server - 1].process.as_mut().unwrap().units;
        units.iter_mut().for_each(|unit| unit.store.is_stalled = is_stalled);
    }

    /// Leaves these servers only their reserve, and waits until all know.
    fn fill(&mut self, servers: &[usize]) {
        servers.iter().for_each(|server| self.lab.world.servers[server - 1].disk.files.fill(true));
        self.run(2_500);
    }

    fn expect_disk_full(&mut self, server: usize) {
        let (began_ms, reply) = (self.now_ms, self.ask(server, "SET n 0"));
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with(b"DISKFULL")),
            "s{server}: {reply:?}"
        );
        assert!(self.now_ms - began_ms <= LONGEST_MS);
    }

    /// Connects a client for each pipeline to these servers, and lets them begin.
    fn load(&mut self, servers: &[usize]) {
        for server in servers {
            PIPELINES.iter().for_each(|pipeline| _ = self.connect(*server, pipeline, true));
        }
        let span_ms = self.rng.u64(100..350);
        self.run(span_ms);
    }

    /// Lets the clients finish. Each increment must have taken effect once.
    fn finish(&mut self, server: usize) {
        self.clients.iter_mut().for_each(|client| client.is_looping = false);
        self.run(50);
        while self.clients.iter().any(|client| client.is_open) {
            self.run(10);
        }
        assert_eq!(self.ask(server, "INCRBY n 0"), Reply::Integer(self.increments));
    }
}

/// The longest wait of a client during a fault of the server with this role, and after it.
fn longest_wait_ms(servers: usize, fault: Fault, role: usize, seed: u64, bug: Bug) -> u64 {
    let mut scene = Scene::new(servers, seed, bug);
    let victim = scene.roles[role];
    let mut healthy = scene.roles.clone();
    healthy.retain(|server| *server != victim || matches!(fault, Fault::Link(_)));
    scene.load(&healthy);
    scene.inflict(fault, victim);
    scene.run(1_800);
    scene.heal(fault, victim);
    scene.run(600);
    scene.finish(healthy[0]);
    println!("{:?}, {fault:?} of s{victim}, seed {seed}: {:?}", scene.roles, scene.longest);
    scene.longest.0
}

fn check_faults(servers: usize, role: usize, seed: u64) -> bool {
    use Fault::*;
    let faults = [Kill, Stop, Pause, Partition, Deaf, Mute, Link(true), Link(false), HungDisk];
    faults
        .map(|fault| longest_wait_ms(servers, fault, role, seed, Bug::None))
        .iter()
        .all(|ms| *ms <= LONGEST_MS)
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_no_fault_of_the_proposer_causes_an_error_or_a_long_wait() {
    assert!(check_faults(3, 0, 0));
}

#[test]
#[ignore = "long: many seeds"]
fn no_single_fault_causes_an_error_or_a_long_wait() {
    let seeds = std::env::var("CLOCKWISE_FAILOVER_SEEDS").map_or(5, |it| it.parse().unwrap());
    let cases = (1..=seeds).flat_map(|seed| [(3, 0, seed), (3, 1, seed), (5, 0, seed), (5, 1, seed)]);
    let failed: Vec<_> = cases.filter(|&(servers, role, seed)| !check_faults(servers, role, seed)).collect();
    assert_eq!(failed, []);
}

/// The proposer refuses every request for its epoch, so nothing waits for its log (rule R106).
#[test]
fn an_owner_whose_hung_disk_keeps_it_from_the_next_layout_is_avoided() {
    let mut scene = Scene::new(5, 0, Bug::None);
    let (victim, others) = (scene.roles[0], scene.roles[1..].to_vec());
    let (on, mut wanted) = (scene.lab.world.record.epoch(), scene.lab.world.record.layout().spec().clone());
    // A server that gains slots must log that it lacks them.
    wanted.members[victim - 1].weight += 4;
    scene.lab.world.begin_lasting(victim - 1, LastingFault::Disk(Hang::Everything));
    let begin = LayoutChange::Begin { on, wanted, dead: Vec::new() };
    for change in [begin, LayoutChange::GiveUp { on: Epoch(on.0 + 1) }] {
        scene.lab.world.change_layout(others[0] - 1, change).unwrap();
        scene.run(100);
    }
    scene.run(2_500);
    let epoch = |server: usize| scene.lab.world.servers[server - 1].process.as_ref().unwrap().record.epoch();
    assert!(epoch(victim) < epoch(others[0]));
    scene.load(&others);
    scene.run(500);
    scene.finish(others[0]);
    assert!(scene.longest.0 <= LONGEST_MS, "{:?}", scene.longest);
}

/// The proposer notices the pause first, so for a moment its link seems broken, and some requests go to the third owner.
#[test]
fn requests_do_not_starve_at_an_owner_that_proposed_for_a_moment() {
    assert!(longest_wait_ms(5, Fault::Pause, 1, 4, Bug::None) <= LONGEST_MS);
}

#[test]
fn a_failover_at_the_deadline_is_too_slow() {
    assert!(longest_wait_ms(3, Fault::Pause, 0, 0, Bug::FailoverAtDeadline) > LONGEST_MS);
}

#[test]
fn no_proposer_is_preempted_while_a_link_stays_broken() {
    for bug in [Bug::None, Bug::BrokenLinkIgnored] {
        let mut scene = Scene::new(3, 0, bug);
        let roles = scene.roles.clone();
        scene.load(&roles);
        scene.inflict(Fault::Link(true), roles[0]);
        scene.run(LONGEST_MS);
        scene.longest = Default::default();
        scene.run(1_500);
        // A preemption costs a back-off of up to 40 ms.
        assert_eq!(scene.longest.0 < 40, bug == Bug::None, "{:?}", scene.longest);
    }
}

#[test]
fn a_proposer_that_is_busy_keeps_its_requests() {
    let mut scene = Scene::new(3, 0, Bug::None);
    let roles = scene.roles.clone();
    scene.load(&roles[1..]);
    for step_ms in [20, 80, 120, 170, 250, 400, 400, 400] {
        scene.inflict(Fault::Pause, roles[0]);
        scene.run(step_ms);
        scene.heal(Fault::Pause, roles[0]);
        scene.run(30);
    }
    scene.finish(roles[1]);
    assert_eq!(scene.repeats, 0);
}

#[test]
fn a_result_that_is_too_long_to_store_survives_a_stall_of_the_proposer() {
    let (mut scene, value) = (Scene::new(5, 0, Bug::None), "v".repeat(1_100_000));
    let (proposer, server) = (scene.roles[0], scene.roles[4]);
    scene.ask(server, &format!("SET job {value}"));
    scene.run(500);
    let cut = scene.lab.cut(proposer, server);
    let client = scene.connect(server, "GETDEL job", false);
    scene.run(800);
    scene.lab.heal(proposer, server, cut);
    let reply = scene.reply_of(client);
    assert!(
        reply == Reply::Bulk(value.into()) && scene.repeats > 0,
        "{:.200}, {}",
        format!("{reply:?}"),
        scene.repeats
    );
}

#[test]
fn the_commands_of_a_half_closed_connection_survive_a_failover() {
    for (fault, role) in
        [Fault::Kill, Fault::Stop, Fault::Pause].into_iter().flat_map(|it| [(it, 1), (it, 4)])
    {
        let mut scene = Scene::new(5, 0, Bug::None);
        let server = scene.roles[role];
        let client = scene.connect(server, "GET n, INCR n, INCR n, MULTI, INCR n, EXEC", false);
        scene.clients[client].has_gone = true;
        scene.run(1);
        scene.inflict(fault, scene.roles[0]);
        assert_eq!(scene.reply_of(client), Reply::Null, "{fault:?}, {role}");
        assert_eq!(scene.ask(server, "GET n"), Reply::Bulk("3".into()), "{fault:?}, {role}");
    }
}

#[test]
fn a_write_whose_client_has_gone_does_not_replace_a_later_one() {
    // The write is in doubt, or refused. The partition ends soon after the client has gone, or much later.
    for (sent_ms, waits_ms, heals_ms) in [(0, 1_500, 3_000), (0, 1_700, 50), (1_200, 300, 50)] {
        for (bug, expected) in [(Bug::None, "new"), (Bug::RepeatedWithoutClient, "old")] {
            let mut scene = Scene::new(3, 0, bug);
            let (proposer, alone) = (scene.roles[0], scene.roles[1]);
            scene.inflict(Fault::Partition, alone);
            scene.run(sent_ms);
            let client = scene.connect(alone, "SET k old, SET other old", false);
            scene.run(waits_ms);
            scene.clients[client].has_gone = true;
            scene.ask(proposer, "SET k new");
            scene.run(heals_ms);
            scene.heal(Fault::Partition, alone);
            scene.reply_of(client);
            assert_eq!(
                scene.ask(proposer, "GET k"),
                Reply::Bulk(expected.into()),
                "{sent_ms}, {waits_ms}, {bug:?}"
            );
        }
    }
}

#[test]
#[ignore = "long: more keys than a batch may have"]
fn a_repeat_that_exceeds_a_batch_is_refused_for_certain() {
    let mut scene = Scene::new(3, 0, Bug::None);
    // Only this database has the real limits.
    scene.env.database = Database::new(PROBED_DATABASE).unwrap().within(scene.env.database.namespace());
    let pairs: String = (0..200_000).map(|number| format!(" k{number} v")).collect();
    scene.inflict(Fault::Pause, scene.roles[0]);
    let reply = scene.ask(scene.roles[1], &format!("MSET{pairs}"));
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(b"TOOLARGE")), "{reply:?}");
    assert!(scene.repeats > 0);
}

#[test]
fn a_namespace_goes_on_beside_a_stalled_log() {
    for role in [0, 1] {
        assert!(longest_wait_ms(3, Fault::StalledLog, role, 0, Bug::None) <= LONGEST_MS);
    }
}

#[test]
fn full_disks_refuse_at_once_and_delete_beside_an_owner_that_is_behind() {
    for (role, is_stalled) in [(0, true), (1, true), (0, false)] {
        let mut scene = Scene::new(3, 0, Bug::None);
        let roles = scene.roles.clone();
        scene.stall_log(roles[role], is_stalled);
        scene.fill(&[roles[role]]);
        assert_eq!(scene.ask(roles[2], "INCR n"), Reply::Integer(1));
        scene.fill(&roles);
        roles.iter().for_each(|server| scene.expect_disk_full(*server));
        assert_eq!(scene.ask(roles[2], "DEL n"), Reply::Integer(1), "{role}, {is_stalled}");
    }
}

#[test]
fn full_disks_refuse_at_once_although_no_check_succeeds() {
    let mut scene = Scene::new(3, 0, Bug::None);
    let roles = scene.roles.clone();
    scene.fill(&roles[2..]);
    assert_eq!(scene.ask(roles[0], "INCR n"), Reply::Integer(1));
    scene.run(100);
    scene.inflict(Fault::Kill, roles[1]);
    scene.run(1_500);
    scene.expect_disk_full(roles[0]);
}

/// The reads of the expired key need a proposer, which is the server that fails.
#[test]
fn sharded_reads_and_writes_go_on_beside_a_failed_owner() {
    for fault in [Fault::Kill, Fault::Pause, Fault::Deaf, Fault::HungDisk, Fault::StalledLog] {
        let mut scene = Scene::new(3, 0, Bug::None);
        scene.env = Environment::with_defaults(0);
        let owners = scene.lab.world.record.layout().owners(Slot::of(b"e"));
        let [victim, one, other] = [0, 1, 2].map(|at| owners[at].0 as usize);
        for pipeline in ["SET s 1", "GET s", "SET e 1 PX 1", "GET e"] {
            [one, other].into_iter().for_each(|server| _ = scene.connect(server, pipeline, true));
        }
        scene.run(200);
        scene.inflict(fault, victim);
        scene.run(1_500);
        scene.heal(fault, victim);
        scene.run(300);
        scene.finish(one);
        assert!(scene.longest.0 <= LONGEST_MS, "{fault:?}: {:?}", scene.longest);
    }
}
