//! Parsing, the table and its descriptions.

use super::*;
use crate::*;
use alloc::vec::Vec;
use alloc::{
    string::{String, ToString},
    vec,
};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    protocol::request::{Basis, Level, Need, Op},
    records::slot::Slot,
};
use clockwise_wire::{
    context,
    resp::{Protocol, Reply, ReplyParser, ReplyWriter},
};

pub(crate) fn call(line: &str) -> Result<Call, WireError> {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    Call::parse(&Args::from_slices(&words))
}

pub(super) fn parse(line: &str) -> Result<Command, WireError> {
    call(line).map(|call| call.command)
}

pub(super) fn error(line: &str) -> String {
    match parse(line) {
        Err(error) if !error.closes() => error.text().to_string(),
        other => panic!("{line}: {other:?}"),
    }
}

fn ask(line: &str, protocol: Protocol) -> Reply {
    let mut out = Vec::new();
    let mut writer = ReplyWriter::new(&mut out, protocol);
    match parse(line) {
        Ok(Command::Server(ServerCommand::Command(query))) => query.write(&mut writer),
        Ok(Command::Server(ServerCommand::Help(row))) => write_help(row, &mut writer),
        other => panic!("{line}: {other:?}"),
    }
    let mut buf = BytesMut::from(&out[..]);
    let reply = ReplyParser::new().next(&mut buf).unwrap().unwrap();
    assert!(buf.is_empty(), "{line}: more than one reply");
    reply
}

#[test]
fn scaling_is_shown_paused_and_resumed() {
    for (line, wanted) in [
        ("cw.scale status", ScaleCommand::Status),
        ("CW.SCALE PAUSE", ScaleCommand::Pause),
        ("cw.scale resume", ScaleCommand::Resume),
    ] {
        assert_eq!(parse(line), Ok(Command::Admin(AdminCommand::Scale(wanted))), "{line}");
    }
    assert!(parse("cw.scale").is_err() && parse("cw.scale pause now").is_err());
}

#[test]
fn rows_are_sorted_consistent_and_found_in_any_case() {
    assert!(COMMANDS.is_sorted_by(|a, b| a.name < b.name));
    for row in all_specs() {
        assert_eq!(find_full(row.name.to_ascii_uppercase().as_bytes()), Some(row));
        assert_eq!(row.name, row.name.to_ascii_lowercase());
        assert!(row.arity != 0 && !row.summary.is_empty() && !row.since.is_empty(), "{}", row.name);
        assert_eq!(row.has_keys(), !row.key_flags.is_empty(), "{}", row.name);
        assert_eq!(row.first > 0, row.step > 0 && row.last != 0, "{}", row.name);
        assert!(row.has_flag(Flag::ReadOnly) as u8 + row.has_flag(Flag::Write) as u8 <= 1);
        if row.has_keys() && !row.key_flags.contains(&crate::KeyFlag::NotKey) {
            assert_ne!(row.metric, Metric::Connection, "{} needs a metric", row.name);
            assert!(
                row.metric.is_write() || !row.has_flag(Flag::Write),
                "{} must count as a write",
                row.name
            );
        }
        match row.handler {
            Handler::Read(_) => {
                assert!(row.has_flag(Flag::ReadOnly) && !row.metric.is_write(), "{}", row.name)
            }
            Handler::Write(_) => assert!(row.has_flag(Flag::Write), "{}", row.name),
            Handler::Parse(_) => {}
        }
        let fast = row.has_flag(Flag::Fast);
        assert!(row.is_in(Category::Fast) == fast && row.is_in(Category::Slow) != fast, "{}", row.name);
        assert!(row.subcommands.is_sorted_by(|a, b| a.name < b.name));
        let prefix = alloc::format!("{}|", row.name);
        assert!(row.subcommands.iter().all(|sub| sub.name.starts_with(&prefix)));
    }
    assert_eq!(find(b"nonsense"), None);
    assert_eq!(find_full(b"get|"), None);
}

