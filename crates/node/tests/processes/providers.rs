//! The example provider of automatic scaling, with a stand-in for `systemctl` that keeps its state in files.

use serde_json::{Value, json};
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// Instances in `enabled/` and `active/`. One that starts makes its data folder, unless there is a file `broken-PORT`.
const SYSTEMCTL: &str = r#"
port=${3#clockwise@}
case "$1 $2" in
"enable --now") touch "enabled/$port"; [ ! -e "broken-$port" ]; touch "active/$port"; mkdir -p "data/$port" ;;
"disable --now") rm -f "enabled/$port" "active/$port" ;;
"is-active --quiet") [ -e "active/$port" ] ;;
*) exit 2 ;;
esac
"#;

/// An example, and the folder with its stand-in.
struct Example {
    script: PathBuf,
    folder: TempDir,
}

impl Example {
    fn new(script: &str, tool: &str, stand_in: &str, files: &[&str]) -> Example {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/autoscale").join(script);
        let example = Example { script, folder: tempfile::tempdir().unwrap() };
        files.iter().for_each(|file| example.put(file, ""));
        example.put("stand-in", &format!("#!/bin/sh\nset -eu\n{stand_in}"));
        // A program that this process writes itself may be busy: other tests fork while the file is open.
        let mut install = Command::new("install");
        install.current_dir(example.folder.path()).args(["-D", "stand-in", &format!("bin/{tool}")]);
        assert!(install.status().unwrap().success());
        example
    }

    fn systemd() -> Example {
        Example::new("systemd.sh", "systemctl", SYSTEMCTL, &["enabled/7001", "active/7001", "data/7001/node"])
    }

    fn put(&self, file: &str, text: &str) {
        let path = self.folder.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap()
    }

    fn list(&self, folder: &str) -> Vec<String> {
        let entries = fs::read_dir(self.folder.path().join(folder)).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// The answer, or what the example has said when it failed.
    fn call(&self, request: &Value) -> Result<Value, String> {
        let folder = self.folder.path();
        let path = format!("{}/bin:{}", folder.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new(&self.script);
        command.current_dir(folder).env_clear().env("PATH", path).env("DATA", folder.join("data"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(request.to_string().as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        match (output.status.success(), output.stdout.is_empty()) {
            (true, true) => Ok(Value::Null),
            (true, false) => Ok(serde_json::from_slice(&output.stdout).unwrap()),
            (false, _) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    fn allows(&self, host: &str, candidate: &str) -> bool {
        let answer = self.call(&json!({ "action": "may-stop", "host": host, "candidate": candidate }));
        answer.unwrap()["allowed"].as_bool().unwrap()
    }
}

fn start(count: u32, host: &str, members: &[String]) -> Value {
    let dcs = json!([{ "dc": "dc1", "count": count }]);
    json!({ "action": "start", "count": count, "dcs": dcs, "seeds": [format!("{host}:9001")], "members": members })
}

#[test]
#[ignore = "long: needs jq"]
fn systemd_enables_exactly_the_members_however_often_it_is_asked() {
    for host in ["10.0.0.1", "[fd00::1]"] {
        let example = Example::systemd();
        let name = |port: u16| format!("{host}:{port}");
        for _ in 0..2 {
            let answer = example.call(&start(2, host, &[name(7001)]));
            assert_eq!(answer, Ok(json!({ "servers": [name(7002), name(7003)] })));
        }
        assert_eq!(example.list("enabled"), ["7001", "7002", "7003"]);
        assert_eq!(example.read("data/7003.env"), format!("CLOCKWISE_SEEDS={host}:9001\n"));
        let answer = example.call(&start(1, host, &[7001, 7002, 7003].map(name)));
        assert_eq!(answer, Ok(json!({ "servers": [name(7004)] })));
        assert!(example.allows(host, &name(7002)) && !example.allows(host, &name(7050)));
        for _ in 0..2 {
            let request = json!({ "action": "stop", "host": host, "servers": [name(7002), name(7004)] });
            assert_eq!(example.call(&request), Ok(Value::Null));
        }
        assert_eq!(example.list("enabled"), ["7001", "7003"]);
        assert_eq!(example.list("data"), ["7001", "7003", "7003.env"]);
    }
}

#[test]
#[ignore = "long: needs jq"]
fn systemd_leaves_alone_what_is_not_its_own() {
    let example = Example::systemd();
    for other in ["10.0.0.2:7001", "10.0.0.1:7001/node", "10.0.0.1:"] {
        assert!(!example.allows("10.0.0.1", other), "{other}");
        let refused = example.call(&json!({ "action": "stop", "host": "10.0.0.1", "servers": [other] }));
        assert!(refused.unwrap_err().contains("not on this machine"), "{other}");
    }
    assert_eq!(example.list("data/7001"), ["node"]);
    example.put("data/7002/node", "of a server that is stopped for a while");
    example.put("broken-7004", "");
    let answer = example.call(&start(3, "10.0.0.1", &["10.0.0.1:7001".to_owned()]));
    assert_eq!(answer, Ok(json!({ "servers": ["10.0.0.1:7003"] })));
    assert_eq!(
        example.list("enabled"),
        ["7001", "7003"],
        "what did not start does not come at the next boot"
    );
}
