//! `user`: adds, lists, changes and removes users.

use kvfleet_api::{
    access::Permissions,
    account::{NewUser, UserInfo, UserUpdate},
    record::Ack,
};
use serde_json::json;

use super::{
    listing,
    login::start_session,
    password::{PasswordFlags, Purpose},
    permissions::{PermissionFlags, describe, parse_name},
};
use crate::{
    connect::TenantConnection,
    error::{Error, ErrorKind, Result},
    flags::AckFlag,
    output::{Confirmation, Output, alternatives, escape, whole_seconds},
};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Add a user who logs in with a password
    #[command(alias = "create")]
    Add {
        /// The name with which the user logs in
        #[arg(value_parser = parse_name)]
        user: String,
        #[command(flatten)]
        permissions: PermissionFlags,
        #[command(flatten)]
        password: PasswordFlags,
    },
    /// List the users
    #[command(alias = "list")]
    Ls,
    /// Replace all permissions of a user, and end the user's sessions
    Update {
        /// The user's name
        #[arg(value_parser = parse_name)]
        user: String,
        #[command(flatten)]
        permissions: PermissionFlags,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        ack: AckFlag,
    },
    /// Change a password, and end the user's sessions
    ///
    /// A user who is not an admin must also give the current password. With --password-stdin, it is the line before the new one.
    Passwd {
        /// Default: the user who is logged in
        #[arg(value_parser = parse_name)]
        user: Option<String>,
        #[command(flatten)]
        password: PasswordFlags,
        #[command(flatten)]
        ack: AckFlag,
    },
    /// Remove a user, and end the user's sessions
    #[command(alias = "delete")]
    Rm {
        /// The user's name
        #[arg(value_parser = parse_name)]
        user: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        ack: AckFlag,
    },
}

pub async fn run(command: Command, tenant: &TenantConnection, output: Output) -> Result<()> {
    match command {
        Command::Add {
            user,
            permissions,
            password,
        } => {
            let permissions = permissions.permissions(output)?;
            let [password] = password.source(tenant)?.read([Purpose::New])?;
            let user = NewUser::new(user, password, permissions);
            let user = tenant.client().await?.register_user(&user).await.map_err(Error::of_write)?;
            output.result(&user, format_args!("added {}", summary(&user)))
        }

        Command::Ls => {
            let users: Vec<UserInfo> = listing::read(tenant, "users", listing::ALL).await?;
            listing::print(output, &users, ["NAME", "PERMISSIONS", "CREATED"], |user| {
                [user.username.clone(), describe(&user.permissions), whole_seconds(&user.created_at)]
            })
        }

        Command::Update {
            user,
            permissions,
            confirmation,
            ack,
        } => {
            let permissions = permissions.permissions(output)?;
            let old = find(tenant, &user).await?;
            if opens_all_keys(&old.permissions, &permissions) {
                confirmation.ask(&format!(
                    "give {} of {} the rules: {}",
                    summary(&old),
                    tenant.label(),
                    describe(&permissions)
                ))?;
            }

            let client = tenant.client().await?;
            let update = UserUpdate::default().with_permissions(permissions);
            let new = client.update_user(&user, &update, ack.level).await.map_err(Error::of_write)?;
            output.result(
                &new,
                format_args!("updated {}; the permissions were: {}", summary(&new), describe(&old.permissions)),
            )
        }

        Command::Passwd { user, password, ack } => change_password(user.as_deref(), password, ack.level, tenant, output).await,

        Command::Rm { user, confirmation, ack } => {
            let user = find(tenant, &user).await?;
            confirmation.ask(&format!(
                "remove {} of {}, and end the user's sessions",
                summary(&user),
                tenant.label()
            ))?;
            let client = tenant.client().await?;
            client.delete_user(&user.username, ack.level).await.map_err(Error::of_write)?;
            output.result(&json!({"removed": user}), format_args!("removed {}", summary(&user)))
        }
    }
}

/// Whether a new rule without a prefix gives a scope that the user did not have on all keys.
fn opens_all_keys(old: &Permissions, new: &Permissions) -> bool {
    let [had, gets] = [old, new].map(|permissions| {
        let unlimited = permissions.rules.iter().filter(|rule| rule.prefix.is_empty());
        unlimited.flat_map(|rule| &rule.scopes).collect::<Vec<_>>()
    });
    !old.admin && gets.iter().any(|scope| !had.contains(scope))
}

async fn find(tenant: &TenantConnection, name: &str) -> Result<UserInfo> {
    let users: Vec<UserInfo> = listing::read(tenant, "users", listing::ALL).await?;
    users.iter().find(|user| user.username == name).cloned().ok_or_else(|| {
        let remedy = alternatives(name, users.into_iter().map(|user| user.username));
        Error::not_found(format!("user {name} does not exist; {remedy}"))
    })
}

fn summary(user: &UserInfo) -> String {
    format!("user {} ({})", user.username, escape(&describe(&user.permissions)))
}

async fn change_password(name: Option<&str>, flags: PasswordFlags, ack: Ack, tenant: &TenantConnection, output: Output) -> Result<()> {
    let source = flags.source(tenant)?;
    let caller = tenant.client().await?.whoami().await?;
    let own_name = caller.subject.strip_prefix("user:");
    let name = name
        .or(own_name)
        .ok_or_else(|| Error::usage("you are not logged in as a user; pass the user's name"))?;
    let (update, password) = if caller.permissions.admin {
        find(tenant, name).await?;
        let [new] = source.read([Purpose::New])?;
        (UserUpdate::default(), new)
    } else if own_name == Some(name) {
        let [current, new] = source.read([Purpose::Current, Purpose::New])?;
        (UserUpdate::default().with_current_password(current), new)
    } else {
        let message = format!("only an admin or {name} may change this password; you are {}", caller.subject);
        return Err(Error::new(ErrorKind::Denied, message));
    };
    let client = tenant.client().await?;
    let update = update.with_password(password.clone());
    let user = client.update_user(name, &update, ack).await.map_err(Error::of_write)?;
    // The change has ended the session that made it.
    if own_name == Some(name)
        && tenant.uses_session()
        && let Err(error) = start_session(tenant, &caller.tenant, name, password).await
    {
        output.note(format_args!("warning: cannot log in again: {error}; run `kubectl kv login`"));
    }
    output.result(&user, format_args!("changed the password of user {name}"))
}