#[test]
fn common_commands_are_parsed_as_by_the_table() {
    for line in ["GET a", "set a b", "DeL a", "get", "get a b", "set a", "del", "sEt a b EX 1", "foo a"] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::from_slices(&words);
        assert_eq!(Call::parse(&args), Call::parse_any(&args, Default::default()), "{line}");
    }
}

#[test]
fn plain_commands_are_parsed() {
    let key = Bytes::from_static(b"a");
    assert_eq!(parse("GET a"), Ok(Command::Get { key: key.clone() }));
    let set =
        |expiry| Ok(Command::Set { key: Bytes::from_static(b"a"), value: Bytes::from_static(b"1"), expiry });
    assert_eq!(parse("SET a 1"), set(None));
    assert_eq!(parse("SET a 1 ex 10"), set(Some(Expiry::InMs(10_000))));
    assert_eq!(parse("SET a 1 PX 10"), set(Some(Expiry::InMs(10))));
    assert_eq!(parse("SET a 1 EXAT 10"), set(Some(Expiry::AtMs(10_000))));
    assert_eq!(parse("SET a 1 PXAT 10"), set(Some(Expiry::AtMs(10))));
    let keys: Keys = ["a", "b"].into_iter().map(Bytes::from).collect();
    assert_eq!(parse("DEL a b"), Ok(Command::Delete { keys: keys.clone() }));
    assert_eq!(parse("UNLINK a b"), Ok(Command::Delete { keys: keys.clone() }));
    assert_eq!(parse("EXISTS a b"), Ok(Command::Exists { keys: keys.clone() }));
    assert_eq!(parse("mget a b"), Ok(Command::MultiGet { keys }));
    let pairs =
        vec![(key.clone(), Bytes::from_static(b"1")), (Bytes::from_static(b"b"), Bytes::from_static(b"2"))];
    assert_eq!(parse("MSET a 1 b 2"), Ok(Command::MultiSet { pairs }));
    assert_eq!(parse("touch a b"), parse("exists a b"));
    assert_eq!(parse("SETEX a 2 b"), parse("SET a b EX 2"));
    assert_eq!(parse("PSETEX a 2 b"), parse("SET a b PX 2"));
    assert_eq!(
        parse("WAIT -1 0"),
        Ok(Command::Connection(ConnectionCommand::Wait { replicas: 0, timeout_ms: 0, local: None }))
    );
    assert_eq!(
        parse("CLUSTER KEYSLOT foo"),
        Ok(Command::Server(ServerCommand::Cluster(ClusterCommand::KeySlot(Slot::of(b"foo")))))
    );
    let first = clockwise_core::records::key::Database::ZERO;
    assert_eq!(parse("SELECT 0"), Ok(Command::Connection(ConnectionCommand::Select(first))));
    assert_eq!(
        parse("INFO Server ALL"),
        Ok(Command::Server(ServerCommand::Info { sections: vec!["server".into(), "all".into()] }))
    );
    assert_eq!(
        parse("config get max* save"),
        Ok(crate::ConfigCommand::Get(vec!["max*".into(), "save".into()]).into())
    );
    assert_eq!(
        parse("CLIENT LIST ID 1 2"),
        Ok(Command::Connection(ConnectionCommand::Client(ClientCommand::List(ClientFilter::Ids(vec![
            1, 2
        ])))))
    );
    assert_eq!(
        parse("HELLO 3 AUTH u p SETNAME me"),
        Ok(Command::Connection(ConnectionCommand::Hello(Hello {
            protocol: Some(Protocol::Resp3),
            credentials: Some(("u".into(), "p".into())),
            name: Some("me".into()),
            asks_namespace: false
        })))
    );
    assert!(
        call("HELLO").unwrap().needs_no_authentication() && !call("GET a").unwrap().needs_no_authentication()
    );
}

