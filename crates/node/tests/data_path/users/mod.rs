//! Users on one server: the `ACL` commands, logins and their throttle.

mod against_redis;

use crate::harness::{Client, Cluster, text};
use std::time::{Duration, Instant};

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// The SHA-256 of `open`.
const OPEN_HASH: &str = "2348f998744212575d85959674f9607ab26f67708a917157472832386337c904";

fn protected() -> (Cluster, Client) {
    let cluster = Cluster::start_with(&[2], |settings| settings.password = Some("open".to_owned()));
    let mut admin = cluster.servers[0].plain_client();
    assert_eq!(admin.text("AUTH open"), "OK");
    (cluster, admin)
}

/// Sends all commands in one write, and compares the start of each reply.
#[track_caller]
fn converse(client: &mut Client, steps: &[(&str, &str)]) {
    client.send(&steps.iter().map(|(command, _)| (*command).to_owned()).collect::<Vec<_>>());
    for (command, expected) in steps {
        let reply = text(&client.reply());
        assert!(reply.starts_with(expected), "{command}: {reply}");
    }
}

#[test]
fn users_are_made_used_and_deleted_in_one_pipeline() {
    let (_cluster, mut client) = protected();
    converse(
        &mut client,
        &[
            ("ACL LIST", &format!("user default on #{OPEN_HASH} ~* &* +@all")),
            ("ACL SETUSER shop >hunter2 ~cart:* +get +acl|whoami", "OK"),
            ("AUTH shop hunter2", WRONG),
            ("ACL SETUSER shop on", "OK"),
            ("ACL USERS", "default shop"),
            ("ACL DRYRUN shop GET cart:1", "OK"),
            ("ACL DRYRUN shop GET a", "User shop has no permissions to access the 'a' key"),
            ("ACL DRYRUN shop DEL cart:1", "User shop has no permissions to run the 'del' command"),
            ("ACL DRYRUN nobody GET a", "ERR User 'nobody' not found"),
            ("ACL DRYRUN shop CLIENT nosuch", "ERR Command 'CLIENT' not found"),
            ("ACL DRYRUN shop GET", "ERR wrong number of arguments for 'get' command"),
            ("HELLO 2 AUTH shop hunter2", "server redis"),
            ("AUTH shop open", WRONG),
            ("ACL WHOAMI", "shop"),
            ("GET a", "NOPERM No permissions to access a key"),
            ("RESET", "RESET"),
            ("GET cart:1", "NOAUTH"),
            ("AUTH default open", "OK"),
            ("ACL SETUSER default off", "ERR This would leave no administrator"),
            ("ACL DELUSER shop default", "ERR The 'default' user cannot be removed"),
            ("ACL DELUSER shop nobody", "1"),
            ("ACL GETUSER shop", "(nil)"),
            ("AUTH shop hunter2", WRONG),
            ("ACL GENPASS 0", "ERR ACL GENPASS argument must be"),
        ],
    );
    let log = client.text("ACL LOG");
    assert!(log.contains("cmd=get user=shop"), "{log}");
    let passwords = ["ACL GENPASS", "ACL GENPASS", "ACL GENPASS 5"].map(|command| client.text(command));
    assert_eq!(passwords.each_ref().map(String::len), [64, 64, 2]);
    assert_ne!(passwords[0], passwords[1]);
}

#[test]
fn the_start_up_password_is_replaced_and_no_log_shows_a_password() {
    let (mut cluster, mut client) = protected();
    converse(
        &mut client,
        &[
            ("CONFIG SET slowlog-log-slower-than 0", "OK"),
            ("ACL SETUSER default >hunter2", "OK"),
            ("AUTH open", "OK"),
            ("ACL SETUSER default <open", "OK"),
            ("AUTH open", WRONG),
            ("AUTH hunter2", "OK"),
            ("CONFIG SET requirepass hunter3", "OK"),
            ("AUTH hunter2", WRONG),
            ("AUTH hunter3", "OK"),
            ("CONFIG SET requirepass hunter4 slowlog-max-len 5", "ERR CONFIG SET failed"),
            ("ACL SETUSER tuner on nopass +config", "OK"),
            ("AUTH tuner any", "OK"),
            ("CONFIG SET requirepass hunter4", "NOPERM"),
            ("AUTH hunter3", "OK"),
        ],
    );
    for command in ["SLOWLOG GET 100", "CW.POLICY", "ACL LOG", "CONFIG GET *"] {
        let reply = client.text(command);
        assert!(!reply.starts_with("ERR") && !reply.contains("hunter"), "{command}: {reply}");
    }
    // Without its password the server stays closed.
    let server = &mut cluster.servers[0];
    server.stop();
    server.settings.password = None;
    server.start();
    converse(
        &mut server.plain_client(),
        &[("GET a", "NOAUTH"), ("AUTH open", WRONG), ("AUTH hunter3", "OK")],
    );
}

#[test]
#[ignore = "long: measures the delays of the throttle"]
fn guesses_are_slow_in_pipelines_and_over_many_connections() {
    let (cluster, mut client) = protected();
    let guesses =
        |first: usize, count: usize| (first..first + count).map(|guess| format!("AUTH guess{guess}"));
    // The throttle allows 20 guesses at once, and then one in 250 ms.
    let began = Instant::now();
    client.send(&guesses(0, 22).collect::<Vec<_>>());
    (0..22).for_each(|_| assert_eq!(text(&client.reply()), WRONG));
    assert!(began.elapsed() >= Duration::from_millis(480), "{:?}", began.elapsed());

    let mut others: Vec<Client> = (0..4).map(|_| cluster.servers[0].plain_client()).collect();
    others.iter_mut().zip(guesses(22, 4)).for_each(|(other, guess)| other.send(&[guess]));
    others.iter_mut().for_each(|other| assert_eq!(text(&other.reply()), WRONG));
    assert!(began.elapsed() >= Duration::from_millis(1_480), "{:?}", began.elapsed());
    assert_eq!(cluster.servers[0].plain_client().text("AUTH open"), "OK");
    assert!(client.text("ACL LOG").starts_with("count 26 reason auth"));
}
