//! Sends invalid and excessive input to every port.

use super::harness::{PATIENT, Pipe, TestCluster, clockwise, eventually, finish, ok, read_some};
use bytes::Bytes;
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};
use clockwise_wire::resp::Reply;
use std::{
    io::Write,
    net::{SocketAddr, TcpStream},
    process::Command,
    time::{Duration, Instant},
};

/// The most by which a test may increase the memory of a server, in bytes.
const MEMORY_BYTES: u64 = 64 << 20;
/// The value of `--client-memory` in these tests, in bytes.
const CLIENT_MEMORY_BYTES: u64 = 96 << 20;

/// Pseudorandom numbers that are the same in every run (xorshift).
struct Noise(u64);

impl Noise {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.next() as u8).collect()
    }
}

/// Sends bytes and reads until the other side closes the connection or is silent.
fn shout(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let mut chunk = [0; 4096];
    while let Ok(count @ 1..) = read_some(&mut stream, &mut chunk) {
        answer.extend_from_slice(&chunk[..count]);
    }
    answer
}

/// The answer to a client that sends these bytes to the cluster port.
fn answer(cluster: &TestCluster, bytes: &[u8]) -> String {
    String::from_utf8_lossy(&shout(cluster.cluster(0), bytes)).into_owned()
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn random_bytes_on_every_port_do_no_harm() {
    let cluster = TestCluster::ready(1, &[]);
    let before = cluster.process(0).memory_bytes();
    let mut noise = Noise(0x9E37_79B9_7F4A_7C15);
    for address in cluster.ports.of(0) {
        for at in 0..25 {
            let length = (noise.next() % 4_000) as usize + 1;
            let mut bytes = noise.bytes(length);
            // Some begin like valid input.
            let head: &[u8] =
                [&b""[..], b"*3\r\n$3\r\nSET\r\n$", b"*1\r\n$4\r\nPING\r\n", b"GET /", b"\x01\x00"][at % 5];
            bytes.splice(0..0, head.iter().copied());
            shout(address, &bytes);
        }
    }
    cluster.serves();
    let grown = cluster.process(0).memory_bytes().saturating_sub(before);
    assert!(grown < MEMORY_BYTES, "{grown} bytes");
    assert!(!cluster.log(0).contains("panicked"), "{}", cluster.log(0));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn announced_lengths_allocate_nothing() {
    let cluster = TestCluster::ready(1, &[]);
    let before = cluster.process(0).memory_bytes();
    for bytes in [
        &b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1073741824\r\nxxxx"[..],
        b"*1073741824\r\n",
        b"*2147483648\r\n",
        b"*-5\r\n$3\r\n",
        b"*1\r\n$-7\r\n",
        b"*2\r\n$99999999999999999999\r\n",
        b"$4\r\nPING\r\n",
    ] {
        let answer = answer(&cluster, bytes);
        assert!(
            answer.is_empty() || answer.starts_with('-'),
            "{:?}: {answer}",
            String::from_utf8_lossy(bytes)
        );
    }
    // A frame between servers that announces a gigabyte.
    let mut frame = vec![1, 0, 0, 0];
    frame.extend_from_slice(&(1u32 << 30).to_le_bytes());
    frame.extend_from_slice(&[0; 64]);
    shout(cluster.peer(0), &frame);
    shout(cluster.peer(0), &[0xff; 4096]);
    // Many clients that announce a long key, send a part of it and stay connected.
    let waiting: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut stream = TcpStream::connect(cluster.cluster(0)).unwrap();
            stream.write_all(b"*2\r\n$3\r\nGET\r\n$4096\r\nabc").unwrap();
            stream
        })
        .collect();
    cluster.serves();
    let grown = cluster.process(0).memory_bytes().saturating_sub(before);
    assert!(grown < MEMORY_BYTES, "{grown} bytes");
    drop(waiting);
    assert!(!cluster.log(0).contains("panicked"), "{}", cluster.log(0));
}