#[test]
fn commands_have_the_names_of_their_rows() {
    for name in [
        "get a",
        "set a b",
        "mset a b",
        "pexpiretime a",
        "strlen a",
        "getrange a 0 1",
        "time",
        "cw.explain a",
        "hello",
        "client|list",
        "command|docs",
        "cluster|slots",
        "config|get a",
        "wait 1 0",
        "cw.force-complete all",
    ] {
        let row = find_full(name.split(' ').next().unwrap().as_bytes()).unwrap();
        assert_eq!(call(&name.replace('|', " ")).unwrap().spec.name, row.name);
    }
    assert_eq!(call("setex a 1 b").unwrap().spec.name, "setex");
}

#[test]
fn commands_are_counted_under_their_released_labels() {
    let once = "cw.once 01903c1e-7a5b-7000-8000-000000000001 decr a";
    for (line, label, access) in [
        ("get a", "get", Some(Access::Read)),
        ("getex a", "get", Some(Access::Read)),
        ("getex a persist", "getex", Some(Access::Write)),
        ("getex a ex 0", "unparsable", None),
        ("setnx a b", "set", Some(Access::Write)),
        ("msetnx a b", "set", Some(Access::Write)),
        ("incrbyfloat a 1", "incr", Some(Access::Write)),
        (once, "incr", Some(Access::Write)),
        ("persist a", "persist", Some(Access::Write)),
        ("memory usage a", "memory", Some(Access::Read)),
        ("object freq a", "object", Some(Access::Read)),
        ("dbsize", "dbsize", None),
        ("randomkey", "randomkey", None),
        ("cw.status", "cw.status", None),
        ("echo a", "ping", None),
        ("command count", "info", None),
        ("command help", "connection", None),
        ("exec", "connection", None),
        ("quit", "connection", None),
    ] {
        let metric = call(line).unwrap().metric();
        assert_eq!((metric.label(), metric.access()), (label, access), "{line}");
    }
    assert!(Metric::ALL.iter().enumerate().all(|(index, metric)| metric.index() == index));
    assert_eq!(Metric::of_request(&Op::Get).label(), "cw.get");
    assert_eq!(Metric::of_request(&Op::Delete { basis: Basis::Plain }).label(), "del");
}

#[test]
fn commands_wait_for_their_key_or_without_a_single_key_for_everything() {
    let key = Bytes::from("k");
    for (lines, order) in [
        ("get k,exists k,del k,ttl k,incr k,cw.get k,object freq k", PipelineOrder::Key(&key)),
        ("del k l,mget k,rename k l,watch k,scan 0,hello,client reply on,cw.session", PipelineOrder::Barrier),
        ("ping,exec,client id,cluster slots,object help", PipelineOrder::Free),
    ] {
        lines.split(',').for_each(|line| assert_eq!(call(line).unwrap().order(), order, "{line}"));
    }
}

#[test]
fn errors_of_set_are_those_of_redis() {
    let integer = "ERR value is not an integer or out of range";
    let syntax = "ERR syntax error";
    let cases = [
        ("set a", "ERR wrong number of arguments for 'set' command"),
        ("set a b EX 0", "ERR invalid expire time in 'set' command"),
        ("set a b EX 9223372036854775807", "ERR invalid expire time in 'set' command"),
        ("set a b PX 9223372036854775807", "ERR invalid expire time in 'set' command"),
        ("set a b EX x PX 1", syntax),
        ("set a b EX 1 EX x", integer),
        ("set a b NX XX", syntax),
        ("set a b KEEPTTL EX 1", syntax),
        ("set a b EX 1 KEEPTTL", syntax),
        ("set a b NX EX x", integer),
        ("setex a 0 b", "ERR invalid expire time in 'setex' command"),
        ("psetex a -1 b", "ERR invalid expire time in 'psetex' command"),
        ("setex a x b", integer),
        ("setex a 1", "ERR wrong number of arguments for 'setex' command"),
        ("set a b EX x", integer),
        ("set a b EX", syntax),
        ("set a b foo", syntax),
        ("set a b EX 1 PX 2", syntax),
        ("set a b nx xx", syntax),
        ("incrby a x", integer),
        ("decrby a -9223372036854775808", "ERR decrement would overflow"),
        ("incrbyfloat a x", "ERR value is not a valid float"),
        ("setrange a -1 b", "ERR offset is out of range"),
        ("setbit a 1 2", "ERR bit is not an integer or out of range"),
        ("getex a ex 1 persist", syntax),
        ("expire a 1 nx gt", "ERR NX and XX, GT or LT options at the same time are not compatible"),
        ("expire a 1 gt lt", "ERR GT and LT options at the same time are not compatible"),
        ("expire a 1 foo", "ERR Unsupported option foo"),
    ];
    for (line, text) in cases {
        assert_eq!(error(line), text, "{line}");
    }
}

