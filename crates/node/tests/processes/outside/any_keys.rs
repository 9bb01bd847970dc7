//! Commands, transactions and scripts on any keys of two namespaces, and a stream, under faults and layout changes. The commands and the
//! checker of strict serializability are those of the simulator.

use super::{
    ALL_FAULTS,
    operator::{Operator, PARTS},
    plan,
    run::{Ending, Plan, start},
    schedule::{Menu, Schedule},
    stream_ids,
    world::World,
};
use crate::{
    chaos::FaultKind::{Bridge, Delay, Kill, OneWay, Pause, Restart, Skew, Split},
    harness::{HANG_GUARD, Pipe, add_namespace, eventually, namespace_password, ok, setting},
};
use clockwise_sim::{
    apps::history::Health,
    commands::{
        history::{CLOSED, SentCommand, TrialHistory},
        trials::{Composer, SERIALIZABLE, untagged_keys},
    },
    random::stream,
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{sync::Mutex, thread, time::Duration};

const NAMESPACES: [&str; 2] = ["first", "second"];
/// Clients of each namespace.
const CLIENTS: u64 = 5;
/// All clients begin at multiples of this time, so that they meet without keeping the machine busy.
const BEAT_MS: u64 = 250;
/// How long a client waits for a reply.
const PATIENCE: Duration = Duration::from_secs(3);

/// A client of a namespace. After a failure it goes on at any server.
struct Tenant<'a> {
    world: &'a World,
    namespace: &'a str,
    rng: Rng,
    pipe: Option<Pipe>,
}

impl Tenant<'_> {
    /// Returns whether the client has a connection.
    fn connect(&mut self) -> bool {
        self.pipe = self.pipe.take().filter(|_| self.rng.u8(..20) > 0).or_else(|| {
            let mut pipe =
                Pipe::with_patience(self.world.plain[self.rng.choice(self.world.present())?], PATIENCE)
                    .ok()?;
            let password = namespace_password(self.namespace);
            let reply = pipe.call(&[b"AUTH", self.namespace.as_bytes(), password.as_bytes()]).ok()?;
            (reply == ok()).then_some(pipe)
        });
        self.pipe.is_some()
    }

    /// Sends a pipeline. The connection is kept only after a success, so no watch outlasts a failure.
    fn send(&mut self, lines: &[String]) -> Vec<SentCommand> {
        let mut pipe = self.pipe.take().expect("a client connects first");
        let (began_us, mut replies) = (self.world.now().as_micros() as u64, Vec::new());
        if pipe.send_lines(lines).is_ok() {
            replies.extend(lines.iter().map_while(|_| pipe.receive().ok()));
        }
        replies.resize(lines.len(), Reply::Error(CLOSED.into()));
        // `EXECABORT` does not say why a command was not queued.
        let is_error =
            |reply: &Reply, code: &[u8]| matches!(reply, Reply::Error(text) if text.starts_with(code));
        if let Some(exec) = replies.iter().position(|reply| is_error(reply, b"EXECABORT"))
            && let Some(cause) = replies[..exec].iter().rfind(|reply| is_error(reply, b""))
        {
            replies[exec] = cause.clone();
        }
        let commands =
            SentCommand::of_pipeline(lines, &replies, began_us, self.world.now().as_micros() as u64);
        for error in commands.iter().filter_map(|command| command.reply.as_ref().err()) {
            self.world.count_error(error.split(' ').next().unwrap_or_default());
        }
        self.pipe = commands.iter().all(SentCommand::is_done).then_some(pipe);
        commands
    }

    /// Repeats reads until all succeed.
    fn insist(&mut self, lines: &[String]) -> Vec<SentCommand> {
        let mut reads = Vec::new();
        eventually(&lines[0], HANG_GUARD, || {
            reads = if self.connect() { self.send(lines) } else { Vec::new() };
            self.pipe.is_some()
        });
        reads
    }

    fn visit(&mut self, composer: &Mutex<Composer>, trials: &Mutex<Vec<TrialHistory>>) {
        let (trial, visit) = {
            let mut trials = trials.lock().unwrap();
            if trials.last().is_none_or(|last| last.visits.len() == SERIALIZABLE.visits) {
                trials.push(TrialHistory::default());
            }
            let trial = trials.len() - 1;
            trials[trial].visits.push(Vec::new());
            (trial, trials[trial].visits.len() - 1)
        };
        let mut sent = Vec::new();
        loop {
            let lines = composer.lock().unwrap().pipeline(&SERIALIZABLE, (trial, visit), &sent);
            if lines.is_empty() {
                break;
            }
            sent.extend(self.send(&lines));
        }
        trials.lock().unwrap()[trial].visits[visit] = sent;
    }

    /// Works until the run ends. Returns its `XADD`s.
    fn work(mut self, composer: &Mutex<Composer>, trials: &Mutex<Vec<TrialHistory>>) -> Vec<SentCommand> {
        let mut appends = Vec::new();
        while !self.world.is_over() {
            thread::sleep(Duration::from_millis(BEAT_MS - self.world.now().as_millis() as u64 % BEAT_MS));
            for _ in 0..3 {
                match (self.connect(), self.rng.u8(..5)) {
                    (false, _) => break,
                    (true, 0) => {
                        appends.extend(self.send(&[format!("XADD events * n #{}", self.world.next_value())]))
                    }
                    (true, _) => self.visit(composer, trials),
                }
            }
        }
        appends
    }

    /// Reads all keys, and complains of each violation.
    fn judge(mut self, trials: Vec<TrialHistory>, appends: &[SentCommand], length: Duration) {
        let (world, namespace, mut done) = (self.world, self.namespace, 0);
        for (number, mut trial) in trials.into_iter().enumerate() {
            trial.last = self.insist(&untagged_keys(number).map(|key| format!("GET {key}")));
            done += trial.commands().filter(|command| command.is_done()).count();
            for (checker, what) in SERIALIZABLE.judge(&trial, Health::Faults) {
                let visits = trial.visits.iter().chain([&trial.last]).enumerate();
                let lines: Vec<_> =
                    visits.flat_map(|(at, all)| all.iter().map(move |it| format!("  {at}: {it}"))).collect();
                world.complain(format!("[{checker}] {namespace}: {what}\n{}", lines.join("\n")));
            }
        }
        let mut entries: Vec<(String, String)> = Vec::new();
        loop {
            let start = entries.last().map_or("-".to_owned(), |(id, _)| format!("({id}"));
            let read = self.insist(&[format!("XRANGE events {start} + COUNT 500")]).remove(0);
            if read.found().is_empty() {
                break;
            }
            entries.extend(read.found().chunks(3).map(|entry| (entry[0].clone(), entry[2].clone())));
        }
        if let Err(what) = stream_ids::check(appends, &entries) {
            world.complain(format!("[stream] {namespace}: {what}"));
        }
        println!("{namespace}: {done} commands done, {} entries", entries.len());
        if (done / 10).min(entries.len()) < length.as_secs() as usize {
            world.complain(format!("[run] {namespace}: too few commands have succeeded"));
        }
    }
}

