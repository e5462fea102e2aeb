//! Commands that read and write the records of a tenant.

mod apply_max_ttl;
mod delete;
mod du;
mod export;
mod flags;
mod get;
mod get_many;
mod input;
mod list;
mod pages;
mod put;
mod resume;
mod update;
mod usage;
mod watch;

use kvfleet_api::{
    Code,
    access::{Permissions, Scope},
};

use crate::{
    connect::{Need, TenantConnection},
    context::Context,
    error::{Error, Result},
    output,
};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the value of a key
    ///
    /// A pipe or a file gets the exact bytes. On a terminal, control characters and binary data are escaped.
    Get(get::Args),
    /// Print several records from one snapshot
    Mget(get_many::Args),
    /// Create or replace a record
    #[command(alias = "set")]
    Put(put::Args),
    /// Delete a key, all keys with a prefix, or all keys
    #[command(alias = "delete", alias = "rm")]
    Del(delete::Args),
    /// List keys and folders
    #[command(alias = "list")]
    Ls(list::Args),
    /// Show the largest folders and keys, and their shares of the quotas
    Du(du::Args),
    /// Change fields of a JSON value, or the value, metadata or expiry of a record, and keep the rest
    #[command(override_usage = "kubectl kv patch [OPTIONS] <KEY> [PATCH]")]
    Patch(update::patch::Args),
    /// Show when a key expires
    Ttl(get::Args),
    /// Set the TTL of a key
    Expire(update::ttl::ExpireArgs),
    /// Remove the TTL of a key
    Persist(update::ttl::PersistArgs),
    /// Give the tenant's maximum TTL to all records that would outlive it
    ApplyMaxTtl(apply_max_ttl::Args),
    /// Add to a counter, and print its new value. A missing counter starts at 0
    #[command(alias = "add")]
    Incr(update::counter::Args),
    /// Add elements to a list, and create it if needed
    Push(update::list::PushArgs),
    /// Remove elements from a list, and print them. Exits with 3 if there are none
    Pop(update::list::PopArgs),
    /// Apply several operations in one write
    #[command(after_help = r#"Example: {"ops": [{"op": "put", "key": "a", "value": "1"}, {"op": "delete", "key": "b"}]}"#)]
    Batch(update::batch::Args),
    /// Apply operations if conditions hold. Otherwise apply others, and exit with 4
    #[command(after_help = r#"Example: {"if": [{"key": "a", "exists": true}], "then": [{"op": "delete", "key": "b"}], "else": []}"#)]
    Txn(update::batch::Args),
    /// Print changes as they happen
    Watch(watch::Args),
    /// Write records as NDJSON, which `import` reads
    Export(export::Args),
    /// Show the tenant's usage, quotas and limits
    Usage(flags::ReadFlags),
}

impl Command {
    fn need(&self) -> Need {
        match self {
            Command::Get(args) | Command::Ttl(args) => args.flags.need(),
            Command::Mget(args) => args.read.need(),
            Command::Ls(args) => args.read.need(),
            Command::Du(args) => args.read.need(),
            Command::Usage(flags) => flags.need(),
            _ => Need::Quorum,
        }
    }
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    let tenant = context.tenant_for(command.need()).await?;
    let output = context.output;
    let result = match command {
        Command::Get(args) => get::run(&args, &tenant, output).await,
        Command::Mget(args) => get_many::run(&args, &tenant, output).await,
        Command::Put(args) => put::run(&args, &tenant, output).await,
        Command::Del(args) => delete::run(&args, &tenant, output).await,
        Command::Ls(args) => list::run(&args, &tenant, output).await,
        Command::Du(args) => du::run(&args, &tenant, output).await,
        Command::Patch(args) => update::patch::run(&args, &tenant, output).await,
        Command::Ttl(args) => update::ttl::show(&args, &tenant, output).await,
        Command::Expire(args) => update::ttl::expire(args, &tenant, output).await,
        Command::Persist(args) => update::ttl::persist(&args, &tenant, output).await,
        Command::ApplyMaxTtl(args) => apply_max_ttl::run(&args, &tenant, output).await,
        Command::Incr(args) => update::counter::run(&args, &tenant, output).await,
        Command::Push(args) => update::list::push(&args, &tenant, output).await,
        Command::Pop(args) => update::list::pop(&args, &tenant, output).await,
        Command::Batch(args) => update::batch::batch(&args, &tenant, output).await,
        Command::Txn(args) => update::batch::transaction(&args, &tenant, output).await,
        Command::Watch(args) => watch::run(&args, &tenant, output).await,
        Command::Export(args) => export::run(&args, &tenant, output).await,
        Command::Usage(flags) => usage::run(&flags, &tenant, output).await,
    };
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err(Box::pin(explain_denial(tenant.explain(error), &tenant)).await),
    }
}

const GENERAL_ADVICE: &str = "; `kubectl kv whoami` shows the token's rules";

/// Adds the readable and writable prefixes to a `scope-missing` error, unless they cannot be fetched.
async fn explain_denial(mut error: Error, tenant: &TenantConnection) -> Error {
    if error.has_code(Code::ScopeMissing)
        && let Ok(client) = tenant.client().await
        && let Ok(caller) = client.whoami().await
        && !caller.permissions.rules.is_empty()
    {
        let [read, write] = [Scope::Read, Scope::Write].map(|scope| covered_keys(&caller.permissions, scope));
        error.message = format!(
            "{}; you may read {read}, and write {write}",
            error.message.replace(GENERAL_ADVICE, "")
        );
    }
    error
}

fn covered_keys(permissions: &Permissions, scope: Scope) -> String {
    let rules = permissions.rules.iter().filter(|rule| rule.scopes.contains(&scope));
    let mut prefixes: Vec<_> = rules.map(|rule| rule.prefix.as_str()).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
    match prefixes.as_slice() {
        [] => "no keys".to_owned(),
        [""] => "all keys".to_owned(),
        _ => format!(
            "the prefix {}",
            prefixes.into_iter().map(output::quoted).collect::<Vec<_>>().join(" or ")
        ),
    }
}