#[test]
fn errors_are_those_of_redis() {
    let integer = "ERR value is not an integer or out of range";
    let syntax = "ERR syntax error";
    let names = "ERR Client names cannot contain spaces, newlines or special characters.";
    let cases = [
        ("get", "ERR wrong number of arguments for 'get' command"),
        ("GET a b", "ERR wrong number of arguments for 'get' command"),
        ("getrange a x 1", integer),
        ("foo a b", "ERR unknown command 'foo', with args beginning with: 'a' 'b' "),
        ("foo", "ERR unknown command 'foo', with args beginning with: "),
        ("TSADD k v", "ERR unknown command 'TSADD', with args beginning with: 'k' 'v' "),
        ("XADD k 0 f v", "ERR The ID specified in XADD must be greater than 0-0"),
        ("client", "ERR wrong number of arguments for 'client' command"),
        ("client foo", "ERR unknown subcommand 'foo'. Try CLIENT HELP."),
        ("client TRACKING on prefix a", "ERR PREFIX option requires BCAST mode to be enabled"),
        ("client MAINT_NOTIFICATIONS ON", "ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP."),
        ("client setname", "ERR wrong number of arguments for 'client|setname' command"),
        ("client setname a\tb", names),
        (
            "client setinfo lib-name \u{e9}",
            "ERR lib-name cannot contain spaces, newlines or special characters.",
        ),
        ("client setinfo x y", "ERR Unrecognized option 'x'"),
        ("client no-evict x", syntax),
        ("client list x", syntax),
        ("client list id x", "ERR Invalid client ID"),
        ("client list type x", "ERR Unknown client type 'x'"),
        ("hello 4", "NOPROTO unsupported protocol version"),
        ("hello x", "ERR Protocol version is not an integer or out of range"),
        ("hello 3 foo", "ERR Syntax error in HELLO option 'foo'"),
        ("hello 3 auth u", "ERR Syntax error in HELLO option 'auth'"),
        ("hello 3 setname a\tb", names),
        ("select x", integer),
        ("select 2147483648", "ERR value is out of range, value must between -2147483648 and 2147483647"),
        ("move a 16", "ERR DB index is out of range"),
        ("select 16", "ERR DB index is out of range"),
        ("select -1", "ERR DB index is out of range"),
        ("ping a b", "ERR wrong number of arguments for 'ping' command"),
        ("auth a b c", syntax),
        ("mset a", "ERR wrong number of arguments for 'mset' command"),
        ("mset a b c", "ERR wrong number of arguments for 'mset' command"),
        ("command foo", "ERR unknown subcommand 'foo'. Try COMMAND HELP."),
        ("command getkeys foo a", "ERR Invalid command specified"),
        ("command getkeys ping", "ERR The command has no key arguments"),
        ("command getkeys get a b", "ERR Invalid number of arguments specified for command"),
        ("command list filterby foo b", syntax),
        ("wait a b", integer),
        ("wait 1 -1", "ERR timeout is negative"),
        ("wait 1 x", "ERR timeout is not an integer or out of range"),
        ("config get", "ERR wrong number of arguments for 'config|get' command"),
        ("config set a b c", "ERR wrong number of arguments for 'config|set' command"),
        ("config reload", "ERR unknown subcommand 'reload'. Try CONFIG HELP."),
        ("cluster countkeysinslot 16384", "ERR Invalid slot"),
        ("cluster countkeysinslot x", integer),
        ("reset x", "ERR wrong number of arguments for 'reset' command"),
    ];
    for (line, text) in cases {
        assert_eq!(error(line), text, "{line}");
    }
}

