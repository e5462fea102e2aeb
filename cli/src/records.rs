//! Commands that read and write the records of a tenant.

mod delete;
mod export;
mod get;
mod list;
mod pages;
mod put;
mod resume;
mod usage;
mod watch;

use crate::{context::Context, error::Result};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the value of a key
    ///
    /// A pipe or a file gets the exact bytes. On a terminal, control characters and binary data are escaped.
    Get(get::Args),
    /// Create or replace a record
    #[command(alias = "set")]
    Put(put::Args),
    /// Delete a key, all keys with a prefix, or all keys
    #[command(alias = "delete", alias = "rm")]
    Del(delete::Args),
    /// List keys and folders
    #[command(alias = "list")]
    Ls(list::Args),
    /// Print changes as they happen
    Watch(watch::Args),
    /// Write records as NDJSON, which `import` reads
    Export(export::Args),
    /// Show the tenant's usage, quotas and limits
    Usage,
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    let (tenant, output) = (context.tenant().await?, context.output);
    let result = match command {
        Command::Get(args) => get::run(&args, &tenant, output).await,
        Command::Put(args) => put::run(&args, &tenant, output).await,
        Command::Del(args) => delete::run(&args, &tenant, output).await,
        Command::Ls(args) => list::run(&args, &tenant, output).await,
        Command::Watch(args) => watch::run(&args, &tenant, output).await,
        Command::Export(args) => export::run(&args, &tenant, output).await,
        Command::Usage => usage::run(&tenant, output).await,
    };
    result.map_err(|error| tenant.explain(error))
}
