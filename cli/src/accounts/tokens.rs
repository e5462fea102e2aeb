//! `token`: creates, lists and revokes tokens.

use std::time::Duration;

use kvfleet_api::{
    access::bounds,
    account::{NewToken, TokenInfo},
    record::Ack,
};
use serde_json::json;

use super::{
    listing,
    permissions::{PermissionFlags, describe, parse_name},
};
use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    flags::AckFlag,
    output::{self, Confirmation, Output, escape, whole_seconds},
};

/// The number of tokens that a message names.
const LISTED_TOKENS: usize = 10;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a token, and print it. It cannot be shown again
    Create {
        /// A name that describes the token. It need not be unique
        #[arg(value_parser = parse_name)]
        name: String,
        #[command(flatten)]
        permissions: PermissionFlags,
        /// The lifetime, from 1s to 365d. Default: 30d
        #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
        ttl: Option<Duration>,
    },
    /// List the tokens, without their secrets
    #[command(alias = "list")]
    Ls,
    /// Revoke a token, or all created tokens
    #[command(alias = "rm")]
    Revoke {
        /// The token's ID, or its name if no other token has it
        #[arg(value_name = "ID|NAME", required_unless_present = "all")]
        token: Option<String>,
        /// Revoke every token that `token ls` lists
        #[arg(long, conflicts_with = "token")]
        all: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        ack: AckFlag,
    },
}

fn parse_lifetime(text: &str) -> std::result::Result<Duration, String> {
    let seconds = text.trim().parse().map(Duration::from_secs);
    let ttl = seconds.or_else(|_| kvfleet_units::duration::parse(text.trim()).map_err(|error| error.to_string()))?;
    let is_valid = (1..=bounds::TOKEN_TTL_MAX).contains(&ttl.as_secs());
    is_valid.then_some(ttl).ok_or_else(|| "use 1s to 365d".to_owned())
}

pub async fn run(command: Command, tenant: &TenantConnection, output: Output) -> Result<()> {
    match command {
        Command::Create { name, permissions, ttl } => {
            let token = NewToken::new(name, permissions.permissions(output)?);
            create(&ttl.into_iter().fold(token, NewToken::with_ttl), tenant, output).await
        }
        Command::Ls => {
            let mut tokens: Vec<TokenInfo> = listing::read(tenant, "tokens", listing::ALL).await?;
            tokens.sort_by(|left, right| (&left.name, &left.created_at).cmp(&(&right.name, &right.created_at)));
            listing::print(output, &tokens, ["NAME", "ID", "PERMISSIONS", "CREATED BY", "EXPIRES"], |token| {
                let permissions = describe(&token.permissions);
                let expires = whole_seconds(&token.expires_at);
                [token.name.clone(), token.id.clone(), permissions, token.created_by.clone(), expires]
            })
        }
        Command::Revoke {
            token, confirmation, ack, ..
        } => revoke(token.as_deref(), ack.level, confirmation, tenant, output).await,
    }
}

async fn create(token: &NewToken, tenant: &TenantConnection, output: Output) -> Result<()> {
    let created = tenant.client().await?.create_token(token).await.map_err(Error::of_write)?;
    let printed = output.result(&created, created.token.expose());
    // The only copy of the token is lost, so even a closed pipe is an error.
    printed.map_err(|error| Error::other(format!("{error}; revoke the unused token {}", created.info.id)))?;
    if !output.is_json() {
        let token = summary(&created.info);
        let expiry = whole_seconds(&created.info.expires_at);
        output.note(format_args!(
            "Created token {token}. It expires at {expiry}, and cannot be shown again."
        ));
    }
    Ok(())
}

/// Revokes the token with this ID or name, or all tokens.
async fn revoke(selector: Option<&str>, ack: Ack, confirmation: Confirmation, tenant: &TenantConnection, output: Output) -> Result<()> {
    let mut tokens: Vec<TokenInfo> = listing::read(tenant, "tokens", listing::ALL).await?;
    if let Some(selector) = selector {
        tokens = vec![select(&tokens, selector)?];
    }
    let count = output::count(tokens.len() as u64, "token");
    if let Some(first) = tokens.first() {
        confirmation.ask(&format!("revoke {count} of {}: {}", tenant.label(), summaries(&tokens)))?;
        let client = tenant.client().await?;
        let revoked = match selector {
            Some(_) => client.revoke_token(&first.id, ack).await,
            None => client.revoke_all_tokens(ack).await,
        };
        revoked.map_err(Error::of_write)?;
    }
    let names = if tokens.is_empty() {
        String::new()
    } else {
        format!(": {}", summaries(&tokens))
    };
    output.result(&json!({"revoked": tokens}), format_args!("revoked {count}{names}"))
}

fn select(all: &[TokenInfo], selector: &str) -> Result<TokenInfo> {
    // The argument is not quoted, because it is a secret.
    if selector.contains("eyJ") {
        return Err(Error::usage(
            "pass the token's ID or name, not the token; `kubectl kv token ls` lists them",
        ));
    }
    let selector = selector.trim().to_lowercase();
    // The audit trail and `whoami` write `token:ID`.
    let id = selector.strip_prefix("token:").unwrap_or(&selector);
    let is_id = all.iter().any(|token| token.id == id);
    let mut tokens = all.to_vec();
    tokens.retain(|token| if is_id { token.id == id } else { token.name == selector });
    if tokens.len() > 1 {
        let message = format!("{} tokens have this name; pass the ID of one: {}", tokens.len(), summaries(&tokens));
        return Err(Error::usage(message));
    }
    tokens.pop().ok_or_else(|| {
        let looks_like_id = id.len() >= 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        let existing = all.iter().map(|token| if looks_like_id { &token.id } else { &token.name });
        Error::not_found(format!(
            "no token has the ID or name {selector:?}; {}",
            output::alternatives(id, existing.cloned())
        ))
    })
}

fn summary(token: &TokenInfo) -> String {
    format!("{} ({}; {})", token.name, token.id, escape(&describe(&token.permissions)))
}

fn summaries(tokens: &[TokenInfo]) -> String {
    let mut listed: Vec<_> = tokens.iter().take(LISTED_TOKENS).map(summary).collect();
    listed.extend((tokens.len() > LISTED_TOKENS).then(|| "…".to_owned()));
    listed.join(", ")
}
