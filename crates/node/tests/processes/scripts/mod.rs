//! Lua scripts on real servers: none can hurt its server, and loaded ones stay.

mod hostile;

use super::harness::{Pipe, TestCluster, clockwise, eventually, memory_kib, ok, setting};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeMap,
    process::Command,
    time::{Duration, Instant},
};

/// Most time of the processor that the server may spend on one script: its limits of 400 and 1,500 ms, and 400 ms more.
const SCRIPT_TIME: Duration = Duration::from_millis(2_300);
/// The address space of the server, in KiB. It ends if it needs more.
const ADDRESS_SPACE_KIB: u64 = 2 * 1024 * 1024;
/// Most memory that the server may ever have used, in KiB: four times the limit of a script.
const PEAK_KIB: u64 = 512 * 1024;

/// One server with a cap on its memory.
fn capped() -> TestCluster {
    let mut cluster = TestCluster::planned(1, 1, &["--durability", "periodic"]);
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!(r#"ulimit -v {ADDRESS_SPACE_KIB} && exec "$0" "$@""#)]);
    let server = clockwise();
    for (name, _) in server.get_envs() {
        shell.env_remove(name);
    }
    shell.arg(server.get_program());
    cluster.start_with(shell, 0, &[]);
    cluster.init();
    cluster
}

/// The time of the processor that a process has used. Unlike the clock, it does not depend on what else the machine does.
fn busy(pid: u32) -> Duration {
    const TICK_MS: u64 = 10;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let user_and_system = stat.rsplit(')').next().unwrap().split_whitespace().skip(11).take(2);
    Duration::from_millis(user_and_system.map(|ticks| ticks.parse::<u64>().unwrap() * TICK_MS).sum())
}

fn peak_kib(pid: u32) -> u64 {
    memory_kib(pid, "VmHWM").unwrap()
}

fn eval(pipe: &mut Pipe, script: &str) -> std::io::Result<Reply> {
    pipe.call(&[b"EVAL", script.as_bytes(), b"1", b"key", b"argument"])
}

/// How a script has ended.
fn ending(reply: &Reply) -> &'static str {
    let Reply::Error(text) = reply else { return "answer" };
    let text = String::from_utf8_lossy(text);
    let kinds =
        ["took longer", "needs more", "too many bytes", "answers too much", "Error compiling", "internal"];
    kinds.into_iter().find(|kind| text.contains(kind)).unwrap_or("error of the script")
}

/// `CLOCKWISE_LUA_SCRIPTS` is their number. They have the seeds from `CLOCKWISE_LUA_SEED` on.
#[test]
#[ignore = "long: many scripts use all of their time"]
fn timed_hostile_scripts_end_soon_and_the_server_lives() {
    let (first, count) = (setting("CLOCKWISE_LUA_SEED", 0), setting("CLOCKWISE_LUA_SCRIPTS", 500));
    let cluster = capped();
    let (pid, mut pipe) = (cluster.process(0).pid(), cluster.pipe(0));
    pipe.set_patience(Duration::from_secs(60)).unwrap();
    let (mut endings, mut most, mut longest) =
        (BTreeMap::<_, u64>::new(), (Duration::ZERO, 0), Duration::ZERO);
    for seed in first..first + count {
        let script = hostile::script(seed);
        let shown = format!("seed {seed}: {}", script.lines().last().unwrap());
        let (began, before) = (Instant::now(), busy(pid));
        let reply = eval(&mut pipe, &script).unwrap_or_else(|error| {
            let log = cluster.log(0);
            panic!("{shown}\n{error}\n{:?}", log.lines().rev().take(5).collect::<Vec<_>>())
        });
        let took = busy(pid) - before;
        (most, longest) = (most.max((took, seed)), longest.max(began.elapsed()));
        assert!(took <= SCRIPT_TIME, "{shown}\ntook {took:?}");
        assert!(peak_kib(pid) <= PEAK_KIB, "{shown}\nthe server has used {} KiB", peak_kib(pid));
        assert!(!["Error compiling", "internal"].contains(&ending(&reply)), "{shown}\n{reply:?}");
        *endings.entry(ending(&reply)).or_default() += 1;
        let next = pipe.call(&[b"EVAL", b"return #string.rep('a', 3)", b"0"]).unwrap();
        assert_eq!(next, Reply::Integer(3), "after {shown}");
    }
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "value"]), ok());
    println!(
        "{count} scripts: {endings:?}; most time of the processor {:?} (seed {}), longest wait {longest:?}, all together {:?}, \
         peak {} MiB",
        most.0,
        most.1,
        busy(pid),
        peak_kib(pid) / 1024
    );
    for kind in ["answer", "error of the script", "took longer", "needs more"] {
        assert!(count < 500 || endings.contains_key(kind), "no script ends with: {kind}");
    }
}

#[test]
fn the_generator_knows_every_function_of_the_libraries() {
    let cluster = TestCluster::ready(1, &[]);
    for (library, _) in hostile::LIBRARIES.iter().filter(|(library, _)| *library != "_G") {
        let script = format!(
            "local names = {{}} for name, value in pairs({library}) do \
             if type(value) == 'function' then names[#names + 1] = '{library}.' .. name end end \
             table.sort(names) return names"
        );
        let names = hostile::functions().map(|(name, _)| name).filter(|name| name.starts_with(library));
        let known = Reply::Array(names.map(|name| Reply::Bulk(name.into())).collect());
        assert_eq!(cluster.call(0, &["EVAL", &script, "0"]), known);
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_script_cannot_forge_or_flood_the_log() {
    let cluster = TestCluster::ready(1, &[]);
    let script = "for i = 1, 300 do redis.log(redis.LOG_WARNING, 'first\\r\\nforged', i) end";
    assert_eq!(cluster.call(0, &["EVAL", script, "0"]), Reply::Null);
    eventually("the last line", Duration::from_secs(20), || {
        cluster.log(0).contains("further ones are dropped")
    });
    let log = cluster.log(0);
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("forged")).collect();
    assert!(lines.len() == 100 && lines.iter().all(|line| line.contains("a script says: first")), "{log}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_loaded_script_outlives_other_scripts_on_all_servers() {
    let cluster = TestCluster::ready(2, &[]);
    let is_known = |server: usize, script: &str| {
        let digest = clockwise_script::digest(script.as_bytes());
        cluster.call(server, &["SCRIPT", "EXISTS", &digest]) == Reply::Array(vec![Reply::Integer(1)])
    };
    let mut pipe = cluster.pipe(0);
    let mut run = |script: &str| pipe.call(&[b"EVAL", script.as_bytes(), b"0"]).unwrap();
    let mut tries = 0;
    eventually("the servers share scripts", Duration::from_secs(20), || {
        tries += 1;
        run(&format!("return -{tries}"));
        is_known(1, &format!("return -{}", tries - 1))
    });
    cluster.call(0, &["SCRIPT", "LOAD", "return 'loaded'"]);
    for number in 0..=1_100 {
        assert_eq!(run(&format!("return {number}")), Reply::Integer(number));
    }
    eventually("the last script arrives", Duration::from_secs(20), || is_known(1, "return 1100"));
    for server in 0..2 {
        assert!(is_known(server, "return 'loaded'") && !is_known(server, "return 0"), "server {server}");
    }
    // An argument may be longer than a value, also where another server runs the script.
    let long = "x".repeat(1_500_000);
    for server in 0..2 {
        let length = cluster.call_when_able(server, &["EVAL", "return #ARGV[1]", "1", "key", &long]);
        assert_eq!(length, Reply::Integer(1_500_000));
    }
}