#[test]
fn keys_and_values_have_limits() {
    let cluster = TestCluster::ready(1, &PATIENT);
    let mut pipe = cluster.pipe(0);
    let largest = vec![b'v'; STRING_BYTES];
    let longest = vec![b'k'; KEY_BYTES];
    assert_eq!(pipe.call(&[b"SET", &longest, &largest]).unwrap(), Reply::Simple(Bytes::from_static(b"OK")));
    assert_eq!(pipe.call(&[b"GET", &longest]).unwrap(), Reply::Bulk(Bytes::from(largest.clone())));
    let refused = |pipe: &mut Pipe, key: &[u8], value: &[u8]| {
        let reply = pipe.call(&[b"SET", key, value]).unwrap();
        assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
    };
    refused(&mut pipe, &[longest.as_slice(), b"k"].concat(), b"v");
    refused(&mut pipe, b"k", &[largest.as_slice(), b"v"].concat());
    refused(&mut pipe, b"k", &largest.repeat(2));
    let binary = b"\0\r\n\xff$*";
    assert_eq!(pipe.call(&[b"SET", binary, binary]).unwrap(), Reply::Simple(Bytes::from_static(b"OK")));
    assert_eq!(pipe.call(&[b"GET", binary]).unwrap(), Reply::Bulk(Bytes::from_static(binary)));
    assert_eq!(pipe.call(&[b"SET", b"", b""]).unwrap(), Reply::Simple(Bytes::from_static(b"OK")));
    let unknown = pipe.call(&[b"NO-SUCH-COMMAND"]).unwrap();
    assert!(
        matches!(&unknown, Reply::Error(text) if text.starts_with(b"ERR unknown command")),
        "{unknown:?}"
    );
}

/// Returns how much the memory of the server grows, in bytes, for a client that asks for large values and reads none of
/// them.
///
/// The connection has received small replies before, which must not mislead the server in its estimate of the large
/// ones.
fn cost_of_a_client_that_never_reads(cluster: &TestCluster, ask: &[u8]) -> u64 {
    let mut small = cluster.pipe(0);
    for _ in 0..3 {
        small.send(&vec![vec![&b"GET"[..], b"small"]; 200]).unwrap();
        (0..200).for_each(|_| assert_eq!(small.receive().unwrap(), Reply::Bulk(Bytes::from_static(b"s"))));
    }
    let before = cluster.process(0).memory_bytes();
    let mut greedy = small.into_stream();
    greedy.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
    let asks = ask.repeat(100);
    let mut most = 0;
    for _ in 0..20 {
        let is_full = greedy.write_all(&asks).is_err();
        most = most.max(cluster.process(0).memory_bytes());
        if is_full {
            break;
        }
    }
    let began = Instant::now();
    while began.elapsed() < Duration::from_millis(300) {
        most = most.max(cluster.process(0).memory_bytes());
    }
    // Others are served meanwhile.
    assert!(matches!(cluster.pipe(0).call(&[b"GET", b"small"]), Ok(Reply::Bulk(_))));
    most.saturating_sub(before)
}

/// `GET` of keys of many slots, so that all shards are asked.
fn gets(keys: usize) -> Vec<u8> {
    (0..keys).flat_map(|key| format!("*2\r\n$3\r\nGET\r\n$6\r\nbig-{key:02}\r\n").into_bytes()).collect()
}

fn set_large(cluster: &TestCluster, keys: usize, value: &[u8]) {
    let mut pipe = cluster.pipe(0);
    pipe.call(&[b"SET", b"small", b"s"]).unwrap();
    for key in 0..keys {
        // With small memtables, writes may have to wait for a flush.
        eventually("it is taken", Duration::from_secs(10), || {
            pipe.call(&[b"SET", format!("big-{key:02}").as_bytes(), value]).unwrap() == ok()
        });
    }
}

#[test]
#[ignore = "long: ten seconds, with no other test beside it"]
fn timed_a_client_that_never_reads_costs_little() {
    const VALUE_BYTES: usize = 1 << 20;
    for shards in ["1", "2"] {
        let cluster = TestCluster::ready(1, &["--shards", shards, "--client-memory", "96MiB"]);
        for bytes in [64 << 10, 512 << 10, VALUE_BYTES] {
            set_large(&cluster, 16, &vec![b'x'; bytes]);
            let grown = cost_of_a_client_that_never_reads(&cluster, &gets(16));
            assert!(grown < MEMORY_BYTES / 4, "{shards} shards, values of {bytes}: {grown} bytes");
        }
        // One reply over many keys.
        let keys = String::from_utf8(gets(16)).unwrap().replace("*2\r\n$3\r\nGET\r\n", "");
        let mget = format!("*17\r\n$4\r\nMGET\r\n{keys}");
        let grown = cost_of_a_client_that_never_reads(&cluster, mget.as_bytes());
        assert!(grown < MEMORY_BYTES, "{shards} shards, MGET: {grown} bytes");
        // Commands that are as large as their replies are kept until all clients together reach their limit.
        let most = CLIENT_MEMORY_BYTES + MEMORY_BYTES / 8;
        let echo = format!("*2\r\n$4\r\nECHO\r\n${VALUE_BYTES}\r\n{}\r\n", "x".repeat(VALUE_BYTES));
        let grown = cost_of_a_client_that_never_reads(&cluster, echo.as_bytes());
        assert!(grown < most, "{shards} shards, ECHO: {grown} bytes");
        let grown = cost_of_a_client_that_never_reads(&cluster, &b"*1\r\n$3\r\nGET\r\n".repeat(10_000));
        assert!(grown < most, "{shards} shards, errors: {grown} bytes");
        cluster.serves();
    }
}

