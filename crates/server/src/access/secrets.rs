//! The cluster secrets: the main one, and an extra one during a rotation. Their files are read again and again.
//!
//! A file that is empty, unreadable or too short never replaces a secret. Only a missing extra file removes one.

use crate::{
    settings::{Settings, read_cluster_secret},
    system::sync::{Mutex, Published},
};
use clockwise_wire::peer::Transcript;
use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};
use subtle::ConstantTimeEq;

/// One cluster secret. Comparisons take constant time.
#[derive(Clone)]
pub(crate) struct Secret(Arc<[u8]>);

impl Secret {
    pub(crate) fn new(bytes: &[u8]) -> Secret {
        Secret(bytes.into())
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

// Secrets stay out of logs.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The secrets of this server at one moment.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SecretSet {
    /// Empty if the server was started without a secret.
    pub(crate) main: Secret,
    /// Differs from the main secret.
    pub(crate) extra: Option<Secret>,
    /// Grows with each change of the secrets.
    pub(crate) generation: u64,
}

impl SecretSet {
    /// The main secret, then the extra one. The main secret may be empty, and then proves nothing to a client.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.main).chain(&self.extra)
    }

    /// The secrets with which a client can log in.
    pub(crate) fn non_empty(&self) -> Vec<Vec<u8>> {
        self.iter().map(|secret| secret.bytes().to_vec()).filter(|bytes| !bytes.is_empty()).collect()
    }
}

/// What a handshake has proven, and over what.
#[derive(Debug)]
pub(crate) struct Authentication {
    pub(crate) transcript: Transcript,
    /// This server has opened the connection.
    pub(crate) is_dialer: bool,
    /// The secret that both sides have proven.
    pub(crate) secret: Secret,
}

/// The current secrets, and the files that they come from.
#[derive(Debug)]
pub(crate) struct ClusterSecrets {
    current: Published<Arc<SecretSet>>,
    /// `None` if the main secret cannot be read again: it was given as text, or through a pipe.
    main_file: Option<PathBuf>,
    extra_file: Option<PathBuf>,
    /// Why files were ignored in the last reload.
    problems: Mutex<Vec<String>>,
}

/// The contents of both files. `Ok(None)`: there is no such file.
#[derive(PartialEq)]
struct Contents {
    main: Result<Option<Secret>, String>,
    extra: Result<Option<Secret>, String>,
}

impl ClusterSecrets {
    /// Takes the main secret from the settings, and reads the extra file.
    pub(crate) fn new(settings: &Settings) -> ClusterSecrets {
        let first = SecretSet { main: Secret::new(&settings.cluster_secret), extra: None, generation: 0 };
        let secrets = ClusterSecrets {
            current: Published::new(Arc::new(first)),
            main_file: settings.cluster_secret_file.clone().filter(|file| is_lasting(file)),
            extra_file: settings.cluster_secret_extra_file.clone(),
            problems: Mutex::default(),
        };
        secrets.reload();
        secrets
    }

    pub(crate) fn current(&self) -> Arc<SecretSet> {
        self.current.get()
    }

    /// Why files were ignored in the last reload.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.problems.lock().clone()
    }

    /// Reads both files. Waits for the disk, so a shard must not call this.
    pub(crate) fn reload(&self) {
        // A file that is moved or written between the reads could make a secret seem removed.
        let contents = self.read();
        if contents != self.read() {
            return;
        }
        let mut known_problems = self.problems.lock();
        let problems: Vec<String> =
            [&contents.main, &contents.extra].into_iter().filter_map(|file| file.clone().err()).collect();
        for why in problems.iter().filter(|why| !known_problems.contains(why)) {
            tracing::warn!(%why, "a file with a cluster secret is ignored: the secrets in use stay");
        }
        *known_problems = problems;
        let old = self.current();
        let new = contents.applied_to(&old);
        if new != *old {
            let (main_changed, has_extra) = (new.main != old.main, new.extra.is_some());
            tracing::info!(main_changed, has_extra, "cluster secrets loaded");
            self.current.set(Arc::new(SecretSet { generation: old.generation + 1, ..new }));
        }
    }

    fn read(&self) -> Contents {
        let read = |flag: &str, file: &Path| match read_cluster_secret(file) {
            Ok(bytes) => Ok(Secret::new(&bytes)),
            Err(why) => Err(format!("--{flag} {}: {why}", file.display())),
        };
        let is_missing = |file: &Path| file.metadata().is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
        let extra_file = self.extra_file.as_deref().filter(|file| !is_missing(file));
        Contents {
            extra: extra_file.map(|file| read("cluster-secret-extra-file", file)).transpose(),
            main: self.main_file.as_deref().map(|file| read("cluster-secret-file", file)).transpose(),
        }
    }
}

