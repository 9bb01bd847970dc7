//! Client tracking (rule R103).

use super::{expect, four_servers};
use crate::harness::{Client, namespace_client, text, wait_until};
use clockwise_wire::resp::Reply;
use std::{collections::BTreeMap, thread};

/// A client with a cache.
struct Caching {
    client: Client,
    values: BTreeMap<String, String>,
    invalidated: Vec<String>,
}

impl Caching {
    fn new(mut client: Client, options: &str) -> Caching {
        client.say("HELLO 3");
        expect(&mut client, &format!("CLIENT TRACKING {options} => OK"));
        Caching { client, values: BTreeMap::new(), invalidated: Vec::new() }
    }

    /// Returns the last reply.
    fn run(&mut self, commands: &str) -> String {
        let (lines, mut replies) = (Vec::from_iter(commands.split("; ").map(str::to_owned)), Vec::new());
        self.client.send(&lines);
        while replies.len() < lines.len() {
            match self.client.reply() {
                Reply::Push(parts) => {
                    let keys = text(&parts[1]);
                    self.values.retain(|key, _| keys != "(nil)" && keys != *key);
                    self.invalidated.push(keys);
                }
                reply => replies.push(text(&reply)),
            }
        }
        replies.pop().unwrap()
    }

    fn get(&mut self, key: &str) -> String {
        self.run("PING");
        if !self.values.contains_key(key) {
            let value =
                self.run(&if key < "2" { format!("GET {key}") } else { format!("MULTI; GET {key}; EXEC") });
            self.values.insert(key.to_owned(), value);
        }
        self.values[key].clone()
    }

    /// The invalidations up to this one.
    fn until(&mut self, last: &str) -> String {
        wait_until(last, || self.run("PING") == "PONG" && self.invalidated.iter().any(|it| it == last));
        std::mem::take(&mut self.invalidated).join(" ")
    }
}

#[test]
fn each_mode_gets_its_invalidations() {
    let (cluster, [mut writer, ..]) = four_servers(&[]);
    let connect = |server| namespace_client(cluster.plain(server), "app");
    expect(
        &mut Client::connect(cluster.plain(0)),
        "CLIENT TRACKING ON => ERR CLIENT TRACKING is not supported; CLIENT GETREDIR => -1",
    );
    for (server, (options, reads, expected)) in [
        ("ON", "MGET a z; HGET b f", "a b z"),
        ("ON OPTIN", "GET a; CLIENT CACHING YES; MULTI; GET b; GET z; EXEC; GET c", "b z"),
        (
            "ON OPTOUT",
            "CLIENT CACHING NO; GET a; EVAL_RO return(redis.call('get',KEYS[1])) 1 b; GET z",
            "b z",
        ),
        (
            "ON",
            "EVAL return(server.call('mget','b','z')) 1 a; MULTI; EVAL redis.call('get','c') 0; EXEC",
            "b c z",
        ),
        ("ON OPTOUT", "MULTI; CLIENT CACHING NO; EXEC; GET b; CLIENT CACHING NO; GET; GET z", "b z"),
        ("ON", "WATCH w; MULTI; PING; EVAL redis.call('get','z') 1 z; EXEC", "z"),
        ("ON BCAST PREFIX c PREFIX z", "GET a", "c z"),
        ("ON NOLOOP", "MGET own z; SET own 1; INCR own; DEL own", "z"),
        ("ON BCAST NOLOOP", "SET own 1; MSET own 2 other 3", "a b a c z"),
    ]
    .into_iter()
    .enumerate()
    {
        let mut caching = Caching::new(connect(server % 4), options);
        caching.run(reads);
        ["SET a 1", "SET b 1", "INCR a", "SET c 1", "SET z 1"]
            .into_iter()
            .for_each(|write| drop(writer.say(write)));
        assert_eq!(caching.until("z"), expected, "{options}");
    }
}

