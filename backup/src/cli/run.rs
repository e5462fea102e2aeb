//! `kvbackup run`.

use std::time::Duration;

use indicatif::BinaryBytes;
use kvfleet_identity::Role;

use super::{terminal, values};
use crate::{
    agent::{Agent, AgentOptions},
    error::Result,
    members::{MemberOptions, Members},
    repository::{RepositoryOptions, keys::Recipients},
    status_server::{self, StatusOptions},
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Exit when every tenant has a new recovery point with a fingerprint. Does not prune
    #[arg(long)]
    once: bool,
    /// Start with a new full copy of each tenant
    #[arg(long)]
    full: bool,
    /// Like --full, but only once for each value, however often the agent restarts
    #[arg(long, value_name = "TEXT", conflicts_with = "full")]
    full_request: Option<String>,
    /// The time between two increments, from 1s to 1m
    #[arg(long, default_value = "5s", value_name = "DURATION", value_parser = values::interval)]
    interval: Duration,
    /// The time between two full copies of a tenant
    #[arg(long, default_value = "24h", value_name = "DURATION", value_parser = values::period)]
    full_every: Duration,
    /// Keep every recovery point of this period. Default: the recorded retention, or 168h for a new backup
    #[arg(long, value_name = "DURATION", value_parser = values::period)]
    retention: Option<Duration>,
    /// The rate at which all full copies together are read from the members
    #[arg(long, default_value = "50Mi", value_name = "BYTES", value_parser = values::rate)]
    bytes_per_second: u64,
    // The operator sets `none` as a variable, which an image of an earlier release ignores.
    /// Encrypt for this age public key. Repeatable. Required if the repository is encrypted; `none` turns encryption off
    #[arg(long, value_name = "age1…", env = "KVBACKUP_RECIPIENT", hide_env = true)]
    recipient: Vec<String>,
    /// The name of this backup. An agent resumes only the timelines of its own writer
    #[arg(long, default_value = "default", value_name = "ID", value_parser = values::writer)]
    writer: String,
    #[command(flatten)]
    repository: RepositoryOptions,
    #[command(flatten)]
    members: MemberOptions,
    #[command(flatten)]
    status: StatusOptions,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let termination = terminal::termination()?;
    let options = AgentOptions {
        repository: arguments.repository,
        recipients: Recipients::parse(&arguments.recipient)?,
        is_recipient_omitted: arguments.recipient.is_empty(),
        writer: arguments.writer,
        interval: arguments.interval,
        full_every: arguments.full_every,
        retention: arguments.retention,
        bytes_per_second: arguments.bytes_per_second,
        once: arguments.once,
        full: arguments.full,
        full_request: arguments.full_request,
    };
    let members = Members::new(&arguments.members, Role::Backup)?;
    let cluster = members.cluster().to_owned();
    let agent = Agent::new(options, members);
    let served = agent.clone();
    status_server::start(&arguments.status, move || served.status()).await?;
    if !arguments.once {
        return agent.run(termination).await;
    }
    tokio::select! {
        result = agent.run(termination) => result?,
        () = show_progress(&agent) => {}
    }
    let status = agent.status();
    let tenants = status.tenants;
    let size = BinaryBytes(status.bytes_written);
    terminal::print(format_args!(
        "Backed up the cluster {cluster}. Tenants: {tenants}. Written: {size}."
    ))
}

async fn show_progress(agent: &Agent) {
    let bar = terminal::progress_bar("tenants");
    loop {
        let status = agent.status();
        bar.set_length(status.tenants);
        bar.set_position(status.tenants - status.tenants_without_point);
        bar.set_message(format!("{} written", BinaryBytes(status.bytes_written)));
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}
