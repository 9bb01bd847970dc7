//! New passwords: generated, or read from a file.

use crate::{flags::read_secret_file, out::CommandResult};
use clap::Args;
use clockwise_admin::{hex::hex, random::os_random};
use clockwise_policy::PasswordHash;
use clockwise_wire::limits::CREDENTIAL_BYTES;
use std::path::PathBuf;

/// Random bytes of a generated password, as in `ACL GENPASS`.
const PASSWORD_BYTES: usize = 32;

#[derive(Args)]
pub(super) struct PasswordSource {
    /// Take the new password from this file [default: a generated one, which is printed once]
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

pub(super) struct NewPassword {
    pub(super) text: String,
    /// Nobody knows the password yet, so it must be printed.
    pub(super) is_generated: bool,
}

impl PasswordSource {
    pub(super) fn is_given(&self) -> bool {
        self.new_password_file.is_some()
    }

    pub(super) fn read(&self) -> CommandResult<NewPassword> {
        let Some(path) = &self.new_password_file else {
            let mut bytes = [0; PASSWORD_BYTES];
            os_random(&mut bytes)?;
            return Ok(NewPassword { text: hex(&bytes), is_generated: true });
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
    pub(super) fn hash(&self) -> String {
        PasswordHash::of(self.text.as_bytes()).to_hex()
    }

    /// The rule that adds the password.
    pub(super) fn rule(&self) -> String {
        format!("#{}", self.hash())
    }
}
