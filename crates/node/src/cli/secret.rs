//! `secret new`: makes a cluster secret or a backup key.

use crate::out::{self, CommandResult};
use clap::Subcommand;
use clockwise_admin::{hex::hex, random::random_bytes};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// Random bytes of a cluster secret.
const SECRET_BYTES: usize = 32;

/// The subcommands of `secret`.
#[derive(Subcommand)]
pub enum SecretCommand {
    /// Make a random cluster secret or backup key
    New {
        /// New file for the secret, which only its owner can read [default: standard output]
        file: Option<PathBuf>,
    },
}

impl SecretCommand {
    /// Prints the secret, or writes it to a new file.
    pub fn run(self) -> CommandResult {
        let SecretCommand::New { file } = self;
        let secret = hex(&random_bytes::<SECRET_BYTES>()?);
        let Some(file) = file else { return out::done(secret) };
        match create(&file, &secret) {
            Ok(()) => out::done(format!("{} has a new secret", file.display())),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(format!(
                "{} exists, and may be the secret of a cluster or the key of backups: name a new file",
                file.display()
            )
            .into()),
            Err(error) => Err(format!("{}: {error}", file.display()).into()),
        }
    }
}

fn create(path: &Path, secret: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(format!("{secret}\n").as_bytes()).and_then(|()| file.sync_all());
    // A part of the secret could pass for a whole one.
    written.inspect_err(|_| drop(fs::remove_file(path)))
}
