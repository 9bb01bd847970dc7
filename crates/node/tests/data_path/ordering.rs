//! Order in pipelines: replies come in the order of the commands, reads follow writes of their key, and commands
//! without a single key wait for everything before them.

use crate::harness::{Cluster, text};

#[test]
fn a_long_pipeline_of_everything_is_answered_in_order() {
    let cluster = Cluster::start([3, 1, 2]);
    for server in &cluster.servers {
        let mut client = server.client();
        let mut lines = Vec::new();
        let mut answers = Vec::new();
        let mut say = |line: String, answer: String| {
            lines.push(line);
            answers.push(answer);
        };
        for round in 0..400 {
            let key = format!("{}:{}", server.node, round % 50);
            say(format!("SET {key} {round}"), "OK".to_owned());
            say(format!("GET {key}"), round.to_string());
            match round % 4 {
                0 => say("PING".to_owned(), "PONG".to_owned()),
                1 => say(format!("MGET {key} {key}"), format!("{round} {round}")),
                2 => say(format!("SET {key} again"), "OK".to_owned()),
                _ => say(format!("EXISTS {key} nothing"), "1".to_owned()),
            }
        }
        client.send(&lines);
        for (line, answer) in lines.iter().zip(&answers) {
            assert_eq!(&text(&client.reply()), answer, "{line}");
        }
    }
}

#[test]
fn a_pipeline_longer_than_the_limit_is_served_completely() {
    let cluster = Cluster::start([2, 2, 2]);
    let mut client = cluster.servers[0].client();
    let lines: Vec<String> = (0..5_000).map(|number| format!("SET deep:{number} {number}")).collect();
    client.send(&lines);
    for line in &lines {
        assert_eq!(text(&client.reply()), "OK", "{line}");
    }
    let keys: Vec<String> = (0..5_000).map(|number| format!("deep:{number}")).collect();
    let all = client.text(&format!("MGET {}", keys.join(" ")));
    assert_eq!(all, (0..5_000).map(|number| number.to_string()).collect::<Vec<_>>().join(" "));
    assert_eq!(client.text(&format!("DEL {}", keys.join(" "))), "5000");
}

#[test]
#[ignore = "long: waits a fixed time for work that must not happen"]
fn a_client_that_does_not_read_is_not_served_further() {
    let cluster = Cluster::with_default_deadline(&[1], |_| {});
    let mut client = cluster.servers[0].client();
    let value = "x".repeat(100_000);
    assert_eq!(client.text(&format!("SET big {value}")), "OK");
    // The client asks for 300 MB of replies. The server must stop long before.
    let lines: Vec<String> = (0..3_000).map(|_| "GET big".to_owned()).collect();
    client.send(&lines);
    std::thread::sleep(std::time::Duration::from_millis(300));
    let held: u64 = cluster.servers[0].handle().metrics().commands.iter().map(|command| command.done).sum();
    assert!(held < 1_000, "{held} commands were served to a client that reads nothing");
    for _ in 0..3_000 {
        assert_eq!(text(&client.reply()).len(), 100_000);
    }
}

#[test]
fn an_error_that_waits_for_earlier_replies_is_counted_once() {
    let cluster = Cluster::start([1, 1, 1]);
    let mut client = cluster.servers[0].client();
    client.send(&["SET k v".to_owned(), "NOSUCH".to_owned()]);
    assert_eq!(text(&client.reply()), "OK");
    assert!(text(&client.reply()).contains("unknown command"));
    let counts = client.text("INFO errorstats");
    assert!(counts.contains("errorstat_ERR:count=1\r"), "{counts}");
}
