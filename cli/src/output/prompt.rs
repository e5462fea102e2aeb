//! Asks before a destructive action.

use std::io::{self, IsTerminal};

use super::text::escape_lines;
use crate::error::{Error, Result};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// Do not ask for confirmation. Required without a terminal
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Succeeds if the user agrees to `action`, such as `delete 3 keys of tenant acme`.
    pub fn ask(self, action: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Err(Error::usage(format!(
                "this would {action}; without a terminal, confirm it with --yes"
            )));
        }
        eprint!("This will {}. Continue? [y/N] ", escape_lines(action));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).map_err(Error::other)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::other("cancelled; nothing was changed")),
        }
    }
}
