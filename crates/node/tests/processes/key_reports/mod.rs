//! Hot keys, largest keys and keys with siblings: `/v1/keys`, `CW.KEYS` and `clockwise keys`.

mod hot;
mod rights;
mod scans;

use crate::harness::{Finished, Pipe, TestCluster, finish, http, wait_until};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_wire::resp::Reply;
use serde_json::Value;
use std::{net::SocketAddr, time::Duration};

const PATIENCE: Duration = Duration::from_secs(120);
/// A loaded machine must not turn a reply into a timeout.
const FLAGS: [&str; 2] = ["--timeout-ms", "30000"];

/// The status and the JSON of a `GET`. `user` logs in with the password `USER-password`.
fn get_as(address: SocketAddr, user: Option<&str>, path: &str) -> (u16, Value) {
    let login = user.map(|user| crate::reports::login(user, &format!("{user}-password")));
    let answer = http::get(address, path, login.as_deref().as_slice());
    (answer.status, answer.json())
}

/// The answer to a `GET` that must succeed.
#[track_caller]
pub(crate) fn get(http: SocketAddr, path: &str) -> Value {
    let (status, answer) = get_as(http, None, path);
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

/// All parts of a scan. `path` has a query.
fn parts(http: SocketAddr, user: Option<&str>, path: &str) -> Vec<Value> {
    let (mut parts, mut cursor) = (Vec::new(), String::new());
    loop {
        let (status, part) = get_as(http, user, &format!("{path}{cursor}"));
        assert_eq!(status, 200, "{path}: {part}");
        let next = part["cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
        parts.push(part);
        let Some(next) = next else { return parts };
        assert!(next > cursor, "a cursor moves forward");
        cursor = next;
    }
}

fn keys_of(answer: &Value) -> &[Value] {
    answer["keys"].as_array().unwrap()
}

/// The keys of some answers as `DATABASE/NAME`, sorted.
fn names(answers: &[Value]) -> Vec<String> {
    let name = |key: &Value| {
        let name = STANDARD.decode(key["base64"].as_str().unwrap()).unwrap();
        format!("{}/{}", key["db"], name.escape_ascii())
    };
    let mut names: Vec<String> = answers.iter().flat_map(keys_of).map(name).collect();
    names.sort();
    names
}

/// `clockwise keys` against one server.
fn keys_command(cluster: &TestCluster, server: usize, flags: &str) -> Finished {
    finish(format!("keys --server {} {flags}", cluster.cluster(server)).split(' '))
}

/// Sends commands in pipelines, and expects no error.
fn send_all<W: AsRef<[u8]>>(pipe: &mut Pipe, commands: impl IntoIterator<Item = Vec<W>>) {
    pipe.set_patience(PATIENCE).unwrap();
    for commands in commands.into_iter().collect::<Vec<_>>().chunks(200) {
        let commands: Vec<Vec<&[u8]>> =
            commands.iter().map(|it| it.iter().map(AsRef::as_ref).collect()).collect();
        pipe.send(&commands).unwrap();
        let replies: Vec<Reply> = commands.iter().map(|_| pipe.receive().unwrap()).collect();
        for (command, mut reply) in commands.iter().zip(replies) {
            // On a busy machine a link may look silent for a moment. Nothing was applied then.
            wait_until("enough servers answer", || {
                let is_refused = matches!(&reply, Reply::Error(text) if text.starts_with(b"TRYAGAIN"));
                if is_refused {
                    reply = pipe.call(command).unwrap();
                }
                !is_refused
            });
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    }
}

/// Like [`send_all`], for commands whose words are separated by spaces.
fn send_lines(pipe: &mut Pipe, lines: impl IntoIterator<Item = impl AsRef<str>>) {
    let words = |line: &str| line.split(' ').map(str::to_owned).collect();
    send_all::<String>(pipe, lines.into_iter().map(|line| words(line.as_ref())));
}