#[test]
fn set_accepts_a_repeated_expiry_and_one_in_the_far_future() {
    let expiry = |line| match parse(line) {
        Ok(Command::Set { expiry, .. }) => expiry,
        other => panic!("{line}: {other:?}"),
    };
    assert_eq!(expiry("set a 1 EX 10 EX 20"), Some(Expiry::InMs(20_000)));
    assert_eq!(expiry("set a 1 EX x EX 20"), Some(Expiry::InMs(20_000)));
    assert_eq!(expiry("set a 1 PX 4611686018427387904"), Some(Expiry::InMs(1 << 62)));
    assert_eq!(expiry("set a 1 PXAT 9223372036854775807"), Some(Expiry::AtMs(i64::MAX as u64)));
}

#[test]
fn quoted_input_is_short_and_has_no_line_breaks() {
    let long = "a".repeat(200);
    let short = &long[..128];
    let expected = alloc::format!("ERR unknown command '{short}', with args beginning with: 'x' ");
    assert_eq!(error(&alloc::format!("{long} x")), expected);
    let text = Call::parse(&Args::from_slices(&[b"f\r\n-ERR", b"\xff\x00"])).unwrap_err();
    assert_eq!(text.text(), "ERR unknown command 'f  -ERR', with args beginning with: '\u{fffd} ' ");
    let args = vec![&b"x"[..]; 1000];
    assert!(Call::parse(&Args::from_slices(&args)).unwrap_err().text().len() < 300);
}

#[test]
fn long_keys_and_values_are_refused() {
    let key = vec![b'k'; 4096];
    let long_key = vec![b'k'; 4097];
    let value = vec![b'v'; 8 * 1024 * 1024];
    let long_value = vec![b'v'; 8 * 1024 * 1024 + 1];
    let parse =
        |words: &[&[u8]]| Call::parse(&Args::from_slices(words)).map_err(|error| error.text().to_string());
    assert!(parse(&[b"set", &key, &value]).is_ok());
    assert!(parse(&[b"cw.set", &key, &value]).is_ok());
    let key_error = Err("ERR key is too long (at most 4096 bytes)".to_string());
    let value_error = Err("ERR value is too long (at most 8388608 bytes)".to_string());
    for words in [
        &[&b"get"[..], &long_key][..],
        &[b"set", &long_key, b""],
        &[b"del", b"a", &long_key],
        &[b"mset", b"a", b"b", &long_key, b""],
        &[b"cw.get", &long_key],
        &[b"cw.del", &long_key],
        &[b"cw.explain", &long_key],
    ] {
        assert_eq!(parse(words), key_error);
    }
    for words in
        [&[&b"set"[..], b"a", &long_value], &[b"cw.set", b"a", &long_value], &[b"mset", b"a", &long_value]]
    {
        assert_eq!(parse(words), value_error);
    }
}

#[test]
fn checked_writes_are_parsed() {
    let line = alloc::format!("cw.del k IF context {}", context::to_text(b"sealed"));
    let (context, options) = (Some("sealed".into()), RequestOptions::default());
    assert_eq!(parse(&line), Ok(Command::CausalDelete { key: "k".into(), context, checked: true, options }));
    assert!(parse("cw.set k v if if").is_err() && parse("cw.get k if").is_err());
}

