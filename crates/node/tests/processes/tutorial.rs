//! Runs the commands of `docs/start/tutorial.md` on ports of its own, and looks for each line that the page shows.

use super::harness::{Pipe, Ports, Process, clockwise, eventually, send_signal, skipped};
use std::{
    collections::BTreeMap,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../../docs/start/tutorial.md");
/// Words that the reader copies from an output into later commands.
const PLACEHOLDERS: [&str; 5] = ["PID1", "PID2", "PID3", "PORT", "CONTEXT"];
/// Subcommands that change nothing. They are repeated until the cluster has caught up with the page.
const REPEATABLE: [&str; 3] = ["get", "status", "explain"];
const LIMIT: Duration = Duration::from_secs(30);

/// The latest value of each placeholder.
type Copied = BTreeMap<String, String>;

/// A command of the page, and the lines shown below it.
pub struct Example<'a> {
    pub command: &'a str,
    pub shown: Vec<&'a str>,
}

pub fn examples(page: &str) -> Vec<Example<'_>> {
    let blocks = page.split("```console").skip(1).map(|rest| rest.split_once("\n```").unwrap().0);
    let texts = blocks.flat_map(|block| block.split("\n$ ").skip(1));
    texts
        .map(str::lines)
        .map(|mut lines| Example { command: lines.next().unwrap(), shown: lines.collect() })
        .collect()
}

/// Whether the words of a printed line are the shown ones. `…` stands for any words, a placeholder for one.
fn line_matches(shown: &[&str], printed: &[&str], copied: &mut Copied) -> bool {
    match (shown, printed) {
        ([], []) => true,
        (["…", rest @ ..], _) => {
            (0..=printed.len()).any(|skip| line_matches(rest, &printed[skip..], copied))
        }
        ([name, shown @ ..], [value, printed @ ..]) if PLACEHOLDERS.contains(&name.trim_matches('"')) => {
            let matches = line_matches(shown, printed, copied);
            if matches {
                copied.insert(name.trim_matches('"').to_owned(), value.trim_matches('"').to_owned());
            }
            matches
        }
        ([expected, shown @ ..], [word, printed @ ..]) => {
            expected == word && line_matches(shown, printed, copied)
        }
        _ => false,
    }
}

/// Whether the output has all shown lines. Their order does not count, because that of siblings is not fixed.
pub fn shows(shown: &[&str], output: &str, copied: &mut Copied) -> bool {
    fn words(line: &str) -> Vec<&str> {
        line.split_whitespace().collect()
    }
    shown.iter().all(|shown| output.lines().any(|line| line_matches(&words(shown), &words(line), copied)))
}

/// The terminals of the reader. The processes come first, so that they end before their folder and ports go.
struct Terminals {
    background: Vec<Process>,
    copied: Copied,
    folder: TempDir,
    ports: Ports,
}

impl Terminals {
    /// The words of a command as a shell passes them, with the placeholders filled in.
    fn words(&self, command: &str) -> Vec<String> {
        let parts = command.split('"').zip([false, true].into_iter().cycle());
        let words = parts
            .flat_map(|(part, quoted)| if quoted { vec![part] } else { part.split_whitespace().collect() });
        let arguments = words.filter(|word| *word != "&" && !word.starts_with("2>"));
        arguments.map(|word| self.copied.get(word).map_or(word, String::as_str).to_owned()).collect()
    }

    fn program(&self, arguments: &[&str]) -> Command {
        let mut program = clockwise();
        program.args(arguments).current_dir(&self.folder);
        program.env("CLOCKWISE_SERVER", self.ports.of(0)[0].to_string());
        // `cluster plan` keeps its plan there.
        program.env("XDG_STATE_HOME", self.folder.path());
        program
    }

    fn start(&mut self, arguments: &[&str]) {
        let log = self.folder.path().join(format!("terminal-{}.log", self.background.len()));
        self.background.push(Process::start(&mut self.program(arguments), &log));
    }