#[test]
#[ignore = "long: a cluster under faults for 45 seconds"]
fn namespaces_are_strictly_serializable_under_faults_and_joins() {
    let menu = Menu { required: &[Kill, Restart, Pause, Delay, OneWay, Bridge, Split, Skew], ..ALL_FAULTS };
    // The first change replaces a server. With three, it gives each namespace a new owner.
    let plan = Plan { menu, ..plan(setting("CLOCKWISE_OUTSIDE_SERVERS", 3) as usize, true, 45) };
    let mut faults = start(plan);
    NAMESPACES.iter().for_each(|name| drop(add_namespace(faults.cluster.plain(0), name)));
    let world = &World::new(&faults.cluster, faults.present());
    let mut operator = Operator::new(plan.servers, stream(plan.seed, "operator", 0));
    let composer = &Mutex::new(Composer::new(stream(plan.seed, "commands", 0)));
    let trials = NAMESPACES.map(|name| (name, Mutex::default()));
    let tenant = |namespace, number| Tenant {
        world,
        namespace,
        rng: stream(plan.seed, namespace, number),
        pipe: None,
    };
    let appends = thread::scope(|scope| {
        let ending = Ending(world);
        let teams = trials.each_ref().map(|(name, trials)| {
            Vec::from_iter(
                (0..CLIENTS).map(|number| scope.spawn(move || tenant(*name, number).work(composer, trials))),
            )
        });
        let rng = stream(plan.seed, "schedule", 0);
        let mut schedule = Schedule { world, faults: &mut faults, operator: &mut operator, menu, rng };
        schedule.play(plan.length);
        assert_eq!(schedule.missing(), []);
        drop(ending);
        teams.map(|team| Vec::from_iter(team.into_iter().flat_map(|client| client.join().unwrap())))
    });
    for ((name, trials), appends) in trials.into_iter().zip(appends) {
        tenant(name, CLIENTS).judge(trials.into_inner().unwrap(), &appends, plan.length);
    }
    faults.tick();
    println!("{:?}\n{:?}\nerrors: {:?}", faults.counts, operator.counts, world.errors.lock().unwrap());
    let logs = (0..faults.cluster.servers.len()).map(|server| faults.cluster.log(server));
    logs.filter(|log| log.contains("panicked"))
        .chain(faults.died.clone())
        .for_each(|what| world.complain(what));
    let found = world.complaints.lock().unwrap();
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found[..found.len().min(5)].join("\n"));
    assert!(PARTS.iter().all(|part| operator.counts.contains_key(part)), "{}", operator.last_output);
}
