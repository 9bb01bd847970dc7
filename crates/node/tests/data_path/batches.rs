//! Many connections are ready at once, so that their sockets are read and written together.

use super::harness::{Client, Cluster, text};
use clockwise_core::shard::Durability;
use std::{
    io::Write,
    net::Shutdown,
    time::{Duration, Instant},
};

/// More than two batches.
const CLIENTS: usize = 150;

fn each_client_gets_its_own_replies(io_uring: bool) {
    let cluster = Cluster::start_with(&[1, 2, 3], |settings| {
        (settings.io_uring, settings.batch_scheduling) = (io_uring, io_uring);
        settings.durability = Durability::Periodic;
    });
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| cluster.servers[0].plain_client()).collect();
    clients.iter_mut().step_by(2).for_each(|client| assert_eq!(client.text("CW.SESSION R 1"), "OK"));
    let (mut rng, began) = (fastrand::Rng::with_seed(18), Instant::now());
    // Links change to batches after a few seconds.
    while began.elapsed() < Duration::from_secs(5) {
        let mut value =
            |at| format!("{at}:{}", "v".repeat([rng.usize(..50), rng.usize(950..1_050), 5_000][at % 3]));
        let values: Vec<String> = (0..CLIENTS).map(&mut value).collect();
        clients
            .iter_mut()
            .zip(0..)
            .for_each(|(client, at)| client.send(&[format!("SET k{at:03} {}", values[at])]));
        clients.iter_mut().for_each(|client| assert_eq!(text(&client.reply()), "OK"));
        // The argument of ECHO looks like a command. The input is cut anywhere, and often just before a GET.
        let get = |at| format!("*2\r\n$3\r\nGET\r\n$4\r\nk{at:03}\r\n");
        let input = |at| format!("{0}*2\r\n$4\r\nECHO\r\n$23\r\n{0}\r\n{0}", get(at)).into_bytes();
        let cuts: Vec<usize> =
            (0..CLIENTS).map(|_| [23, 42, 67, rng.usize(23..90)][rng.usize(..4)]).collect();
        clients
            .iter_mut()
            .zip(0..)
            .for_each(|(client, at)| client.pipe.stream.write_all(&input(at)[..cuts[at]]).unwrap());
        clients.iter_mut().zip(&values).for_each(|(client, value)| assert_eq!(text(&client.reply()), *value));
        clients
            .iter_mut()
            .zip(0..)
            .for_each(|(client, at)| client.pipe.stream.write_all(&input(at)[cuts[at]..]).unwrap());
        for (at, client) in clients.iter_mut().enumerate() {
            assert_eq!([text(&client.reply()), text(&client.reply())], [get(at), values[at].clone()]);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    // The end of the input may arrive in the same event as the last command.
    for client in &mut clients {
        client.send(&["GET none".to_owned()]);
        client.pipe.stream.shutdown(Shutdown::Write).unwrap();
    }
    for client in &mut clients {
        assert_eq!(text(&client.reply()), "(nil)");
        assert!(client.try_reply().is_none());
    }
}

#[test]
#[ignore = "long: links change to batches only after some seconds"]
fn each_client_gets_its_own_replies_with_io_uring() {
    each_client_gets_its_own_replies(true);
}

#[test]
#[ignore = "long: links change to batches only after some seconds"]
fn each_client_gets_its_own_replies_without_io_uring() {
    each_client_gets_its_own_replies(false);
}