#[test]
fn causal_commands_are_parsed() {
    let token = context::to_text(b"sealed");
    let line = alloc::format!("CW.SET k v context {token} W ALL strict TIMEOUT 100 px 5");
    assert_eq!(
        parse(&line),
        Ok(Command::CausalSet {
            key: "k".into(),
            value: "v".into(),
            context: Some("sealed".into()),
            checked: false,
            options: RequestOptions { need: Some(Need::All), strict: Some(true), timeout_ms: Some(100) },
            expiry: Some(Expiry::InMs(5)),
        })
    );
    let options = RequestOptions { need: Some(Need::Count(2)), strict: None, timeout_ms: None };
    assert_eq!(parse("cw.get k R 2"), Ok(Command::CausalGet { key: "k".into(), options, any_type: false }));
    assert_eq!(options.level(Level::SLOPPY), Level { need: Need::Count(2), strict: false });
    let options = RequestOptions { need: Some(Need::Quorum), strict: Some(false), timeout_ms: None };
    assert_eq!(
        parse("cw.del k w quorum sloppy"),
        Ok(Command::CausalDelete { key: "k".into(), context: None, checked: false, options })
    );
    assert_eq!(parse("cw.explain k"), Ok(Command::Explain { key: "k".into() }));
}

#[test]
fn admin_commands_are_parsed() {
    assert_eq!(
        parse("cw.force-complete all"),
        Ok(Command::Admin(AdminCommand::ForceComplete { slots: None }))
    );
    let last = Ok(Command::Admin(AdminCommand::ForceComplete { slots: Some(vec![Slot::LAST]) }));
    assert_eq!(parse("cw.force-complete 16383"), last);
    assert!(
        matches!(parse("cw.force-complete 0 1"), Ok(Command::Admin(AdminCommand::ForceComplete { slots: Some(it) })) if it.len() == 2)
    );
    assert!(parse("cw.force-complete 1 all").is_err());
    for wrong in ["16384", "-1", "x"] {
        assert!(parse(&format!("cw.force-complete {wrong}")).is_err());
    }
    assert_eq!(
        parse("cw.install 00fF"),
        Ok(Command::Admin(AdminCommand::Install(Bytes::from_static(&[0, 255]))))
    );
    let change = |line| match parse(line) {
        Ok(Command::Admin(AdminCommand::Layout(change))) => change,
        other => panic!("{line}: {other:?}"),
    };
    let begin = |dead: &[u32]| LayoutCommand::Begin {
        on: Epoch(7),
        layout: Bytes::from_static(&[1, 255]),
        dead: dead.iter().copied().map(MemberNumber).collect(),
    };
    assert_eq!(change("cw.change begin 7 01ff"), begin(&[]));
    assert_eq!(change("cw.change BEGIN 7 01FF dead 3 4"), begin(&[3, 4]));
    assert_eq!(change("cw.change abort 8"), LayoutCommand::Abort { on: Epoch(8) });
    let lost = vec![MemberNumber(2), MemberNumber(3)];
    assert_eq!(change("cw.change recover 9 2 3"), LayoutCommand::Recover { on: Epoch(9), lost });
    let node = NodeId([0xab; 20]);
    let renew = LayoutCommand::Renew { on: Epoch(8), member: MemberNumber(3), node };
    let line = format!("cw.change renew 8 3 {node}");
    assert_eq!(change(&line), renew);
    assert_eq!(change("cw.change pace 0"), LayoutCommand::Pace { bytes_per_s: Some(0) });
    assert_eq!(change("cw.change pace none"), LayoutCommand::Pace { bytes_per_s: None });
    assert_eq!(change("cw.change status"), LayoutCommand::Status);
    let addresses = vec!["10.0.0.5:9001".into(), "[::1]:9002".into()];
    assert_eq!(
        parse("cw.meet 10.0.0.5:9001 [::1]:9002"),
        Ok(Command::Admin(AdminCommand::Meet { addresses }))
    );
    for wrong in ["db1", "db1:", ":9001", "db1:0", "db1:65536"] {
        assert_eq!(error(&format!("cw.meet {wrong}")), "ERR invalid address: expected host:port");
    }
}

