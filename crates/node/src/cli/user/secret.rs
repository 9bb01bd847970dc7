//! New passwords: generated, or read from a file.

use crate::{flags::read_secret_file, out::CommandResult};
use clap::Args;
use clockwise_admin::{hex::hex, random::random_bytes};
use clockwise_policy::PasswordHash;
use clockwise_wire::{limits::CREDENTIAL_BYTES, namespace::PASSWORD_PREFIX};
use std::path::PathBuf;

/// Random bytes of a generated password, as in `ACL GENPASS`.
const PASSWORD_BYTES: usize = 32;

#[derive(Args)]
pub(in crate::cli) struct PasswordSource {
    /// Take the new password from this file [default: a generated one, which is printed once]
    #[arg(long, value_name = "FILE")]
    pub(super) new_password_file: Option<PathBuf>,
}

pub(in crate::cli) struct NewPassword {
    pub(in crate::cli) text: String,
    /// Nobody knows the password yet, so it must be printed.
    pub(in crate::cli) is_generated: bool,
}

impl PasswordSource {
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.new_password_file.is_some()
    }

    /// Like [`Self::read`], for a user that may be in a namespace.
    pub(in crate::cli) fn read_for(&self, namespace: Option<&str>) -> CommandResult<NewPassword> {
        let mut password = self.read()?;
        if password.is_generated && namespace.is_some() {
            password.text.insert_str(0, PASSWORD_PREFIX);
        }
        Ok(password)
    }

    pub(in crate::cli) fn read(&self) -> CommandResult<NewPassword> {
        let Some(path) = &self.new_password_file else {
            return Ok(NewPassword { text: hex(&random_bytes::<PASSWORD_BYTES>()?), is_generated: true });
        };
        let text = read_secret_file("--new-password-file", path)?;
        // The server sees only the hash, so it cannot refuse a password with which nobody could log in.
        if !(1..=CREDENTIAL_BYTES).contains(&text.len()) || text.contains('\n') {
            let path = path.display();
            return Err(format!(
                "--new-password-file {path}: a password is one line of 1 to {CREDENTIAL_BYTES} bytes"
            )
            .into());
        }
        Ok(NewPassword { text, is_generated: false })
    }
}

impl NewPassword {
    /// The SHA-256, in hex digits.
    pub(in crate::cli) fn hash(&self) -> String {
        PasswordHash::of(self.text.as_bytes()).to_hex()
    }

    /// The rule that adds the password.
    pub(in crate::cli) fn rule(&self) -> String {
        format!("#{}", self.hash())
    }
}
