//! The operator's program that starts and stops servers. It gets a JSON object on standard input, and answers with one on
//! standard output; `docs/operate/autoscale.md` describes both.
//!
//! The program runs without a shell, and in a process group of its own, so that it can be killed with all its children
//! if it hangs. The size of its captured output is limited.

use crate::system::sync::Mutex;
use crate::{limits::PROVIDER_BYTES, settings::Settings};
use clockwise_admin::address::parse_server;
use clockwise_core::limits::SCALE_HELD;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use serde_json::Value;
use std::{
    io::{self, Read, Write},
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// How long to wait for the end of the output after the program exits. A server that it has started may hold the pipe open.
const OUTPUT_GRACE: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(20);
/// Characters of an error that are kept.
const SHOWN: usize = 500;

/// The operator's program, or the provider for Kubernetes that is part of this one.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) path: PathBuf,
    arguments: Vec<String>,
}

impl Program {
    pub(super) fn of(settings: &Settings) -> io::Result<Option<Program>> {
        let Some(name) = &settings.autoscale_statefulset else {
            return Ok(settings
                .autoscale_command
                .clone()
                .map(|path| Program { path, arguments: Vec::new() }));
        };
        let arguments = ["kubernetes", "provider", "--statefulset", name].map(str::to_owned).into();
        Ok(Some(Program { path: std::env::current_exe()?, arguments }))
    }
}

/// One call of the program.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) order: u64,
    child: Child,
    output: Capture,
    errors: Capture,
    ended: Option<(Instant, ExitStatus)>,
}

/// What the program has printed so far, and whether the stream has ended.
#[derive(Clone, Debug, Default)]
struct Capture(Arc<Mutex<(Vec<u8>, bool)>>);

#[derive(Deserialize)]
struct Started {
    servers: Vec<String>,
}

impl Capture {
    /// Reads the stream to its end on a new thread, and keeps the first `PROVIDER_BYTES`.
    fn listen(mut from: impl Read + Send + 'static) -> io::Result<Capture> {
        let capture = Capture::default();
        let shared = capture.clone();
        thread::Builder::new().name("provider".to_owned()).spawn(move || {
            let mut chunk = [0; 4096];
            loop {
                let read = from.read(&mut chunk);
                let mut kept = shared.0.lock();
                match read {
                    Ok(0) => break kept.1 = true,
                    Ok(bytes) => {
                        let free = PROVIDER_BYTES.saturating_sub(kept.0.len());
                        kept.0.extend_from_slice(&chunk[..bytes.min(free)]);
                    }
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(_) => break kept.1 = true,
                }
            }
        })?;
        Ok(capture)
    }

    fn text(&self) -> (String, bool) {
        let kept = self.0.lock();
        (String::from_utf8_lossy(&kept.0).trim().to_owned(), kept.1)
    }
}

