//! Pipelines with several commands on each key: held commands, and a `SET` that is joined with its `EXPIRE`.

use crate::harness::{Client, Cluster, text, wait_until};

fn replies(client: &mut Client, lines: &[String]) -> Vec<String> {
    client.send(lines);
    lines.iter().map(|_| text(&client.reply())).collect()
}

fn lines(text: &str) -> Vec<String> {
    text.split("; ").map(str::to_owned).collect()
}

#[test]
fn a_pipeline_gives_the_same_replies_as_its_commands_one_by_one() {
    const COMMANDS: [&str; 14] = [
        "SET # 1",
        "SET # 2; PEXPIREAT # 9000000000000",
        "SET # 3; EXPIREAT # 1",
        "SET # 4; EXPIREAT # 8000000000 XX",
        "SET # 5; EXPIRE # x",
        "SET # 6; EXPIRE absent 100",
        "SET # 7 PXAT 7000000000000; EXPIREAT # 6000000000",
        "SET # 8 NX",
        "INCR #",
        "GET #",
        "GET #; PEXPIRETIME #",
        "DEL #",
        "GETDEL #",
        "MULTI; SET # 9; EXPIREAT # 5000000000; INCR #:other; EXEC",
    ];
    let cluster = Cluster::start_with(&[2, 1, 1], |settings| settings.own.set("timeout-ms", "9s").unwrap());
    let mut client = cluster.servers[0].plain_client();
    let mut rng = fastrand::Rng::with_seed(1);
    // Many keys, and so few that more commands wait than may be held.
    for keys in [12, 2] {
        let script: Vec<_> =
            (0..120).map(|_| (COMMANDS[rng.usize(..COMMANDS.len())], rng.u8(..keys))).collect();
        let all = |name: &str| -> Vec<String> {
            let of =
                |(command, key): &(&str, u8)| lines(&command.replace('#', &format!("{name}:{keys}:{key}")));
            script.iter().flat_map(of).collect()
        };
        let expected: Vec<String> = all("single").iter().map(|line| client.text(line)).collect();
        assert_eq!(replies(&mut client, &all("pipelined")), expected);
    }
}

#[test]
fn a_held_command_does_not_hold_up_other_keys_and_outlives_its_client() {
    let cluster = Cluster::distant(50);
    let (mut client, mut other) = (cluster.servers[0].plain_client(), cluster.servers[0].plain_client());
    // Each `INCR` takes at least 100 ms.
    let mut all = vec!["INCR counter".to_owned(); 6];
    all.extend(lines("CLIENT SETNAME reached"));
    assert_eq!(client.text("CW.SESSION TIMEOUT 9000"), "OK");
    client.send(&all);
    wait_until("the last command has run", || other.text("CLIENT LIST").contains("name=reached"));
    let done = || {
        cluster.servers[0]
            .handle()
            .metrics()
            .commands
            .iter()
            .find(|it| it.command == "incr")
            .map_or(0, |it| it.done)
    };
    assert!(done() < 5, "{}", done());
    assert_eq!(other.text("CLIENT KILL TYPE normal"), "1");
    wait_until("all held commands have run", || other.text("GET counter") == "6");
}

#[test]
fn expire_is_a_part_of_the_set_before_it_if_a_majority_of_the_owners_must_acknowledge_both() {
    let mut cluster =
        Cluster::start_with(&[1, 1, 1], |settings| settings.own.set("timeout-ms", "9s").unwrap());
    let mut client = cluster.servers[0].plain_client();
    // The dot of a plain write names its coordinator, and that of a change does not.
    let writer = |client: &mut Client, key: &str| {
        let words = client.text(&format!("CW.GET {key}"));
        words.split(' ').skip_while(|word| *word != "dot").nth(1).unwrap().to_owned()
    };
    assert_eq!(client.text("SET plain v"), "OK");
    let plain = writer(&mut client, "plain");
    for (level, is_joined) in [("quorum", true), ("all", true), ("one", false)] {
        assert_eq!(client.text(&format!("CW.SESSION W {level}")), "OK");
        let all = lines(&"SET # v; EXPIRE # 1000; TTL #".replace('#', level));
        let answers = replies(&mut client, &all);
        assert_eq!(answers[..2], ["OK", "1"]);
        assert!((900..=1000).contains(&answers[2].parse().unwrap()), "{answers:?}");
        assert_eq!(writer(&mut client, level) == plain, is_joined, "{level}");
    }

    cluster.servers[2].stop();
    assert_eq!(client.text("CW.SESSION W all TIMEOUT 200"), "OK");
    let refusals = replies(&mut client, &lines("SET refused v; EXPIRE refused 1000"));
    assert!(refusals[0] != "OK" && refusals[0] == refusals[1], "{refusals:?}");
}

#[test]
fn held_and_joined_commands_need_the_rights_of_their_user() {
    let cluster = Cluster::distant(50);
    let (mut client, mut admin) = (cluster.servers[0].plain_client(), cluster.servers[0].plain_client());
    wait_until("the user exists", || admin.text("ACL SETUSER app on >secret ~* +@all -expire") == "OK");
    assert_eq!(client.text("AUTH app secret"), "OK");
    let answers = replies(&mut client, &lines("SET k v; EXPIRE k 1000; TTL k"));
    assert!(answers[0] == "OK" && answers[1].starts_with("NOPERM") && answers[2] == "-1", "{answers:?}");

    // An edit of the users takes about as long as two of these commands.
    client.send(&vec!["INCR counter".to_owned(); 9]);
    assert_eq!(text(&client.reply()), "1");
    assert_eq!(admin.text("ACL SETUSER app -incr"), "OK");
    let rest: Vec<String> = (1..9).map(|_| text(&client.reply())).collect();
    let done = rest.iter().take_while(|reply| !reply.starts_with("NOPERM")).count();
    assert!(done < 8 && rest[done..].iter().all(|reply| reply.starts_with("NOPERM")), "{rest:?}");
    assert_eq!(admin.text("GET counter"), (done + 1).to_string());
}
