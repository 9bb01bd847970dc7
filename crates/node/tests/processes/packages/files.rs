//! The static program, the archives, and the files in them.

use super::{LIMIT, PACKAGES, has_tools, is_root, package, run};
use crate::harness::{Pipe, Ports, Process, eventually, in_repository, static_program};
use clockwise_wire::resp::Reply;
use std::{env, fs, net::TcpStream, path::PathBuf, process::Command, sync::LazyLock};

/// The unpacked tar archive.
static FILES: LazyLock<PathBuf> = LazyLock::new(|| {
    let folder = PACKAGES.with_extension("unpacked");
    let _is_missing = fs::remove_dir_all(&folder);
    fs::create_dir(&folder).unwrap();
    run(Command::new("tar")
        .args(["--strip-components", "1", "-xf"])
        .arg(package("-linux.tar.gz"))
        .current_dir(&folder));
    folder
});

#[test]
#[ignore = "long: builds the packages"]
fn the_folder_has_all_packages_with_checksums_and_licences() {
    if !has_tools("the packages", &[]) {
        return;
    }
    let checked = run(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&*PACKAGES));
    assert_eq!(checked.lines().count() + 1, fs::read_dir(&*PACKAGES).unwrap().count(), "{checked}");
    for ending in ["Containerfile", "compose.yaml", "alerts.yml", "grafana.json", "ca-certificates.crt"] {
        assert!(package(ending).symlink_metadata().unwrap().is_file(), "{ending}");
    }
    assert!(run(Command::new("tar").arg("-tf").arg(package(".tgz"))).contains("clockwise/Chart.yaml\n"));
    let version = env!("CARGO_PKG_VERSION");
    for name in [
        format!("clockwise-{version}.tgz"),
        format!("clockwise-{version}-{}-linux.tar.gz", env::consts::ARCH),
    ] {
        assert!(checked.contains(&name), "{name}: {checked}");
    }
    let debian = run(Command::new("dpkg-deb").arg("--field").arg(package(".deb")).arg("Version"));
    assert!(debian.starts_with(&(version.replace('-', "~") + "+")), "{debian}");
    // The packages of release 0.3 have the version `0.1.0~dev.TIME`.
    run(Command::new("dpkg").args(["--compare-versions", debian.trim(), "gt", "0.1.0~dev.99991231235959"]));
    let [list, texts] =
        ["copyright", "third-party-licences"].map(|name| fs::read_to_string(package(name)).unwrap());
    assert!(
        list.contains("\nrustls ") && list.contains("\nlua-src ") && !list.contains("\ntempfile "),
        "{list}"
    );
    for holder in ["Lua.org, PUC-Rio", "Meta Platforms", "Tokio Contributors", "LESSER GENERAL PUBLIC"] {
        assert!(texts.contains(holder), "{holder}");
    }
}

