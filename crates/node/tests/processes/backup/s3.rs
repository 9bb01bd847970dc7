//! Backups in a real S3 server that checks signatures: `rclone serve s3`, on loopback and with dummy credentials.

use super::{
    FLAGS, names, text,
    whole::{LIMIT, Place, check_damage, check_special_keys, fill, get, good, write_special_keys},
};
use crate::{
    harness::{Ports, Process, TestCluster, Writers, eventually, finish, skipped},
    tls::Pki,
};
use clockwise_wire::resp::Reply;
use serde_json::json;
use std::{fs, net::TcpStream, process::Command, time::Duration};
use tempfile::TempDir;

const KEYS: usize = 2_000;
/// After this time rclone sees a file that a test has changed. With no time at all, rclone keeps a core busy.
const CACHE_TIME: Duration = Duration::from_millis(200);

struct S3Server {
    _process: Process,
    _ports: Ports,
    folder: TempDir,
    place: Place,
}

impl S3Server {
    /// `None` if rclone is not installed.
    fn start(test: &str, pki: Option<&Pki>, more: &[&str]) -> Option<S3Server> {
        if Command::new("rclone")
            .args(["serve", "s3", "--help"])
            .output()
            .map_or(true, |it| !it.status.success())
        {
            skipped(test, "rclone with `serve s3` is not installed");
            return None;
        }
        let (folder, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
        let (root, address) = (folder.path().join("s3"), ports.of(0)[0]);
        fs::create_dir_all(root.join("bucket")).unwrap();
        let mut command = Command::new("rclone");
        command.args([
            "serve",
            "s3",
            text(&root),
            "--addr",
            &address.to_string(),
            "--auth-key",
            "dummy-id,dummy-secret",
        ]);
        command.args(more).args(["--config", "", "--cache-dir"]).arg(folder.path().join("cache"));
        command.args(pki.iter().flat_map(|pki| {
            ["--cert".into(), pki.path("server.pem"), "--key".into(), pki.path("server.key")]
        }));
        let process = Process::start(&mut command, &folder.path().join("rclone.log"));
        eventually("rclone listens", LIMIT, || TcpStream::connect(address).is_ok());
        let mut variables = vec![
            (
                "CLOCKWISE_S3_ENDPOINT",
                format!("{}://{address}", if pki.is_some() { "https" } else { "http" }),
            ),
            ("AWS_ACCESS_KEY_ID", "dummy-id".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "dummy-secret".to_owned()),
            // Nothing listens on this reserved port, so a request for loopback fails if it goes to the proxy.
            ("ALL_PROXY", format!("http://{}", ports.of(0)[1])),
            ("NO_PROXY", "none.invalid".to_owned()),
        ];
        variables.extend(pki.map(|pki| ("CLOCKWISE_S3_CA_FILE", pki.path("ca.pem"))));
        let place = Place {
            location: "s3://bucket/our prod+ü".into(),
            files: root.join("bucket/our prod+ü"),
            variables,
        };
        Some(S3Server { _process: process, _ports: ports, folder, place })
    }
}

#[test]
#[ignore = "long: needs rclone"]
fn a_backup_under_writes_and_a_kill_is_restored_into_one_server_and_into_five() {
    let Some(s3) = S3Server::start("backup::s3 under writes", None, &[]) else { return };
    // The backup is on the second page of a listing, after objects that are none of its own.
    fs::create_dir_all(s3.place.files.join("1")).unwrap();
    (0..1_001).for_each(|number| fs::write(s3.place.files.join(format!("1/{number}")), "").unwrap());
    let mut source = TestCluster::ready(3, &FLAGS);
    let addresses = [0, 1, 2].map(|server| source.cluster(server));
    let rest = Duration::from_millis(100);
    let before = Writers::start("before", 2, &addresses);
    before.wait_for(600);
    let before = before.finish();
    write_special_keys(&source);
    assert_eq!(source.call_when_able(0, &["SET", "deleted", "x"]), crate::harness::ok());
    source.call_when_able(0, &["DEL", "deleted"]);
    // With the pace, these values make the backup last some seconds.
    fill(&source, 0..100, &"x".repeat(10_000));

    let during = Writers::resting("during", 2, &addresses, rest);
    during.wait_for(20);
    let mut backup = s3.place.begin_backup(&source, 2, "400KiB");
    source.kill(2);
    // The server may die before the snapshots are taken.
    let code = backup.wait(LIMIT).code();
    assert_eq!(
        code,
        Some(if backup.err().contains("a snapshot was lost") { 3 } else { 0 }),
        "{}",
        backup.err()
    );
    during.finish();
    let is_reported = source.metric(1, "clockwise_last_backup_timestamp_seconds") > 1e9;
    assert_eq!(is_reported, code == Some(0), "{}", backup.err());
    source.kill(1);
    s3.place.back_up(&source, &["--retry-for", "1s"]).assert_err(1, "no backup was made");
    drop(source);

    let backups = good(s3.place.backups("list", &[]))["backups"].take();
    assert_eq!(backups.as_array().unwrap().len(), 1, "the backup without a quorum has left nothing");
    for servers in [1, 5] {
        let target = TestCluster::ready(servers, &FLAGS);
        let restored = s3.place.restore(&target, &[]);
        assert_eq!(restored.code, code, "{restored:?}");
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&restored.out).unwrap()["keys"],
            backups[0]["keys"]
        );
        before.iter().for_each(|history| history.check(&mut target.pipe(servers - 1)).unwrap());
        check_special_keys(&target, servers - 1);
        assert_eq!(
            [get(&target, "deleted"), get(&target, "cart:99")],
            [None, Some("x".repeat(10_000) + "99")]
        );
    }
}

