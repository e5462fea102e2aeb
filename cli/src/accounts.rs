//! Commands for the tokens, users, sessions and audit trail of a tenant.

mod listing;
mod login;
mod password;
mod permissions;
mod tokens;
mod users;

use kvfleet_api::Code;

use crate::{connect::Need, context::Context, error::Result};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the identity and the permissions of the credential in use
    Whoami,
    /// List changes of tokens, users, grants and limits, and logins, newest first
    Audit(listing::AuditArgs),
    /// Create, list and revoke tokens
    #[command(subcommand, alias = "tokens")]
    Token(tokens::Command),
    /// Add, list, change and remove users
    #[command(subcommand, alias = "users")]
    User(users::Command),
    /// Start a session with a password. Later commands for this tenant use it
    Login(login::Args),
    /// End the session, and delete its files
    Logout,
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    let tenant = match command {
        Command::Login(_) | Command::Logout => context.tenant_for(Need::Login).await?,
        _ => context.tenant().await?,
    };
    let output = context.output;
    let result = match command {
        Command::Whoami => login::whoami(&tenant, output).await,
        Command::Audit(args) => listing::audit(&args, &tenant, output).await,
        Command::Token(command) => tokens::run(command, &tenant, output).await,
        Command::User(command) => users::run(command, &tenant, output).await,
        Command::Login(args) => login::login(args, &tenant, output).await,
        Command::Logout => login::logout(&tenant, output).await,
    };
    result.map_err(|mut error| {
        if error.has_code(Code::ScopeMissing) {
            error
                .message
                .push_str("; choose one with --grant, --token-file or `kubectl kv login`");
        }
        tenant.explain(error)
    })
}
