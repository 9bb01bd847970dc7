//! The folder of a `dev` cluster: one folder per server, the cluster secret, and the [shape](super::shape) of the cluster.
//!
//! A lock keeps two `dev` processes from using the same folder. Only the servers write to their own folders.

use super::{
    shape::{Shape, ShapeFlags},
    shell::quoted,
};
use clockwise_admin::{hex::hex, random::random_bytes};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// Random bytes of a cluster secret.
const SECRET_BYTES: usize = 32;

/// The folder of a `dev` cluster, locked by this process.
#[derive(Debug)]
pub(super) struct DevFolder {
    pub(super) path: PathBuf,
    _lock: File,
    /// This process created the folder.
    is_new: bool,
}

impl DevFolder {
    /// Locks the folder, making it if there is none.
    pub(super) fn open(path: &Path) -> io::Result<DevFolder> {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let is_new = !path.exists();
        fs::create_dir_all(path).map_err(named)?;
        let path = fs::canonicalize(path).map_err(named)?;
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(path.join("dev.lock"))?;
        match lock.try_lock() {
            Ok(()) => Ok(DevFolder { path, _lock: lock, is_new }),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("another `clockwise dev` runs on the folder {}", path.display()),
            )),
            Err(TryLockError::Error(error)) => Err(named(error)),
        }
    }

    /// Removes the folder again if this process created it and no cluster was started.
    pub(super) fn undo(&self) {
        if self.is_new {
            // If this fails, only an empty folder is left.
            let _ = fs::remove_file(self.path.join("dev.lock")).and_then(|()| fs::remove_dir(&self.path));
        }
    }

    /// The stored shape of the cluster, or a new shape from the flags. Flags that contradict a stored shape are refused.
    pub(super) fn shape(&self, given: &ShapeFlags) -> io::Result<Shape> {
        let shape = match fs::read_to_string(self.shape_file()) {
            Ok(text) => {
                let here = serde_json::from_str::<Shape>(&text)
                    .map_err(|error| io::Error::other(format!("{}: {error}", self.shape_file().display())))?;
                given.existing_shape(here, &self.path)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => given.shape(),
            Err(error) => return Err(error),
        };
        shape.map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))
    }

    /// Stores the shape and the password, and creates the cluster secret if there is none.
    pub(super) fn keep(&self, shape: Shape, password: Option<&str>) -> io::Result<()> {
        match password {
            Some(password) => self.replace(&self.password_file(), password)?,
            None if self.password_file().exists() => fs::remove_file(self.password_file())?,
            None => {}
        }
        if !self.secret_file().exists() {
            let secret: [u8; SECRET_BYTES] = random_bytes().map_err(io::Error::other)?;
            self.replace(&self.secret_file(), &hex(&secret))?;
        }
        let stored = fs::read_to_string(self.shape_file()).ok();
        if stored.and_then(|text| serde_json::from_str(&text).ok()) != Some(shape) {
            let text = serde_json::to_string(&shape).map_err(io::Error::other)?;
            self.replace(&self.shape_file(), &text)?;
        }
        Ok(())
    }

    /// The namespace that the last `dev` has served.
    pub(super) fn namespace(&self) -> io::Result<Option<String>> {
        match fs::read_to_string(self.path.join("namespace")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => Ok(Some(text?.trim().to_owned())),
        }
    }

    pub(super) fn keep_namespace(&self, name: &str) -> io::Result<()> {
        self.replace(&self.path.join("namespace"), name)
    }

    /// The secret that the servers share.
    pub(super) fn secret_file(&self) -> PathBuf {
        self.path.join("cluster-secret")
    }

    /// The password for `AUTH`, in a file because every user of the machine can see flags.
    pub(super) fn password_file(&self) -> PathBuf {
        self.path.join("password")
    }

    /// The provider of servers for automatic scaling.
    pub(super) fn provider_file(&self) -> PathBuf {
        self.path.join("provider")
    }

    /// Makes the provider: a script, because automatic scaling gives its program no arguments.
    pub(super) fn make_provider(&self, program: &Path) -> io::Result<()> {
        let word = |path: &Path| quoted(&path.to_string_lossy());
        let script = format!("#!/bin/sh\nexec {} dev-provider {}", word(program), word(&self.path));
        self.replace(&self.provider_file(), &script)?;
        fs::set_permissions(self.provider_file(), fs::Permissions::from_mode(0o700))
    }

    fn shape_file(&self) -> PathBuf {
        self.path.join("dev.json")
    }

    /// Writes a file atomically. Only its owner may read it.
    pub(super) fn replace(&self, path: &Path, text: &str) -> io::Result<()> {
        let temporary = path.with_extension("tmp");
        let mut file =
            OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&temporary)?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        File::open(&self.path)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::{DevFolder, Shape, ShapeFlags};
    use std::{fs, os::unix::fs::PermissionsExt};

    #[test]
    fn a_folder_remembers_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let place = DevFolder::open(dir.path()).unwrap();
        assert!(DevFolder::open(dir.path()).unwrap_err().to_string().contains("another"));
        let port = |port| ShapeFlags { port: Some(port), ..ShapeFlags::default() };
        let shape = place.shape(&port(7101)).unwrap();
        assert_eq!(shape, Shape { servers: 3, port: 7101, replicas: 3, data_centres: 1, delay_ms: 0 });
        place.keep(shape, None).unwrap();
        let secret = fs::read_to_string(place.secret_file()).unwrap();
        assert_eq!(fs::metadata(place.secret_file()).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(secret.trim().len(), 64);
        assert_eq!(place.shape(&ShapeFlags { replicas: Some(3), ..ShapeFlags::default() }).unwrap(), shape);
        let five = ShapeFlags { servers: Some(5), ..ShapeFlags::default() };
        let refused = place.shape(&five).unwrap_err().to_string();
        assert!(refused.contains("3 servers from port 7101"), "{refused}");
        place.keep(shape, None).unwrap();
        assert_eq!(fs::read_to_string(place.secret_file()).unwrap(), secret, "the secret stays");
        drop(place);
        let place = DevFolder::open(dir.path()).unwrap();
        assert!(place.shape(&port(7001)).is_err());
        let delayed = Shape { data_centres: 3, delay_ms: 40, ..shape };
        place.keep(delayed, None).unwrap();
        assert_eq!(place.shape(&ShapeFlags::default()).unwrap(), delayed);
    }

    #[test]
    fn a_new_folder_is_removed_if_no_cluster_was_started() {
        let dir = tempfile::tempdir().unwrap();
        let new = dir.path().join("new");
        DevFolder::open(&new).unwrap().undo();
        assert!(!new.exists());
        DevFolder::open(dir.path()).unwrap().undo();
        assert!(dir.path().exists(), "it was there before");
    }
}