#[test]
fn session_options_are_parsed() {
    let Ok(Command::Connection(ConnectionCommand::Session(change))) =
        parse("CW.SESSION R one W all LEVEL strict TIMEOUT 60000")
    else {
        panic!()
    };
    let strict = |need| Level { need, strict: true };
    assert_eq!(change.levels(Level::SLOPPY, Level::SLOPPY), (strict(Need::One), strict(Need::All)));
    let Ok(Command::Connection(ConnectionCommand::Session(change))) =
        parse("CW.SESSION R local_quorum W EACH_QUORUM")
    else {
        panic!()
    };
    let (read, write) = change.levels(Level::SLOPPY, Level::SLOPPY);
    assert_eq!((read.need, write.need), (Need::LocalQuorum, Need::EachQuorum));
    assert!(
        matches!(parse("cw.session"), Ok(Command::Connection(ConnectionCommand::Session(change))) if change.is_query())
    );
}

#[test]
fn causal_commands_refuse_wrong_options() {
    let level =
        "ERR invalid level: expected one, quorum, all, local_quorum, each_quorum or a number from 1 to 16";
    let timeout = "ERR timeout is not an integer or out of range (1 to 60000 ms)";
    let syntax = "ERR syntax error";
    let cases = [
        ("cw.get k W 2", syntax),
        ("cw.get k R", syntax),
        ("cw.get k R 2 R 2", syntax),
        ("cw.get k strict sloppy", syntax),
        ("cw.get k context aaaa", syntax),
        ("cw.get k ex 1", syntax),
        ("cw.get k R 0", level),
        ("cw.get k R 17", level),
        ("cw.get k R two", level),
        ("cw.get k TIMEOUT 0", timeout),
        ("cw.get k TIMEOUT 60001", timeout),
        ("cw.set k v ex 0", "ERR invalid expire time in 'cw.set' command"),
        ("cw.set k v context !!", "ERR invalid context: not base64url, or not complete"),
        ("cw.del k ex 1", syntax),
        ("cw.session strict", syntax),
        ("cw.session level x", syntax),
        ("cw.change begin 0 00", "ERR invalid epoch: expected a number from 1"),
        ("cw.change begin 1 0", "ERR invalid layout: expected an even number of hex digits"),
        ("cw.change begin 1 00 dead", syntax),
        ("cw.change begin 1 00 gone 3", syntax),
        ("cw.change begin 1 00 dead s3", "ERR value is not an integer or out of range"),
        ("cw.change abort -1", "ERR invalid epoch: expected a number from 1"),
        ("cw.change renew 1 s3 00", "ERR value is not an integer or out of range"),
        ("cw.change renew 1 3 00", "ERR invalid node id: expected 40 hex digits"),
        ("cw.change pace -1", "ERR invalid pace: expected bytes a second, or NONE"),
        ("cw.change go", "ERR unknown subcommand 'go'. Try CW.CHANGE HELP."),
        ("cw.install 0", "ERR invalid layout: expected an even number of hex digits"),
        ("cw.install zz", "ERR invalid layout: expected an even number of hex digits"),
    ];
    for (line, text) in cases {
        assert_eq!(error(line), text, "{line}");
    }
}

