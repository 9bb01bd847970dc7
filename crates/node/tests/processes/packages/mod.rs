//! The packages that `packaging/build` makes of the program under test. `packaging/README.md` says what these tests need.

mod debian;
mod files;
mod root;
mod unit;

use super::harness::{
    Pipe, Ports, Process, clockwise, eventually, http::get, in_repository, ok, skipped, static_program,
};
use clockwise_wire::resp::Reply;
use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::LazyLock,
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(120);

/// The folder with the packages. They are built once.
static PACKAGES: LazyLock<PathBuf> = LazyLock::new(|| {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("packages");
    let mut build = Command::new(in_repository("packaging/build"));
    // The usual compression takes many seconds.
    build.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    build.env("DEBFULLNAME", "Tests of Clockwise").env("DEBEMAIL", "tests@example.org");
    run(build.arg("--program").arg(static_program()).arg(&folder));
    folder
});

/// The package whose name ends like this.
fn package(ending: &str) -> PathBuf {
    let mut paths = fs::read_dir(&*PACKAGES).unwrap().map(|entry| entry.unwrap().path());
    paths.find(|path| path.to_str().unwrap().ends_with(ending)).unwrap_or_else(|| panic!("no {ending}"))
}

/// Whether the packages can be built and these tools are here. Reports the skip if not.
fn has_tools(test: &str, tools: &[&str]) -> bool {
    crate::harness::has_tools(test, &[tools, &["jq", "dpkg-deb"]].concat())
}

fn is_root(test: &str) -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        skipped(test, "only root can change the root folder");
    }
    is_root
}

/// Runs a command that must succeed. Returns its standard output, and then its standard error.
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {}\n{text}", output.status);
    text
}

/// What a new user does first: `dev`, a namespace, `SET`, `GET` and the console. `clockwise` runs in a folder that it may write.
fn try_dev(clockwise: &mut Command, log: &Path) {
    let ports = Ports::reserve_with_namespace();
    let words = ["dev", "--namespace", "app", "--port", &ports.base.to_string()];
    let mut dev = Process::start(clockwise.args(words), log);
    eventually("dev says that it is ready", LIMIT, || {
        assert!(dev.is_running(), "{}{}", dev.out(), dev.err());
        dev.out().contains("Ctrl-C stops")
    });
    let call =
        |server: usize, words: &[&[u8]]| Pipe::connect(ports.of(server)[1]).unwrap().call(words).unwrap();
    eventually("SET", LIMIT, || call(0, &[b"SET", b"greeting", b"hello"]) == ok());
    eventually("GET", LIMIT, || call(1, &[b"GET", b"greeting"]) == Reply::Bulk("hello".into()));
    let in_namespace = |server: u16, words: &[&[u8]]| {
        Pipe::connect(SocketAddr::from(([127, 0, 0, 1], ports.base - 2_000 + server)))
            .unwrap()
            .call(words)
            .unwrap()
    };
    eventually("SET in the namespace", LIMIT, || in_namespace(0, &[b"SET", b"greeting", b"own"]) == ok());
    eventually("GET in the namespace", LIMIT, || {
        in_namespace(1, &[b"GET", b"greeting"]) == Reply::Bulk("own".into())
    });
    eventually("the other key is kept", LIMIT, || {
        call(1, &[b"GET", b"greeting"]) == Reply::Bulk("hello".into())
    });
    // This runs out of time in a Lua that was built without `clockwise_lua.h`.
    let similar = b"local t, pad = {}, ('x'):rep(400) for id = 10000, 29999 do t[#t + 1] = pad .. id .. '}' end return #t";
    assert_eq!(call(0, &[b"EVAL", similar, b"0"]), Reply::Integer(20_000));
    let http = ports.of(0)[2];
    assert!(dev.out().contains(&format!("http://{http}/ui")), "{}", dev.out());
    let page = get(http, "/ui", &[]);
    assert!(page.status == 200 && page.body.contains("<title>"), "{page:?}");
    let files = Vec::from_iter(page.body.split('"').filter(|word| word.starts_with("ui/")));
    assert!(files.contains(&"ui/main.js"), "{files:?}");
    for path in files.into_iter().chain(["v1/cluster"]) {
        assert_eq!(get(http, &format!("/{path}"), &[]).status, 200, "{path}");
    }
    eventually("the console has the namespace", LIMIT, || {
        get(http, "/v1/namespaces", &[]).body.contains("\"app\"")
    });
    dev.signal("-TERM");
    assert!(dev.wait(LIMIT).success(), "{}", dev.err());
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn the_program_works_outside_the_checkout_without_variables() {
    let folder = tempfile::tempdir().unwrap();
    try_dev(clockwise().current_dir(&folder).env_clear(), &folder.path().join("dev.log"));
}
