//! Mutated commands and changes. Whatever the input is, nothing panics, an error is one line, a reply is one reply, and a
//! change is the same after encoding and decoding it. `CLOCKWISE_FUZZ_MUTANTS` sets the number of inputs for a longer run.

#[path = "../../wire/tests/fuzzing/mutate.rs"]
mod mutate;

use bytes::{Bytes, BytesMut};
use clockwise_commands::{
    COMMANDS, Call, Change, ChangeResult, Command, Draft, ServerCommand, apply, find, no_scripts, write_help,
};
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::{Args, Protocol, ReplyParser, ReplyWriter};
use fastrand::Rng;

const MUTANTS: u64 = 10_000;

/// `input`: arguments separated by zero bytes.
fn check(input: &[u8], rng: &mut Rng) {
    let args = Args::from_slices(&input.split(|&byte| byte == 0).collect::<Vec<_>>());
    let command = match Call::parse(&args) {
        Ok(call) => call.command,
        Err(error) => {
            return assert!(!error.closes() && !error.text().contains(char::is_control), "{error:?}");
        }
    };
    let spec = find(args.get(0).unwrap_or_default()).expect("a parsed command is in the table");
    assert!(spec.takes(args.len()) && spec.keys(&args, 0).len() <= args.len(), "{command:?}");
    let old = rng.bool().then(|| Entry::string("12".into(), rng.bool().then_some(5_000)));
    match command {
        Command::Server(ServerCommand::Command(query)) => one_reply(|writer| query.write(writer)),
        Command::Server(ServerCommand::Help(spec)) => one_reply(|writer| write_help(spec, writer)),
        Command::Read { read, .. } => {
            one_reply(|writer| writer.reply(&read.reply(&Draft::new(old.clone(), 1_000))))
        }
        Command::Modify { change, .. } => {
            let mut encoded = change.encode().to_vec();
            assert_eq!(Change::decode(&encoded.clone().into()), Some(change));
            for _ in 0..3 {
                let changed = apply(
                    &Bytes::copy_from_slice(&encoded),
                    clockwise_core::changes::change::Target::alone(old.as_ref()),
                    clockwise_core::changes::change::Conditions::at(1_000),
                    no_scripts,
                );
                one_reply(|writer| ChangeResult::decode(&changed.reply).expect("a result").write(writer));
                mutate::mutate(&mut encoded, input, rng);
            }
        }
        _ => {}
    }
}

fn one_reply(write: impl Fn(&mut ReplyWriter<'_>)) {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut out = Vec::new();
        write(&mut ReplyWriter::new(&mut out, protocol));
        let mut buf = BytesMut::from(&out[..]);
        assert!(matches!(ReplyParser::new().next(&mut buf), Ok(Some(_))));
        assert!(buf.is_empty());
    }
}

/// A random command with words that may be its options.
fn sample(rng: &mut Rng) -> Vec<u8> {
    const OPTIONS: [&str; 30] = [
        "a", "b", "{tag}x", "EX", "PX", "EXAT", "PXAT", "10", "0", "-1", "NX", "R", "W", "2", "quorum",
        "all", "ONE", "STRICT", "sloppy", "TIMEOUT", "LEVEL", "CONTEXT", "AAAA", "setname", "AUTH", "3",
        "FILTERBY", "PATTERN", "LIB-NAME", "on",
    ];
    let spec = COMMANDS[rng.usize(..COMMANDS.len())];
    let mut words = vec![spec.name];
    if !spec.subcommands.is_empty() && rng.u8(..8) != 0 {
        words.push(spec.subcommands[rng.usize(..spec.subcommands.len())].word());
    }
    let count =
        spec.arity.unsigned_abs() as usize + if spec.arity < 0 || rng.bool() { rng.usize(..5) } else { 0 };
    while words.len() < count {
        words.push(OPTIONS[rng.usize(..OPTIONS.len())]);
    }
    words.join("\0").into_bytes()
}

#[test]
fn no_input_breaks_a_command() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/corpus")).unwrap();
    let mut corpus: Vec<Vec<u8>> = folder.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    corpus.sort();
    corpus.iter().for_each(|input| check(input, &mut Rng::with_seed(1)));
    for seed in 0..std::env::var("CLOCKWISE_FUZZ_MUTANTS").map_or(MUTANTS, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        let rng = &mut Rng::with_seed(seed);
        let mut input =
            if rng.u8(..8) == 0 { corpus[rng.usize(..corpus.len())].clone() } else { sample(rng) };
        for _ in 0..if rng.bool() { rng.usize(1..6) } else { 0 } {
            mutate::mutate(&mut input, &sample(rng), rng);
        }
        check(&input, rng);
    }
}