#[test]
fn tracking_covers_own_writes_expiries_blocking_reads_rights_and_redirection() {
    let (cluster, [mut writer, ..]) = four_servers(&[]);
    let connect = |server| namespace_client(cluster.plain(server), "app");
    let mut caching = Caching::new(connect(1), "ON");
    caching.get("a");
    caching.run("SET a own PX 200");
    caching.run("PING");
    assert_eq!(caching.values.len(), 0, "its own write invalidates with the reply");
    wait_until("the expiry invalidates", || caching.get("a") == "(nil)");
    expect(&mut writer, "FLUSHALL => OK");
    caching.until("(nil)");

    // The second and third replies are stored ones.
    let once = format!("CW.ONCE {} EVAL return(redis.call('get','b')) 1 a", writer.text("CW.TOKEN"));
    for commands in [&once, &once, &format!("MULTI; {once}; EXEC")] {
        caching.run(commands);
        caching.invalidated.clear();
        caching.until("(nil)");
    }

    caching.run("GET b");
    caching.client.send(&["XREAD BLOCK 0 STREAMS s 0".into()]);
    wait_until("the read blocks", || writer.text("INFO clients").contains("blocked_clients:1"));
    writer.say("SET b 1");
    assert!(matches!(caching.client.reply(), Reply::Push(parts) if text(&parts[1]) == "b"));
    writer.say("XADD s * f 1");
    caching.client.reply();
    writer.say("XADD s * f 2");
    caching.until("s");

    let mut admin = Client::connect(cluster.plain(2));
    expect(&mut admin, "ACL SETUSER narrow namespace=app on >secret ~own* +@all -select => OK");
    let mut narrow = Client::connect(cluster.plain(0));
    expect(&mut narrow, "AUTH narrow secret => OK");
    let mut narrow = Caching::new(narrow, "ON BCAST");
    expect(
        &mut writer,
        "SELECT 1 => OK; SET own1 v => OK; SELECT 0 => OK; SET hidden v => OK; SET own v => OK",
    );
    assert_eq!(narrow.until("own"), "own");

    let foreign = admin.text("CLIENT ID");
    let (mut reader, mut listener) = (connect(2), connect(2));
    let id = listener.text("CLIENT ID");
    listener.say("SUBSCRIBE __redis__:invalidate");
    expect(
        &mut reader,
        &format!(
            "CLIENT TRACKING ON REDIRECT {foreign} => ERR; CLIENT TRACKING ON REDIRECT {id} => OK; CLIENT GETREDIR => {id}; GET a => (nil)"
        ),
    );
    writer.say("SET a 1");
    assert_eq!(text(&listener.reply()), "message __redis__:invalidate a");
    listener.say("QUIT");
    expect(&mut reader, &format!("CLIENT TRACKING ON REDIRECT {id} => ERR"));
}

#[test]
#[ignore = "long: kills each server"]
fn no_cached_value_stays_stale_whichever_server_is_killed() {
    let (mut cluster, _) = four_servers(&[]);
    let keys = ["0", "1", "2", "3"];
    for failing in 0..4 {
        let connect = |offset| namespace_client(cluster.plain((failing + offset) % 4), "app");
        let (mut writer, mut caches) =
            (connect(1), [1, 2, 3].map(|offset| Caching::new(connect(offset), "ON")));
        for round in 0..40 {
            let values = thread::scope(|scope| {
                let writing =
                    scope.spawn(|| [keys; 2].map(|keys| keys.map(|key| writer.text(&format!("INCR {key}")))));
                if round == 20 {
                    cluster.kill(failing);
                }
                while !writing.is_finished() {
                    caches.iter_mut().for_each(|cache| drop(keys.map(|key| cache.get(key))));
                }
                writing.join().unwrap()
            });
            wait_until("all caches are current", || {
                caches.iter_mut().all(|cache| keys.map(|key| cache.get(key)) == values[1])
            });
        }
        cluster.start(failing, &[]);
        cluster.wait_until_ready();
        cluster.wait_until_all_meet();
    }
}