/// As the test above, but with values from tables and from other servers, whose sizes are known only when they arrive.
#[test]
#[ignore = "long: judges latency and memory"]
fn timed_a_client_that_never_reads_costs_little_on_cold_data_too() {
    let cluster = TestCluster::ready(3, &["--shards", "2", "--memory", "10MiB"]);
    set_large(&cluster, 48, &vec![b'x'; 512 << 10]);
    let grown = cost_of_a_client_that_never_reads(&cluster, &gets(48));
    assert!(grown < MEMORY_BYTES, "{grown} bytes");
    cluster.serves();
}

/// Budgets may delay a client. They must not change its answers or their order.
#[test]
#[ignore = "long: waits for a fixed time"]
fn large_replies_come_in_order_to_a_client_that_reads_late() {
    let cluster = TestCluster::ready(1, &["--shards", "2"]);
    let value = |key: usize| vec![b'a' + key as u8; 300 << 10];
    let mut pipe = cluster.pipe(0);
    for key in 0..16 {
        pipe.call(&[b"SET", format!("big-{key:02}").as_bytes(), &value(key)]).unwrap();
    }
    let keys: Vec<String> = (0..64).map(|at| format!("big-{:02}", at % 16)).collect();
    let commands: Vec<Vec<&[u8]>> =
        keys.iter().flat_map(|key| [vec![&b"GET"[..], key.as_bytes()], vec![&b"PING"[..]]]).collect();
    pipe.send(&commands).unwrap();
    std::thread::sleep(Duration::from_millis(300));
    for at in 0..64 {
        assert!(pipe.receive().unwrap() == Reply::Bulk(Bytes::from(value(at % 16))), "reply {at}");
        assert_eq!(pipe.receive().unwrap(), Reply::Simple(Bytes::from_static(b"PONG")), "reply {at}");
    }
}

/// After a failover a server may get more clients than its limit on open files allows. It refuses the last ones and
/// goes on.
#[test]
#[ignore = "long: starts its own servers for a special case"]
fn clients_beyond_the_limit_on_open_files_are_refused() {
    let limited = |files: &str| {
        let server = clockwise();
        let mut command = Command::new("sh");
        command.args(["-c", &format!("ulimit -n {files}; exec \"$@\""), "sh"]).arg(server.get_program());
        command
    };
    let mut cluster = TestCluster::planned(1, 1, &[]);
    cluster.start_with(limited("64"), 0, &[]);
    assert!(!cluster.wait(0, Duration::from_secs(10)).success());
    assert!(cluster.log(0).contains("ulimit -n"), "{}", cluster.log(0));
    cluster.start_with(limited("256"), 0, &[]);
    assert_eq!(finish(cluster.init_command()).code, Some(0));
    cluster.wait_until_ready();
    let mut first = cluster.pipe(0);
    let clients: Vec<(TcpStream, bool)> = (0..300)
        .map(|_| {
            let mut stream = TcpStream::connect(cluster.cluster(0)).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(8))).unwrap();
            let _ = stream.write_all(b"PING\r\n");
            let mut answer = [0];
            let served = matches!(read_some(&mut stream, &mut answer), Ok(1)) && answer == *b"+";
            (stream, served)
        })
        .collect();
    let served = clients.iter().filter(|(_, served)| *served).count();
    assert!((50..200).contains(&served), "{served} of 300 are served");
    assert_eq!(first.call(&[b"SET", b"a", b"1"]).unwrap(), ok());
    // Files are reserved for health checks and metrics.
    assert!(cluster.metric(0, "clockwise_refused_clients_total") > 0.0);
    drop(clients);
    eventually("there is room again", Duration::from_secs(10), || {
        Pipe::connect(cluster.cluster(0)).is_ok_and(|mut pipe| pipe.call(&[b"GET", b"a"]).is_ok())
    });
    cluster.stop(0);
}