#[test]
fn command_answers_match_the_table() {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let rows = ask("COMMAND", protocol);
        assert_eq!(rows.as_elements().map(<[Reply]>::len), Some(COMMANDS.len()));
        assert_eq!(ask("COMMAND INFO", protocol), rows);
        assert_eq!(ask("COMMAND COUNT", protocol), Reply::Integer(COMMANDS.len() as i64));
        let some = ask("COMMAND INFO mset nonsense client|list", protocol);
        let [Reply::Array(mset), Reply::Null, Reply::Array(list)] = some.as_elements().unwrap() else {
            panic!("{some:?}")
        };
        assert_eq!(mset[0].as_bytes(), Some(&b"mset"[..]));
        assert_eq!(mset[1..2], [Reply::Integer(-3)]);
        assert_eq!(mset[3..6], [Reply::Integer(1), Reply::Integer(-1), Reply::Integer(2)]);
        let spec = &mset[8].as_elements().unwrap()[0];
        let range = spec.field(b"find_keys").and_then(|keys| keys.field(b"spec")).unwrap();
        assert_eq!(range.field(b"lastkey"), Some(&Reply::Integer(-1)));
        assert_eq!(range.field(b"keystep"), Some(&Reply::Integer(2)));
        assert_eq!(list[0].as_bytes(), Some(&b"client|list"[..]));
        let docs = ask("COMMAND DOCS get client nonsense", protocol);
        assert_eq!(
            docs.field(b"get").and_then(|get| get.field(b"group")).unwrap().as_bytes(),
            Some(&b"string"[..])
        );
        assert!(docs.field(b"client").unwrap().field(b"subcommands").unwrap().field(b"client|id").is_some());
        assert!(docs.field(b"nonsense").is_none());
        let arguments = docs.field(b"get").and_then(|get| get.field(b"arguments")).unwrap();
        let [key] = arguments.as_elements().unwrap() else { panic!("{arguments:?}") };
        assert_eq!(key.field(b"type").unwrap().as_bytes(), Some(&b"key"[..]));
        assert_eq!(key.field(b"key_spec_index"), Some(&Reply::Integer(0)));
    }
    let names = |line| -> Vec<String> {
        let reply = ask(line, Protocol::Resp2);
        let names = reply.as_elements().unwrap().iter();
        names.map(|name| String::from_utf8_lossy(name.as_bytes().unwrap()).into_owned()).collect()
    };
    assert_eq!(names("COMMAND LIST FILTERBY PATTERN *ttl"), ["pttl", "ttl"]);
    assert!(names("COMMAND LIST FILTERBY ACLCAT string").contains(&"mget".to_string()));
    assert!(names("COMMAND LIST FILTERBY MODULE x").is_empty());
    assert!(names("COMMAND LIST").contains(&"client|id".to_string()));
    assert_eq!(names("COMMAND GETKEYS MSET a b c d"), ["a", "c"]);
    assert_eq!(names("COMMAND GETKEYS CW.ONCE token EVAL script 1 a b"), ["a"]);
    assert_eq!(names("COMMAND GETKEYS CW.ONCE token INCRBY a 1"), ["a"]);
    assert_eq!(names("COMMAND GETKEYS del a b"), ["a", "b"]);
    assert_eq!(names("COMMAND GETKEYS cw.set a b W 1"), ["a"]);
    assert!(names("CLIENT HELP").iter().any(|line| line == "SETNAME name"));
}

#[test]
fn hello_answers_protocol_and_mode() {
    let mut out = Vec::new();
    let reply = HelloReply { has_tracking: false, id: 7, mode: "cluster" };
    reply.write(&mut ReplyWriter::new(&mut out, Protocol::Resp2));
    assert!(out.starts_with(b"*14\r\n$6\r\nserver\r\n$5\r\nredis\r\n"));
    out.clear();
    reply.write(&mut ReplyWriter::new(&mut out, Protocol::Resp3));
    let reply = ReplyParser::new().next(&mut BytesMut::from(&out[..])).unwrap().unwrap();
    assert_eq!(reply.field(b"proto"), Some(&Reply::Integer(3)));
    assert_eq!(reply.field(b"id"), Some(&Reply::Integer(7)));
    assert_eq!(reply.field(b"mode").unwrap().as_bytes(), Some(&b"cluster"[..]));
    assert_eq!(reply.field(b"modules"), Some(&Reply::Array(vec![])));
}
