//! The Debian package, from its installation to its purge.

use super::{LIMIT, has_tools, is_root, package, root::Root, run, try_dev, unit::Unit};
use crate::harness::{NotifySocket, Ports, Process};
use std::{fs, process::Command};

#[test]
#[ignore = "long: needs lintian"]
fn lintian_finds_nothing() {
    if has_tools("lintian", &["lintian"]) {
        run(Command::new("lintian").args(["--no-cfg", "--fail-on", "error,warning"]).arg(package(".deb")));
    }
}

#[test]
#[ignore = "long: needs root, debootstrap, systemd and strace"]
fn the_package_installs_serves_backs_up_upgrades_and_purges() {
    let test = "the Debian package";
    if !is_root(test) || !has_tools(test, &["debootstrap", "systemd-analyze", "strace", "unshare"]) {
        return;
    }
    let (root, ports) = (Root::new(), Ports::reserve());
    install(&root);
    root.shell("useradd --create-home --home-dir /srv/tester tester");
    try_dev(root.command(&[], "tester", "/srv/tester").arg("clockwise"), &root.path("/tmp/dev.log"));

    let (port, at) = (ports.base, ports.of(0)[0]);
    root.shell(&format!(
        "printf 'port = {port}\\ndisk_reserve = \"16MiB\"\\n' >>/etc/clockwise/clockwise.toml
         sed -i s/127.0.0.1:7001/{at}/ /etc/clockwise/backup.env"
    ));
    let clockwise = |words: &str| {
        root.shell(&format!("clockwise {words} --server {at} --password-file /etc/clockwise/password"))
    };
    let mut server = Server::start(&root, "first");
    clockwise("init --timeout-ms 2m");
    clockwise("put kept yes");
    root.shell("clockwise secret new /etc/clockwise/backup-password");
    clockwise("user add backup --role backup --new-password-file /etc/clockwise/backup-password");
    back_up(&root);

    upgrade(&root);
    assert!(server.process.is_running(), "an upgrade stops no server");
    server.stop();
    let server = Server::start(&root, "second");
    clockwise("wait");
    assert_eq!(clockwise("get kept --raw"), "yes");
    server.stop();
    purge(&root);
}

/// The server of `clockwise.service`.
struct Server<'a> {
    unit: Unit<'a>,
    process: Process,
    systemd: NotifySocket,
    trace: std::path::PathBuf,
}

impl<'a> Server<'a> {
    fn start(root: &'a Root, name: &str) -> Server<'a> {
        let (unit, socket) = (Unit::new(root, "clockwise"), format!("/run/{name}"));
        let (systemd, trace) =
            (NotifySocket::bind(&root.path(&socket)), root.path(&format!("/tmp/{name}.trace")));
        root.shell(&format!("chown clockwise {socket}"));
        let mut command = unit.command(0, &trace);
        let process = Process::start(command.env("NOTIFY_SOCKET", socket), &trace.with_extension("log"));
        systemd.until("READY=1");
        Server { unit, process, systemd, trace }
    }

    fn stop(mut self) {
        self.process.signal("-HUP");
        self.process.signal("-TERM");
        assert!(self.systemd.until("STATUS=stopped cleanly").contains("STOPPING=1"));
        assert!(self.process.wait(LIMIT).success(), "{}", self.process.err());
        assert!(!self.process.err().contains("chmod"), "{}", self.process.err());
        self.unit.assert_allows(&self.trace);
    }
}

fn install(root: &Root) {
    fs::copy(package(".deb"), root.path("/tmp/first.deb")).unwrap();
    assert!(root.shell("dpkg --install /tmp/first.deb").contains("Clockwise is not started"));
    assert_eq!(
        root.shell(
            "dpkg --verify clockwise; find /etc/systemd /var/lib/clockwise/ -mindepth 1 -name '*clockwise*'"
        ),
        ""
    );
    assert_eq!(
        root.shell("cd /etc/clockwise; stat -c '%U:%G %a' password cluster-secret /var/lib/clockwise /var/backups/clockwise"),
        "root:root 600\nroot:clockwise 640\nclockwise:clockwise 700\nclockwise-backup:clockwise-backup 700\n"
    );
    // needrestart evaluates its files as Perl, and matches the names of units.
    let spared = r#"perl -e 'do "/etc/needrestart/conf.d/clockwise.conf"; %rules = %{$nrconf{override_rc}};
        for $unit (@ARGV) { print "$unit=$rules{$_} " for grep { $unit =~ $_ } keys %rules }' clockwise.service cron.service"#;
    assert_eq!(root.shell(spared), "clockwise.service=0 ");
    assert!(root.shell("clockwise --version").starts_with(concat!("clockwise ", env!("CARGO_PKG_VERSION"))));
    let mut enable = Command::new("systemctl");
    run(enable.arg("--root").arg(root.path("/")).args([
        "enable",
        "clockwise.service",
        "clockwise-backup.timer",
    ]));
}

fn back_up(root: &Root) {
    let unit = Unit::new(root, "clockwise-backup");
    for line in 0..2 {
        let trace = root.path(&format!("/tmp/backup{line}.trace"));
        run(&mut unit.command(line, &trace));
        unit.assert_allows(&trace);
    }
    root.shell("clockwise backups verify /var/backups/clockwise");
}

/// Installs the same files as a later version.
fn upgrade(root: &Root) {
    let settings = || root.shell("cd /etc/clockwise; sha256sum *; find /etc/systemd -name '*clockwise*'");
    let before = settings();
    root.shell(
        "cd /tmp; dpkg-deb --raw-extract first.deb later; sed -i '/^Version:/s/$/.1/' later/DEBIAN/control
         dpkg-deb -Znone --build later; dpkg --install later.deb; dpkg-query --show clockwise | grep '[.]1$'",
    );
    assert_eq!(settings(), before);
}

fn purge(root: &Root) {
    let data = || root.shell("find /var/lib/clockwise /var/backups/clockwise -type f -exec sha256sum {} +");
    let before = data();
    root.shell(
        "dpkg --remove clockwise; test ! -e /usr/bin/clockwise; grep ^port /etc/clockwise/clockwise.toml",
    );
    let said = root.shell("dpkg --purge clockwise");
    assert!(said.contains("keeps /var/lib/clockwise") && said.contains("keeps the secrets"), "{said}");
    assert_eq!(data(), before);
    assert_eq!(root.shell("ls /etc/clockwise"), "backup-password\ncluster-secret\npassword\n");
    assert_eq!(root.shell("find /etc/systemd /usr /var/lib/dpkg /var/lib/systemd -name '*clockwise*'"), "");
    // Data and secrets that were kept fit a new installation.
    let secrets = || root.shell("cd /etc/clockwise; cat password cluster-secret");
    let before = secrets();
    root.shell("dpkg --install /tmp/first.deb");
    assert_eq!(secrets(), before);
}