impl Call {
    /// Starts the program.
    pub(super) fn begin(program: &Program, order: u64, request: &Value) -> io::Result<Call> {
        let mut command = Command::new(&program.path);
        command.args(&program.arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let mut child = command.spawn()?;
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        // A separate thread writes: the names of all members may not fit into the pipe, and the program need not read them.
        let (mut stdin, request) = (stdin.expect("it is piped"), format!("{request}\n"));
        thread::Builder::new()
            .name("provider".to_owned())
            .spawn(move || stdin.write_all(request.as_bytes()))?;
        let output = Capture::listen(stdout.expect("it is piped"))?;
        let errors = Capture::listen(stderr.expect("it is piped"))?;
        Ok(Call { order, child, output, errors, ended: None })
    }

    /// The output once the program has ended, or why it failed.
    pub(super) fn result(&mut self) -> Option<Result<String, String>> {
        if self.ended.is_none() {
            let status = match self.child.try_wait() {
                Ok(status) => status?,
                Err(error) => return Some(Err(error.to_string())),
            };
            self.ended = Some((Instant::now(), status));
        }
        let (at, status) = self.ended?;
        let ((output, all_output), (errors, all_errors)) = (self.output.text(), self.errors.text());
        // The reader threads may finish after the program has exited.
        let is_complete = if status.success() { all_output } else { all_errors };
        if !is_complete && at.elapsed() < OUTPUT_GRACE {
            return None;
        }
        if status.success() {
            return Some(Ok(output));
        }
        let last: String = errors.lines().last().unwrap_or("it says nothing").chars().take(SHOWN).collect();
        Some(Err(format!("{status}: {last}")))
    }

    /// Waits for the result, and kills the program after `timeout`.
    pub(super) fn wait(mut self, timeout: Duration) -> Result<String, String> {
        let began = Instant::now();
        while began.elapsed() < timeout {
            if let Some(result) = self.result() {
                return result;
            }
            thread::sleep(POLL);
        }
        self.end();
        Err(format!("no answer in {} s", timeout.as_secs()))
    }

    /// Kills the program and its process group.
    pub(super) fn end(mut self) {
        if let Some(group) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
            // The program may have exited already.
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.child.wait();
    }
}

/// Reads the names of the started servers.
pub(super) fn started(output: &str) -> Result<Vec<String>, String> {
    let excerpt: String = output.chars().take(SHOWN).collect();
    let answer: Started = serde_json::from_str(output).map_err(|error| {
        format!("its answer is not like {{\"servers\":[\"10.0.0.4:7001\"]}}: {error} in `{excerpt}`")
    })?;
    if answer.servers.is_empty() || answer.servers.len() > SCALE_HELD {
        return Err(format!("it names {} servers: expected 1 to {SCALE_HELD}", answer.servers.len()));
    }
    answer.servers.iter().map(|name| parse_server(name).map_err(|why| format!("`{name}`: {why}"))).collect()
}

/// Reads the answer to `may-stop` of a program that has succeeded. Returns its reason if the server must stay.
pub(super) fn veto(output: &str) -> Option<String> {
    // Tools that the program runs may have printed lines before the answer.
    let object = |text: &str| serde_json::from_str::<Value>(text).ok().filter(Value::is_object);
    let answer = object(output).or_else(|| output.lines().rev().find_map(object))?;
    let reason = answer["reason"].as_str().unwrap_or("it gives no reason");
    let reason = reason.chars().map(|c| if c.is_control() { ' ' } else { c }).take(SHOWN).collect();
    // A misspelt answer must not remove a server.
    answer.get("allowed").is_some_and(|allowed| allowed.as_bool() != Some(true)).then_some(reason)
}

#[cfg(test)]
mod tests {
    use super::{Call, Program, started, veto};
    use serde_json::json;
    use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

    const HANG: Duration = Duration::from_secs(20);

    /// Runs a script as the provider.
    fn call(script: &str) -> (tempfile::TempDir, Call) {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("provider");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).unwrap();
        let program = Program { path: program, arguments: Vec::new() };
        let call = Call::begin(&program, 1, &json!({ "action": "start" })).unwrap();
        (folder, call)
    }

    fn answer(script: &str) -> Result<String, String> {
        let (_folder, call) = call(script);
        call.wait(HANG)
    }

    #[test]
    fn a_program_gets_the_request_and_answers() {
        assert_eq!(answer("cat"), Ok("{\"action\":\"start\"}".to_owned()));
        // A server in the background keeps the output open.
        assert_eq!(answer("sleep 5 & echo done"), Ok("done".to_owned()));
        let failed = answer("echo first >&2; echo no quota >&2; exit 3").unwrap_err();
        assert!(failed.contains('3') && failed.ends_with("no quota"), "{failed}");
    }

    #[test]
    fn a_hanging_program_is_ended() {
        let (_folder, mut call) = call("sleep 600");
        assert_eq!(call.result(), None);
        let (ended, has_ended) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            call.end();
            ended.send(())
        });
        has_ended.recv_timeout(HANG).expect("the program is killed");
    }

    #[test]
    fn only_an_answer_that_says_so_is_a_veto() {
        for consent in ["", "done", "{}", r#"{"allowed":true}"#] {
            assert_eq!(veto(consent), None, "{consent}");
        }
        assert_eq!(veto(r#"{"allowed":false,"reason":"not\nlast"}"#).as_deref(), Some("not last"));
        for refusal in ["{\n\"allowed\": false\n}", "noise\n{\"allowed\":false}", r#"{"allowed":"no"}"#] {
            assert!(veto(refusal).is_some(), "{refusal}");
        }
    }

    #[test]
    fn answers_name_servers() {
        assert_eq!(started("{\"servers\":[\"a:7001\"],\"more\":1}"), Ok(vec!["a:7001".to_owned()]));
        for bad in ["", "done", "{\"servers\":[]}", "{\"servers\":[\"a\"]}"] {
            assert!(started(bad).is_err(), "{bad}");
        }
    }
}