    fn run(&mut self, Example { command, shown }: &Example) {
        let words = self.words(command);
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["kill", signal, ref pids @ ..] => pids.iter().for_each(|pid| send_signal(signal, pid)),
            ["redis-cli", ref arguments @ ..] => {
                // Without a terminal, redis-cli would leave out quotes and types.
                let output = Command::new("redis-cli").arg("--no-raw").args(arguments).output().unwrap();
                let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
                assert!(shows(shown, &text, &mut self.copied), "$ {command}\n{text}");
                assert_eq!(text.lines().count(), shown.len(), "$ {command}\n{text}");
            }
            ["clockwise", "dev", ref flags @ ..] => {
                self.start(&[&["dev", "--port", &self.ports.base.to_string()], flags].concat());
                let dev = self.background.last_mut().unwrap();
                eventually("dev is ready", LIMIT, || dev.out().contains("Ctrl-C") || !dev.is_running());
                assert!(shows(shown, &dev.out(), &mut self.copied), "{}{}", dev.out(), dev.err());
            }
            ["clockwise", ref arguments @ ..] if command.ends_with('&') => {
                self.start(arguments);
                // A reader types more slowly than a server starts.
                let port = arguments.iter().skip_while(|word| **word != "--port").nth(1).unwrap();
                let address = format!("127.0.0.1:{port}").parse().unwrap();
                let ping = || Pipe::connect(address).and_then(|mut pipe| pipe.call(&[b"PING"]));
                eventually(command, LIMIT, || ping().is_ok());
            }
            ["clockwise", ref arguments @ ..] => {
                let began = Instant::now();
                loop {
                    let output = self.program(arguments).output().unwrap();
                    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
                    if shows(shown, &text, &mut self.copied) {
                        break;
                    }
                    let may_repeat = REPEATABLE.contains(&arguments[0]) && began.elapsed() < LIMIT;
                    assert!(may_repeat, "$ {command}\n{text}\nThe page shows:\n{}", shown.join("\n"));
                    sleep(Duration::from_millis(100));
                }
            }
            _ => panic!("this test cannot run `{command}`"),
        }
    }
}

/// The page with its Sentinel, namespace, plain and cluster ports moved as `dev --port` moves them.
fn page_with_ports(base: u16) -> String {
    let runs = PAGE.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| str::from_utf8(run).unwrap())
        .map(|run| match run.parse::<u16>() {
            Ok(port @ 4001..=7004) => (base - 7001 + port).to_string(),
            _ => run.to_owned(),
        })
        .collect()
}

#[test]
#[ignore = "long: needs redis-cli, and runs servers for ten seconds or more"]
fn the_tutorial_prints_what_it_shows() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        return skipped("the_tutorial_prints_what_it_shows", "redis-cli is not installed");
    }
    let ports = Ports::reserve_with_namespace();
    let page = page_with_ports(ports.base);
    let examples = examples(&page);
    assert_eq!(examples.len(), PAGE.matches("\n$ ").count(), "a command is outside a `console` block");
    let folder = tempfile::tempdir().unwrap();
    let mut terminals = Terminals { background: Vec::new(), copied: Copied::new(), folder, ports };
    examples.iter().for_each(|example| terminals.run(example));
    let [mut dev, mut restarted, mut removed] = terminals.background.try_into().unwrap();
    removed.wait(LIMIT);
    dev.signal("-INT");
    assert!(dev.wait(LIMIT).success() && restarted.wait(LIMIT).success());
}

#[test]
fn other_output_than_the_shown_one_is_noticed() {
    let mut copied = Copied::new();
    assert!(shows(&["2 pid PID2 b …", "OK"], "OK\n2 pid 5 a\n2  pid 7 b c d", &mut copied));
    assert_eq!(copied["PID2"], "7");
    assert!(shows(&["2) \"PORT\""], "1) \"host\"\n2) \"5\"", &mut copied));
    assert_eq!(copied["PORT"], "5");
    for output in ["", "value", "value hello again", "a value hello"] {
        assert!(!shows(&["value  hello"], output, &mut copied), "{output}");
    }
}