#[test]
#[ignore = "long: needs the tools of packaging/build"]
fn a_dynamic_program_and_a_foreign_folder_are_refused() {
    if !has_tools("refusals of packaging/build", &[]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let refusal = || {
        let mut build = Command::new(in_repository("packaging/build"));
        let output =
            build.args(["--program", env!("CARGO_BIN_EXE_clockwise")]).arg(folder.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal().contains("is not linked statically"));
    fs::write(folder.path().join("notes.txt"), "").unwrap();
    assert!(refusal().contains("holds other files"));
}

#[test]
#[ignore = "long: needs root"]
fn the_static_program_serves_and_resolves_names_in_an_empty_root() {
    if !is_root("an empty root") || !has_tools("an empty root", &["chroot"]) {
        return;
    }
    let (root, ports) = (tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(), Ports::reserve());
    fs::copy(static_program(), root.path().join("clockwise")).unwrap();
    ["dev", "etc"].iter().for_each(|folder| fs::create_dir(root.path().join(folder)).unwrap());
    run(Command::new("cp").args(["-a", "/dev/random", "/dev/urandom"]).arg(root.path().join("dev")));
    fs::write(root.path().join("etc/hosts"), "127.0.0.1 db1.test\n").unwrap();
    // A module that the program must not try to load.
    fs::write(root.path().join("etc/nsswitch.conf"), "hosts: myhostname\n").unwrap();
    let clockwise = |words: String| {
        let mut command = Command::new("chroot");
        command.arg(root.path()).arg("/clockwise").args(words.split(' '));
        command
    };
    let port = ports.base;
    let start = format!("start --shards 1 --disk-reserve 16MiB --advertise-host db1.test --port {port}");
    let mut server = Process::start(&mut clockwise(start), &root.path().join("server.log"));
    eventually("the server listens", LIMIT, || {
        assert!(server.is_running(), "{}", server.err());
        TcpStream::connect(ports.of(0)[0]).is_ok()
    });
    for words in ["init --timeout-ms 2m", "put key value"] {
        run(&mut clockwise(format!("{words} --server db1.test:{port}")));
    }
    assert_eq!(run(&mut clockwise(format!("get key --raw --server db1.test:{port}"))), "value");
    // Once a second the server looks for a lack of files, for which it closes connections.
    let mut client = Pipe::connect(ports.of(0)[0]).unwrap();
    let mut uptime_s = || -> u64 {
        let Ok(Reply::Bulk(info)) = client.call(&[b"INFO", b"server"]) else {
            panic!("the client was closed")
        };
        let info = String::from_utf8_lossy(&info);
        info.lines().find_map(|line| line.strip_prefix("uptime_in_seconds:")).unwrap().parse().unwrap()
    };
    let until_s = uptime_s() + 3;
    eventually("three seconds on one connection", LIMIT, || uptime_s() >= until_s);
    server.signal("-TERM");
    assert!(server.wait(LIMIT).success(), "{}", server.err());
}

#[test]
#[ignore = "long: needs systemd-analyze"]
fn systemd_accepts_the_units_and_finds_them_hardened() {
    if !has_tools("the units", &["systemd-analyze"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let units = [
        "clockwise.service",
        "clockwise-backup.service",
        "clockwise-continuous-backup.service",
        "clockwise-backup.timer",
    ]
    .map(|name| {
        // `verify` looks for the program.
        let text = fs::read_to_string(FILES.join("systemd").join(name)).unwrap();
        fs::write(folder.path().join(name), text.replace("/usr/bin/", &format!("{}/bin/", FILES.display())))
            .unwrap();
        folder.path().join(name)
    });
    let said = run(Command::new("systemd-analyze").args(["verify", "--man=no"]).args(&units));
    assert!(!said.contains("clockwise"), "{said}");
    // An exposure of at most 2.0 of 10.
    run(Command::new("systemd-analyze")
        .args(["security", "--offline=true", "--threshold=20"])
        .args(&units[..3]));
}

#[test]
#[ignore = "long: needs mandoc"]
fn the_man_pages_are_well_formed_and_have_every_flag() {
    if !has_tools("man pages", &["mandoc"]) {
        return;
    }
    let folder = FILES.join("share/man/man1");
    let pages: Vec<PathBuf> = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(run(Command::new("mandoc").args(["-T", "lint", "-W", "warning"]).args(&pages)), "");
    for (page, words) in [("clockwise-start.1", "start -h"), ("clockwise-user-add.1", "user add -h")] {
        let source = fs::read_to_string(folder.join(page)).unwrap().replace("\\-", "-");
        let help = run(Command::new(FILES.join("bin/clockwise")).args(words.split(' ')));
        let flags: Vec<&str> =
            help.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next()).collect();
        assert!(flags.len() > 5, "{help}");
        flags
            .iter()
            .for_each(|flag| assert!(source.contains(&format!(".TP\n\\fB--{flag}")), "{page}: {flag}"));
    }
}

/// Types a line and a tab into an interactive shell at a terminal, and prints the line as the shell has completed it. zsh has
/// terminals built in. The arguments: the shell, its command that loads the completion, the line.
const TYPE_AND_COMPLETE: &str = r#"
zmodload zsh/zpty
zpty shell "$1"
zpty -w shell "$2; echo LOAD''ED"
zpty -r -m shell seen '*LOADED*'
zpty -w shell "$3"$'\t\C-a'"echo BEG''IN "$'\C-e'" E''ND"
zpty -r -m shell seen '*BEGIN*END*'
print -r -- ${${seen##*BEGIN }%% END*}
"#;

#[test]
#[ignore = "long: needs zsh and fish"]
fn bash_zsh_and_fish_complete_commands_flags_values_and_files() {
    if !has_tools("completions", &["bash", "zsh", "fish"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("settings.toml"), "").unwrap();
    let share = FILES.join("share").display().to_string();
    let shell = |name: &str| {
        let mut command = Command::new("timeout");
        command.args(["120", name]).current_dir(&folder).env("HOME", folder.path()).env("TERM", "dumb");
        command.env("PATH", format!("{}/bin:{}", FILES.display(), env::var("PATH").unwrap()));
        command
    };
    let interactive = [
        ("bash --norc", format!("source {share}/bash-completion/completions/clockwise")),
        ("zsh -f", format!("bindkey -e; fpath+={share}/zsh/site-functions; autoload compinit; compinit -u")),
    ];
    for (typed, rest) in [
        ("clockwise star", "t"),
        ("clockwise wait --server db1:7001 --fo", "r"),
        ("clockwise start --log-format j", "son"),
        ("clockwise start --config sett", "ings.toml"),
    ] {
        let whole = format!("{typed}{rest}");
        for (name, load) in &interactive {
            let line = run(shell("zsh").args(["-f", "-c", TYPE_AND_COMPLETE, "test", name, load, typed]));
            assert_eq!(line.trim_end(), whole, "{name}");
        }
        let script =
            format!("source {share}/fish/vendor_completions.d/clockwise.fish; complete -C '{typed}'");
        let found = run(shell("fish").args(["--no-config", "-c", &script]));
        assert_eq!(found.split(['\t', '\n']).next(), whole.rsplit(' ').next(), "fish: {found}");
    }
}
