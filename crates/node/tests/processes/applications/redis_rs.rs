//! redis-rs, with one server or as a cluster client. It runs in a process of its own, like the scripts: this program is
//! started again, with the arguments in a variable.

use redis::{Commands, ConnectionLike, RedisResult};
use std::{
    ffi::OsString,
    io::Read,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, sleep},
    time::{Duration, Instant},
};

/// The variable with `plain` or `cluster`, and the addresses.
pub const ARGUMENTS: &str = "CLOCKWISE_TEST_REDIS_RS";

/// The command that runs only the test below.
pub fn command() -> Vec<OsString> {
    let program = std::env::current_exe().expect("a test is a program").into();
    let words = ["--exact", "applications::redis_rs::child_process", "--ignored", "--nocapture"];
    [program].into_iter().chain(words.map(OsString::from)).collect()
}

#[test]
#[ignore = "`applications_go_on_while_a_server_is_killed` starts it"]
fn child_process() {
    let Ok(arguments) = std::env::var(ARGUMENTS) else { return };
    let (mode, addresses) = arguments.split_once(' ').expect("an address follows");
    let name = format!("redis-rs-{mode}");
    let addresses: Vec<String> = addresses.split(' ').map(|address| format!("redis://{address}/")).collect();
    if mode == "plain" {
        let client = redis::Client::open(addresses[0].as_str()).unwrap();
        let mut connection = client.get_connection().unwrap();
        strings(&mut connection, &name);
        let mut pipe = redis::pipe();
        pipe.atomic().incr(format!("{name}:a"), 1).expire(format!("{name}:a"), 100);
        assert_eq!(pipe.query::<(u64, bool)>(&mut connection).unwrap(), (1, true));
        write_and_count(&name, || client.get_connection());
    } else {
        let client = redis::cluster::ClusterClient::new(addresses).unwrap();
        let mut connection = client.get_connection().unwrap();
        strings(&mut connection, &name);
        let mut pipe = redis::cluster::cluster_pipe();
        pipe.incr(format!("{name}:a"), 1).incr(format!("{name}:b"), 2);
        assert_eq!(pipe.query::<(u64, u64)>(&mut connection).unwrap(), (1, 2));
        write_and_count(&name, || client.get_connection());
    }
}

fn strings(connection: &mut impl ConnectionLike, name: &str) {
    let key = format!("{name}:once");
    let options = redis::SetOptions::default()
        .conditional_set(redis::ExistenceCheck::NX)
        .with_expiration(redis::SetExpiry::EX(100));
    let mut set =
        |value: u32| -> Option<String> { connection.set_options(&key, value, options.clone()).unwrap() };
    assert_eq!((set(1), set(2)), (Some("OK".to_owned()), None));
    assert!((1..=100).contains(&connection.ttl::<_, i64>(&key).unwrap()));
    let script = redis::Script::new("return redis.call('INCRBY', KEYS[1], ARGV[1])");
    assert_eq!(script.key(&key).arg(5).invoke::<u32>(connection).unwrap(), 6);
}

/// What was acknowledged.
#[derive(Default)]
struct Told {
    written: Vec<u64>,
    counted: u64,
}

/// Writes numbered values, reads each, and counts, until standard input ends. Then all acknowledged values must be there.
fn write_and_count<C: ConnectionLike>(name: &str, open: impl Fn() -> RedisResult<C>) {
    let stopping = Arc::new(AtomicBool::new(false));
    let ended = Arc::clone(&stopping);
    thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        ended.store(true, SeqCst);
    });
    println!("ready");
    let (mut told, mut connection) = (Told::default(), None);
    let (mut last, mut longest, mut steps, mut failed) = (Instant::now(), Duration::ZERO, 0, 0);
    while !stopping.load(SeqCst) {
        steps += 1;
        match step(&mut connection, &open, name, steps, &mut told) {
            Ok(()) => {
                longest = longest.max(last.elapsed());
                last = Instant::now();
            }
            Err(error) => {
                eprintln!("{error}");
                failed += 1;
                // A cluster client too: it would go on dialling the server that is gone.
                if error.is_io_error() {
                    connection = None;
                }
            }
        }
        sleep(Duration::from_millis(30));
    }
    println!("done {} {steps} {failed}", longest.max(last.elapsed()).as_millis());
    let mut connection = open().unwrap();
    for number in told.written {
        assert_eq!(connection.get::<_, Option<u64>>(format!("{name}:{number}")).unwrap(), Some(number));
    }
    let count: u64 = connection.get(format!("{name}:count")).unwrap();
    assert!((told.counted..=steps).contains(&count), "{count} after {}", told.counted);
}

fn step<C: ConnectionLike>(
    connection: &mut Option<C>,
    open: &impl Fn() -> RedisResult<C>,
    name: &str,
    number: u64,
    told: &mut Told,
) -> RedisResult<()> {
    let connection = match connection {
        Some(connection) => connection,
        None => connection.insert(open()?),
    };
    let key = format!("{name}:{number}");
    connection.set_ex::<_, _, ()>(&key, number, 1_000)?;
    told.written.push(number);
    assert_eq!(connection.get::<_, Option<u64>>(&key)?, Some(number));
    let count = connection.incr(format!("{name}:count"), 1)?;
    assert!(count > told.counted, "{count} after {}", told.counted);
    told.counted = count;
    Ok(())
}
