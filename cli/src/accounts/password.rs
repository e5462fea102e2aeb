//! Reads passwords from a prompt or from stdin, and only for a connection that may carry them.

use std::io::{self, IsTerminal, Read};

use kvfleet_api::{access::bounds, account::Secret};

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
};

/// Two passwords of the maximum length fit in any encoding.
const MAX_INPUT_BYTES: u64 = 4 << 10;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PasswordFlags {
    /// Read the password from stdin instead of a prompt
    #[arg(long)]
    password_stdin: bool,
    /// Send the password even over plain HTTP to another machine
    #[arg(long)]
    allow_plain: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PasswordSource {
    Prompt,
    Stdin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Login,
    Current,
    New,
}

impl PasswordFlags {
    /// Fails if the password would cross the network unencrypted, or if there is no way to ask for it.
    pub fn source(self, tenant: &TenantConnection) -> Result<PasswordSource> {
        if !tenant.is_confidential() && !self.allow_plain {
            return Err(Error::usage(
                "the endpoint is plain HTTP, so the password would cross the network unencrypted; use https, or pass --allow-plain",
            ));
        }
        match (io::stdin().is_terminal(), self.password_stdin) {
            // Even with --password-stdin, because a terminal would echo the password.
            (true, _) => Ok(PasswordSource::Prompt),
            (false, true) => Ok(PasswordSource::Stdin),
            (false, false) => Err(Error::usage("there is no terminal to ask for the password; pass --password-stdin")),
        }
    }
}

impl PasswordSource {
    /// Reads one password for each purpose. On stdin, each is a line.
    pub fn read<const N: usize>(self, purposes: [Purpose; N]) -> Result<[Secret; N]> {
        let passwords = match self {
            PasswordSource::Prompt => purposes.into_iter().map(prompt).collect::<Result<_>>()?,
            PasswordSource::Stdin => read_lines(io::stdin())?,
        };
        let expected = if N == 1 {
            "one line with the password"
        } else {
            "two lines: the current password and the new one"
        };
        let passwords = <[String; N]>::try_from(passwords).map_err(|_| Error::usage(format!("--password-stdin needs {expected}")))?;
        for (password, purpose) in passwords.iter().zip(purposes) {
            check(password, purpose)?;
        }
        Ok(passwords.map(Secret::from))
    }
}

fn prompt(purpose: Purpose) -> Result<String> {
    let ask = |label| rpassword::prompt_password(label).map_err(|error| Error::other(format!("cannot read the password: {error}")));
    let password = ask(match purpose {
        Purpose::Login => "Password: ",
        Purpose::Current => "Current password: ",
        Purpose::New => "New password: ",
    })?;
    check(&password, purpose)?;
    if purpose == Purpose::New && ask("Repeat the new password: ")? != password {
        return Err(Error::usage("the passwords differ; nothing was changed"));
    }
    Ok(password)
}

fn check(password: &str, purpose: Purpose) -> Result<()> {
    let min = bounds::PASSWORD_MIN;
    let max = bounds::PASSWORD_MAX;
    if purpose == Purpose::New && !(min..=max).contains(&password.chars().count()) {
        return Err(Error::usage(format!("the password must have {min} to {max} characters")));
    }
    if password.is_empty() {
        return Err(Error::usage("the password is empty"));
    }
    Ok(())
}

/// Removes only a byte order mark and the line endings. Spaces belong to the password.
fn read_lines(input: impl Read) -> Result<Vec<String>> {
    let mut bytes = Vec::new();
    let read = input.take(MAX_INPUT_BYTES + 1).read_to_end(&mut bytes);
    if read.map_err(|error| Error::usage(format!("cannot read --password-stdin: {error}")))? as u64 > MAX_INPUT_BYTES {
        return Err(Error::usage("--password-stdin is longer than any password; check the input"));
    }
    let text = kvfleet_units::encoding::decode(&bytes).map_err(|problem| Error::usage(format!("--password-stdin {problem}")))?;
    Ok(text.trim_end_matches(['\r', '\n']).lines().map(str::to_owned).collect())
}
