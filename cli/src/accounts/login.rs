//! `login`, `logout` and `whoami`: change and show the caller's identity.

use std::io::{self, BufRead, Read};

use kvfleet_api::{
    account::{Login, Secret},
    path,
};
use reqwest::Method;
use serde_json::json;

use super::{
    password::{PasswordFlags, PasswordSource, Purpose},
    permissions::{describe, parse_name},
};
use crate::{
    connect::{TenantConnection, send},
    error::{Error, Result},
    output::{Output, whole_seconds},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The user's name. Default: ask
    #[arg(value_parser = parse_name)]
    user: Option<String>,
    #[command(flatten)]
    password: PasswordFlags,
}

pub async fn login(args: Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let source = args.password.source(tenant)?;
    let unnamed = || Error::usage("a login needs the tenant's name: pass -t, or end the endpoint with /api/v1/tenants/NAME");
    let name = tenant.name().ok_or_else(unnamed)?;
    let user = match args.user {
        Some(user) => user,
        None if source == PasswordSource::Prompt => ask_for_name()?,
        None => return Err(Error::usage("--password-stdin needs the user's name as an argument")),
    };
    let [password] = source.read([Purpose::Login])?;
    start_session(tenant, name, &user, password).await?;
    if tenant.overrides_session() {
        let source = tenant.credential_source();
        output.note(format_args!(
            "warning: commands use {source} instead of the session while it is given"
        ));
    }
    output.result(
        &json!({"tenant": name, "username": user}),
        format_args!("logged in to tenant {name} as {user}"),
    )
}

fn ask_for_name() -> Result<String> {
    eprint!("User: ");
    let mut name = String::new();
    io::stdin().lock().take(1 << 10).read_line(&mut name).map_err(Error::other)?;
    parse_name(&name).map_err(Error::usage)
}

/// Logs in, and replaces the stored session. A failed login leaves that session as it is.
pub(super) async fn start_session(tenant: &TenantConnection, name: &str, user: &str, password: Secret) -> Result<()> {
    let request = tenant.anonymous_request(Method::POST, path::LOGIN);
    let response = send(request.json(&Login::new(name, user, password))).await?;
    tenant.save_session(response.json().await?).await
}

pub async fn logout(tenant: &TenantConnection, output: Output) -> Result<()> {
    let existed = tenant.end_session().await?;
    let state = if existed { "logged out of" } else { "not logged in to" };
    output.result(&json!({"logged_out": existed}), format_args!("{state} {}", tenant.label()))
}

/// Prints how the server sees the credential.
pub async fn whoami(tenant: &TenantConnection, output: Output) -> Result<()> {
    let caller = tenant.client().await?.whoami().await?;
    if output.is_json() {
        return output.json(&caller);
    }
    let rows = [
        ("Tenant:", caller.tenant),
        ("Subject:", caller.subject),
        ("Permissions:", describe(&caller.permissions)),
        ("Expires:", caller.expires_at.as_deref().map_or("never".to_owned(), whole_seconds)),
        ("Credential:", tenant.credential_source()),
        ("Cluster ID:", caller.cluster),
    ];
    output.table(&[], &rows.map(|(name, value)| vec![name.to_owned(), value]))
}