impl Contents {
    fn applied_to(self, old: &SecretSet) -> SecretSet {
        let extra = match self.extra {
            // The extra file may have been moved over the main file, and be unreadable there.
            Ok(None) if self.main.is_err() => old.extra.clone(),
            Ok(extra) => extra,
            Err(_) => old.extra.clone(),
        };
        let main = self.main.ok().flatten().unwrap_or_else(|| old.main.clone());
        SecretSet { extra: extra.filter(|extra| *extra != main), main, generation: old.generation }
    }
}

/// Whether a file can be read more than once, unlike a pipe or the standard input.
fn is_lasting(file: &Path) -> bool {
    file.is_file() && !file.starts_with("/dev/fd") && !file.starts_with("/dev/stdin")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const OLD: &str = "the old secret of the cluster";
    const NEW: &str = "the new secret of the cluster";

    fn started(folder: &Path) -> (ClusterSecrets, PathBuf, PathBuf) {
        let (main, extra) = (folder.join("main"), folder.join("extra"));
        fs::write(&main, OLD).unwrap();
        let settings = Settings {
            cluster_secret: OLD.into(),
            cluster_secret_file: Some(main.clone()),
            cluster_secret_extra_file: Some(extra.clone()),
            ..Settings::default()
        };
        (ClusterSecrets::new(&settings), main, extra)
    }

    fn reloaded(secrets: &ClusterSecrets) -> Vec<String> {
        secrets.reload();
        secrets.current().iter().map(|secret| String::from_utf8(secret.bytes().to_vec()).unwrap()).collect()
    }

    #[test]
    fn a_rotation_adds_a_secret_and_removes_the_other() {
        let folder = tempfile::tempdir().unwrap();
        let (secrets, main, extra) = started(folder.path());
        assert_eq!(reloaded(&secrets), [OLD]);
        fs::write(&extra, OLD).unwrap();
        assert_eq!((reloaded(&secrets), secrets.current().generation), (vec![OLD.to_owned()], 0));
        fs::write(&extra, format!("\u{feff}{NEW}\r\n")).unwrap();
        assert_eq!(reloaded(&secrets), [OLD, NEW]);
        fs::rename(&extra, &main).unwrap();
        assert_eq!(reloaded(&secrets), [NEW]);
        assert_eq!((secrets.current().generation, secrets.problems()), (2, Vec::new()));
        assert!(!format!("{secrets:?}").contains("secret of"));
    }

    #[test]
    fn a_bad_file_replaces_no_secret() {
        let folder = tempfile::tempdir().unwrap();
        let (secrets, main, extra) = started(folder.path());
        fs::write(&extra, NEW).unwrap();
        assert_eq!(reloaded(&secrets), [OLD, NEW]);
        for bad in ["", "\n", "sesame", &"x".repeat(5_000)] {
            [&main, &extra].into_iter().for_each(|file| fs::write(file, bad).unwrap());
            assert_eq!(reloaded(&secrets), [OLD, NEW]);
            let problems = secrets.problems();
            assert!(problems.len() == 2 && !problems.concat().contains("sesame"), "{problems:?}");
        }
        [&main, &extra].into_iter().for_each(|file| fs::remove_file(file).unwrap());
        assert_eq!(reloaded(&secrets), [OLD, NEW], "the extra secret may be the one that the others have");
        fs::create_dir(&main).unwrap();
        assert_eq!(reloaded(&secrets), [OLD, NEW]);
        assert!(secrets.problems()[0].contains("no regular file"), "{:?}", secrets.problems());
    }
}