#[test]
#[ignore = "long: needs rclone"]
fn encrypted_increments_over_tls_are_small_verified_and_pruned() {
    let pki = Pki::new();
    let cache_time = format!("{}ms", CACHE_TIME.as_millis());
    let Some(mut s3) =
        S3Server::start("backup::s3 increments", Some(&pki), &["--dir-cache-time", &cache_time])
    else {
        return;
    };
    let (source, target) = (TestCluster::ready(1, &FLAGS), TestCluster::ready(1, &FLAGS));
    let [key, other_key] = ["key", "other"].map(|name| text(&s3.folder.path().join(name)).to_owned());
    [&key, &other_key].iter().for_each(|file| drop(finish(["secret", "new", file])));
    let place = &mut s3.place;
    fill(&source, 0..KEYS, "old");
    let full = good(place.back_up(&source, &["--key-file", &key]));
    place.back_up(&source, &[]).assert_err(1, "missing key");
    place.restore(&target, &[]).assert_err(1, "missing key");
    place.backups("verify", &["--key-file", &other_key]).assert_err(1, "wrong key");
    place.variables.push(("CLOCKWISE_BACKUP_KEY_FILE", key));

    fill(&source, (0..KEYS).step_by(100), "new");
    let next = good(place.back_up(&source, &[]));
    let [full_files, next_files] = [&full, &next].map(|backup| {
        let folder = place.files.join(backup["id"].as_str().unwrap());
        Vec::from_iter(names(&folder).iter().map(|name| folder.join(name)))
    });
    let [full_bytes, next_bytes] = [&full_files, &next_files]
        .map(|files| Vec::from_iter(files.iter().flat_map(|file| fs::read(file).unwrap())));
    assert!(next["changed_keys"] == KEYS / 100 && next_bytes.len() * 20 < full_bytes.len(), "{next} {full}");
    assert!(
        ["cart:", "+@all"].iter().all(|word| memchr::memmem::find(&full_bytes, word.as_bytes()).is_none())
    );
    [&full_files[0], &next_files[2]]
        .iter()
        .for_each(|object| check_damage(place, object, &target, CACHE_TIME * 2));

    good(place.restore(&target, &[]));
    assert_eq!(target.call(0, &["DBSIZE"]), Reply::Integer(KEYS as i64));
    assert_eq!(["cart:100", "cart:101"].map(|key| get(&target, key).unwrap()), ["new100", "old101"]);

    let last = good(place.back_up(&source, &["--full"]));
    let old = json!([full["id"], next["id"]]);
    for more in [&["--dry-run"][..], &[]] {
        assert_eq!(good(place.backups("prune", &[&["--keep-weekly", "0"], more].concat()))["removed"], old);
    }
    assert_eq!(
        good(place.backups("verify", &[]))["backups"],
        json!([{ "id": last["id"], "encrypted": true, "problems": [] }])
    );
    assert!(!full_files[0].exists());

    place.backups("list", &["--s3-ca-file", &pki.path("missing.pem")]).assert_err(1, "--s3-ca-file");
    let stranger = Pki::new();
    place.backups("list", &["--s3-ca-file", &stranger.path("ca.pem")]).assert_err(1, "unknown CA");
    place.location = "s3://nothing/prod".into();
    place.backups("list", &[]).assert_err(1, "Create the bucket");
    place.variables.push(("AWS_SECRET_ACCESS_KEY", "wrong".into()));
    place.back_up(&source, &[]).assert_err(1, "SignatureDoesNotMatch");
}
