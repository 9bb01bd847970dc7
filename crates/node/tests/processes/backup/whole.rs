//! `backup --to`, `backups` and `restore --from` with a folder, and what the tests with S3 share with these.

use super::{FLAGS, names, text};
use crate::harness::{Finished, Process, TestCluster, clockwise, eventually, finish, ok};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::Duration,
};

pub(super) const LIMIT: Duration = Duration::from_secs(120);
/// A time of expiry in the year 2100.
const FAR_MS: i64 = 4_102_444_800_000;

/// A location, with the folder that has its objects as files.
pub(super) struct Place {
    pub(super) location: String,
    pub(super) files: PathBuf,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Place {
    fn folder(files: PathBuf) -> Place {
        Place { location: text(&files).to_owned(), files, variables: Vec::new() }
    }

    /// The program with these words, the location and `more`. No credentials of the test's environment reach it.
    pub(super) fn command(&self, words: [&str; 2], more: &[&str]) -> Command {
        let mut command = clockwise();
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("AWS_") || name == "HOME") {
            command.env_remove(name);
        }
        command.args(words).arg(&self.location).args(more).envs(self.variables.iter().cloned());
        command
    }

    pub(super) fn run(&self, words: [&str; 2], more: &[&str]) -> Finished {
        let output = self.command(words, more).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Finished { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    pub(super) fn back_up(&self, cluster: &TestCluster, more: &[&str]) -> Finished {
        self.run(
            ["backup", "--to"],
            &[&["--json", "--server", &cluster.cluster(0).to_string()], more].concat(),
        )
    }

    pub(super) fn restore(&self, cluster: &TestCluster, more: &[&str]) -> Finished {
        self.run(
            ["restore", "--from"],
            &[&["--json", "--server", &cluster.cluster(0).to_string()], more].concat(),
        )
    }

    pub(super) fn backups(&self, verb: &str, more: &[&str]) -> Finished {
        self.run(["backups", verb], &[&["--json"], more].concat())
    }

    /// Starts a backup that reads `pace` a second. Returns when it has chosen its chain.
    pub(super) fn begin_backup(&self, cluster: &TestCluster, server: usize, pace: &str) -> Process {
        let more = ["--full", "--pace", pace, "--server", &cluster.cluster(server).to_string()];
        let mut backup = Process::start(
            &mut self.command(["backup", "--to"], &more),
            &cluster.folder.path().join("backup.log"),
        );
        let has_chosen = |id: &String| {
            fs::read_to_string(self.files.join(id).join("running")).is_ok_and(|claim| claim.contains(id))
        };
        eventually("the backup runs", LIMIT, || {
            !backup.is_running() || self.files.exists() && names(&self.files).iter().any(has_chosen)
        });
        backup
    }
}

#[track_caller]
pub(super) fn good(done: Finished) -> Value {
    assert_eq!(done.code, Some(0), "{done:?}");
    serde_json::from_str(&done.out).unwrap()
}

/// Sets the keys `cart:N` to short values.
pub(super) fn fill(cluster: &TestCluster, numbers: impl Iterator<Item = usize>, value: &str) {
    let (pairs, mut pipe) = (
        Vec::from_iter(numbers.map(|number| (format!("cart:{number}"), format!("{value}{number}")))),
        cluster.pipe(0),
    );
    pipe.set_patience(LIMIT).unwrap();
    for pairs in pairs.chunks(100) {
        pipe.send(&Vec::from_iter(
            pairs.iter().map(|(key, value)| vec![b"SET", key.as_bytes(), value.as_bytes()]),
        ))
        .unwrap();
        let failed = Vec::from_iter(pairs.iter().filter(|_| pipe.receive().unwrap() != ok()));
        failed
            .iter()
            .for_each(|(key, value)| assert_eq!(cluster.call_when_able(0, &["SET", key, value]), ok()));
    }
}

/// Writes four keys: one with siblings, one with an expiry, one that is no text, and one in another database.
pub(super) fn write_special_keys(cluster: &TestCluster) {
    let far = FAR_MS.to_string();
    for command in [
        &["SET", "both", "plain"][..],
        &["CW.SET", "both", "causal", "PXAT", &far],
        &["SET", "session", "s", "PXAT", &far],
    ] {
        assert!(!matches!(cluster.call_when_able(0, command), Reply::Error(_)), "{command:?}");
    }
    let mut pipe = cluster.pipe(0);
    for command in
        [&[b"SET", &b"\xff\r\n"[..], b"\0\xfe"][..], &[b"SELECT", b"5"], &[b"SET", b"both", b"five"]]
    {
        assert_eq!(pipe.call(command).unwrap(), ok());
    }
}

pub(super) fn check_special_keys(cluster: &TestCluster, server: usize) {
    let both = cluster.operate(server, "get both --json");
    let mut both = good(both)["values"].as_array().unwrap().clone();
    // The list is in the order of the dots, which name the writers. `GET` shows which sibling is the newest.
    both.sort_by_key(|it| it["kind"] == "causal");
    assert_eq!(cluster.call_when_able(server, &["GET", "both"]), Reply::Bulk("causal".into()));
    let both = Vec::from_iter(both.iter().map(|it| json!([it["value"], it["kind"], it["ttl_ms"].is_null()])));
    assert_eq!(both, [json!(["plain", "register", true]), json!(["causal", "causal", false])]);
    assert_eq!(cluster.call_when_able(server, &["PEXPIRETIME", "session"]), Reply::Integer(FAR_MS));
    let mut pipe = cluster.pipe(server);
    assert_eq!(pipe.call(&[b"GET", b"\xff\r\n"]).unwrap(), Reply::Bulk(b"\0\xfe"[..].into()));
    assert_eq!(pipe.call(&[b"SELECT", b"5"]).unwrap(), ok());
    assert_eq!(pipe.call(&[b"GET", b"both"]).unwrap(), Reply::Bulk("five".into()));
}

pub(super) fn get(cluster: &TestCluster, key: &str) -> Option<String> {
    cluster
        .call_when_able(0, &["GET", key])
        .as_bytes()
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// Removes and changes an object. `verify` must name it, and `restore` must write nothing. The storage shows a change after `delay`.
pub(super) fn check_damage(place: &Place, object: &Path, empty: &TestCluster, delay: Duration) {
    let (whole, name) = (fs::read(object).unwrap(), text(object.strip_prefix(&place.files).unwrap()));
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    for (bytes, how) in [(None, "is missing"), (Some(changed), "is changed")] {
        bytes.map_or_else(|| fs::remove_file(object), |bytes| fs::write(object, bytes)).unwrap();
        sleep(delay);
        place.backups("verify", &[]).assert_err(1, &format!("{name} {how}"));
        place.restore(empty, &[]).assert_err(1, &format!("{name} {how}"));
    }
    assert_eq!(empty.call_when_able(0, &["DBSIZE"]), Reply::Integer(0));
    fs::write(object, whole).unwrap();
    sleep(delay);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_chain_in_a_folder_is_restored_whole_by_pattern_and_after_an_interruption() {
    let (source, target) = (TestCluster::ready(1, &FLAGS), TestCluster::ready(1, &FLAGS));
    let place = Place::folder(source.folder.path().join("backups/prod"));
    fill(&source, 0..300, "old");
    write_special_keys(&source);
    assert_eq!(source.metric(0, "clockwise_last_backup_timestamp_seconds"), 0.0);
    let full = good(place.back_up(&source, &[]));
    assert_eq!(json!([full["full"], full["keys"]]), json!([true, 304]));
    assert!(source.metric(0, "clockwise_last_backup_timestamp_seconds") > 1e9);
    assert!(source.operate(0, "status").out.contains("\nlast backup: 20"));

    fill(&source, [1, 300].into_iter(), "new");
    source.call(0, &["DEL", "cart:2"]);
    let next = good(place.back_up(&source, &[]));
    assert_eq!(
        json!([next["builds_on"], next["keys"], next["changed_keys"], next["deleted_keys"]]),
        json!([[full["id"]], 304, 2, 1])
    );
    let full_id = full["id"].as_str().unwrap();
    check_damage(&place, &place.files.join(full_id).join("data-000000"), &target, Duration::ZERO);

    // A restore of some keys leaves the cluster as an interrupted one does.
    assert_eq!(good(place.restore(&target, &["--match", "cart:?"]))["keys"], 9);
    assert_eq!(get(&target, "cart:10"), None);
    for _ in 0..2 {
        assert_eq!(good(place.restore(&target, &[]))["keys"], 304);
    }
    check_special_keys(&target, 0);
    assert_eq!([get(&target, "cart:1"), get(&target, "cart:2")], [Some("new1".into()), None]);

    place.restore(&target, &["--id", full_id]).assert_err(1, "With --merge");
    place.restore(&target, &["--at", "2001-01-01"]).assert_err(1, "no backup from that time");
    good(place.restore(&target, &["--id", full_id, "--merge"]));
    assert_eq!(
        ["cart:1", "cart:2", "cart:300"].map(|key| get(&target, key).unwrap()),
        ["old1", "old2", "new300"]
    );

    // A killed backup blocks nothing, and another cluster begins its own chain.
    place.begin_backup(&source, 0, "1KiB").kill();
    assert_eq!(good(place.back_up(&target, &["--keep-daily", "1"]))["full"], true);
    place.restore(&target, &[]).assert_err(1, "several clusters");
    let last = good(place.back_up(&source, &["--full", "--keep-daily", "0"]));
    assert_eq!(last["pruned"]["removed"], json!([full["id"], next["id"]]));
    assert_eq!(good(place.backups("verify", &[]))["good"], true);
    let list = place.run(["backups", "list"], &[]).out;
    assert_eq!((list.matches(" complete ").count(), list.matches(" unfinished ").count()), (2, 1), "{list}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_backup_after_a_flush_does_not_prune_the_one_before() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let place = Place::folder(cluster.folder.path().join("backups"));
    cluster.call_when_able(0, &["SET", "cart", "milk"]);
    let before = good(place.back_up(&cluster, &[]));
    cluster.call_when_able(0, &["FLUSHALL"]);
    place.back_up(&cluster, &["--full", "--keep-daily", "0"]).assert_err(0, "--accept-fewer-keys");
    let accepted = good(place.backups("prune", &["--keep-daily", "0", "--accept-fewer-keys"]));
    assert_eq!(accepted["removed"], json!([before["id"]]));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn users_and_settings_are_backed_up_by_the_role_backup_and_restored_on_request() {
    let (source, target) = (TestCluster::ready(1, &FLAGS), TestCluster::ready(1, &FLAGS));
    let (mut place, key) =
        (Place::folder(source.folder.path().join("backups")), source.folder.path().join("key"));
    finish(["secret", "new", text(&key)]);
    place.variables.push(("CLOCKWISE_BACKUP_KEY_FILE", text(&key).to_owned()));
    fill(&source, 0..3, "value");
    let rules = |role: clockwise_policy::Role| role.rules(&["*"]).join(" ");
    for command in [
        format!("ACL SETUSER nightly on >night {}", rules(clockwise_policy::Role::Backup)),
        format!(
            "ACL SETUSER reader on >read {}",
            rules(clockwise_policy::Role::Backup) + " resetkeys %R~cart:*"
        ),
        "ACL SETUSER root on >root ~* +@all".to_owned(),
        "CW.CONFIG SET timeout-ms 4321".to_owned(),
        "ACL SETUSER default resetpass >shop resetkeys ~cart:* -@admin".to_owned(),
    ] {
        assert_eq!(source.call(0, &Vec::from_iter(command.split(' '))), ok(), "{command}");
    }
    place
        .back_up(&source, &["--user", "reader", "--password", "read"])
        .assert_err(1, "right to read all keys");
    assert_eq!(
        good(place.back_up(&source, &["--user", "nightly", "--password", "night"]))["encrypted"],
        true
    );

    good(place.restore(&target, &[]));
    assert_eq!(target.call(0, &["ACL", "USERS"]), Reply::Array(vec![Reply::Bulk("default".into())]));
    for login in [&[][..], &["--user", "root", "--password", "root"]] {
        let restored = good(place.restore(&target, &[&["--with-users"], login].concat()));
        assert_eq!(json!([restored["users"], restored["settings"]]), json!([4, 1]));
    }
    let [was, is] = [&source, &target].map(|cluster| {
        let mut pipe = cluster.pipe(0);
        assert_eq!(pipe.call(&[b"AUTH", b"root", b"root"]).unwrap(), ok());
        [pipe.call(&[b"ACL", b"LIST"]).unwrap(), pipe.call(&[b"CONFIG", b"GET", b"cw-timeout-ms"]).unwrap()]
    });
    assert!(was == is && format!("{is:?}").contains("4321"), "{was:?} {is:?}");
}

#[test]
fn wrong_locations_and_mixed_flags_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let run = |words: &str| {
        // A command that passed its guard must reach no server.
        let mut command = clockwise();
        command.args(words.split(' ')).current_dir(folder.path()).env("CLOCKWISE_PASSWORD_FILE", "missing");
        let output = command.output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    for (words, code, why) in [
        ("backup --to gs://bucket/a", 1, "`gs://…` is no storage"),
        ("restore --from host:/a", 1, "`host://…` is no storage"),
        ("backups list ftp://user:hunter2@127.0.0.1/a", 1, "is no storage"),
        ("backups verify nothing", 1, "nothing cannot be read"),
        ("backups verify .", 1, "has no backup"),
        ("backup --to a --key-file nothing", 1, "--key-file nothing"),
        ("backup a --key-file key", 2, "cannot be used with"),
        ("backup --to a --all", 2, "cannot be used with"),
        ("backup", 2, "required"),
        ("restore --from a --data b", 2, "cannot be used with"),
        ("restore a --data b --match x", 2, "cannot be used with"),
        ("restore --from a --at monday", 2, "expected a time"),
    ] {
        let (found, err) = run(words);
        assert!(found == code && err.contains(why) && !err.contains("hunter2"), "{words}: {found} {err}");
    }
    assert!(names(folder.path()).is_empty());
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn the_variables_of_whole_backups_do_not_disturb_local_copies_and_a_restore_names_its_backup() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let [whole, copy, data] = ["whole", "copy", "data"].map(|name| cluster.folder.path().join(name));
    let variables = [("TO", text(&whole)), ("KEEP_DAILY", "7"), ("KEY_FILE", "key"), ("PACE", "1MiB")];
    let server = cluster.cluster(0).to_string();
    for (words, code, why) in [
        (&["backup", text(&copy), "--all", "--server", &server][..], 0, "is not encrypted"),
        (&["restore", text(&copy), "--data", text(&data)], 0, ""),
        (&["backup", text(&copy), "--keep-weekly", "1", "--server", &server], 2, "--keep-weekly"),
    ] {
        let variables = variables.map(|(name, value)| (format!("CLOCKWISE_BACKUP_{name}"), value));
        let done = clockwise().args(words).envs(variables).output().unwrap();
        assert!(
            done.status.code() == Some(code) && String::from_utf8_lossy(&done.stderr).contains(why),
            "{done:?}"
        );
    }
    assert!(!whole.exists());

    let place = Place::folder(whole);
    let made = good(place.back_up(&cluster, &[]));
    assert_eq!(made["warnings"], json!([]));
    let done = place.restore(&cluster, &[]);
    assert!(done.err.contains(&format!("--id {}", made["id"].as_str().unwrap())), "{done:?}");
}
