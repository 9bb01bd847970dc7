//! Precedence of the sources, and the messages of refused settings.

use super::{ByteSize, DiskReserve, Flags, LogFormat, compression_text, load, parse_compression};
use clap::{CommandFactory, Parser};
use clockwise_core::{
    protocol::request::{Level, Need},
    shard::Durability,
};
use clockwise_store::Compression;
use std::{io::Write, os::unix::fs::PermissionsExt, path::Path, str::FromStr};

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: Flags,
}

fn flags(args: &[&str]) -> Flags {
    CommandLine::parse_from(std::iter::once(&"clockwise").chain(args)).flags
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

fn refusal(args: &[&str], config: Option<&Path>) -> String {
    load(flags(args), config).unwrap_err().to_string()
}

#[test]
fn defaults_are_on_loopback() {
    let settings = load(flags(&[]), None).unwrap().settings;
    assert!(settings.listen.named().iter().all(|(_, address)| address.ip().is_loopback()));
    assert_eq!(settings.listen.cluster.port(), 7001);
    assert_eq!(settings.listen.plain.port(), 6001);
    assert_eq!(settings.listen.http.port(), 8001);
    assert_eq!(settings.listen.peer.port(), 9001);
    assert_eq!(settings.advertise.cluster, "127.0.0.1:7001");
    assert_eq!(settings.durability, Durability::Sync);
    assert_eq!(settings.own.over_defaults().disk_reserve, None);
}

#[test]
fn a_file_is_read_as_people_save_it() {
    let read = |bytes: &[u8]| {
        let saved = file("");
        std::fs::write(&saved, bytes).unwrap();
        let settings = load(flags(&[]), Some(saved.path())).unwrap().settings;
        (settings.port, settings.rack)
    };
    let windows = "\u{feff}\r\nport = 7100\r\n\r\n \r\nrack = \"é\"\r\n\r\n";
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in ["port = 7100\nrack = \"é\"\n".as_bytes(), windows.as_bytes(), &utf16] {
        assert_eq!(read(bytes), (7100, "é".to_owned()));
    }
}

#[test]
fn flags_win_over_the_file() {
    let config = file(
        "port = 7100\nmemory = \"64MiB\"\ndisk_reserve = \"2GiB\"\ndurability = \"periodic\"\nread_level = \"2:strict\"\n",
    );
    let settings = load(flags(&["--port", "7200"]), Some(config.path())).unwrap().settings;
    assert_eq!(settings.listen.cluster.port(), 7200);
    assert_eq!(settings.memory_bytes, 64 << 20);
    assert_eq!(settings.own.over_defaults().disk_reserve, Some(DiskReserve::Bytes(2 << 30)));
    assert_eq!(settings.durability, Durability::Periodic);
    assert_eq!(settings.own.over_defaults().read_level, Level { need: Need::Count(2), strict: true });
}

#[test]
fn flags_and_the_file_give_own_values_even_if_these_are_the_defaults() {
    let config = file("hints = '1GiB'\ndc_copy_limit = 'none'\nautoscale_max = 4\n");
    let own = load(flags(&["--timeout-ms", "1500", "--autoscale-max", "none"]), Some(config.path()))
        .unwrap()
        .settings
        .own;
    let has = |row: &&super::Row| (row.take_own)(&mut Default::default(), &own);
    let names: Vec<&str> = super::RUN_TIME_ROWS.iter().filter(has).map(|row| row.name).collect();
    assert_eq!(names, ["hints", "dc-copy-limit", "timeout-ms", "autoscale-max"]);
    assert_eq!(own.over_defaults(), Default::default());
}

#[test]
fn words_have_any_case_and_numbers_any_quotes() {
    let config = file(
        "port = \"7100\"\nhost = \"localhost\"\nread_level = 2\nwrite_level = \"All Strict\"\ndurability = \"Periodic\"\n\
         sync_every_ms = \"500\"\ninsecure = \"Yes\"\nrack = 12\nmemory = \"64Mi\"\nlog_format = \"JSON\"\n",
    );
    let checked = load(flags(&[]), Some(config.path())).unwrap();
    let settings = checked.settings;
    assert_eq!(settings.listen.cluster, "127.0.0.1:7100".parse().unwrap());
    assert_eq!(settings.own.over_defaults().read_level.need, Need::Count(2));
    assert_eq!(settings.own.over_defaults().write_level, Level { need: Need::All, strict: true });
    assert_eq!((settings.durability, settings.sync_every_ms), (Durability::Periodic, 500));
    assert_eq!((settings.insecure, settings.rack.as_str(), settings.memory_bytes), (true, "12", 64 << 20));
    assert_eq!(checked.log.format, LogFormat::Json);
    let gone = load(flags(&["--rmw", "available"]), None).err().unwrap().to_string();
    assert!(gone.contains("`rmw` (CLOCKWISE_RMW) is gone: delete it"), "{gone}");
    let said = flags(&["--durability", "PERIODIC", "--insecure=Yes", "--listen-http", "localhost:8100"]);
    let settings = load(said, None).unwrap().settings;
    assert_eq!((settings.durability, settings.insecure), (Durability::Periodic, true));
    assert_eq!(settings.listen.http, "127.0.0.1:8100".parse().unwrap());
    for (line, word) in [
        ("durability = \"perodic\"", "sync or periodic"),
        ("rmw = \"linearizable\"", "is gone: delete it"),
        ("log_format = 7", "text or json"),
        ("insecure = \"perhaps\"", "true or false"),
        ("port = 70000", "70000"),
        ("read_level = 17", "1 to 16"),
        ("password = 1234", "string"),
    ] {
        let message = refusal(&[], Some(file(line).path()));
        assert!(message.contains("line 1") && message.contains(word), "{line}: {message}");
    }
    let message = refusal(&["--log-level", "loud"], None);
    assert!(message.contains("--log-level") && message.contains("loud"), "{message}");
}

#[test]
fn names_that_look_the_same_are_the_same() {
    let rack = |name: &str| load(flags(&["--rack", name]), None).unwrap().settings.rack;
    assert_eq!(rack("caf\u{e9} 1"), rack("cafe\u{301}\u{a0}1"));
    assert_eq!(rack(" rack2 "), "rack2");
}

#[test]
fn likely_mistakes_give_warnings() {
    let password = file("secret\n");
    let mode =
        |mode| std::fs::set_permissions(password.path(), std::fs::Permissions::from_mode(mode)).unwrap();
    let path = password.path().to_str().unwrap();
    // The environment of the test run may have unknown variables.
    let warnings = |args: &[&str]| {
        let mut told = load(flags(args), None).unwrap().warnings;
        told.retain(|warning| !warning.contains("is in the environment"));
        told
    };
    mode(0o600);
    assert!(warnings(&["--password-file", path]).is_empty());
    mode(0o644);
    assert!(warnings(&["--password-file", path])[0].contains("chmod 600"));
    assert!(warnings(&["--memory", "4096TiB"])[0].contains("this process may have"));
    let mut given = load(flags(&["--memory", "320MiB", "--client-memory", "256MiB"]), None).unwrap().settings;
    given.log_backlog_bytes = 64 << 20;
    let within = |mib: u64| super::check::memory_warning(&given, mib << 20);
    assert!(within(256).unwrap().contains("640 MiB, more than the 256 MiB") && within(640).is_none());
}

#[test]
fn compression_is_given_by_name() {
    let named = |name: &str| {
        load(flags(&["--compression", name]), None).unwrap().settings.own.over_defaults().compression
    };
    assert_eq!(load(flags(&[]), None).unwrap().settings.own.over_defaults().compression, Compression::Lz4);
    assert_eq!(named("none"), Compression::None);
    assert_eq!(named("LZ4"), Compression::Lz4);
    assert_eq!(named("zstd"), Compression::Zstd { level: 3 });
    assert_eq!(named("zstd:19"), Compression::Zstd { level: 19 });
    for compression in [Compression::None, Compression::Lz4, Compression::Zstd { level: 7 }] {
        assert_eq!(parse_compression(&compression_text(compression)), Ok(compression));
    }
    for wrong in ["zip", "zstd:", "zstd:0", "zstd:20", "lz4:1", ""] {
        assert!(parse_compression(wrong).is_err(), "{wrong}");
    }
    let config = file("compression = \"zstd:9\"\n");
    let settings = load(flags(&[]), Some(config.path())).unwrap().settings;
    assert_eq!(settings.own.over_defaults().compression, Compression::Zstd { level: 9 });
    let wrong = file("port = 7100\ncompression = \"zip\"\n");
    let message = refusal(&[], Some(wrong.path()));
    assert!(message.contains("line 2") && message.contains("zip"), "{message}");
}

#[test]
fn a_secret_of_a_higher_source_hides_the_file_of_a_lower_one() {
    let secret = file("0123456789abcdef\n");
    let config = file(&format!("cluster_secret_file = {:?}\n", secret.path()));
    let from_file = load(flags(&[]), Some(config.path())).unwrap().settings;
    assert_eq!(from_file.cluster_secret, b"0123456789abcdef");
    let args = ["--cluster-secret", "fedcba9876543210"];
    let from_flag = load(flags(&args), Some(config.path())).unwrap().settings;
    assert_eq!(from_flag.cluster_secret, b"fedcba9876543210");
    assert!(!format!("{from_flag:?}").contains("fedcba"), "secrets stay out of logs");
}

#[test]
fn unknown_keys_are_refused_with_their_line() {
    let config = file("port = 7100\n\nprot = 7200\n");
    let message = refusal(&[], Some(config.path()));
    assert!(message.contains("line 3") && message.contains("prot"), "{message}");
    let wrong_value = file("port = 7100\nmemory = \"8 elephants\"\n");
    let message = refusal(&[], Some(wrong_value.path()));
    assert!(message.contains("line 2") && message.contains("elephants"), "{message}");
    let message = refusal(&[], Some(Path::new("/nowhere/clockwise.toml")));
    assert!(message.contains("/nowhere/clockwise.toml"), "{message}");
}

#[test]
fn no_refusal_shows_a_secret() {
    for (text, why) in [
        ("password = open sesame", "line 1, column 12: `password` must be a string"),
        ("port = 7100\ncluster_secret = \"0123456789\\qsesame\"", "line 2"),
        ("password = 7357", "`password` must be a string"),
        ("password = \"\"\"\nopen \\q sesame\n\"\"\"", "line 2"),
        ("password = 'a'\npassword = 'sesame'", "duplicate"),
        ("pasword = 'sesame'", "unknown field `pasword`"),
        ("requirepass sesame", "line 1"),
        ("port = 7100\rpassword = 'sesame'", "line 1"),
        ("seeds = 'redis://:sesame@db1:7001'", "`seeds` has a wrong value"),
        ("seeds = ['redis://:sesame@db1:7001']", "redis://***@db1:7001"),
        ("advertise_host = 'redis://db1?password=sesame'", "redis://db1?***"),
    ] {
        let message = refusal(&[], Some(file(text).path()));
        assert!(message.contains(why), "{text}: {message}");
        assert!(!message.contains("sesame") && !message.contains("7357"), "{text}: {message}");
    }
    assert!(
        refusal(&[], Some(file("port = 71 00").path())).contains("port = 71 00"),
        "other lines are shown"
    );
}

#[test]
fn a_refusal_names_the_setting_as_it_was_given() {
    let config = file("rack = ''\n");
    let in_file = format!("{}: rack: 1 to 255 bytes", config.path().display());
    assert_eq!(refusal(&[], Some(config.path())), in_file);
    assert_eq!(refusal(&["--rack", ""], Some(config.path())), "--rack: 1 to 255 bytes");
}

#[test]
fn durations_take_units_in_flags_and_in_the_file() {
    let config = file("sync_every_ms = '2s'\ngossip_interval_ms = 300\n");
    let given = flags(&["--timeout-ms", "1.5s", "--down-after-ms", "1m"]);
    let s = load(given, Some(config.path())).unwrap().settings;
    assert_eq!(
        [s.sync_every_ms, s.gossip_interval_ms, s.own.over_defaults().timeout_ms, s.down_after_ms],
        [2_000, 300, 1_500, 60_000]
    );
}

#[test]
fn other_addresses_need_secret_and_password() {
    let open = ["--host", "10.0.0.1"];
    assert!(refusal(&open, None).contains("--cluster-secret-file"));
    let half = ["--host", "10.0.0.1", "--cluster-secret", "0123456789abcdef"];
    assert!(refusal(&half, None).contains("--password-file"));
    let whole = ["--host", "10.0.0.1", "--cluster-secret", "0123456789abcdef", "--password", "p"];
    load(flags(&whole), None).unwrap();
    load(flags(&["--host", "10.0.0.1", "--insecure"]), None).unwrap();
    let peer_only = ["--listen-peer", "10.0.0.1:9001", "--cluster-secret", "0123456789abcdef"];
    load(flags(&peer_only), None).unwrap();
}

#[test]
fn what_cannot_work_is_refused() {
    for (args, word) in [
        (&["--port", "500"][..], "--listen-plain"),
        (&["--port", "65000"], "--listen-"),
        (&["--listen-http", "127.0.0.1:0"], "port 0"),
        (&["--listen-http", "127.0.0.1:7001"], "both"),
        (&["--shards", "0"], "--shards"),
        (&["--shards", "17"], "--shards"),
        (&["--memory", "1MiB"], "--memory"),
        (&["--weight", "0"], "--weight"),
        (&["--timeout-ms", "0"], "--timeout-ms"),
        (&["--autoscale-max", "3", "--autoscale-timeout-ms", "0"], "--autoscale-timeout-ms 0"),
        (&["--slowlog-log-slower-than", "-2"], "at least -1"),
        (&["--delay-ms", "251"], "at most 250"),
        (&["--cluster-secret", "short"], "16"),
        (&["--host", "0.0.0.0", "--insecure"], "--advertise-host"),
        (&["--password", ""], "empty"),
        (&["--password", &"x".repeat(1_025)], "longer than 1024 bytes"),
        (&["--password", "x", "--password-file", "y"], "either"),
    ] {
        let message = refusal(args, None);
        assert!(message.contains(word), "{args:?}: {message}");
    }
}

#[test]
fn sizes_have_units() {
    for (text, bytes) in [("64MiB", 64 << 20), ("1gib", 1 << 30), ("500 kB", 500_000), ("7", 7), ("7B", 7)] {
        assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
    }
    for text in ["", "MiB", "-1", "1.5GiB", "64 MiBs", "99999999999999999999", "18446744073709551615TiB"] {
        assert!(text.parse::<ByteSize>().is_err(), "{text}");
    }
    assert_eq!(ByteSize(64 << 20).to_string(), "64MiB");
    assert_eq!(ByteSize(1000).to_string(), "1000");
}

#[test]
fn levels_are_read() {
    assert_eq!(Level::from_str("quorum"), Ok(Level::SLOPPY));
    assert!(Level::from_str("16").is_ok() && Level::from_str("17").is_err() && Level::from_str("0").is_err());
    assert_eq!(Level::from_str("ALL:strict"), Ok(Level { need: Need::All, strict: true }));
    assert_eq!(Level::from_str("local_quorum:strict"), Ok(Level { need: Need::LocalQuorum, strict: true }));
    assert_eq!(Level::from_str("EACH_QUORUM"), Ok(Level { need: Need::EachQuorum, strict: false }));
    assert_eq!(Level::from_str("3:sloppy"), Ok(Level { need: Need::Count(3), strict: false }));
    for text in ["", "0", "most", "quorum:", "quorum:very", "17", "256", "-1"] {
        assert!(Level::from_str(text).is_err(), "{text}");
    }
}

#[test]
fn every_setting_is_documented() {
    let page = include_str!("../../../docs/reference/settings.md");
    let command = CommandLine::command();
    // Hidden flags are for tests and for `dev`.
    let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let names = shown.filter_map(clap::Arg::get_long).filter(|name| *name != "help");
    let missing: Vec<&str> = names.filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "docs/reference/settings.md lacks {missing:?}");
}

#[test]
fn an_allowed_host_that_could_never_match_is_refused() {
    for name in ["*", ".example.org", "http://db", "db:8001"] {
        assert!(refusal(&["--http-allowed-hosts", name], None).contains("write host names"), "{name}");
    }
}

#[test]
fn a_reserve_may_be_a_share_and_a_cache_has_a_least_size() {
    let settings = load(flags(&[]), Some(file("disk_reserve = '50 %'").path())).unwrap().settings;
    let options = settings.store_options(&settings.own.over_defaults());
    assert_eq!((options.reserve_bytes, options.reserve_percent), (0, 50));
    assert!(refusal(&[], Some(file("disk_reserve = '91%'").path())).contains("0% to 90%"));
    assert!(refusal(&["--evict-above", "0"], None).contains("at least 16MiB"));
}
