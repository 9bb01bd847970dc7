//! Servers in difficult environments: their log cannot be written, their terminal is closed, or their environment
//! variables are removed or have other meanings.

use super::harness::{TestCluster, clockwise, eventually};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::Command,
    time::Duration,
};

/// `O_NONBLOCK` of Linux: writes do not wait for room in a pipe.
const NONBLOCKING: i32 = 0o4000;

/// The command that runs the binary from a shell, after a script.
fn after(script: &str, word: &Path) -> Command {
    let binary = clockwise().get_program().to_owned();
    let mut command = Command::new("sh");
    // `word` is the shell's `$0`; the arguments after it are the command that the shell runs.
    command
        .args(["-c", &format!("{script}; exec \"$@\"")])
        .arg(word)
        .arg(binary)
        .env_remove("MALLOC_ARENA_MAX");
    command
}

/// Creates a named pipe and opens its reading end.
fn pipe(path: &Path) -> File {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
    OpenOptions::new().read(true).write(true).custom_flags(NONBLOCKING).open(path).unwrap()
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_log_that_cannot_be_written_does_not_delay_a_server() {
    let mut cluster = TestCluster::planned(3, 1, &["--log-level", "debug"]);
    let (left, stalled) = (cluster.folder.path().join("left"), cluster.folder.path().join("stalled"));
    let (reader, mut nobody_reads) = (pipe(&left), pipe(&stalled));
    while match nobody_reads.write(&[b'x'; 4_096]) {
        Ok(_) => true,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
        Err(error) => panic!("{error}"),
    } {}
    cluster.start_with(after("exec 2>/dev/full", Path::new("full")), 0, &[]);
    cluster.start_with(after("exec 2>\"$0\"", &left), 1, &[]);
    cluster.start_with(after("exec 2>\"$0\"", &stalled), 2, &[]);
    cluster.wait_until_it_answers(1);
    drop(reader);
    super::harness::finish(cluster.init_command()).assert_ok();
    cluster.wait_until_ready();
    cluster.serves();
    // The others log that the server is gone and that it is back.
    cluster.stop(1);
    cluster.serves();
    cluster.start(1, &[]);
    cluster.wait_until_ready();
    cluster.serves();
    assert!(cluster.metric(0, "clockwise_log_lines_dropped_total") > 3.0);
    (0..3).for_each(|server| cluster.stop(server));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_closed_terminal_and_a_program_with_more_rights_change_nothing() {
    let mut cluster = TestCluster::planned(1, 1, &[]);
    // As with a file capability: the process has executed itself again, but the variable with the allocator's limit is
    // missing.
    cluster.start_with(after("export CLOCKWISE_BEGUN_ANEW=$$", Path::new("sh")), 0, &[]);
    cluster.wait_until_it_answers(0);
    assert!(cluster.log(0).contains("AmbientCapabilities"), "{}", cluster.log(0));
    for (signal, effect) in [("-HUP", "reloads"), ("-USR1", "changes nothing"), ("-USR2", "changes nothing")]
    {
        cluster.process(0).signal(signal);
        let name = format!("SIG{} {effect}", &signal[1..]);
        eventually(&name, Duration::from_secs(5), || cluster.log(0).contains(&name));
    }
    // Some supervisors signal a process and then its group. That counts as one signal, and the stop is clean.
    cluster.process(0).signal("-TERM");
    cluster.stop(0);
    assert!(cluster.log(0).contains("stopped cleanly"), "{}", cluster.log(0));
    assert!(fs::read_dir(cluster.data(0)).unwrap().count() > 0);
}

#[test]
fn variables_that_kubernetes_sets_for_services_are_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("clockwise.toml");
    fs::write(&config, "port = 7100\nshards = 99\n").unwrap();
    let start = |port: &str| {
        let mut command = clockwise();
        command.args(["start", "--config"]).arg(&config);
        command.env("CLOCKWISE_PORT", port).env("CLOCKWISE_SERVICE_HOST", "10.0.0.11");
        command.env("CLOCKWISE_PORT_7001_TCP", "tcp://10.0.0.11:7001");
        String::from_utf8(command.output().unwrap().stderr).unwrap()
    };
    let made = start("tcp://10.0.0.11:7001");
    assert!(made.contains("toml: shards 99"), "the port is taken from the file: {made}");
    assert!(start("70x").contains("70x"), "what a person wrote is checked");
}

#[test]
fn the_variable_of_a_removed_setting_is_refused_with_its_upgrade_step() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    // Without the refusal, the wrong number of shards would end the server.
    let mut command = clockwise();
    command.args(["start", "--shards", "99", "--data"]).arg(&data).env("CLOCKWISE_RMW", "available");
    let output = command.output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("`rmw` (CLOCKWISE_RMW) is gone: delete it"), "{error}");
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(!data.exists());
}
