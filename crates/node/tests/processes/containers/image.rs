//! Builds the image from the container file, and runs it as one server.

use super::{
    curl, packaged, retry, run,
    runtime::{Container, Runtime},
    text, texts, tool,
};
use crate::harness::{in_repository, static_program};
use serde_json::Value;
use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex, PoisonError, Weak},
};
use tempfile::TempDir;

/// A temporary folder that the user of the image can enter.
pub fn open_folder() -> TempDir {
    tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o755)).tempdir().unwrap()
}

/// The files and the configuration of the image.
pub struct Image {
    folder: TempDir,
    pub config: Value,
}

impl Image {
    /// Tests that run at the same time share one image.
    pub fn shared() -> Arc<Image> {
        static IMAGE: Mutex<Weak<Image>> = Mutex::new(Weak::new());
        let mut shared = IMAGE.lock().unwrap_or_else(PoisonError::into_inner);
        let image = shared.upgrade().unwrap_or_else(|| Arc::new(Image::build()));
        *shared = Arc::downgrade(&image);
        image
    }

    fn build() -> Image {
        let (folder, work) = (open_folder(), tempfile::tempdir().unwrap());
        // The files that `packaging/build` leaves for the image.
        let context = work.path().join("context");
        fs::create_dir(&context).unwrap();
        fs::copy(static_program(), context.join("clockwise")).unwrap();
        fs::copy("/etc/ssl/certs/ca-certificates.crt", context.join("ca-certificates.crt")).unwrap();
        for name in ["copyright", "LICENSE", "third-party-licences"] {
            fs::copy(in_repository("LICENSE"), context.join(name)).unwrap();
        }
        let buildah = |words: &[&str]| {
            let mut command = tool("buildah", work.path());
            command.current_dir(&context).args(["--storage-driver", "vfs"]);
            command
                .arg("--root")
                .arg(work.path().join("storage"))
                .arg("--runroot")
                .arg(work.path().join("run"));
            run(command.args(words), "").assert_ok().trim().to_owned()
        };
        let file = packaged("container/Containerfile");
        let build = ["build", "--pull-never", "--isolation", "chroot", "--format", "docker", "--file", &file];
        buildah(
            &[&build[..], &["--build-arg", "SOURCE=packages", "--tag", "localhost/clockwise", "."]].concat(),
        );
        let facts: Value =
            serde_json::from_str(&buildah(&["inspect", "--type", "image", "localhost/clockwise"])).unwrap();
        let container = buildah(&["from", "--pull-never", "localhost/clockwise"]);
        // With vfs this is a plain folder.
        fs::rename(buildah(&["mount", &container]), folder.path().join("files")).unwrap();
        Image { folder, config: facts["Docker"]["config"].clone() }
    }

    pub fn root(&self) -> PathBuf {
        self.folder.path().join("files")
    }

    /// The paths of all files, from the root of the image.
    pub fn files(&self) -> Vec<String> {
        let found = run(Command::new("find").arg(self.root()).args(["-type", "f", "-printf", "/%P\\n"]), "");
        let mut files: Vec<String> = found.assert_ok().lines().map(str::to_owned).collect();
        files.sort();
        files
    }

    /// User and group.
    pub fn user(&self) -> (u32, u32) {
        let (user, group) = text(&self.config["User"]).split_once(':').unwrap();
        (user.parse().unwrap(), group.parse().unwrap())
    }

    pub fn health_check(&self) -> Vec<String> {
        let words = texts(&self.config["Healthcheck"]["Test"]);
        assert_eq!(words[0], "CMD", "the image has no shell");
        words[1..].to_vec()
    }
}

#[test]
fn the_image_and_the_chart_have_the_version_of_the_program() {
    let (version, read) = (env!("CARGO_PKG_VERSION"), |path| fs::read_to_string(packaged(path)).unwrap());
    assert!(read("container/Containerfile").contains(&format!("image.version=\"{version}\"")));
    assert!(
        read("helm/clockwise/Chart.yaml").contains(&format!("\nversion: {version}\nappVersion: {version}\n"))
    );
}

#[test]
#[ignore = "long: needs root, buildah and bubblewrap"]
fn the_image_runs_as_process_1_without_root() {
    let Some(runtime) = Runtime::new("the image", 1, &[]) else { return };
    let image = &runtime.image;
    let files = image.files();
    let needed: Vec<&String> = files.iter().filter(|file| !file.starts_with("/usr/share/doc/")).collect();
    assert_eq!(needed, ["/etc/ssl/certs/ca-certificates.crt", "/usr/bin/clockwise"]);
    let data = fs::metadata(image.root().join("data")).unwrap();
    assert_eq!((data.uid(), data.gid()), image.user(), "a new volume gets this owner");

    let mut container = Container::of(image, &[]);
    container.mounts.push((runtime.volume("data"), "/data".to_owned()));
    container.set("CLOCKWISE_ADVERTISE_HOST", "db");
    runtime.name_hosts(&[(0, "db".to_owned())]);
    runtime.run(0, &container).assert_err(1, "--cluster-secret-file");

    container.set("CLOCKWISE_CLUSTER_SECRET", "the secret of one container");
    container.set("CLOCKWISE_PASSWORD", "password");
    let server = runtime.start(0, &container);
    let exec = |words: &[&str]| runtime.run(0, &container.exec(words));
    retry("the server lives", || curl(&[&format!("http://{}:8001/health/live", runtime.address(0))]));
    let health_check = container.exec(&image.health_check());
    assert_eq!(runtime.run(0, &health_check).code, Some(3), "not healthy before init");
    exec(&["clockwise", "init", "--server", "db:7001", "--replicas", "1"]).assert_ok();
    runtime.until_it_succeeds(0, &health_check);
    runtime.until_it_succeeds(0, &container.exec(&["clockwise", "put", "greeting", "hello"]));
    // A plan is kept in a file, and only the volume can be written.
    exec(&["clockwise", "cluster", "plan", "--weight", "s1=2"]).assert_ok();

    let status = fs::read_to_string(Path::new("/proc").join(server.pid()).join("status")).unwrap();
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().split_whitespace();
    assert_eq!(field("NSpid:").next_back(), Some("1"));
    assert!(field("Uid:").all(|user| user == "65532"), "{status}");
    assert_eq!(field("CapEff:").next(), Some("0000000000000000"));
    let waiting = runtime.start(0, &container.exec(&["clockwise", "wait", "--at-least", "10m"]));
    assert_eq!(waiting.terminate(), Some(143), "a command without a handler of its own");
    let log = server.stop();
    assert!(log.contains("stopped cleanly"), "{log}");

    let _server = runtime.start(0, &container);
    runtime.until_it_succeeds(0, &health_check);
    assert!(
        runtime.until_it_succeeds(0, &container.exec(&["clockwise", "get", "greeting"])).contains("hello")
    );
}
